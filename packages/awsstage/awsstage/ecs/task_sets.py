"""Keeps a task set at its desired size. Its tasks share a task definition and a target group.

A task is *wanted* while its desired status is RUNNING, *leaving* when it's due to be replaced, and
*proved* once it has started successfully. Durations are simulated time unless they say *real*.
"""

import math
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Protocol

from awsstage.core.limits import LoadAwareTimeout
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
from awsstage.elb.balancer.groups import STARTUP_GRACE_SECONDS

PRIMARY = "PRIMARY"
ACTIVE = "ACTIVE"
DRAINING = "DRAINING"
STEADY = "STEADY_STATE"
STABILIZING = "STABILIZING"

FIRST_BACK_OFF_SECONDS = 10.0
MAX_BACK_OFF_SECONDS = 27 * 60.0
"""The delay after a failed start doubles each time, up to this limit (service throttle logic)."""
MIN_BACK_OFF_REAL_SECONDS = 0.2
MIN_GRACE_REAL_SECONDS = 10.0
"""How long failed load balancer health checks are ignored after a task starts. A task that has
never been healthy gets :data:`STARTUP_GRACE_SECONDS`, because seven nodes that start at once and
compile their libraries need more than ten seconds."""
WARM_UP_SECONDS = 40.0
"""How long a task without any health check must run before the rolling scheduler counts it as
healthy (API reference, ``minimumHealthyPercent``)."""
MIN_WARM_UP_REAL_SECONDS = 1.0


def compute_back_off(failures: int) -> float:
    """Return the simulated seconds to wait after this many consecutive failed starts (at least
    1)."""
    return min(MAX_BACK_OFF_SECONDS, FIRST_BACK_OFF_SECONDS * 2 ** (failures - 1))


def generate_task_set_id() -> str:
    """Return ``ecs-svc/`` followed by 19 random digits."""
    return f"ecs-svc/{uuid.uuid4().int % 10**19:019d}"


class Owner(Protocol):
    """The service that a task set belongs to."""

    def spawn(self, task_set: TaskSet) -> TaskLife | None:
        """Start one task. Return ``None`` if there's no capacity."""

    def tasks(self) -> list[TaskRecord]:
        """Return the tasks of all the service's task sets."""

    def stopped(self, task_set: TaskSet, tasks: list[TaskRecord]) -> None:
        """Report that the scheduler is stopping these tasks."""

    def held(self, task_set: TaskSet, protected: int) -> None:
        """Report that this many protected tasks block a scale-in. Pass 0 when none does."""

    def impaired(self, task_set: TaskSet, is_impaired: bool) -> None:
        """Report whether the task set's tasks repeatedly fail to start."""

    @property
    def most_percent(self) -> float:
        """``maximumPercent``: how many tasks there may be while some are replaced."""


@dataclass
class TaskSet:
    """A task set or, under the ECS controller, one of a service's ``deployments``.

    ``scale``: its size, as a percentage of the service's desired count.
    ``grace``: the load balancer health check grace period, in seconds.
    ``places``: the subnets in which its tasks may run.
    ``of_codedeploy``: whether it was created before ECS took the service over from CodeDeploy.
    ``digests``: by container, the digest that the first task pulled (ECS controller only).
    ``rolls``: whether the rolling scheduler manages it. That scheduler uses these fields:

    ``rollout``: the ``rolloutState`` and its reason.
    ``cap``: the limit on its desired count while it's being replaced.
    ``launches``: whether it may start tasks.
    ``superseded``: whether another deployment began before this one had completed.
    """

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
    _consecutive_failures: int = 0
    _attempt: int = 0
    _attempt_by_task: dict[str, int] = field(default_factory=dict)
    """For each task that's still starting, by ARN, the value of ``_attempt`` when it was
    launched."""
    _back_off_until: float = 0.0
    _looked: float = 0.0
    """The monotonic time of the last target health poll."""
    _healthy_addresses: set[str] = field(default_factory=set)
    _start_limits: dict[str, LoadAwareTimeout] = field(default_factory=dict)
    _ever_healthy_addresses: set[str] = field(default_factory=set)
    _unhealthy_group_by_task: dict[str, str] = field(default_factory=dict)
    _ignores_protection: bool = False

    @property
    def tasks(self) -> list[TaskRecord]:
        """The task set's tasks, including recently stopped ones."""
        return [life.task for life in self.lives]

    def desired(self, service_desired: int) -> int:
        """Return the ``computedDesiredCount``, which is rounded up, as AWS documents."""
        if self.status == DRAINING:
            return 0
        share = math.ceil(service_desired * self.scale / 100)
        return share if self.cap is None else min(share, self.cap)

    def present(self) -> list[TaskRecord]:
        """Return the starting and running tasks that haven't been told to stop."""
        return [task for task in self.tasks if task.wanted]

    def running(self) -> int:
        """Count the RUNNING tasks, including those that have been told to stop."""
        return sum(1 for task in self.tasks if task.last_status == RUNNING)

    def settled(self, service_desired: int) -> bool:
        """Return whether exactly the desired number of tasks are running, and all are healthy."""
        return self.stability == STEADY and self.running() == self.desired(service_desired)

    def pending(self) -> int:
        """Count the tasks that are still starting."""
        return sum(1 for task in self.present() if task.last_status != RUNNING)

    def healthy(self) -> int:
        """Count the tasks that pass all their health checks."""
        return sum(map(self.is_healthy, self.tasks))

    def failed_tasks(self, *, resets: bool = True) -> int:
        """Count the tasks that failed to start. With ``resets``, count only those launched after
        the last task that became healthy."""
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
        """The ARN of the corresponding service revision, under the ECS controller."""
        number = self.id.rpartition("/")[2]
        return f"{self.service_arn.replace(':service/', ':service-revision/')}/{number}"

    @property
    def gone(self) -> bool:
        """Whether the task set has been deleted and all its tasks have stopped."""
        return self.status == DRAINING and all(task.last_status == STOPPED for task in self.tasks)

    def scale_to(self, percent: float, *, even_protected: bool = False) -> None:
        """Set the size to a percentage of the service's desired count. With ``even_protected``, a
        scale-in also stops protected tasks."""
        self.scale = percent
        self._ignores_protection = even_protected
        self.stability = STABILIZING

    def drain(self, *, even_protected: bool = False) -> None:
        """Mark the task set as deleted, so that its tasks are stopped. Protected tasks run until
        their protection ends, unless ``even_protected`` is set."""
        self.status = DRAINING
        self._ignores_protection = even_protected

    def reconcile(self, service_desired: int) -> None:
        """Run one scheduler pass: stop unhealthy and surplus tasks, start missing ones, replace
        leaving ones, and update the stability status."""
        self._stop_unhealthy()
        desired = self.desired(service_desired)
        wanted = self.present()
        self.note_failed_starts()  # afterwards, to cover every task missing from ``wanted``
        leaving = [task for task in wanted if task.leaving]
        max_surge = math.floor(desired * self.owner.most_percent / 100) - desired
        missing = desired + min(len(leaving), max_surge) - len(wanted)
        self.start(missing)
        self._scale_in(wanted, max(0, -missing))
        stop_count = sum(map(self.is_healthy, wanted)) - desired
        if max_surge < 1:  # there's no room for a replacement, so one task has to stop first
            stop_count += 1
        self._stop_leaving(leaving, stop_count)
        self.note_stability(desired)

    def start(self, count: int) -> None:
        """Start up to ``count`` tasks, unless a back-off is in effect or there's no capacity."""
        if time.monotonic() < self._back_off_until:
            return
        for _ in range(count):
            if (life := self.owner.spawn(self)) is None:
                break
            self.lives.append(life)
            self._attempt_by_task[life.task.arn] = self._attempt

    def _stop_leaving(self, leaving: list[TaskRecord], count: int) -> None:
        """Stop up to ``count`` leaving tasks, because their replacements are healthy or
        ``maximumPercent`` leaves no room for one (developer guide, task maintenance)."""
        stopped = [task for task in leaving[: max(0, count)] if task.end(task.leaving, SCHEDULER)]
        if stopped:
            self.owner.stopped(self, stopped)

    def _scale_in(self, wanted: list[TaskRecord], surplus: int) -> None:
        """Stop up to ``surplus`` tasks, and report any protected tasks that prevent that."""
        stoppable = [task for task in wanted if self._ignores_protection or not task.protected]
        peers = [task for task in self.owner.tasks() if task.wanted] if surplus else []
        chosen = placement.choose_tasks_to_stop(stoppable, peers, surplus)
        stopped = [task for task in chosen if task.end(self.scaling_reason, SCHEDULER)]
        if stopped:
            self.owner.stopped(self, stopped)
        self.owner.held(self, len(wanted) - len(stoppable) if len(chosen) < surplus else 0)

    def _stop_unhealthy(self) -> None:
        self.poll_targets()
        for task in self.present():
            if reason := self.failed_check(task):
                task.end(reason, SCHEDULER)

    def failed_check(self, task: TaskRecord) -> str:
        """Return the ``stoppedReason`` for an unhealthy task, or an empty string for any other."""
        if task.health == UNHEALTHY:
            return "Task failed container health checks"
        group = self._unhealthy_group_by_task.get(task.arn)
        return f"Task failed ELB health checks in (target-group {group})" if group else ""

    def poll_targets(self) -> None:
        """Record which tasks pass the load balancer's health checks, and which fail them after
        their grace period. Polls are rate-limited, more so in a steady state."""
        if time.monotonic() < self._looked + (0.5 if self.stability == STEADY else 0.15):
            return
        self._looked = time.monotonic()
        running = [task for task in self.present() if task.last_status == RUNNING]
        states_per_group = targets.states(self.balancers) if running else []
        # A target is "unused" if no listener forwards to its group, so it isn't checked.
        self._healthy_addresses = {
            task.address
            for task in running
            if all(states.get(task.address) in ("healthy", "unused") for states in states_per_group)
        }
        self._ever_healthy_addresses |= self._healthy_addresses
        self._unhealthy_group_by_task = {}
        for balancer, states in zip(self.balancers, states_per_group, strict=False):
            for task in running:
                age = (now() - task.times["startedAt"]).total_seconds()
                start_limit = self._start_limits.setdefault(
                    task.arn, LoadAwareTimeout(STARTUP_GRACE_SECONDS)
                )
                if task.address not in self._ever_healthy_addresses and not start_limit.is_over():
                    continue
                grace = max(MIN_GRACE_REAL_SECONDS, self.world.real(self.grace))
                if states.get(task.address) == "unhealthy" and age > grace:
                    self._unhealthy_group_by_task[task.arn] = balancer["targetGroupArn"]

    def note_failed_starts(self) -> None:
        """Update the back-off. A task that failed to start lengthens it, and a task that started
        successfully resets it. Tasks that were launched in the same attempt count as one failure.
        """
        for task in self.tasks:
            attempt = self._attempt_by_task.get(task.arn)
            if attempt is None:
                continue
            if task.proved:
                self._consecutive_failures = 0
                del self._attempt_by_task[task.arn]
            elif not task.wanted:
                del self._attempt_by_task[task.arn]
                if attempt == self._attempt and task.failed:
                    self._attempt += 1
                    self._consecutive_failures += 1
                    delay = max(
                        MIN_BACK_OFF_REAL_SECONDS,
                        self.world.real(compute_back_off(self._consecutive_failures)),
                    )
                    self._back_off_until = time.monotonic() + delay
        self.owner.impaired(self, self._consecutive_failures > 1)

    def was_healthy(self, task: TaskRecord) -> bool:
        """Return whether the task started successfully and has ever passed the load balancer's
        health checks, if there are any."""
        return task.proved and (not self.balancers or task.address in self._ever_healthy_addresses)

    def is_healthy(self, task: TaskRecord) -> bool:
        """Return whether the task is running and passes its container and load balancer checks."""
        has_health_check = bool(task.container.get("healthCheck"))
        return (
            task.wanted
            and task.last_status == RUNNING
            and task.address in self._healthy_addresses
            and (task.health == HEALTHY if has_health_check else self._is_warm(task))
        )

    def _is_warm(self, task: TaskRecord) -> bool:
        """Return whether a task without a container health check has run long enough to count as
        healthy. Only a rolling service without a load balancer has to wait."""
        if self.balancers or not self.rolls:
            return True
        age = (now() - task.times["startedAt"]).total_seconds()
        return age >= max(MIN_WARM_UP_REAL_SECONDS, self.world.real(WARM_UP_SECONDS))

    def note_stability(self, desired: int) -> None:
        """Update ``stability``, which is steady with exactly ``desired`` tasks, all healthy."""
        wanted = self.present()
        steady = len(wanted) == desired and all(map(self.is_healthy, wanted))
        stability = STEADY if steady else STABILIZING
        if stability != self.stability:
            self.stability = stability
            self.stability_at = now()

    def describe(self, service_desired: int) -> dict[str, Any]:
        """Return the task set's entry in a DescribeTaskSets response."""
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
