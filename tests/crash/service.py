"""Simulates one ECS service: its task sets, tasks, task protection and listener weights.

A surplus task stops immediately unless it's protected. A missing task is replaced at a new address.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from tests.crash.cluster import JumpingCluster
from tests.crash.virtual_time import Hub, Signal

STARTS_SECONDS = 8.0
"""How long a new task takes to reach RUNNING."""
HEALTHY_SECONDS = 6.0
"""How long a running task takes to pass its health check."""
BOOTS_SECONDS = 1.0
"""How long an admitted node takes to find itself in the member list."""
AGAIN_SECONDS = 5.0
"""How long ECS waits before it replaces a stopped task."""
MEASURED_SECONDS = 5.0
"""The maximum age of the observation behind a notification or a hook's status."""
BLUE, GREEN = "blue", "green"
LOST = "SpotInterruption"
"""The stop reason of a task that was lost, rather than stopped on purpose."""


@dataclass(eq=False)
class Task:
    """An ECS task. Times are in epoch seconds.

    ``locked_until``: when its protection expires, whoever set it.
    ``protected_until``: the expiry that an operator asked for, which quorumshift must preserve.
    ``saw``: whether quorumshift has read the operator's protection. If not, overwriting it is
    allowed: AWS has no conditional update, so a change between a read and a write is lost without a
    trace.
    """

    arn: str
    address: str
    set: TaskSet
    running: bool = False
    healthy: bool = False
    locked_until: float | None = None
    protected_until: float | None = None
    saw: bool = False
    tags: dict[str, str] = field(default_factory=dict)

    def locked(self, now: float) -> bool:
        """Return whether the task is protected at this time."""
        return self.locked_until is not None and self.locked_until > now


@dataclass(eq=False)
class TaskSet:
    """An ECS task set, with its deployment's ID (``external``), creation time (``made``), target
    ``group`` and desired count (``wanted``)."""

    id: str
    external: str
    revision: str
    made: float
    group: str
    wanted: int
    draining: bool = False
    tasks: list[Task] = field(default_factory=list)


class Service:
    """An ECS service behind a load balancer.

    ``production``, ``test``: each listener's weights, by target group.
    ``led_at``: when the weights were last set.
    ``changed``: called when a task reaches RUNNING or STOPPED.
    ``ended``: the time, address and reason of each task stop.
    ``stopped``: the same, with the task instead of its address.
    ``version``, ``moved``: a counter and a signal for every change.
    """

    def __init__(self, hub: Hub, cluster: JumpingCluster, size: int, revision: str) -> None:
        self.hub = hub
        self.cluster = cluster
        self.desired = size
        self.changed: Callable[[Task, str], None] = lambda task, status: None
        self.ended: list[tuple[float, str, str]] = []
        self.stopped: list[tuple[float, Task, str]] = []
        self.guarded = False
        """Whether a task was ever protected. The world begins without locks."""
        self.version = 0
        self.moved = Signal(hub)
        self._made = 0
        self._again: list[str] = []
        first = TaskSet("ecs-svc/1", "", revision, hub.now, BLUE, size)
        for node in cluster.nodes.values():
            first.tasks.append(Task(f"arn:{node.address}", node.address, first, True, True))
        self.sets = [first]
        self.primary = first
        self.production = {BLUE: 100, GREEN: 0}
        self.led_at = hub.now
        self.test = {BLUE: 100, GREEN: 0}

    @property
    def tasks(self) -> list[Task]:
        """All tasks that haven't stopped, starting with the oldest task set."""
        return [task for task_set in self.sets for task in task_set.tasks]

    def touch(self) -> None:
        """Record a change, and wake the processes that wait for one."""
        self.version += 1
        self.moved.ring()

    def make_set(self, deployment: str, revision: str) -> TaskSet:
        """Create a task set in the other target group, and start its tasks."""
        group = GREEN if self.primary.group == BLUE else BLUE
        number = len(self.sets) + 1
        task_set = TaskSet(
            f"ecs-svc/{deployment}-{number}",
            deployment,
            revision,
            self.hub.now,
            group,
            self.desired,
        )
        self.sets.append(task_set)
        self.sweep()
        return task_set

    def lead(self, production: dict[str, int], test: dict[str, int] | None = None) -> None:
        """Set the production listener's weights, and optionally the test listener's."""
        self.production = production
        self.led_at = self.hub.now
        self.test = test or self.test
        self.touch()

    def steady(self, task_set: TaskSet) -> bool:
        """Return whether the task set is at its desired count, and all its tasks are healthy."""
        return len(task_set.tasks) == task_set.wanted and all(
            task.healthy for task in task_set.tasks
        )

    def serving(self) -> list[Task]:
        """Return the healthy tasks that receive production traffic."""
        return [
            task
            for task in self.tasks
            if task.healthy and self.production.get(task.set.group, 0) > 0
        ]

    def drain(self, task_set: TaskSet) -> None:
        """Stop the task set's unprotected tasks, and delete it once it's empty."""
        task_set.draining = True
        self.sweep()

    def scale(self, desired: int) -> None:
        """Set the desired count of the service, and of every task set that isn't draining."""
        self.desired = desired
        for task_set in self.sets:
            if not task_set.draining:
                task_set.wanted = desired
        self.sweep()

    def refuses_lock(self, task: Task) -> str:
        """Return the reason why ECS would refuse to protect the task, or an empty string."""
        protected_count = sum(
            other.locked(self.hub.now) for other in self.tasks if other is not task
        )
        return "DEPLOYMENT_BLOCKED" if protected_count >= self.desired else ""

    def lock(self, task: Task, until: float | None) -> None:
        """Protect the task until this time, or remove its protection if ``until`` is ``None``."""
        task.locked_until = until
        if until is not None:
            self.guarded = True
            self.hub.after(until - self.hub.now + 0.01, self.sweep)
        self.sweep()

    def sweep(self) -> None:
        """Run the scheduler: stop unprotected surplus tasks, and start missing ones."""
        self.touch()
        for task_set in list(self.sets):
            wanted = 0 if task_set.draining else task_set.wanted
            unprotected = [task for task in task_set.tasks if not task.locked(self.hub.now)]
            for task in unprotected[: max(0, len(task_set.tasks) - wanted)]:
                self.end(task, "Scaling activity initiated by deployment")
            if task_set.draining and not task_set.tasks:
                self.sets.remove(task_set)
            for _ in range(wanted - len(task_set.tasks)):
                self._start(task_set)

    def end(self, task: Task, reason: str, *, again: bool = False) -> None:
        """Stop a task and its node. With ``again``, the next task reuses its address."""
        if task not in task.set.tasks:
            return
        self.touch()
        task.set.tasks.remove(task)
        task.running = task.healthy = False
        self.ended.append((self.hub.now, task.address, reason))
        self.stopped.append((self.hub.now, task, reason))
        self._again += [task.address] if again else []
        node = self.cluster.at(task.address)
        if node is not None:
            node.up = False
        self.changed(task, "STOPPED")
        self.hub.after(AGAIN_SECONDS, self.sweep)

    def _start(self, task_set: TaskSet) -> None:
        self._made += 1
        name = f"10.1.0.{self._made}"
        task = Task(f"arn:{name}", self._again.pop() if self._again else name, task_set)
        task_set.tasks.append(task)
        self.hub.after(STARTS_SECONDS, lambda: self._runs(task))

    def _runs(self, task: Task) -> None:
        if task not in task.set.tasks:
            return
        task.running = True
        self.boot(task.address)
        self.changed(task, "RUNNING")
        self.hub.after(HEALTHY_SECONDS, lambda: self._is_healthy(task))

    def _is_healthy(self, task: Task) -> None:
        task.healthy = task in task.set.tasks
        self.touch()

    def admitted(self, address: str) -> None:
        """Schedule the start of a node that was just added to the member list."""
        self.hub.after(BOOTS_SECONDS, lambda: self.boot(address))

    def boot(self, address: str) -> None:
        """Start the member at this address, if its task is running and it has never been up."""
        node = self.cluster.at(address)
        runs = any(task.address == address and task.running for task in self.tasks)
        if node is not None and runs and not node.up and node.applied == 0:
            node.up, node.since = True, self.cluster.now
            self.touch()
