"""Faults that go on for a while: what also happens between deployments, in the middle of one.

Each yields when its first part has happened. The rest may take long.
"""

from __future__ import annotations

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
from quorumshift_rehearsal.function_outage import without_functions
from quorumshift_rehearsal.recovering import recover
from quorumshift_rehearsal.scaling import scale

PAUSE_SECONDS = 120.0
"""AWS's seconds between two changes of the desired count."""
OUTAGE_SECONDS = 300.0
"""AWS's seconds for which a zone is lost."""
COMMAND_SECONDS = 60.0


class LongFaults:
    """``described``: writes the service's configuration for the commands of the operator."""

    def __init__(
        self,
        world: World,
        configuration: Configuration,
        ecs: EcsEngine,
        lambdas: LambdaEngine,
        victims: Victims,
        described: Callable[[], Path],
    ) -> None:
        self._world = world
        self._configuration = configuration
        self._ecs = ecs
        self._lambdas = lambdas
        self._victims = victims
        self._described = described

    def saw_tooth(self, fewer: int) -> Iterator[None]:
        """The operator wants so many tasks fewer, then as many as before, and both once more."""
        tasks = self._configuration.service.desired_count
        for number, count in enumerate((tasks - fewer, tasks) * 2):
            if number:
                self._world.sleep(PAUSE_SECONDS)
            scale(self._world, self._configuration.names, count)
            yield

    def lose_zone_for_a_while(self) -> Iterator[None]:
        """The leader's. ECS brings tasks back there when it can."""
        zone = self._victims.lose_zone(self._victims.leader())
        yield
        self._world.sleep(OUTAGE_SECONDS)
        self._ecs.restore_zone(zone)

    def without_functions(self) -> Iterator[None]:
        """No function runs until more than half of the time of each lock has passed."""
        minutes = self._configuration.raft.lock_minutes
        with without_functions(self._world, self._lambdas, minutes, self._say):
            yield

    def lose_quorum(self) -> Iterator[None]:
        """So many voters crash at once that the others are no quorum. The operator recovers."""
        self._victims.kill_majority()
        yield
        recover(self._world, self._configuration.names, RecoveryDecision.RESTART, self._say)

    def replace(self) -> None:
        """The operator wants another node instead of the leader. The command must refuse it: the
        deployment replaces every node."""
        leader = self._victims.leader()
        said = self.command("replace", leader, "--yes")
        if said.returncode != ExitCode.REFUSED or "will replace every node" not in said.stderr:
            raise RuntimeError(f"`quorumshift replace` was not rejected as expected: {said}")
        self._say(f"`quorumshift replace {leader}` was rejected: {said.stderr.strip()}")

    def stop(self) -> None:
        """The operator stops the deployment with the command."""
        self._say("the operator runs `quorumshift stop`")
        if (said := self.command("stop", "--no-wait")).returncode:
            raise RuntimeError(f"`quorumshift stop` failed: {said}")

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        """The operator runs quorumshift with these words."""
        env = {
            "AWS_ENDPOINT_URL": self._world.endpoint,
            "AWS_REGION": "us-east-1",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "rehearsal",
            "AWS_SECRET_ACCESS_KEY": "rehearsal",
            "QUORUMSHIFT_CONFIG": str(self._described()),
        }
        with subprocess.Popen(
            [Path(sys.executable).with_name("quorumshift"), *words],
            env=build_child_environment(env),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            stdout, stderr = communicate(process, COMMAND_SECONDS)
        return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)

    def _say(self, text: str) -> None:
        self._world.events.say("fault", text)
