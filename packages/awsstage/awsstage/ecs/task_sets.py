"""A task set: so many tasks of one task definition behind one target group, kept alive."""

from __future__ import annotations

import math
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Protocol

from awsstage.core.limits import Limit
from awsstage.core.world import World
from awsstage.ecs import placement
from awsstage.ecs.tasks import targets
from awsstage.ecs.tasks.life import TaskLife
from awsstage.ecs.tasks.record import (
    HEALTHY,
    RUNNING,
    SCHEDULER,
    STOPPED,
    UNHEALTHY,
    Place,
    TaskRecord,
    now,
)
from awsstage.elb.balancer.groups import REAL_START

PRIMARY = "PRIMARY"
ACTIVE = "ACTIVE"
DRAINING = "DRAINING"
STEADY = "STEADY_STATE"
STABILIZING = "STABILIZING"

FIRST_BACK_OFF = 10.0
LONGEST_BACK_OFF = 27 * 60.0
"""AWS's seconds between failing starts; doubled each time (service throttle logic)."""
LEAST_BACK_OFF = 0.2
LEAST_GRACE = 10.0
"""Real seconds after a task's start in which the load balancer's verdict on it does not count.
A task that has never been healthy has :data:`REAL_START`: seven nodes that start at once, and
compile their libraries, need more than ten."""
WARM_UP = 40.0
"""AWS's seconds until the rolling scheduler counts a task without any health check as healthy
(API reference, ``minimumHealthyPercent``)."""
LEAST_WARM_UP = 1.0


def back_off(failures: int) -> float:
    """AWS's seconds from so many failed starts in a row, at least one, to the next."""
    return min(LONGEST_BACK_OFF, FIRST_BACK_OFF * 2 ** (failures - 1))


def new_id() -> str:
    """``ecs-svc/`` and 19 digits."""
    return f"ecs-svc/{uuid.uuid4().int % 10**19:019d}"


class Owner(Protocol):
    """The service that a task set belongs to."""

    def spawn(self, task_set: TaskSet) -> TaskLife | None:
        """Make and start one task; ``None`` where there is no capacity for it."""

    def tasks(self) -> list[TaskRecord]:
        """Those of all its task sets."""

    def stopped(self, task_set: TaskSet, tasks: list[TaskRecord]) -> None:
        """ECS's scheduler is ending these."""

    def held(self, task_set: TaskSet, protected: int) -> None:
        """So many protected tasks keep a scale-in from ending all it should; 0: none does."""

    def impaired(self, task_set: TaskSet, is_impaired: bool) -> None:
        """Whether its tasks fail to start again and again."""

    @property
    def most_percent(self) -> float:
        """``maximumPercent``: how many tasks there may be while some are replaced."""


@dataclass
class TaskSet:
    """``scale``: percent of the service's desired count. ``grace``: AWS's seconds in which the load
    balancer's verdict does not end a task. ``places``: where its tasks may run.
    ``of_codedeploy``: it was made before ECS took the service over from CodeDeploy.

    Under the rolling scheduler, which sets ``rolls``: ``rollout`` is its ``rolloutState`` and the
    reason. ``cap``: the desired count of one that is being replaced. ``launches``: it may start
    tasks. ``superseded``: another deployment began before it had completed.

    ``digests``: container → what its first task has pulled, under ECS's own controller."""

    world: World
    arn: str
    id: str
    service_arn: str
    cluster_arn: str
    task_definition: dict[str, Any]
    balancers: list[Mapping[str, Any]]
    network: Mapping[str, Any]
    launch: dict[str, Any]
    grace: float
    owner: Owner
    places: tuple[Place, ...]
    registries: list[Mapping[str, Any]] = field(default_factory=list)
    status: str = ACTIVE
    external_id: str = ""
    started_by: str = ""
    scale: float = 100.0
    of_codedeploy: bool = False
    rolls: bool = False
    rollout: tuple[str, str] = ("COMPLETED", "")
    cap: int | None = None
    launches: bool = True
    superseded: bool = False
    created: datetime = field(default_factory=now)
    stability: str = STABILIZING
    stability_at: datetime = field(default_factory=now)
    lives: list[TaskLife] = field(default_factory=list)
    digests: dict[str, str] = field(default_factory=dict)
    _failures: int = 0
    _attempt: int = 0
    _attempts: dict[str, int] = field(default_factory=dict)
    _not_before: float = 0.0
    _looked: float = 0.0
    _well: set[str] = field(default_factory=set)
    _start_limits: dict[str, Limit] = field(default_factory=dict)
    _once_well: set[str] = field(default_factory=set)
    _unhealthy_in: dict[str, str] = field(default_factory=dict)
    _forced: bool = False

    @property
    def tasks(self) -> list[TaskRecord]:
        """All its tasks, the stopped ones as long as they are remembered."""
        return [life.task for life in self.lives]

    def desired(self, service_desired: int) -> int:
        """``computedDesiredCount``: rounded up, as documented."""
        if self.status == DRAINING:
            return 0
        share = math.ceil(service_desired * self.scale / 100)
        return share if self.cap is None else min(share, self.cap)

    def present(self) -> list[TaskRecord]:
        """Those that run or are on their way up."""
        return [task for task in self.tasks if task.wanted]

    def running(self) -> int:
        """Tasks that run, those that are to end as well."""
        return sum(1 for task in self.tasks if task.last_status == RUNNING)

    def settled(self, service_desired: int) -> bool:
        """It has what it should have, and all of it is well."""
        return self.stability == STEADY and self.running() == self.desired(service_desired)

    def pending(self) -> int:
        """Tasks on their way up."""
        return sum(1 for task in self.present() if task.last_status != RUNNING)

    def healthy(self) -> int:
        """Tasks that pass all their health checks."""
        return sum(map(self.is_healthy, self.tasks))

    def failed_tasks(self, *, resets: bool = True) -> int:
        """Tasks that failed to start. ``resets``: since the last one that became healthy."""
        count = 0
        for task in self.tasks:
            if task.failed:
                count += 1
            elif resets and self.was_healthy(task):
                count = 0
        return count

    @property
    def scaling_reason(self) -> str:
        """The ``stoppedReason`` of a task that a scale-in or a deployment stops."""
        return f"Scaling activity initiated by (deployment {self.id})"

    @property
    def revision_arn(self) -> str:
        """The service revision that its tasks are, where ECS itself deploys the service."""
        number = self.id.rpartition("/")[2]
        return f"{self.service_arn.replace(':service/', ':service-revision/')}/{number}"

    @property
    def gone(self) -> bool:
        """It was deleted, and none of its tasks is left."""
        return self.status == DRAINING and all(t.last_status == STOPPED for t in self.tasks)

    def scale_to(self, percent: float, *, even_protected: bool = False) -> None:
        """Have so many per cent of the service's tasks from now on."""
        self.scale, self._forced, self.stability = percent, even_protected, STABILIZING

    def drain(self, *, even_protected: bool = False) -> None:
        """Stop its tasks and forget it; protected ones when their protection ends."""
        self.status = DRAINING
        self._forced = even_protected

    def reconcile(self, service_desired: int) -> None:
        """One pass: replace what ended, stop what is ill or too much, note whether it is steady."""
        self._stop_ill()
        desired = self.desired(service_desired)
        wanted = self.present()
        self.note_failed_starts()  # of all that are not in ``wanted`` any more
        leaving = [task for task in wanted if task.leaving]
        room = math.floor(desired * self.owner.most_percent / 100) - desired
        missing = desired + min(len(leaving), room) - len(wanted)
        self.start(missing)
        self._scale_in(wanted, max(0, -missing))
        self._let_go(leaving, sum(map(self.is_healthy, wanted)) - desired + (room < 1))
        self.note_stability(desired)

    def start(self, count: int) -> None:
        """Start so many tasks, unless failed starts call for a pause or capacity is lacking."""
        for _ in range(count if time.monotonic() >= self._not_before else 0):
            if (life := self.owner.spawn(self)) is None:
                break
            self.lives.append(life)
            self._attempts[life.task.arn] = self._attempt

    def _let_go(self, leaving: list[TaskRecord], count: int) -> None:
        """End so many of the tasks that are replaced: their successors are there, or
        ``maximumPercent`` leaves no room for one (developer guide, task maintenance)."""
        gone = [task for task in leaving[: max(0, count)] if task.end(task.leaving, SCHEDULER)]
        if gone:
            self.owner.stopped(self, gone)

    def _scale_in(self, wanted: list[TaskRecord], surplus: int) -> None:
        """Protected tasks stay, and are too many until their protection ends."""
        may_end = [task for task in wanted if self._forced or not task.protected]
        peers = [task for task in self.owner.tasks() if task.wanted] if surplus else []
        chosen = placement.first_to_end(may_end, peers, surplus)
        ended = [task for task in chosen if task.end(self.scaling_reason, SCHEDULER)]
        if ended:
            self.owner.stopped(self, ended)
        self.owner.held(self, len(wanted) - len(may_end) if len(chosen) < surplus else 0)

    def _stop_ill(self) -> None:
        self.poll_targets()
        for task in self.present():
            if reason := self.failed_check(task):
                task.end(reason, SCHEDULER)

    def failed_check(self, task: TaskRecord) -> str:
        """Why the task is unhealthy, as a ``stoppedReason``; empty if it is not."""
        if task.health == UNHEALTHY:
            return "Task failed container health checks"
        group = self._unhealthy_in.get(task.arn)
        return f"Task failed ELB health checks in (target-group {group})" if group else ""

    def poll_targets(self) -> None:
        """Target health, not at every turn."""
        if time.monotonic() < self._looked + (0.5 if self.stability == STEADY else 0.15):
            return
        self._looked = time.monotonic()
        running = [task for task in self.present() if task.last_status == RUNNING]
        groups = targets.states(self.balancers) if running else []
        self._well = {
            task.address
            for task in running
            if all(states.get(task.address) in ("healthy", "unused") for states in groups)
        }
        self._once_well |= self._well
        self._unhealthy_in = {}
        for balancer, states in zip(self.balancers, groups, strict=False):
            for task in running:
                age = (now() - task.times["startedAt"]).total_seconds()
                start = self._start_limits.setdefault(task.arn, Limit(REAL_START))
                if task.address not in self._once_well and not start.is_over():
                    continue
                grace = max(LEAST_GRACE, self.world.real(self.grace))
                if states.get(task.address) == "unhealthy" and age > grace:
                    self._unhealthy_in[task.arn] = balancer["targetGroupArn"]

    def note_failed_starts(self) -> None:
        """Tasks that ended before they ever were well make the next start wait longer; tasks that
        start together count once."""
        for task in self.tasks:
            attempt = self._attempts.get(task.arn)
            if attempt is None:
                continue
            if task.proved:
                self._failures = 0
                del self._attempts[task.arn]
            elif not task.wanted:
                del self._attempts[task.arn]
                if attempt == self._attempt and task.failed:
                    self._attempt += 1
                    self._failures += 1
                    pause = max(LEAST_BACK_OFF, self.world.real(back_off(self._failures)))
                    self._not_before = time.monotonic() + pause
        self.owner.impaired(self, self._failures > 1)

    def was_healthy(self, task: TaskRecord) -> bool:
        """It has started well, also in the eyes of the load balancer."""
        return task.proved and (not self.balancers or task.address in self._once_well)

    def is_healthy(self, task: TaskRecord) -> bool:
        """It runs, and its health checks and those of the load balancer say that it is well."""
        checked = bool(task.container.get("healthCheck"))
        return (
            task.wanted
            and task.last_status == RUNNING
            and task.address in self._well
            and (task.health == HEALTHY if checked else self._is_warm(task))
        )

    def _is_warm(self, task: TaskRecord) -> bool:
        if self.balancers or not self.rolls:
            return True
        age = (now() - task.times["startedAt"]).total_seconds()
        return age >= max(LEAST_WARM_UP, self.world.real(WARM_UP))

    def note_stability(self, desired: int) -> None:
        """Note whether it has so many tasks, all of them healthy."""
        wanted = self.present()
        steady = len(wanted) == desired and all(map(self.is_healthy, wanted))
        stability = STEADY if steady else STABILIZING
        if stability != self.stability:
            self.stability = stability
            self.stability_at = now()

    def describe(self, service_desired: int) -> dict[str, Any]:
        """The task set as DescribeTaskSets answers it."""
        return {
            "id": self.id,
            "taskSetArn": self.arn,
            "serviceArn": self.service_arn,
            "clusterArn": self.cluster_arn,
            **({"startedBy": self.started_by} if self.started_by else {}),
            **({"externalId": self.external_id} if self.external_id else {}),
            "status": self.status,
            "taskDefinition": self.task_definition["taskDefinitionArn"],
            "computedDesiredCount": self.desired(service_desired),
            "pendingCount": self.pending(),
            "runningCount": self.running(),
            "createdAt": self.created,
            "updatedAt": self.stability_at,
            **self.launch,
            "platformFamily": "Linux",
            "networkConfiguration": self.network,
            "loadBalancers": self.balancers,
            "serviceRegistries": self.registries,
            "scale": {"value": self.scale, "unit": "PERCENT"},
            "stabilityStatus": self.stability,
            "stabilityStatusAt": self.stability_at,
            "tags": [],
        }
