"""Simulates ECS's rolling scheduler, for one shared service or for one service per node.

Here, a ``TaskSet`` represents an ECS deployment, and its ``group`` is the service's name. A
deployment resolves its image tag when its first task starts, and keeps that digest (ECS Developer
Guide, "Container image resolution").
"""

import math
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import RaftRole
from tests.crash.cluster import JumpingCluster
from tests.crash.service import LOST, Service, Task, TaskSet
from tests.crash.virtual_time import Hub
from tests.sample import SETTINGS
from tests.servers.memory_cluster import MemoryNode

REACTS_SECONDS = 2.0
"""The scheduler's delay in reacting to a change, such as a release."""
STOPS_SECONDS = 10.0
"""How long a stopping task keeps responding."""
CRASHES_SECONDS = 3.0
"""How long a task of a crashing version runs."""
BREAKER_FAILURES = 3
"""The lowest threshold of the circuit breaker ("How the deployment circuit breaker works")."""
ENTRIES = 600
"""The length of the Raft log, which makes a new node lag for a few seconds."""
SCALED, CRASHED = "Scaling activity initiated by deployment", "Essential container in task exited"
FIRST_GROUP, OTHER_GROUP = "sg-0a", "sg-0b"
BY_USER = "Task stopped by user"
CANNOT_PULL = "CannotPullContainerError: not found"
RETIRED = "Service sample: ECS is performing maintenance on the underlying infrastructure"
DRAINED = "Service sample: container instance is in DRAINING state"
BAD = ("bad:crashes", "bad:joins", "bad:alarm", "bad:check", "bad:voter", "bad:hangs")
CRASHES, NEVER_JOINS, ALARMS, FAILS_CHECK, CRASHES_AS_VOTER, HANGS_AS_VOTER = BAD


@dataclass(frozen=True, slots=True)
class Shape:
    """A cluster's service layout.

    ``least``, ``most``: ``minimumHealthyPercent`` and ``maximumPercent``.
    ``per_node``: whether each node has its own ECS service.
    ``static``: whether the cluster has static membership.
    """

    least: int
    most: int
    per_node: bool = False
    static: bool = False
    joins: bool = False
    """Whether a new node becomes a voter automatically, even if it's about to crash."""
    pooled: bool = False
    """Whether the server also removes dead members automatically, as OpenSearch does."""

    def percent(self, size: int) -> tuple[int, int]:
        """Return the minimum and maximum percentages. A pool has room for exactly one task fewer or
        one more, and still has room for the extra task after a scale-in."""
        if not self.pooled:
            return self.least, self.most
        return (
            (100 - math.ceil(100 / size), 100)
            if self.stops_first
            else (100, 100 + math.ceil(100 / (size - 1)))
        )

    @property
    def stops_first(self) -> bool:
        """Whether an old task must stop before its successor can start."""
        return self.most == 100


SHAPES = {
    "double": Shape(100, 200),
    "one-more": Shape(100, 134),
    "stop-first": Shape(66, 100),
    "static": Shape(0, 100, per_node=True, static=True),
    "each": Shape(100, 200, per_node=True),
    "each-stop-first": Shape(0, 100, per_node=True),
}
JOINING = {
    "joining": Shape(100, 134, joins=True),
    "each-joining": Shape(0, 100, per_node=True, joins=True),
}
POOLS = {
    "pool": Shape(66, 100, joins=True, pooled=True),
    "pool-beside": Shape(100, 134, joins=True, pooled=True),
}
"""Layouts in which all nodes of a declared server share one service."""


class Scheduler(Service):
    """Starts and stops tasks as ECS does in a rolling deployment.

    ``counts``: each service's desired count.
    ``percent``: each service's minimum and maximum percentages.
    ``primaries``: each service's PRIMARY deployment.
    ``made``: every deployment so far, oldest first.
    ``stopping``: when each stopping task began to stop.
    ``failed``: each deployment's number of failed tasks.
    ``rollbacks``: the deployments that return to an earlier revision.
    ``bad``: the *flaw* (a kind in ``BAD``) that new tasks get, by revision or digest.
    ``breaker``: whether the circuit breaker rolls back.
    ``renews``: whether an outdated task's protection can be renewed.
    ``deployed``: called whenever a deployment's state changes.
    """

    def __init__(
        self, hub: Hub, cluster: JumpingCluster, size: int, revision: str, shape: Shape
    ) -> None:
        super().__init__(hub, cluster, size, revision)
        self.shape = shape
        self.stopping: dict[Task, float] = {}
        self.evicted: dict[Task, str] = {}
        """The tasks that ECS replaces for maintenance, with the reason."""
        self.on_ec2 = False
        """Whether each task has its own EC2 instance."""
        self.created: dict[Task, float] = dict.fromkeys(self.tasks, hub.now - 86_400)
        self.failed: Counter[TaskSet] = Counter()
        self.rollbacks: set[TaskSet] = set()
        self.by_ecs: set[TaskSet] = set()
        self.bad: dict[str, str] = {}
        self.flaws: dict[Task, str] = {}
        self.of_moment = ""
        """The flaw of every task that starts now, whatever its version."""
        self.security_groups: dict[TaskSet, str] = {}
        self.no_room: set[str] = set()
        """The services whose tasks ECS cannot place."""
        self.revives = False
        """Whether an outdated task that is lost comes back in its own deployment."""
        self.breaker = False
        self.resolve: Callable[[str], str] = lambda revision: ""
        """Returns a revision's version: its image's current digest, and its variables."""
        self.digests: dict[TaskSet, str] = {}
        self.deleted: set[str] = set()
        """The digests that cannot be pulled."""
        self.keeps_tasks = True
        """Whether ECS's own rollback reuses the old deployment instead of creating another."""
        self.converts = False
        """Whether a new version makes its volume unreadable for the initial version."""
        self.converted: set[str] = set()
        self.unread: list[Task] = []
        """The tasks that were given a volume that they can't read."""
        self.votes_for = 0.0
        """Seconds from its vote until a task crashes or hangs as a voter."""
        self.renews = True
        self.most_deployments = 5
        """aws/containers-roadmap 2836"""
        self.flawed: Callable[[Task], None] = lambda task: None
        """Called with each task that a bad version is about to take down."""
        self.turned_at = 0.0
        """When a service last got another PRIMARY deployment."""
        self.deployed: Callable[[TaskSet, str], None] = lambda deployment, event: None
        self.primaries: dict[str, TaskSet] = {}
        self.completed: dict[str, TaskSet] = {}
        self.broken: dict[TaskSet, float] = {}
        """The deployments that ECS has given up, and when."""
        self._due = False
        self._revived: set[Task] = set()
        self.made: list[TaskSet] = []
        tasks, self.sets = self.tasks, []
        self._joined = set(tasks)
        per_node = {f"node-{number}": [task] for number, task in enumerate(tasks, 1)}
        services = per_node if shape.per_node else {SETTINGS.service: tasks}
        self.counts = {name: len(own_tasks) for name, own_tasks in services.items()}
        self.percent = dict.fromkeys(services, shape.percent(size))
        self.nodes = dict(zip(per_node, cluster.nodes.values(), strict=True))
        for name, own_tasks in services.items():
            deployment = self.completed[name] = self._add(name, revision, hub.now - 86_400)
            deployment.tasks = own_tasks
            for task in own_tasks:
                task.set = deployment
        cluster.log += [("key", "value")] * ENTRIES
        for node in cluster.nodes.values():
            node.applied = len(cluster.log)

    @property
    def staying(self) -> list[Task]:
        """The tasks that aren't stopping."""
        return [task for task in self.tasks if task not in self.stopping]

    def of(self, name: str) -> list[Task]:
        """The tasks of a service that have not ended."""
        return [task for task in self.tasks if task.set.group == name]

    def is_current(self, task: Task) -> bool:
        """Whether the task belongs to its service's PRIMARY deployment."""
        return task.set is self.primaries[task.set.group]

    def digest(self, deployment: TaskSet) -> str:
        """Return the version that a deployment's tasks run, or would run if they started now."""
        return self.digests.get(deployment) or self.resolve(deployment.revision)

    def flaw_of(self, deployment: TaskSet) -> str:
        """Return the flaw that a task of this deployment would have if it started now."""
        parts = (deployment.revision, self.digest(deployment), self.security_groups[deployment])
        return next((self.bad[part] for part in parts if part in self.bad), self.of_moment)

    def is_stable(self, name: str) -> bool:
        """Whether ``aws ecs wait services-stable`` would return."""
        alone = sum(deployment.group == name for deployment in self.sets) == 1
        return alone and sum(task.running for task in self.of(name)) == self.counts[name]

    def refuses_lock(self, task: Task) -> str:
        """Return ECS's reason for refusing to protect the task, or an empty string.

        Each service has its own limit on protected tasks, and stopping tasks count towards it.
        """
        if task in self.stopping:
            return "TASK_STOPPING_OR_STOPPED"
        if not (self.renews or self.is_current(task)):
            return "DEPLOYMENT_BLOCKED"
        others = [other for other in self.of(task.set.group) if other is not task]
        full = sum(other.locked(self.hub.now) for other in others) >= self.counts[task.set.group]
        return "DEPLOYMENT_BLOCKED" if full else ""

    def serving(self) -> list[Task]:
        """Return every healthy task, because there is no load balancer."""
        return [task for task in self.tasks if task.healthy]

    def is_full(self, name: str) -> bool:
        """Whether a service has as many unfinished deployments as ECS allows."""
        return sum(deployment.group == name for deployment in self.sets) >= self.most_deployments

    def update(self, name: str, revision: str, security_group: str = "") -> None:
        """Begin a new deployment of a service, unless it is full."""
        if self.is_full(name):
            return
        previous = self.primaries[name]
        deployment = self._add(name, revision, self.hub.now)
        self.security_groups[deployment] = security_group or self.security_groups[previous]
        history = [self.digest(earlier) for earlier in self.made[:-1] if earlier.group == name]
        digest, last = self.digest(deployment), self.digest(previous)
        is_rollback = previous in self.rollbacks and digest == last
        is_rollback |= (
            self.security_groups[deployment] == FIRST_GROUP != self.security_groups[previous]
        )
        if is_rollback or (digest in history and history.index(digest) < history.index(last)):
            self.rollbacks.add(deployment)
        self.deployed(deployment, "IN_PROGRESS")
        self.sweep()

    def has_tripped(self, deployment: TaskSet) -> bool:
        """Whether the circuit breaker starts no more tasks for this deployment."""
        return self.breaker and self.failed[deployment] >= BREAKER_FAILURES

    def roll_back(self, name: str) -> None:
        """Make the last completed deployment PRIMARY again, as ECS's own rollback does."""
        failed, target = self.primaries[name], self.completed[name]
        if failed is target or failed in self.by_ecs:
            return
        self.broken[failed] = self.hub.now
        if not self.keeps_tasks:
            target = self._add(name, target.revision, self.hub.now)
            self.security_groups[target] = self.security_groups[self.completed[name]]
        self.rollbacks.add(target)
        self.by_ecs.add(target)
        self.primaries[name], self.turned_at = target, self.hub.now
        if target not in self.sets:
            self.sets.append(target)
        self.deployed(failed, "FAILED")
        self.deployed(target, "IN_PROGRESS")
        self.sweep()

    def scale(self, desired: int) -> None:
        """Set a shared service's desired count. Single-node services aren't scaled."""
        if not self.shape.per_node:
            self.desired = self.counts[SETTINGS.service] = desired
            self.sweep()

    def evict(self, task: Task, reason: str) -> None:
        """Replace a task within its service's percentages. Task protection delays a drain, but not
        a retirement."""
        self.evicted[task] = reason
        self.sweep()

    def interrupt(self, task: Task, reason: str, seconds: float) -> None:
        """Stop a task even if it's protected. It keeps responding for ``seconds``."""
        self.evicted[task] = reason
        self._tell_to_stop(task, seconds)
        self.sweep()

    def stop(self, arn: str) -> None:
        """Simulate ``StopTask``."""
        self.interrupt(next(task for task in self.tasks if task.arn == arn), BY_USER, STOPS_SECONDS)

    def sweep(self) -> None:
        """Have the scheduler act soon."""
        self.touch()
        if not self._due:
            self._due = True
            self.hub.after(REACTS_SECONDS, self._schedule)

    def end(self, task: Task, reason: str, *, again: bool = False) -> None:
        """Remove a task and stop its node. With ``again``, the next task reuses its address."""
        was_wanted = self.stopping.pop(task, None) is None and task in task.set.tasks
        if task in task.set.tasks and (node := self.cluster.at(task.address)):
            node.cut = False
        super().end(task, reason, again=again)
        is_old = task.set is self.completed[task.set.group] and not self.is_current(task)
        if self.revives and was_wanted and is_old and reason == LOST:
            self._start(task.set)
            self._revived |= {*task.set.tasks[-1:]}
        self._drop_dead()

    def boot(self, address: str) -> None:
        """Start the node at this address. A static member keeps its ID, and has to catch up."""
        task = next(
            (other for other in self.tasks if other.address == address and other.running), None
        )
        if task and self.shape.joins and self.flaws.get(task) != NEVER_JOINS:
            self._join(task)
        if task is None or self.flaws.get(task) in (CRASHES, NEVER_JOINS):
            return
        if self.shape.static:
            node = self.nodes[task.set.group]
            if any(
                other.address == node.address
                for other in self.of(task.set.group)
                if other is not task
            ):
                return  # it is a twin, and its node runs elsewhere
            self.cluster.move(node, address)
        was_down = self.shape.static and not self.cluster.has_quorum()
        super().boot(address)
        for voter in self.cluster.voters() if was_down else ():  # each has its log on its volume
            voter.applied = len(self.cluster.log) if voter.up else voter.applied

    def _join(self, task: Task) -> None:
        cluster = self.cluster
        if task in self._joined:
            return
        if self.shape.pooled and cluster.leads() and (dead := cluster.at(task.address)):
            self._drop(dead)
        if not cluster.leads() or cluster.at(task.address):  # a dead member may have its address
            self.hub.after(REACTS_SECONDS, lambda: self.boot(task.address))
            return
        self._joined.add(task)
        raft_id, log = str(len(cluster.nodes) + 1), len(cluster.log)
        cluster.nodes[raft_id] = MemoryNode(task.address, raft_id, True, cluster.now, log)
        cluster.commit({**cluster.config(), raft_id: RaftRole.VOTER})
        self._drop_dead()
        self.touch()

    def _drop_dead(self) -> None:
        cluster, addresses = self.cluster, {task.address for task in self.tasks}
        for dead in [
            voter
            for voter in cluster.voters()
            if self.shape.pooled and voter.address not in addresses
        ]:
            if len(cluster.voters()) > self.desired and cluster.leads():
                self._drop(dead)

    def _drop(self, dead: MemoryNode) -> None:
        self.cluster.commit({k: v for k, v in self.cluster.config().items() if k != dead.raft_id})

    def _add(self, name: str, revision: str, at: float) -> TaskSet:
        deployment = TaskSet(f"ecs-svc/{len(self.made) + 1}", "", revision, at, name, 0)
        self.made.append(deployment)
        self.security_groups[deployment] = FIRST_GROUP
        self.sets.append(deployment)
        self.primaries[name], self.turned_at = deployment, at
        return deployment

    def _schedule(self) -> None:
        self._due = False
        self._drop_dead()
        for name, count in self.counts.items():
            primary = self.primaries[name]
            if self.has_tripped(primary):
                self.roll_back(name)
                continue
            self._stop_unwanted(name, count)
            room = count * self.percent[name][1] // 100 - len(self.of(name))
            missing = count - sum(map(self._stays, primary.tasks))
            for _ in range(min(room, missing)):
                self._start(primary)
            is_complete = sum(task.healthy for task in primary.tasks) == len(self.of(name)) == count
            outdated = [
                deployment
                for deployment in self.sets
                if deployment.group == name and deployment is not primary
            ]
            self.sets = [
                deployment
                for deployment in self.sets
                if deployment.tasks or deployment not in outdated
            ]
            if is_complete and (self.completed[name] is not primary or outdated):
                self.completed[name] = primary
                self.deployed(primary, "COMPLETED")
        self.touch()

    def _stop_unwanted(self, name: str, count: int) -> None:
        """Stop unprotected tasks that are outdated or surplus, as long as enough stay healthy."""
        min_healthy = math.ceil(count * self.percent[name][0] / 100)
        for task in sorted(
            self.of(name), key=lambda other: (other.healthy, self.is_current(other))
        ):
            staying = [other for other in self.of(name) if other not in self.stopping]
            wanted = self._stays(task) and sum(map(self._stays, staying)) <= count
            held = task.locked(self.hub.now) and self.evicted.get(task) != RETIRED
            held |= task in self._revived and not task.healthy
            if wanted or task not in staying or held:
                continue
            if not task.healthy or sum(other.healthy for other in staying) > min_healthy:
                self._tell_to_stop(task, STOPS_SECONDS)

    def _stays(self, task: Task) -> bool:
        return self.is_current(task) and task not in self.stopping and task not in self.evicted

    def _tell_to_stop(self, task: Task, seconds: float) -> None:
        self.stopping[task] = self.hub.now
        self.changed(task, "STOPPING")
        self.hub.after(seconds, lambda: self._stopped(task))

    def _stopped(self, task: Task) -> None:
        self.end(task, self.evicted.get(task, SCALED))
        self.sweep()

    def _start(self, task_set: TaskSet) -> None:
        if task_set.group in self.no_room:
            return
        super()._start(task_set)
        self.created[task_set.tasks[-1]] = self.hub.now

    def _runs(self, task: Task) -> None:
        """Pull the task's image and start it, applying its version's flaw."""
        deployment, old_digest = task.set, self.digest(self.made[0])
        if self.digest(deployment) in self.deleted:
            self.failed[deployment] += task in deployment.tasks
            self.end(task, CANNOT_PULL)
            return
        self.digests[deployment] = self.digest(deployment)
        self.flaws[task] = self.flaw_of(deployment)
        if self.converts and self.digests[deployment] != old_digest:
            self.converted.add(deployment.group)
        elif deployment.group in self.converted and task in deployment.tasks:
            self.unread.append(task)
            self.flaws[task] = CRASHES
        if self.flaws[task] == CRASHES:
            self.hub.after(CRASHES_SECONDS, lambda: self._crash(task))
        super()._runs(task)
        if self.flaws[task] in (CRASHES_AS_VOTER, HANGS_AS_VOTER):
            self._fail_after_vote(task)

    def _fail_after_vote(self, task: Task) -> None:
        if any(voter.up and voter.address == task.address for voter in self.cluster.voters()):
            fail = self._crash if self.flaws[task] == CRASHES_AS_VOTER else self._hang
            self.hub.after(self.votes_for, lambda: fail(task))
        elif task in task.set.tasks:
            self.hub.after(1, lambda: self._fail_after_vote(task))

    def _crash(self, task: Task) -> None:
        """Crash a task. It has run, so ECS replaces it without delay ("Service throttle logic")."""
        if task in task.set.tasks:
            self.flawed(task)
            self.failed[task.set] += 1
            self.end(task, CRASHED)

    def _hang(self, task: Task) -> None:
        """Make the task's node unresponsive, without ECS noticing."""
        if task in task.set.tasks and (node := self.cluster.at(task.address)):
            self.flawed(task)
            node.up = False
            self.touch()

    def _is_healthy(self, task: Task) -> None:
        super()._is_healthy(task)
        self.sweep()
