"""Simulates ECS's rolling scheduler, for one service or for one service for each node.

A ``TaskSet`` is a deployment of ECS here, and its ``group`` is the name of its service. It resolves
a tag with its first task, and keeps that digest (ECS Developer Guide, "Container image
resolution").
"""

from __future__ import annotations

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
"""From a change, such as a release, until the scheduler acts on it."""
STOPS_SECONDS = 10.0
"""For which a task that was told to stop still answers."""
CRASHES_SECONDS = 3.0
"""For which a task of a version that crashes runs."""
BREAKER_FAILURES = 3
"""The lowest threshold of the circuit breaker ("How the deployment circuit breaker works")."""
ENTRIES = 600
"""Of the Raft log, so that a new node lags for some seconds."""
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
    """How a cluster runs. ``least`` and ``most``: ECS's two percentages."""

    least: int
    most: int
    per_node: bool = False
    static: bool = False
    joins: bool = False
    """Whether a new node becomes a voter by itself, even one that is about to crash."""
    pooled: bool = False
    """Whether the server also drops a dead member by itself, as OpenSearch does."""

    def percent(self, size: int) -> tuple[int, int]:
        """A pool has room for exactly one task less or more, and for one more also after a
        scale-in."""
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
"""One service of a declared server."""


class Scheduler(Service):
    """``counts``: service → its desired count. ``primaries``: service → its PRIMARY deployment.
    ``stopping``: task → when it was told to stop. ``failed``: how many tasks of a deployment have.
    ``rollbacks``: the deployments that lead back to an earlier revision. ``bad``: revision or
    digest → what is wrong with the tasks that start now.
    ``breaker``: whether the circuit breaker rolls back.
    ``percent``: service → its two percentages. ``renews``: whether it protects an outdated task
    anew. ``deployed`` is told of each change of a deployment's state."""

    def __init__(
        self, hub: Hub, cluster: JumpingCluster, size: int, revision: str, shape: Shape
    ) -> None:
        super().__init__(hub, cluster, size, revision)
        self.shape = shape
        self.stopping: dict[Task, float] = {}
        self.evicted: dict[Task, str] = {}
        """The tasks that ECS replaces for maintenance, with the reason."""
        self.on_ec2 = False
        """Whether each task has an instance, of its own."""
        self.created: dict[Task, float] = dict.fromkeys(self.tasks, hub.now - 86_400)
        self.failed: Counter[TaskSet] = Counter()
        self.rollbacks: set[TaskSet] = set()
        self.by_ecs: set[TaskSet] = set()
        self.bad: dict[str, str] = {}
        self.flaws: dict[Task, str] = {}
        self.of_moment = ""
        """What is wrong with every task that starts now."""
        self.security_groups: dict[TaskSet, str] = {}
        self.no_room: set[str] = set()
        """The services whose tasks it cannot place."""
        self.revives = False
        """Whether an outdated task that is lost comes back in its own deployment."""
        self.breaker = False
        self.resolve: Callable[[str], str] = lambda revision: ""
        """Returns a revision's version: its image's current digest, and its variables."""
        self.digests: dict[TaskSet, str] = {}
        self.deleted: set[str] = set()
        """The digests that cannot be pulled."""
        self.keeps_tasks = True
        """Whether its own rollback makes the old deployment primary again, or deploys anew."""
        self.converts = False
        """Whether a volume is lost for the first version once another has opened it."""
        self.converted: set[str] = set()
        self.unread: list[Task] = []
        """The tasks that were given such a volume."""
        self.votes_for = 0.0
        """Seconds from its vote until a task crashes or hangs as a voter."""
        self.renews = True
        self.most_deployments = 5
        """aws/containers-roadmap 2836"""
        self.flawed: Callable[[Task], None] = lambda task: None
        """Is told of each task that its version is about to take down."""
        self.turned_at = 0.0
        """When a service last got another PRIMARY deployment."""
        self.deployed: Callable[[TaskSet, str], None] = lambda one, event: None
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
        self.counts = {name: len(its) for name, its in services.items()}
        self.percent = dict.fromkeys(services, shape.percent(size))
        self.nodes = dict(zip(per_node, cluster.nodes.values(), strict=True))
        for name, its in services.items():
            one = self.completed[name] = self._add(name, revision, hub.now - 86_400)
            one.tasks = its
            for task in its:
                task.set = one
        cluster.log += [("key", "value")] * ENTRIES
        for node in cluster.nodes.values():
            node.applied = len(cluster.log)

    @property
    def staying(self) -> list[Task]:
        """The tasks that were not told to stop."""
        return [task for task in self.tasks if task not in self.stopping]

    def of(self, name: str) -> list[Task]:
        """The tasks of a service that have not ended."""
        return [task for task in self.tasks if task.set.group == name]

    def is_current(self, task: Task) -> bool:
        """Whether its service's PRIMARY deployment started it."""
        return task.set is self.primaries[task.set.group]

    def digest(self, one: TaskSet) -> str:
        """What a deployment's tasks run, or would if the first one started now."""
        return self.digests.get(one) or self.resolve(one.revision)

    def flaw_of(self, one: TaskSet) -> str:
        """What is wrong with a task of this deployment that starts now."""
        parts = (one.revision, self.digest(one), self.security_groups[one])
        return next((self.bad[part] for part in parts if part in self.bad), self.of_moment)

    def is_stable(self, name: str) -> bool:
        """As the waiter of the AWS CLI has it."""
        alone = sum(one.group == name for one in self.sets) == 1
        return alone and sum(task.running for task in self.of(name)) == self.counts[name]

    def refuses_lock(self, task: Task) -> str:
        """See there. Each service has its own cap, and a stopping task counts against it."""
        if task in self.stopping:
            return "TASK_STOPPING_OR_STOPPED"
        if not (self.renews or self.is_current(task)):
            return "DEPLOYMENT_BLOCKED"
        others = [one for one in self.of(task.set.group) if one is not task]
        full = sum(one.locked(self.hub.now) for one in others) >= self.counts[task.set.group]
        return "DEPLOYMENT_BLOCKED" if full else ""

    def serving(self) -> list[Task]:
        """There is no load balancer."""
        return [task for task in self.tasks if task.healthy]

    def is_full(self, name: str) -> bool:
        """Whether a service has as many unfinished deployments as ECS allows."""
        return sum(one.group == name for one in self.sets) >= self.most_deployments

    def update(self, name: str, revision: str, security_group: str = "") -> None:
        """Begin a new deployment of a service, unless it is full."""
        if self.is_full(name):
            return
        before = self.primaries[name]
        one = self._add(name, revision, self.hub.now)
        self.security_groups[one] = security_group or self.security_groups[before]
        had = [self.digest(each) for each in self.made[:-1] if each.group == name]
        digest, last = self.digest(one), self.digest(before)
        again = before in self.rollbacks and digest == last
        again |= self.security_groups[one] == FIRST_GROUP != self.security_groups[before]
        if again or (digest in had and had.index(digest) < had.index(last)):
            self.rollbacks.add(one)
        self.deployed(one, "IN_PROGRESS")
        self.sweep()

    def has_tripped(self, one: TaskSet) -> bool:
        """Whether the circuit breaker starts no more tasks for this deployment."""
        return self.breaker and self.failed[one] >= BREAKER_FAILURES

    def roll_back(self, name: str) -> None:
        """Make the last completed deployment PRIMARY again, as ECS's own rollback does."""
        failed, back = self.primaries[name], self.completed[name]
        if failed is back or failed in self.by_ecs:
            return
        self.broken[failed] = self.hub.now
        if not self.keeps_tasks:
            back = self._add(name, back.revision, self.hub.now)
            self.security_groups[back] = self.security_groups[self.completed[name]]
        self.rollbacks.add(back)
        self.by_ecs.add(back)
        self.primaries[name], self.turned_at = back, self.hub.now
        if back not in self.sets:
            self.sets.append(back)
        self.deployed(failed, "FAILED")
        self.deployed(back, "IN_PROGRESS")
        self.sweep()

    def scale(self, desired: int) -> None:
        """Only one service with all the tasks is scaled."""
        if not self.shape.per_node:
            self.desired = self.counts[SETTINGS.service] = desired
            self.sweep()

    def evict(self, task: Task, reason: str) -> None:
        """Replace a task within its service's percentages. Protection holds a drain back, and no
        retirement."""
        self.evicted[task] = reason
        self.sweep()

    def interrupt(self, task: Task, reason: str, seconds: float) -> None:
        """Tell a task to stop, whatever protects it. It answers for so many seconds."""
        self.evicted[task] = reason
        self._tell_to_stop(task, seconds)
        self.sweep()

    def stop(self, arn: str) -> None:
        """As StopTask does."""
        self.interrupt(next(one for one in self.tasks if one.arn == arn), BY_USER, STOPS_SECONDS)

    def sweep(self) -> None:
        """Have the scheduler act soon."""
        self.touch()
        if not self._due:
            self._due = True
            self.hub.after(REACTS_SECONDS, self._schedule)

    def end(self, task: Task, reason: str, *, again: bool = False) -> None:
        """See there."""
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
        """See there. A static node comes back under its id, and has to catch up."""
        task = next((one for one in self.tasks if one.address == address and one.running), None)
        if task and self.shape.joins and self.flaws.get(task) != NEVER_JOINS:
            self._join(task)
        if task is None or self.flaws.get(task) in (CRASHES, NEVER_JOINS):
            return
        if self.shape.static:
            node = self.nodes[task.set.group]
            if any(
                one.address == node.address for one in self.of(task.set.group) if one is not task
            ):
                return  # it is a twin, and its node runs elsewhere
            self.cluster.move(node, address)
        was_down = self.shape.static and not self.cluster.has_quorum()
        super().boot(address)
        for one in self.cluster.voters() if was_down else ():  # each has its log on its volume
            one.applied = len(self.cluster.log) if one.up else one.applied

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
        cluster, runs = self.cluster, {task.address for task in self.tasks}
        for dead in [
            one for one in cluster.voters() if self.shape.pooled and one.address not in runs
        ]:
            if len(cluster.voters()) > self.desired and cluster.leads():
                self._drop(dead)

    def _drop(self, dead: MemoryNode) -> None:
        self.cluster.commit({k: v for k, v in self.cluster.config().items() if k != dead.raft_id})

    def _add(self, name: str, revision: str, at: float) -> TaskSet:
        one = TaskSet(f"ecs-svc/{len(self.made) + 1}", "", revision, at, name, 0)
        self.made.append(one)
        self.security_groups[one] = FIRST_GROUP
        self.sets.append(one)
        self.primaries[name], self.turned_at = one, at
        return one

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
            whole = sum(task.healthy for task in primary.tasks) == len(self.of(name)) == count
            ends = [one for one in self.sets if one.group == name and one is not primary]
            self.sets = [one for one in self.sets if one.tasks or one not in ends]
            if whole and (self.completed[name] is not primary or ends):
                self.completed[name] = primary
                self.deployed(primary, "COMPLETED")
        self.touch()

    def _stop_unwanted(self, name: str, count: int) -> None:
        """Outdated and surplus tasks without protection, as far as enough stay healthy."""
        least = math.ceil(count * self.percent[name][0] / 100)
        for task in sorted(self.of(name), key=lambda one: (one.healthy, self.is_current(one))):
            staying = [one for one in self.of(name) if one not in self.stopping]
            wanted = self._stays(task) and sum(map(self._stays, staying)) <= count
            held = task.locked(self.hub.now) and self.evicted.get(task) != RETIRED
            held |= task in self._revived and not task.healthy
            if wanted or task not in staying or held:
                continue
            if not task.healthy or sum(one.healthy for one in staying) > least:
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

    def _start(self, one: TaskSet) -> None:
        if one.group in self.no_room:
            return
        super()._start(one)
        self.created[one.tasks[-1]] = self.hub.now

    def _runs(self, task: Task) -> None:
        one, first = task.set, self.digest(self.made[0])
        if self.digest(one) in self.deleted:
            self.failed[one] += task in one.tasks
            self.end(task, CANNOT_PULL)
            return
        self.digests[one] = self.digest(one)
        self.flaws[task] = self.flaw_of(one)
        if self.converts and self.digests[one] != first:
            self.converted.add(one.group)
        elif one.group in self.converted and task in one.tasks:
            self.unread.append(task)
            self.flaws[task] = CRASHES
        if self.flaws[task] == CRASHES:
            self.hub.after(CRASHES_SECONDS, lambda: self._crash(task))
        super()._runs(task)
        if self.flaws[task] in (CRASHES_AS_VOTER, HANGS_AS_VOTER):
            self._fail_after_vote(task)

    def _fail_after_vote(self, task: Task) -> None:
        if any(one.up and one.address == task.address for one in self.cluster.voters()):
            fail = self._crash if self.flaws[task] == CRASHES_AS_VOTER else self._hang
            self.hub.after(self.votes_for, lambda: fail(task))
        elif task in task.set.tasks:
            self.hub.after(1, lambda: self._fail_after_vote(task))

    def _crash(self, task: Task) -> None:
        """ECS does not delay the successor of a task that has run ("Service throttle logic")."""
        if task in task.set.tasks:
            self.flawed(task)
            self.failed[task.set] += 1
            self.end(task, CRASHED)

    def _hang(self, task: Task) -> None:
        """Its node answers nobody, and ECS sees nothing wrong."""
        if task in task.set.tasks and (node := self.cluster.at(task.address)):
            self.flawed(task)
            node.up = False
            self.touch()

    def _is_healthy(self, task: Task) -> None:
        super()._is_healthy(task)
        self.sweep()
