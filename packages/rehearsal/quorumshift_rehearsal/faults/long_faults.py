"""Long-running faults and operator commands, injected in the middle of a deployment.

The long-running faults are generators that yield once their first part has taken effect. The
injector then runs the slow remainder in a separate thread.
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from awsstage.core.limits import communicate
from awsstage.core.processes import build_child_environment
from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.lambdas.engine import LambdaEngine
from quorumshift.cli.errors import ExitCode
from quorumshift.config import Configuration
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.function_outage import lambda_outage
from quorumshift_rehearsal.recovering import recover
from quorumshift_rehearsal.scaling import set_desired_count

PAUSE_SECONDS = 120.0
"""Simulated time between two changes of the desired count."""
OUTAGE_SECONDS = 300.0
"""Simulated time for which an Availability Zone is down."""
COMMAND_SECONDS = 60.0


class LongFaults:
    """Performs the faults. ``write_config`` writes a configuration file for CLI commands, and
    returns its path."""

    def __init__(
        self,
        world: World,
        configuration: Configuration,
        ecs: EcsEngine,
        lambdas: LambdaEngine,
        victims: Victims,
        write_config: Callable[[], Path],
    ) -> None:
        self._world = world
        self._configuration = configuration
        self._ecs = ecs
        self._lambdas = lambdas
        self._victims = victims
        self._write_config = write_config

    def saw_tooth(self, decrease: int) -> Iterator[None]:
        """Lower the desired count by ``decrease`` and restore it, twice."""
        desired_count = self._configuration.service.desired_count
        for index, count in enumerate((desired_count - decrease, desired_count) * 2):
            if index:
                self._world.sleep(PAUSE_SECONDS)
            set_desired_count(self._world, self._configuration.names, count)
            yield

    def lose_zone_for_a_while(self) -> Iterator[None]:
        """Fail the leader's Availability Zone, then restore it so that ECS can use it again."""
        zone = self._victims.lose_zone(self._victims.leader())
        yield
        self._world.sleep(OUTAGE_SECONDS)
        self._ecs.restore_zone(zone)

    def without_functions(self) -> Iterator[None]:
        """Take all Lambda functions down for more than half of a lock's lifetime."""
        minutes = self._configuration.raft.lock_minutes
        with lambda_outage(self._world, self._lambdas, minutes, self._log_fault):
            yield

    def lose_quorum(self) -> Iterator[None]:
        """Crash enough voters to lose the quorum, then recover the cluster as an operator would."""
        self._victims.kill_majority()
        yield
        recover(self._world, self._configuration.names, RecoveryDecision.RESTART, self._log_fault)

    def replace(self) -> None:
        """Run ``quorumshift replace`` on the leader, and check that it's rejected because the
        deployment will replace every node anyway."""
        leader = self._victims.leader()
        result = self.command("replace", leader, "--yes")
        if result.returncode != ExitCode.REFUSED or "will replace every node" not in result.stderr:
            raise RuntimeError(f"`quorumshift replace` was not rejected as expected: {result}")
        self._log_fault(f"`quorumshift replace {leader}` was rejected: {result.stderr.strip()}")

    def stop(self) -> None:
        """Stop the deployment with ``quorumshift stop``."""
        self._log_fault("the operator runs `quorumshift stop`")
        if (result := self.command("stop", "--no-wait")).returncode:
            raise RuntimeError(f"`quorumshift stop` failed: {result}")

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the quorumshift CLI against the simulated account, and capture its output."""
        env = {
            "AWS_ENDPOINT_URL": self._world.endpoint,
            "AWS_REGION": "us-east-1",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "rehearsal",
            "AWS_SECRET_ACCESS_KEY": "rehearsal",
            "QUORUMSHIFT_CONFIG": str(self._write_config()),
        }
        with subprocess.Popen(
            [Path(sys.executable).with_name("quorumshift"), *arguments],
            env=build_child_environment(env),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            stdout, stderr = communicate(process, COMMAND_SECONDS)
        return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)

    def _log_fault(self, text: str) -> None:
        self._world.events.say("fault", text)
