"""Creates the two CloudWatch alarms of an ECS service's target tracking policy.

As on AWS, AlarmHigh fires after three minutes above the target value, and AlarmLow after fifteen
minutes more than 10% below it. ``policy`` is always moto's record of a scaling policy.
"""

import uuid
from collections.abc import Mapping
from typing import Any

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION

MINUTES_ABOVE = 3
MINUTES_BELOW = 15
LOW_THRESHOLD_RATIO = 0.9
_UTILIZATION_METRICS = {
    "ECSServiceAverageCPUUtilization": "CPUUtilization",
    "ECSServiceAverageMemoryUtilization": "MemoryUtilization",
}


def get_tracking_config(policy: Any) -> Mapping[str, Any]:
    """Return the policy's ``TargetTrackingScalingPolicyConfiguration``.

    Raises :class:`NotStaged` unless it is a target tracking policy for ECS.
    """
    if policy.policy_type != "TargetTrackingScaling" or policy.service_namespace != "ecs":
        policy_kind = f"{policy.policy_type} policies of {policy.service_namespace}"
        raise NotStaged(f"{policy_kind} (only TargetTrackingScaling for ecs is supported)")
    configuration: Mapping[str, Any] = policy.target_tracking_scaling_policy_configuration
    return configuration


def make_alarms(policy: Any) -> list[Any]:
    """Create and return moto's AlarmHigh and, unless scale-in is disabled, AlarmLow."""
    configuration = get_tracking_config(policy)
    target = float(configuration["TargetValue"])
    alarms = [_put_alarm(policy, "High", "GreaterThanThreshold", target, MINUTES_ABOVE)]
    if not configuration.get("DisableScaleIn"):
        alarms.append(
            _put_alarm(
                policy, "Low", "LessThanThreshold", target * LOW_THRESHOLD_RATIO, MINUTES_BELOW
            )
        )
    return alarms


def _put_alarm(policy: Any, suffix: str, comparison: str, threshold: float, minutes: int) -> Any:
    """Create an alarm that triggers the policy after ``minutes`` beyond the threshold."""
    from moto.cloudwatch.models import cloudwatch_backends

    return cloudwatch_backends[ACCOUNT][REGION].put_metric_alarm(
        name=f"TargetTracking-{policy.resource_id}-Alarm{suffix}-{uuid.uuid4()}",
        comparison_operator=comparison,
        evaluation_periods=minutes,
        period=60,
        threshold=threshold,
        description=f"DO NOT EDIT OR DELETE. For TargetTrackingScaling policy {policy.policy_arn}.",
        metric_data_queries=[],
        alarm_actions=[policy.policy_arn],
        **_build_metric_arguments(policy.resource_id, get_tracking_config(policy)),
    )


def _build_metric_arguments(resource: str, configuration: Mapping[str, Any]) -> dict[str, Any]:
    """Return the ``put_metric_alarm`` arguments that select the metric that a policy tracks."""
    if customized := configuration.get("CustomizedMetricSpecification"):
        if "Metrics" in customized:
            raise NotStaged("scaling policies with metric math")
        return {
            "namespace": customized["Namespace"],
            "metric_name": customized["MetricName"],
            "dimensions": customized.get("Dimensions", []),
            "statistic": customized["Statistic"],
        }
    predefined = configuration["PredefinedMetricSpecification"]
    metric_type = predefined["PredefinedMetricType"]
    if metric_type == "ALBRequestCountPerTarget":
        balancer, _, group = predefined["ResourceLabel"].partition("/targetgroup/")
        values = {"LoadBalancer": balancer, "TargetGroup": f"targetgroup/{group}"}
        metric = {"namespace": "AWS/ApplicationELB", "metric_name": "RequestCountPerTarget"}
        return {**metric, "dimensions": _build_dimensions(values), "statistic": "Sum"}
    if metric_type not in _UTILIZATION_METRICS:
        raise NotStaged(f"scaling by {metric_type}")
    _, cluster, service = resource.split("/")
    return {
        "namespace": "AWS/ECS",
        "metric_name": _UTILIZATION_METRICS[metric_type],
        "dimensions": _build_dimensions({"ClusterName": cluster, "ServiceName": service}),
        "statistic": "Average",
    }


def _build_dimensions(values: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"Name": name, "Value": value} for name, value in values.items()]
