"""Scales one ECS service, as its policies' alarms ask for it.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-auto-scaling.html
"""

from __future__ import annotations

import threading
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from awsstage.autoscaling import tracking
from awsstage.autoscaling.policies import settings
from awsstage.autoscaling.tracking import Capacity
from awsstage.core.world import World
from awsstage.eventbridge.events import emit, from_epoch

COOLDOWN = 300
"""AWS's seconds, where a policy of an ECS service does not say how long."""
POLL_SECONDS = 0.2
"""Real seconds between two polls of whether the service runs as many."""


class Scaler:
    """``target``: moto's scalable target. ``policies``: answers its policies, moto's too."""

    def __init__(self, world: World, target: Any, policies: Callable[[], list[Any]]) -> None:
        self.activities: list[Activity] = []
        self._world = world
        self._target = target
        self._policies = policies
        self._lock = threading.Lock()
        self._out: tuple[float, int] = (0.0, 0)
        self._in_until = 0.0
        self._fewer: dict[str, int] = {}

    def triggered(self, policy: Any, alarm: Any, measured: float) -> None:
        """An alarm of the policy is in ALARM state; this comes once in every minute of AWS's."""
        with self._lock:
            if (service := self._service()) is None:
                return
            capacity = self._capacity(service)
            target = float(settings(policy)["TargetValue"])
            wanted = tracking.proportional(capacity.running, measured, target)
            cause = f"monitor alarm {alarm.name} in state ALARM triggered policy"
            cause = f"{cause} {policy.policy_name}"
            if alarm.comparison_operator.startswith("Greater"):
                self._scale_out(policy, capacity, max(1, wanted), cause)  # from none to one
            elif len(service["taskSets"]) < 2:  # AWS turns scale-in off during deployments
                self._fewer[policy.policy_name] = wanted
                self._scale_in(policy, capacity, cause)

    def keep_to_limits(self) -> None:
        """RegisterScalableTarget moves the count between the limits, even where it changes neither
        (API reference, RegisterScalableTarget)."""
        with self._lock:
            if (service := self._service()) is None:
                return
            capacity = self._capacity(service)
            count = capacity.within(capacity.desired)
            if count != capacity.desired:
                which = "minimum" if count > capacity.desired else "maximum"
                self._set(capacity, count, f"{which} capacity was set to {count}")

    def _scale_out(self, policy: Any, capacity: Capacity, wanted: int, cause: str) -> None:
        until, before = self._out
        cooling = time.monotonic() < until
        count = tracking.more(capacity, wanted, before if cooling else None)
        if count is None or self._is_suspended("DynamicScalingOutSuspended"):
            return
        cooldown = self._cooldown(policy, "ScaleOutCooldown")
        self._out = cooldown, before if cooling else capacity.running
        self._in_until = 0.0
        self._set(capacity, count, cause)

    def _scale_in(self, policy: Any, capacity: Capacity, cause: str) -> None:
        """All policies must be ready for it, and the largest of their counts holds."""
        ready = [one for one in self._policies() if not settings(one).get("DisableScaleIn")]
        calm = all(_is_low(one) and one.policy_name in self._fewer for one in ready)
        if not calm or time.monotonic() < self._in_until:
            return
        count = tracking.fewer(capacity, max(self._fewer[one.policy_name] for one in ready))
        if count is None or self._is_suspended("DynamicScalingInSuspended"):
            return
        self._in_until = self._cooldown(policy, "ScaleInCooldown")
        self._fewer.clear()
        self._set(capacity, count, cause)

    def _cooldown(self, policy: Any, name: str) -> float:
        """When it is over, on the monotonic clock."""
        seconds = settings(policy).get(name)
        return time.monotonic() + self._world.real(COOLDOWN if seconds is None else seconds)

    def _is_suspended(self, name: str) -> bool:
        return bool((self._target.suspended_state or {}).get(name))

    def _service(self) -> dict[str, Any] | None:
        """``None``: it was deleted."""
        _, cluster, name = self._target.resource_id.split("/")
        found = self._world.client("ecs").describe_services(cluster=cluster, services=[name])
        return next((one for one in found["services"] if one["status"] == "ACTIVE"), None)

    def _capacity(self, service: dict[str, Any]) -> Capacity:
        limits = int(self._target.min_capacity), int(self._target.max_capacity)
        return Capacity(service["runningCount"], service["desiredCount"], *limits)

    def _set(self, before: Capacity, count: int, cause: str) -> None:
        resource, dimension = self._target.resource_id, self._target.scalable_dimension
        _, cluster, name = resource.split("/")
        self._world.client("ecs").update_service(cluster=cluster, service=name, desiredCount=count)
        activity = Activity(resource, dimension, cause, before, count)
        self.activities.insert(0, activity)
        said = f"scaling {name} from {before.desired} to {count} tasks: {cause}"
        self._world.events.say("scaling", said, service=name, count=count)
        threading.Thread(target=self._follow, args=(activity,), name="scaling", daemon=True).start()

    def _follow(self, activity: Activity) -> None:
        while activity.status == IN_PROGRESS and not self._world.stopping.wait(POLL_SECONDS):
            service = self._service()
            if service is None or service["desiredCount"] != activity.count:
                activity.end("Overridden", "The desired count was changed again.")
            elif service["runningCount"] == activity.count:
                activity.fulfilled(self._world)


def _is_low(policy: Any) -> bool:
    return any(
        alarm.comparison_operator.startswith("Less") and alarm.state_value == "ALARM"
        for alarm in policy.alarms
    )


# Scaling activities: what was set, why, and what became of it.
#
# https://docs.aws.amazon.com/autoscaling/application/APIReference/API_ScalingActivity.html
# https://docs.aws.amazon.com/autoscaling/application/userguide/application-auto-scaling-eventbridge.html


IN_PROGRESS = "InProgress"


@dataclass
class Activity:
    """``before``: how the service stood. ``count``: the desired count that was set."""

    resource: str
    dimension: str
    cause: str
    before: Capacity
    count: int
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    started: float = field(default_factory=time.time)
    ended: float | None = None
    status: str = IN_PROGRESS
    message: str = ""

    def __post_init__(self) -> None:
        done = f"Successfully set desired count to {self.count}."
        self.message = f"{done} Waiting for change to be fulfilled by ecs."

    def end(self, status: str, message: str) -> None:
        """The first end counts."""
        if self.status == IN_PROGRESS:
            self.status, self.message, self.ended = status, message, time.time()

    def fulfilled(self, world: World) -> None:
        """The service runs as many. EventBridge is notified if that is all it may."""
        done = f"Successfully set desired count to {self.count}."
        self.end("Successful", f"{done} Change successfully fulfilled by ecs.")
        if self.count < self.before.maximum or self.count <= self.before.desired:
            return
        emit(
            world,
            "aws.application-autoscaling",
            "Application Auto Scaling Scaling Activity State Change",
            {
                "startTime": from_epoch(self.started),
                "endTime": from_epoch(self.ended or time.time()),
                "newDesiredCapacity": self.count,
                "oldDesiredCapacity": self.before.desired,
                "minCapacity": self.before.minimum,
                "maxCapacity": self.before.maximum,
                "resourceId": self.resource,
                "scalableDimension": self.dimension,
                "serviceNamespace": "ecs",
                "statusCode": self.status,
                "scaledToMax": True,
                "direction": "scale-out",
            },
        )

    def describe(self) -> dict[str, object]:
        """As DescribeScalingActivities answers it."""
        return {
            "ActivityId": self.id,
            "ServiceNamespace": "ecs",
            "ResourceId": self.resource,
            "ScalableDimension": self.dimension,
            "Description": f"Setting desired count to {self.count}.",
            "Cause": self.cause,
            "StartTime": self.started,
            **({"EndTime": self.ended} if self.ended else {}),
            "StatusCode": self.status,
            "StatusMessage": self.message,
        }
