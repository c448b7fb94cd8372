"""Simulates Application Auto Scaling for ECS services, using the policies that moto stores.

Step scaling, predictive scaling, scheduled actions and other services' policies are rejected.
"""

import functools
import json
from collections.abc import Callable
from typing import Any, ClassVar

from awsstage.autoscaling import policies
from awsstage.autoscaling.scaler import Scaler
from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap_moto_method

_REGISTER_SIGNATURE = (
    "self namespace r_id dimension min_capacity max_capacity role_arn suspended_state"
)
_PUT_SIGNATURE = (
    "self policy_name service_namespace resource_id scalable_dimension policy_body policy_type"
)
_DEREGISTER_SIGNATURE = "self namespace r_id dimension"


class ScalingEngine:
    """Adds DescribeScalingActivities, and scales a service when an alarm triggers its policy.

    ``current``: the installed engine. A process has only one, because moto's state is global.
    """

    current: ClassVar[ScalingEngine]

    def __init__(self, world: World) -> None:
        self.world = world
        self._scalers: dict[int, Scaler] = {}

    def install(self) -> None:
        """Patch moto's handling of scalable targets and scaling policies."""
        from moto.applicationautoscaling.models import (
            ApplicationAutoscalingBackend,
            FakeApplicationAutoscalingPolicy,
        )
        from moto.applicationautoscaling.responses import ApplicationAutoScalingResponse as Response

        def create_alarms(self: Any) -> None:
            self.alarms.extend(policies.make_alarms(self))

        def put_scheduled_action(self: Any) -> str:
            raise NotStaged("scheduled actions of Application Auto Scaling")

        def describe_scaling_activities(self: Any) -> str:
            descriptions = describe_activities(self._get_param("ResourceId"))
            return json.dumps({"ScalingActivities": descriptions})

        describe_activities = self.activities

        patch_moto(FakeApplicationAutoscalingPolicy, "create_alarms", create_alarms, "self")
        patch_moto(Response, "put_scheduled_action", put_scheduled_action, "self")
        setattr(Response, describe_scaling_activities.__name__, describe_scaling_activities)
        backend = ApplicationAutoscalingBackend
        wrap_moto_method(
            backend, "register_scalable_target", _REGISTER_SIGNATURE, self._register_target
        )
        wrap_moto_method(
            backend, "deregister_scalable_target", _DEREGISTER_SIGNATURE, _deregister_target
        )
        wrap_moto_method(backend, "put_scaling_policy", _PUT_SIGNATURE, _put_policy)
        ScalingEngine.current = self

    def start(self) -> None:
        """Do nothing: alarms drive the scaling, so this engine has no thread to start."""

    def stop(self) -> None:
        """Do nothing: this engine has no thread to stop."""

    def activities(self, resource: str | None) -> list[dict[str, Any]]:
        """Describe a resource's scaling activities, newest first. ``None`` means all resources."""
        activities = [
            activity
            for scaler in list(self._scalers.values())
            for activity in scaler.activities
            if resource in (None, activity.resource)
        ]
        activities.sort(key=lambda activity: activity.started, reverse=True)
        return [activity.describe() for activity in activities]

    def scaler(self, target: Any) -> Scaler:
        """Return the scaler for one of moto's scalable targets, creating it on first use."""
        if id(target) not in self._scalers:
            list_policies = functools.partial(_list_policies, target.resource_id)
            self._scalers[id(target)] = Scaler(self.world, target, list_policies)
        return self._scalers[id(target)]

    def _register_target(
        self, original: Callable[..., Any], _: Any, *args: Any, **kwargs: Any
    ) -> Any:
        """Register a scalable target, and bring an ECS service's desired count within its
        limits."""
        target = original(*args, **kwargs)
        if target.service_namespace == "ecs":
            self.scaler(target).keep_to_limits()
        return target


def trigger_policy(policy_arn: str, alarm: Any, measured: float) -> None:
    """Run a scaling policy as the action of a moto alarm that is in the ALARM state.

    ``measured`` is the newest data point. CloudWatch repeats the action in every period (CloudWatch
    user guide, "Alarm actions").
    """
    for policy in list(_get_backend().policies.values()):
        target = _get_backend().targets[policy.scalable_dimension].get(policy.resource_id)
        if policy.policy_arn == policy_arn and target is not None:
            ScalingEngine.current.scaler(target).triggered(policy, alarm, measured)


def _put_policy(original: Callable[..., Any], backend: Any, *args: Any, **kwargs: Any) -> Any:
    """Store a scaling policy, and delete the alarms of any policy that it overwrites."""
    old_policies = dict(backend.policies)
    policy = original(*args, **kwargs)
    for key, old_policy in old_policies.items():
        if backend.policies[key] is not old_policy:
            old_policy.delete_alarms(ACCOUNT, REGION)
    return policy


def _deregister_target(
    original: Callable[..., Any], backend: Any, namespace: str, r_id: str, dimension: str
) -> None:
    """Deregister a scalable target, and delete its policies (API reference, PutScalingPolicy)."""
    original(namespace, r_id, dimension)
    for policy in _list_policies(r_id):
        backend.delete_scaling_policy(policy.policy_name, namespace, r_id, dimension)


def _list_policies(resource: str) -> list[Any]:
    return [
        policy
        for policy in list(_get_backend().policies.values())
        if policy.resource_id == resource
    ]


def _get_backend() -> Any:
    from moto.applicationautoscaling.models import applicationautoscaling_backends

    return applicationautoscaling_backends[ACCOUNT][REGION]
