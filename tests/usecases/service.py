"""A service in memory: tasks with addresses and locks, a Raft cluster that follows the real rules,
and a deployment.

Its clock drives the cluster, so whoever waits sees elections and replication.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain.cluster.observation import Colour, Replacement, Task
from quorumshift.domain.cluster.replacement import mark_leaving
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.errors import ChangeRefused
from quorumshift.ports.tasks import Roster
from tests.servers.memory_cluster import TICK, MemoryCluster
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
        for _ in range(max(1, round(seconds / TICK))):
            self.cluster.tick()


@dataclass
class MemoryService:
    """Discovery, task protection and CodeDeploy for one service."""

    size: int = 3
    """How many tasks the service wants."""
    green: bool = True
    """Whether there are green tasks."""
    tasks: dict[str, Task] = field(default_factory=dict)
    """The tasks by address."""
    rollout: Deployment = field(
        default_factory=lambda: Deployment(DEPLOYMENT, DeploymentStatus.RUNNING)
    )
    """The only deployment."""
    deeds: list[str] = field(default_factory=list)
    """What AWS was asked to do, in order."""
    steady: bool = True
    """Whether the green task set is steady."""
    still: set[str] = field(default_factory=set)
    """The addresses at which no node starts when it is admitted."""
    stopping: set[str] = field(default_factory=set)
    """The addresses of tasks that were told to stop and still run."""
    replacement: Replacement | None = None
    """The node that a person replaces."""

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
        self.clock.sleep(6)  # etcd's five seconds

    def roster(self, deployment: str | None) -> Roster:
        """All tasks. Nodes that were admitted are started now."""
        for address in self.tasks:
            node = self.cluster.at(address)
            new = node is not None and not node.up and node.applied == 0
            if node is not None and new and address not in self.still:
                node.up, node.since = True, self.cluster.now  # its entry point found itself
        tasks = mark_leaving(self.tasks.values(), self.replacement)
        return Roster(tasks, self.size, self.steady, tuple(self.stopping), self.replacement)

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        """Lock tasks as ECS does: no more than the service wants. Protection from before is
        kept."""
        now = self.clock.now()
        held = {task.arn for task in self.tasks.values() if (task.locked_until or 0) > now}
        if len(held | set(tasks)) > self.size:
            raise ChangeRefused("DEPLOYMENT_BLOCKED")
        until = self.clock.now() + minutes * 60
        for task in self._of(tasks):
            if (task.locked_until or 0) <= until:
                self.tasks[task.address] = replace(task, locked_until=until)

    def release(self, tasks: Sequence[str]) -> None:
        """Give back the locks, and restore the protection from before."""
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
        """A task that ECS has started."""
        self.tasks[address] = Task(f"arn:{address}", address, Colour.BLUE, ready=True, zone=zone)

    def interrupt(self, address: str) -> None:
        """Tell a task to stop, whatever its protection; it still runs."""
        del self.tasks[address]
        self.stopping.add(address)

    def end_task(self, task: str, reason: str) -> None:
        """StopTask."""
        self.interrupt(task.removeprefix("arn:"))

    def scale_in(self) -> None:
        """End the tasks that the service does not want any more, as ECS does: at once, and none
        that is protected."""
        free = [address for address in sorted(self.tasks) if address not in self.locked]
        for address in free[: max(0, len(self.tasks) - self.size)]:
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
        """The same."""
        return self.describe(deployment)

    def stop(self, deployment: str) -> None:
        """Stop it."""
        self.deeds.append("stop")
        self.rollout = replace(self.rollout, progress=DeploymentStatus.STOPPED)

    def active(self) -> str | None:
        """The deployment while it runs."""
        return self.rollout.id if self.rollout.progress is DeploymentStatus.RUNNING else None

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """Every execution started it."""
        return self.rollout.id

    def suspend(self, deployment: str) -> bool:
        """Scaling."""
        self.deeds.append("suspend")
        return True

    def resume(self, deployment: str) -> bool:
        """Scaling."""
        self.deeds.append("resume")
        return True

    def suspended_for(self) -> str | None:
        """No deployment has suspended scaling."""
        return None
