"""Scales one ECS service when the alarms of its target tracking policies fire.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-auto-scaling.html
"""

import threading
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from awsstage.autoscaling import tracking
from awsstage.autoscaling.policies import get_tracking_config
from awsstage.autoscaling.tracking import Capacity
from awsstage.core.world import World
from awsstage.eventbridge.events import emit, format_epoch_time

DEFAULT_COOLDOWN_SECONDS = 300
"""In simulated time. Applies if an ECS service's policy specifies no cooldown."""
POLL_SECONDS = 0.2
"""Real seconds between checks of whether the service has reached its new desired count."""


class Scaler:
    """Sets one service's desired count, and keeps track of its cooldowns and scaling activities.

    ``target`` is moto's scalable target, and ``policies`` returns moto's policies for that target.
    """

    def __init__(self, world: World, target: Any, policies: Callable[[], list[Any]]) -> None:
        self.activities: list[Activity] = []
        self._world = world
        self._target = target
        self._policies = policies
        self._lock = threading.Lock()
        self._scale_out_cooldown_end = 0.0
        self._count_before_scale_out = 0
        self._scale_in_cooldown_end = 0.0
        self._scale_in_proposals: dict[str, int] = {}

    def triggered(self, policy: Any, alarm: Any, measured: float) -> None:
        """Scale out for a policy's AlarmHigh, or consider scaling in for its AlarmLow.

        Called once per simulated minute while the alarm fires, with the metric's newest value.
        """
        with self._lock:
            if (service := self._fetch_service()) is None:
                return
            capacity = self._get_capacity(service)
            target = float(get_tracking_config(policy)["TargetValue"])
            proposed = tracking.compute_required_tasks(capacity.running, measured, target)
            cause = f"monitor alarm {alarm.name} in state ALARM triggered policy"
            cause = f"{cause} {policy.policy_name}"
            if alarm.comparison_operator.startswith("Greater"):
                self._scale_out(policy, capacity, max(1, proposed), cause)  # even from zero tasks
            elif not _is_deploying(service):  # AWS turns scale-in off during deployments
                self._scale_in_proposals[policy.policy_name] = proposed
                self._scale_in(policy, capacity, cause)

    def keep_to_limits(self) -> None:
        """Bring the desired count within the minimum and maximum capacity.

        RegisterScalableTarget does this even if it changes neither limit (see its API reference).
        """
        with self._lock:
            if (service := self._fetch_service()) is None:
                return
            capacity = self._get_capacity(service)
            count = capacity.within(capacity.desired)
            if count != capacity.desired:
                limit_name = "minimum" if count > capacity.desired else "maximum"
                self._set_desired_count(
                    capacity, count, f"{limit_name} capacity was set to {count}"
                )

    def _scale_out(self, policy: Any, capacity: Capacity, proposed: int, cause: str) -> None:
        """Raise the desired count if needed, unless scale-out is suspended. This restarts the
        scale-out cooldown, and ends any scale-in cooldown."""
        in_cooldown = time.monotonic() < self._scale_out_cooldown_end
        before = self._count_before_scale_out if in_cooldown else None
        count = tracking.plan_scale_out(capacity, proposed, before)
        if count is None or self._is_suspended("DynamicScalingOutSuspended"):
            return
        self._scale_out_cooldown_end = self._compute_cooldown_end(policy, "ScaleOutCooldown")
        if not in_cooldown:
            self._count_before_scale_out = capacity.running
        self._scale_in_cooldown_end = 0.0
        self._set_desired_count(capacity, count, cause)

    def _scale_in(self, policy: Any, capacity: Capacity, cause: str) -> None:
        """Lower the desired count to the largest proposal, if all the policies that allow scale-in
        agree, the cooldown is over, and scale-in isn't suspended."""
        policies = [
            other
            for other in self._policies()
            if not get_tracking_config(other).get("DisableScaleIn")
        ]
        all_agree = all(
            _is_low_alarm_firing(other) and other.policy_name in self._scale_in_proposals
            for other in policies
        )
        if not all_agree or time.monotonic() < self._scale_in_cooldown_end:
            return
        count = tracking.plan_scale_in(
            capacity, max(self._scale_in_proposals[other.policy_name] for other in policies)
        )
        if count is None or self._is_suspended("DynamicScalingInSuspended"):
            return
        self._scale_in_cooldown_end = self._compute_cooldown_end(policy, "ScaleInCooldown")
        self._scale_in_proposals.clear()
        self._set_desired_count(capacity, count, cause)

    def _compute_cooldown_end(self, policy: Any, setting: str) -> float:
        """Return the monotonic time at which a cooldown that starts now ends."""
        seconds = get_tracking_config(policy).get(setting)
        return time.monotonic() + self._world.real(
            DEFAULT_COOLDOWN_SECONDS if seconds is None else seconds
        )

    def _is_suspended(self, name: str) -> bool:
        return bool((self._target.suspended_state or {}).get(name))

    def _fetch_service(self) -> dict[str, Any] | None:
        """Return ECS's description of the service, or ``None`` if it has been deleted."""
        _, cluster, name = self._target.resource_id.split("/")
        response = self._world.client("ecs").describe_services(cluster=cluster, services=[name])
        return next(
            (service for service in response["services"] if service["status"] == "ACTIVE"), None
        )

    def _get_capacity(self, service: dict[str, Any]) -> Capacity:
        limits = int(self._target.min_capacity), int(self._target.max_capacity)
        return Capacity(service["runningCount"], service["desiredCount"], *limits)

    def _set_desired_count(self, before: Capacity, count: int, cause: str) -> None:
        """Update the service, record a scaling activity, and track its progress in a thread."""
        resource, dimension = self._target.resource_id, self._target.scalable_dimension
        _, cluster, name = resource.split("/")
        self._world.client("ecs").update_service(cluster=cluster, service=name, desiredCount=count)
        activity = Activity(resource, dimension, cause, before, count)
        self.activities.insert(0, activity)
        message = f"scaling {name} from {before.desired} to {count} tasks: {cause}"
        self._world.events.say("scaling", message, service=name, count=count)
        threading.Thread(
            target=self._track_activity, args=(activity,), name="scaling", daemon=True
        ).start()

    def _track_activity(self, activity: Activity) -> None:
        """Poll the service until the activity is fulfilled or overridden."""
        while activity.status == IN_PROGRESS and not self._world.stopping.wait(POLL_SECONDS):
            service = self._fetch_service()
            if service is None or service["desiredCount"] != activity.count:
                activity.end("Overridden", "The desired count was changed again.")
            elif service["runningCount"] == activity.count:
                activity.fulfilled(self._world)


def _is_deploying(service: dict[str, Any]) -> bool:
    """Return whether CodeDeploy, which uses task sets, or ECS itself is deploying the service."""
    return len(service["taskSets"]) > 1 or any(
        deployment["status"] == "PRIMARY" and deployment["rolloutState"] == "IN_PROGRESS"
        for deployment in service["deployments"]
    )


def _is_low_alarm_firing(policy: Any) -> bool:
    return any(
        alarm.comparison_operator.startswith("Less") and alarm.state_value == "ALARM"
        for alarm in policy.alarms
    )


# Scaling activities: the record of each change to a desired count.
#
# https://docs.aws.amazon.com/autoscaling/application/APIReference/API_ScalingActivity.html
# https://docs.aws.amazon.com/autoscaling/application/userguide/application-auto-scaling-eventbridge.html


IN_PROGRESS = "InProgress"


@dataclass
class Activity:
    """One change of a service's desired count to ``count``, from the capacity ``before``."""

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
        summary = f"Successfully set desired count to {self.count}."
        self.message = f"{summary} Waiting for change to be fulfilled by ecs."

    def end(self, status: str, message: str) -> None:
        """Record the final status, unless the activity has already ended."""
        if self.status == IN_PROGRESS:
            self.status, self.message, self.ended = status, message, time.time()

    def fulfilled(self, world: World) -> None:
        """Mark the activity as successful, and notify EventBridge of a scale-out to the maximum."""
        summary = f"Successfully set desired count to {self.count}."
        self.end("Successful", f"{summary} Change successfully fulfilled by ecs.")
        if self.count < self.before.maximum or self.count <= self.before.desired:
            return
        emit(
            world,
            "aws.application-autoscaling",
            "Application Auto Scaling Scaling Activity State Change",
            {
                "startTime": format_epoch_time(self.started),
                "endTime": format_epoch_time(self.ended or time.time()),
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
        """Return the activity in the format of DescribeScalingActivities."""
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
