"""Target tracking policies of ECS services, and the two alarms that each of them has.

The alarms' terms are those that AWS gives them: above the target for three minutes, more than a
tenth below it for fifteen.
"""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from typing import Any

from awsstage.core.loud import NotStaged
from awsstage.core.world import ACCOUNT, REGION

MINUTES_ABOVE = 3
MINUTES_BELOW = 15
BELOW = 0.9
_UTILIZATION = {
    "ECSServiceAverageCPUUtilization": "CPUUtilization",
    "ECSServiceAverageMemoryUtilization": "MemoryUtilization",
}


def settings(policy: Any) -> Mapping[str, Any]:
    """Its ``TargetTrackingScalingPolicyConfiguration``. ``policy``: moto's record. Raises
    :class:`NotStaged` for any other."""
    if policy.policy_type != "TargetTrackingScaling" or policy.service_namespace != "ecs":
        what = f"{policy.policy_type} policies of {policy.service_namespace}"
        raise NotStaged(f"{what} (only TargetTrackingScaling for ecs is supported)")
    configuration: Mapping[str, Any] = policy.target_tracking_scaling_policy_configuration
    return configuration


def make_alarms(policy: Any) -> list[Any]:
    """AlarmHigh and, unless scale-in is disabled, AlarmLow; moto's records."""
    given = settings(policy)
    target = float(given["TargetValue"])
    alarms = [_alarm(policy, "High", "GreaterThanThreshold", target, MINUTES_ABOVE)]
    if not given.get("DisableScaleIn"):
        alarms.append(_alarm(policy, "Low", "LessThanThreshold", target * BELOW, MINUTES_BELOW))
    return alarms


def _alarm(policy: Any, name: str, comparison: str, threshold: float, minutes: int) -> Any:
    from moto.cloudwatch.models import cloudwatch_backends

    return cloudwatch_backends[ACCOUNT][REGION].put_metric_alarm(
        name=f"TargetTracking-{policy.resource_id}-Alarm{name}-{uuid.uuid4()}",
        comparison_operator=comparison,
        evaluation_periods=minutes,
        period=60,
        threshold=threshold,
        description=f"DO NOT EDIT OR DELETE. For TargetTrackingScaling policy {policy.policy_arn}.",
        metric_data_queries=[],
        alarm_actions=[policy.policy_arn],
        **_metric(policy.resource_id, settings(policy)),
    )


def _metric(resource: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Namespace, name, dimensions and statistic, as an alarm has them."""
    if own := given.get("CustomizedMetricSpecification"):
        if "Metrics" in own:
            raise NotStaged("scaling policies with metric math")
        return {
            "namespace": own["Namespace"],
            "metric_name": own["MetricName"],
            "dimensions": own.get("Dimensions", []),
            "statistic": own["Statistic"],
        }
    which = given["PredefinedMetricSpecification"]
    kind = which["PredefinedMetricType"]
    if kind == "ALBRequestCountPerTarget":
        balancer, _, group = which["ResourceLabel"].partition("/targetgroup/")
        values = {"LoadBalancer": balancer, "TargetGroup": f"targetgroup/{group}"}
        metric = {"namespace": "AWS/ApplicationELB", "metric_name": "RequestCountPerTarget"}
        return {**metric, "dimensions": _dimensions(values), "statistic": "Sum"}
    if kind not in _UTILIZATION:
        raise NotStaged(f"scaling by {kind}")
    _, cluster, service = resource.split("/")
    return {
        "namespace": "AWS/ECS",
        "metric_name": _UTILIZATION[kind],
        "dimensions": _dimensions({"ClusterName": cluster, "ServiceName": service}),
        "statistic": "Average",
    }


def _dimensions(values: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"Name": name, "Value": value} for name, value in values.items()]
