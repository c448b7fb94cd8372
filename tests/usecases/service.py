"""Provides an in-memory ECS service with tasks, locks, a deployment and a simulated Raft cluster.

The blue tasks b1, b2, ... start as voters with the Raft IDs 1, 2, ..., and b1 leads. The green
tasks g1, g2, ... aren't members yet. Sleeping on the service's clock advances elections and
replication.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain.cluster.observation import Colour, Replacement, Task
from quorumshift.domain.cluster.replacement import mark_leaving
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.errors import ChangeRefused
from quorumshift.ports.tasks import Roster
from tests.servers.memory_cluster import TICK_SECONDS, MemoryCluster
from tests.servers.memory_raft import MemoryRaft

DEPLOYMENT = "d-1"


class MemoryClock:
    """A clock that drives the cluster."""

    def __init__(self, cluster: MemoryCluster) -> None:
        self.cluster = cluster

    def now(self) -> float:
        """Seconds since the cluster began."""
        return self.cluster.now

    def sleep(self, seconds: float) -> None:
        """Sleep, one tick of the cluster after the other."""
        for _ in range(max(1, round(seconds / TICK_SECONDS))):
            self.cluster.tick()


@dataclass
class MemoryService:
    """Discovery, task protection and CodeDeploy for one service."""

    size: int = 3
    """The service's desired count."""
    green: bool = True
    """Whether there are green tasks."""
    tasks: dict[str, Task] = field(default_factory=dict)
    """The tasks by address."""
    rollout: Deployment = field(
        default_factory=lambda: Deployment(DEPLOYMENT, DeploymentStatus.RUNNING)
    )
    """The only deployment."""
    deeds: list[str] = field(default_factory=list)
    """The calls so far: ``stop`` for the deployment, ``suspend`` and ``resume`` for auto
    scaling."""
    steady: bool = True
    """Whether the green task set is steady."""
    still: set[str] = field(default_factory=set)
    """The addresses at which no node starts when it is admitted."""
    stopping: set[str] = field(default_factory=set)
    """The addresses of tasks that were told to stop and still run."""
    replacement: Replacement | None = None
    """The node replacement in progress, if any."""

    def __post_init__(self) -> None:
        blue = [f"b{number}" for number in range(1, self.size + 1)]
        green = [f"g{number}" for number in range(1, self.size + 1)] if self.green else []
        for address in blue + green:
            colour = Colour.BLUE if address in blue else Colour.GREEN
            self.tasks[address] = Task(f"arn:{address}", address, colour, ready=True)
        self.cluster = MemoryCluster(blue)
        self.cluster.leader = "1"
        self.raft = MemoryRaft(self.cluster)
        self.clock = MemoryClock(self.cluster)
        self.clock.sleep(6)  # etcd rejects changes until members have been connected for 5 s

    def roster(self, deployment: str | None) -> Roster:
        """List the tasks, after starting any node that was just admitted."""
        for address in self.tasks:
            node = self.cluster.at(address)
            new = node is not None and not node.up and node.applied == 0
            if node is not None and new and address not in self.still:
                node.up, node.since = True, self.cluster.now  # it saw itself in the member list
        tasks = mark_leaving(self.tasks.values(), self.replacement)
        return Roster(tasks, self.size, self.steady, tuple(self.stopping), self.replacement)

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        """Lock at most the desired count of tasks, as ECS does. Longer existing protection is
        kept."""
        now = self.clock.now()
        protected = {task.arn for task in self.tasks.values() if (task.locked_until or 0) > now}
        if len(protected | set(tasks)) > self.size:
            raise ChangeRefused("DEPLOYMENT_BLOCKED")
        until = self.clock.now() + minutes * 60
        for task in self._of(tasks):
            if (task.locked_until or 0) <= until:
                self.tasks[task.address] = replace(task, locked_until=until)

    def release(self, tasks: Sequence[str]) -> None:
        """Release the locks, and restore any protection that was set outside quorumshift."""
        for task in self._of(tasks):
            self.protect(task.address, task.foreign_until)

    def protect(self, address: str, until: float | None) -> None:
        """Protect a task as the task itself or a person would."""
        task = replace(self.tasks[address], locked_until=until, foreign_until=until)
        self.tasks[address] = task

    def _of(self, tasks: Sequence[str]) -> list[Task]:
        return [task for task in self.tasks.values() if task.arn in tasks]

    @property
    def locked(self) -> set[str]:
        """Addresses of the protected tasks."""
        return {address for address, task in self.tasks.items() if task.locked_until}

    def voters(self) -> set[str]:
        """Addresses of the voters."""
        return {node.address for node in self.cluster.voters()}

    def add(self, address: str, zone: str = "") -> None:
        """Start a blue task that isn't a member yet."""
        self.tasks[address] = Task(f"arn:{address}", address, Colour.BLUE, ready=True, zone=zone)

    def interrupt(self, address: str) -> None:
        """Tell a task to stop, whatever its protection; it still runs."""
        del self.tasks[address]
        self.stopping.add(address)

    def end_task(self, task: str, reason: str) -> None:
        """Simulate ECS's StopTask."""
        self.interrupt(task.removeprefix("arn:"))

    def scale_in(self) -> None:
        """Immediately stop unprotected tasks in excess of the desired count, as ECS does."""
        unprotected = [address for address in sorted(self.tasks) if address not in self.locked]
        for address in unprotected[: max(0, len(self.tasks) - self.size)]:
            self.kill(address)

    def kill(self, address: str) -> None:
        """End a task and its node."""
        self.tasks.pop(address, None)
        self.stopping.discard(address)
        node = self.cluster.at(address)
        if node is not None:
            node.up = False

    def describe(self, deployment: str) -> Deployment:
        """The only deployment."""
        return self.rollout

    def describe_briefly(self, deployment: str) -> Deployment:
        return self.describe(deployment)

    def stop(self, deployment: str) -> None:
        self.deeds.append("stop")
        self.rollout = replace(self.rollout, progress=DeploymentStatus.STOPPED)

    def active(self) -> str | None:
        """The deployment while it runs."""
        return self.rollout.id if self.rollout.progress is DeploymentStatus.RUNNING else None

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """Return the only deployment's ID, for any execution."""
        return self.rollout.id

    def suspend(self, deployment: str) -> bool:
        """Record that auto scaling was suspended."""
        self.deeds.append("suspend")
        return True

    def resume(self, deployment: str) -> bool:
        """Record that auto scaling was resumed."""
        self.deeds.append("resume")
        return True

    def suspended_for(self) -> str | None:
        """No deployment has suspended scaling."""
        return None
