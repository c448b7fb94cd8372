"""Application Auto Scaling of ECS services: what moto records is acted upon here.

Not staged, and refused: step and predictive scaling, scheduled actions, other services' policies.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from typing import Any, ClassVar

from awsstage.autoscaling import policies
from awsstage.autoscaling.scaler import Scaler
from awsstage.core.loud import NotStaged
from awsstage.core.patching import replace
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap

_REGISTER = "self namespace r_id dimension min_capacity max_capacity role_arn suspended_state"
_PUT = "self policy_name service_namespace resource_id scalable_dimension policy_body policy_type"
_DEREGISTER = "self namespace r_id dimension"


class ScalingEngine:
    """Adds DescribeScalingActivities, and scales when an alarm calls :func:`invoke`. ``current``:
    the one of this process, as moto's state is global to it."""

    current: ClassVar[ScalingEngine]

    def __init__(self, world: World) -> None:
        self.world = world
        self._scalers: dict[int, Scaler] = {}

    def install(self) -> None:
        """Patch moto's records of targets and policies."""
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
            found = activities(self._get_param("ResourceId"))
            return json.dumps({"ScalingActivities": found})

        activities = self.activities

        replace(FakeApplicationAutoscalingPolicy, "create_alarms", create_alarms, "self")
        replace(Response, "put_scheduled_action", put_scheduled_action, "self")
        setattr(Response, describe_scaling_activities.__name__, describe_scaling_activities)
        backend = ApplicationAutoscalingBackend
        wrap(backend, "register_scalable_target", _REGISTER, self._register)
        wrap(backend, "deregister_scalable_target", _DEREGISTER, _deregister)
        wrap(backend, "put_scaling_policy", _PUT, _put_policy)
        ScalingEngine.current = self

    def start(self) -> None:
        """Nothing of its own runs: the alarms do."""

    def stop(self) -> None:
        """Nothing of its own runs."""

    def activities(self, resource: str | None) -> list[dict[str, Any]]:
        """Of one resource or of all, the newest first, as the API returns them."""
        found = [
            activity
            for scaler in list(self._scalers.values())
            for activity in scaler.activities
            if resource in (None, activity.resource)
        ]
        found.sort(key=lambda activity: activity.started, reverse=True)
        return [activity.describe() for activity in found]

    def scaler(self, target: Any) -> Scaler:
        """Whoever scales this target, moto's."""
        if id(target) not in self._scalers:
            own = functools.partial(_policies_of, target.resource_id)
            self._scalers[id(target)] = Scaler(self.world, target, own)
        return self._scalers[id(target)]

    def _register(self, original: Callable[..., Any], _: Any, *values: Any, **named: Any) -> Any:
        target = original(*values, **named)
        if target.service_namespace == "ecs":
            self.scaler(target).keep_to_limits()
        return target


def invoke(policy_arn: str, alarm: Any, measured: float) -> None:
    """An alarm (moto's) in ALARM state acts on the policy; ``measured``: the newest data point.
    CloudWatch repeats it in every period (CloudWatch user guide, "Alarm actions")."""
    for policy in list(_backend().policies.values()):
        target = _backend().targets[policy.scalable_dimension].get(policy.resource_id)
        if policy.policy_arn == policy_arn and target is not None:
            ScalingEngine.current.scaler(target).triggered(policy, alarm, measured)


def _put_policy(original: Callable[..., Any], backend: Any, *values: Any, **named: Any) -> Any:
    """A policy that is put again gets new alarms, and its old ones go."""
    before = dict(backend.policies)
    policy = original(*values, **named)
    for key, old in before.items():
        if backend.policies[key] is not old:
            old.delete_alarms(ACCOUNT, REGION)
    return policy


def _deregister(
    original: Callable[..., Any], backend: Any, namespace: str, r_id: str, dimension: str
) -> None:
    """The target's policies go with it (API reference, PutScalingPolicy)."""
    original(namespace, r_id, dimension)
    for policy in _policies_of(r_id):
        backend.delete_scaling_policy(policy.policy_name, namespace, r_id, dimension)


def _policies_of(resource: str) -> list[Any]:
    return [one for one in list(_backend().policies.values()) if one.resource_id == resource]


def _backend() -> Any:
    from moto.applicationautoscaling.models import applicationautoscaling_backends

    return applicationautoscaling_backends[ACCOUNT][REGION]
