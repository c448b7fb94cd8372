"""Sets up the handover benchmark: a rehearsal in which blue and green tasks both keep running.

A plain CodeDeploy deployment, without hooks or the ``deploy`` state machine, has moved all traffic
to green and is waiting to terminate blue. So only the benchmark changes voters or locks.
"""

import contextlib
import json
import re
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from awsstage.core.world import Event
from benchmarks.handover.traffic import Traffic
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.deployment.appspec import build_app_spec
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.usecases.cluster.observer import Observer as ProductObserver
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD

CONFIGURATION = ETCD.configuration
MAX_WAIT_SETTINGS = "termination_wait_minutes = 2880\ndeadline_minutes = 7200"
"""The longest that CodeDeploy waits before it ends blue: 48 real minutes at speed 60."""
NODES = 3
_POLL_SECONDS = 0.2
_READY_SECONDS = 90.0


class Stuck(Exception):
    """The benchmark can't continue, usually because a wait timed out."""


class Stage:
    """The cluster under test. Replaces the rehearsal's load with ``rate`` writes a second.

    ``deployment`` is the ID of the waiting CodeDeploy deployment.
    """

    def __init__(self, rehearsal: Rehearsal, rate: int) -> None:
        assert rehearsal.load is not None
        assert rehearsal.observer is not None
        self.rate = rate
        self.world = rehearsal.world
        self.observer: Observer = rehearsal.observer
        self.service = rehearsal.configuration.service
        self.raft = rehearsal.configuration.raft
        self.names = rehearsal.configuration.names
        self._ecs = rehearsal.ecs
        self._program = rehearsal.program
        client = self.world.client("ecs")
        self._tasks = EcsService(
            client, self.names.cluster, self.names.service, self.service.container
        )
        raft = EtcdRaft(EtcdClient(self.raft.port), peer_port=self.raft.peer_port)
        self._product_observer = ProductObserver(self._tasks, raft, SystemClock(), self.raft.policy)
        rehearsal.load.finish()
        if rehearsal.etcdctl:
            rehearsal.etcdctl.close()
        self.deployment = self._deploy()
        balancer = rehearsal.configuration.load_balancer
        url = f"http://{self.world.block.balancer}:{balancer.listener_port}"
        load = Load(self.world, url, rate, writes=100, protocol=self._program.protocol)
        load.start()
        self.traffic = Traffic(load)

    def _deploy(self) -> str:
        """Deploy version 2 without hooks. Return the deployment's ID once all traffic has moved and
        CodeDeploy is waiting to terminate blue."""
        image = self._program.push(self.world, self.names.repository, images.NEW_TAG, "2", "normal")
        definitions = EcsTaskDefinitions(
            Client(lambda: self.world.client("ecs")),
            self.names.family,
            self.service.container,
            self._tasks.live,
        )
        revision, _ = definitions.with_image(image)
        content = json.dumps(build_app_spec(revision, self._tasks.blueprint(self.service.port), {}))
        client = self.world.client("codedeploy")
        deployment = client.create_deployment(
            applicationName=self.names.application,
            deploymentGroupName=self.names.deployment_group,
            deploymentConfigName="CodeDeployDefault.ECSAllAtOnce",
            revision={"revisionType": "AppSpecContent", "appSpecContent": {"content": content}},
            autoRollbackConfiguration={"enabled": False},
            overrideAlarmConfiguration={"enabled": False},
        )["deploymentId"]

        def is_waiting() -> bool:
            info = client.get_deployment(deploymentId=deployment)["deploymentInfo"]
            if info["status"] in ("Failed", "Stopped"):
                raise Stuck(f"the deployment is {info['status']}: {info.get('errorInformation')}")
            return bool(info["instanceTerminationWaitTimeStarted"])

        _wait(self.world.stopping.wait, is_waiting, "both colours to live", _READY_SECONDS)
        return str(deployment)

    def look(self) -> ClusterObservation:
        """Observe the cluster in the same way as quorumshift's Lambda functions."""
        return self._product_observer.observe(self.deployment)

    def pause(self, seconds: float) -> None:
        """Sleep, while continuing to collect the load's statistics."""
        self.wait_until(lambda: False, "", seconds, fail=False)

    def wait_until(
        self, condition: Callable[[], bool], description: str, seconds: float, *, fail: bool = True
    ) -> None:
        """Poll ``condition`` while collecting the load's statistics. A timeout raises
        :class:`Stuck`, unless ``fail`` is false."""

        def poll() -> bool:
            self.traffic.look()
            return condition()

        _wait(self.world.stopping.wait, poll, description, seconds, fail=fail)

    def settled(self, colour: Colour) -> bool:
        """Whether all tasks are ready, this colour's tasks vote, and the rest aren't members."""
        observation = self.look()
        voters = {node.address for node in observation.voters if node.report}
        tasks = [node for node in observation.nodes if node.task and node.ready]
        return (
            len(tasks) == 2 * NODES
            and voters == {node.address for node in tasks if node.colour is colour}
            and all(node.role is RaftRole.NON_MEMBER for node in tasks if node.colour != colour)
        )

    def leader(self) -> str | None:
        """The leader's address, as the observer of the rehearsal sees it."""
        return self.observer.snapshot().leader

    def without_quorum(self) -> float:
        """Seconds so far in which too few voters answered the observer."""
        return self.observer.snapshot().quorum_lost_seconds

    @contextlib.contextmanager
    def pace(self, speed: float) -> Iterator[None]:
        """Run the simulated clock at ``speed`` times real time inside the block.

        All locks are released afterwards. The change of speed shifts their expiry times, which
        would make them look like another tool's task protection.
        """
        previous_speed = self.world.speed
        self.world.speed = speed
        try:
            yield
        finally:
            self.world.speed = previous_speed
            self.world.client("ecs").update_task_protection(
                cluster=self.names.cluster,
                tasks=[node.task for node in self.look().nodes if node.task],
                protectionEnabled=False,
            )

    def kill(self, address: str) -> None:
        """Kill the task at this address, as in a crash. ECS then replaces it."""
        self._ecs.kill(self._ecs.task_at(address), signal.SIGKILL)


def _wait(
    pause: Callable[[float], bool],
    condition: Callable[[], bool],
    description: str,
    seconds: float,
    *,
    fail: bool = True,
) -> None:
    """Poll ``condition`` for up to ``seconds``, then raise :class:`Stuck` if ``fail`` is set.

    ``pause`` sleeps between polls, and returns true if the rehearsal is shutting down.
    """
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            if fail:
                raise Stuck(f"waited {seconds:.0f} s for {description}")
            return
        if pause(_POLL_SECONDS):
            raise Stuck("the rehearsal ends")


@contextlib.contextmanager
def start_stage(rate: int, speed: float) -> Iterator[Stage]:
    """Start a rehearsal at ``speed`` times real time, yield its stage, and shut it down."""
    with tempfile.TemporaryDirectory() as folder:
        configuration = Path(folder) / CONFIGURATION.name
        configuration.write_text(extend_termination_wait(CONFIGURATION.read_text()))
        options = Options(
            nodes=NODES,
            rate=10,
            writes=50,
            speed=speed,
            fault=None,
            configuration=configuration,
        )
        with Rehearsal(options) as rehearsal:
            rehearsal.world.events.listen(_print_event)
            rehearsal.bring_up()
            yield Stage(rehearsal, rate)


def extend_termination_wait(configuration: str) -> str:
    """Edit the configuration's text so that CodeDeploy keeps blue for as long as it can."""
    pattern = r"(?m)^termination_wait_minutes = \d+$"
    changed, count = re.subn(pattern, MAX_WAIT_SETTINGS, configuration)
    if count != 1:
        raise ValueError(f"{CONFIGURATION} does not say termination_wait_minutes once")
    return changed


def _print_event(event: Event) -> None:
    if event.kind in ("stage", "error"):
        print(f"{event.at:7.1f} s  {event.text}", file=sys.stderr, flush=True)
