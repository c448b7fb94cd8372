"""A simulated cluster with one ECS service per node, and the failures that can happen to it."""

import contextlib
import io
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

from greenlet import getcurrent

from guard_tests.crash import scheduler
from guard_tests.crash.world import KINDS, OLD, RollingWorld
from guard_tests.simulations.terminal import GuardTerminal, keyboard
from quorumshift.cli.main import main
from tests.crash import service as task_timing
from tests.crash.faults import read
from tests.crash.recording import Invocation

MINUTE, HOUR, DAY = 60, 3600, 86_400
EXITS_AT_START: str = scheduler.CRASHES
NEVER_JOINS: str = scheduler.NEVER_JOINS
CRASHES_LATER: str = scheduler.CRASHES_AS_VOTER
_SETUP = "pace@0+120 revive@0"
"""ECS takes two minutes to replace a task, and restarts a lost task on its own revision."""


class _Output(io.StringIO):
    """Separates the output of concurrent commands, and discards the Lambda functions' logs."""

    def __init__(self) -> None:
        super().__init__()
        self.captured: dict[object, list[str]] = {}

    def write(self, text: str) -> int:
        self.captured.get(getcurrent(), []).append(text)
        return len(text)


class Cluster:
    """The simulated cluster. A node is identified by its service's name, and a version by its task
    definition's ARN."""

    def __init__(self, size: int, *, guarded: bool, circuit_breaker: bool) -> None:
        self.world = RollingWorld(read(_SETUP, KINDS), size, engine="rolling:static,outside")
        self._ecs, self._hub = self.world.service, self.world.hub
        self._source = self.world.aws.source
        self.nodes: list[str] = list(self._ecs.counts)
        self.original: str = OLD
        self.seconds_without_quorum = self.seconds_degraded = 0.0
        self._sample = (0.0, True, True)
        self._events: list[tuple[float, str]] = []
        self._tools: list[Callable[[], int]] = []
        self._retiring: list[Any] = []
        self._stdout = _Output()
        self._patches = contextlib.ExitStack()
        self._ecs.breaker = circuit_breaker
        # This replaces the invariant checks and their known exceptions.
        self._hub.looks = self._accumulate_downtime
        if guarded:
            self._hub.after(0, self.world._keep)
        else:
            self._patches.enter_context(mock.patch.object(self.world.functions, "send"))
            for task in self._ecs.tasks:
                task.locked_until = None

    # Simulated time

    def simulate(self, script: Callable[[], None]) -> None:
        """Run the simulation until ``script`` returns."""
        with self._patches as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            stack.enter_context(self.world.patched())
            stack.enter_context(keyboard(self.world))
            stack.enter_context(mock.patch("subprocess.run", self._run_tool))
            stack.enter_context(contextlib.redirect_stdout(self._stdout))
            stack.enter_context(contextlib.redirect_stderr(_Output()))
            stack.callback(self._hub.close)
            GuardTerminal(
                self.world, folder, ""
            )  # writes the file, and adds the APIs that commands use
            self._configuration = folder / "quorumshift.toml"
            process = self._hub.spawn(script)
            self._hub.run(lambda: process.over, 30 * DAY)
            if not process.over:
                raise TimeoutError("the scenario was still running after 30 simulated days")
            _raise_error(process)

    @property
    def now(self) -> float:
        """Seconds since the simulation started."""
        return float(self._hub.now - self.world.began)

    def sleep(self, seconds: float) -> None:
        """Let simulated time pass."""
        self._hub.sleep(seconds)

    def wait_until(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Poll ``condition``, and return whether it became true in time."""
        deadline = self.now + timeout
        while not condition() and self.now < deadline:
            self.sleep(5)
        return condition()

    def in_background(self, job: Callable[[], None]) -> None:
        """Start ``job`` without waiting for it."""
        self._hub.spawn(job, _raise_error)

    # Measurements

    def all_up(self) -> bool:
        """Whether every node is running and has joined the cluster."""
        return all(node.up for node in self.world.cluster.voters())

    def has_quorum(self) -> bool:
        """Whether a majority of the nodes is up."""
        return bool(self.world.cluster.has_quorum())

    def healthy_task(self, node: str) -> str | None:
        """Return the ARN of the node's task, if it's running and has joined the cluster."""
        voting = self.world.watcher.voting()
        return next((task.arn for task in self._ecs.of(node) if task in voting), None)

    def version_of(self, node: str) -> str:
        """Return the version that the node's service is set to run."""
        return str(self._ecs.primaries[node].revision)

    def runs(self, version: str) -> bool:
        """Whether every node is healthy on this version, and ECS has nothing left to replace."""
        return self.all_up() and all(
            task.healthy
            and self._ecs.is_current(task)
            and self._get_image_and_setting(task.set.revision)
            == self._get_image_and_setting(version)
            for task in self._ecs.tasks
        )

    def _get_image_and_setting(self, version: str) -> object:
        return self._source.resolve(version), self._source.labels.get(version, {}).get("setting")

    def _accumulate_downtime(self) -> None:
        """Add the time since the last sample to the downtime totals that applied, and resample."""
        since, had_quorum, was_up = self._sample
        now, has_quorum = self.now, self.has_quorum()
        if not had_quorum:
            self.seconds_without_quorum += now - since
        if not was_up:
            self.seconds_degraded += now - since
        if has_quorum != had_quorum:
            self.log("quorum restored" if has_quorum else "quorum lost")
        self._sample = (now, has_quorum, self.all_up())

    def log(self, text: str) -> None:
        """Add a line to the timeline."""
        self._events.append((self._hub.now, text))

    def timeline(self) -> str:
        """Return the logged events, stopped tasks and notifications in order."""
        stops = [(at, f"{task.set.group} stopped: {why}") for at, task, why in self._ecs.stopped]
        messages = [(at, f"notification from {title}") for at, title, _ in self.world.aws.messages]
        events = sorted(self._events + stops + messages, key=lambda event: event[0])
        return "".join(f"{at - self.world.began:7.0f} s  {text}\n" for at, text in events)

    # Versions

    def new_image(self, defect: str = "", *, after: float = 0) -> str:
        """Register a new image. With ``CRASHES_LATER``, a node runs for ``after`` seconds."""
        version: str = self.world.register(f"image {len(self._source.revisions)}")
        if defect:
            self._ecs.bad[self._source.resolve(version)] = defect
            self._ecs.votes_for = after
        return version

    def missing_image(self) -> str:
        """Register an image that ECS can't pull."""
        version = self.new_image()
        self._source.deleted.add(self._source.resolve(version))
        return version

    def new_setting(self, defect: str = "") -> str:
        """Register the original image with a changed setting."""
        setting = {"setting": str(len(self._source.revisions))}
        container = {"image": self._source.revisions[OLD], "dockerLabels": setting}
        reply = self._source.ecs["register_task_definition"](containerDefinitions=[container])
        version: str = reply["taskDefinition"]["taskDefinitionArn"]
        if defect:
            self._ecs.bad[version] = defect
        return version

    def can_run(self, version: str) -> bool:
        """Whether a task that started now with this version would stay healthy."""
        broken = {*self._ecs.bad, *self._source.deleted}
        return not (self._ecs.of_moment or broken & {version, self._source.resolve(version)})

    # ECS and the command line

    def update_service(self, node: str, version: str) -> None:
        """Force a new deployment of one service."""
        self.log(f"{node} updated to revision {version.rpartition(':')[2]}")
        self._ecs.update(node, version)

    def wait_for_service(self, node: str, timeout: float) -> bool:
        """Return whether the service's current deployment completes, and isn't rolled back."""
        ecs, deployment = self._ecs, self._ecs.primaries[node]
        self.wait_until(
            lambda: ecs.completed[node] is deployment or ecs.primaries[node] is not deployment,
            timeout,
        )
        return ecs.completed[node] is deployment

    def quorumshift(self, command: str, *arguments: str) -> tuple[int, str]:
        """Run a real command, and return its exit code and standard output."""
        caller = getcurrent()
        self.world.functions.running[id(caller)] = Invocation("command", self._hub.now)
        self._stdout.captured[caller] = []
        code = main([command, "--config", str(self._configuration), *arguments])
        return code, "".join(self._stdout.captured.pop(caller))

    def through_wait(self, tool: Callable[[], int]) -> int:
        """Run ``quorumshift wait`` with ``tool`` as its child process, and return the exit code."""
        self._tools.append(tool)
        return self.quorumshift("wait", "--", "tool", str(len(self._tools) - 1))[0]

    def _run_tool(self, argv: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        """Stand in for ``subprocess.run``: call the tool whose index ``through_wait`` passed."""
        return subprocess.CompletedProcess(argv, self._tools[int(argv[1])]())

    # Failures

    def crash(self, node: str) -> None:
        """End the node's task without warning."""
        self._ecs.end(self._ecs.of(node)[0], task_timing.LOST)

    def stop_task(self, node: str) -> None:
        """Call StopTask, which ignores scale-in protection."""
        self._ecs.stop(self._ecs.of(node)[0].arn)

    def hang(self, nodes: list[str]) -> None:
        """Make these nodes stop responding, while ECS still considers their tasks healthy."""
        for node in nodes:
            self._ecs._hang(self._ecs.of(node)[0])

    def scale(self, node: str, count: int) -> None:
        """Set the desired count of the node's service."""
        self._ecs.counts[node] = count
        self._ecs.sweep()

    def set_secret(self, *, valid: bool) -> None:
        """Change the secret. While it's invalid, every new task exits at startup."""
        self._ecs.of_moment = "" if valid else EXITS_AT_START

    def remove_capacity(self, nodes: list[str], seconds: float) -> None:
        """Prevent ECS from placing tasks for these nodes."""
        self._ecs.no_room.update(nodes)
        self._hub.after(seconds, self._ecs.no_room.clear)
        self._hub.after(seconds, self._ecs.sweep)

    def slow_startup(self, seconds: float) -> None:
        """Make every new task take this much longer to start."""
        longer = task_timing.STARTS_SECONDS + seconds
        self._patches.enter_context(mock.patch.object(task_timing, "STARTS_SECONDS", longer))

    def announce_retirement(self, nodes: list[str]) -> None:
        """Send an AWS Health notice, and retire these nodes' current tasks in seven days."""
        self._retiring = [self._ecs.of(node)[0] for node in nodes]
        self.world.deeds._retire(self._retiring, 7 * DAY)

    def wait_for_retirement(self) -> None:
        """Wait until the tasks in the notice have stopped, whoever stops them."""
        while any(task.running for task in self._retiring):
            self.sleep(10 * MINUTE)

    def fire_alarm(self, seconds: int) -> None:
        """Fire a CloudWatch alarm that the guard watches."""
        self.world.deeds.do(*read(f"alarm@0+{seconds}", KINDS))


def _raise_error(process: Any) -> None:
    if process.error:
        raise process.error
