"""Publishes the balancer process's counters (``balancer/counters.py``) as CloudWatch metrics.

The names, dimensions and reporting criteria follow AWS's "CloudWatch metrics for your Application
Load Balancer". The process acts as a single node in the load balancer's first Availability Zone.
"""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from awsstage.core.statistics import ALB_NAMESPACE, LATENESS_METRIC, real_seconds_per_minute
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.elb.balancer.state import DesiredState
from awsstage.elb.balancer_state import full_name

Datum = tuple[str, dict[str, float], str]
"""Metric name, statistic set, unit."""


def put_balancer_metrics(world: World, desired: DesiredState, message: Mapping[str, Any]) -> None:
    """Publish one period's counters, timestamped at the middle of the period.

    ``message["bucket"]`` numbers the period since 1970. ``message["late"]`` is the process's event
    loop lag, which is published too, because it shows whether the machine is overloaded.
    """
    from moto.cloudwatch.models import cloudwatch_backends

    timestamp = datetime.fromtimestamp(
        (message["bucket"] + 0.5) * real_seconds_per_minute(world), UTC
    )
    zones = _get_zones()
    data: list[dict[str, Any]] = []
    groups = {group.arn: group for group in desired.groups if group.used}
    for arn, counters in message["groups"].items():
        if arn in groups:
            balancer = groups[arn].balancer
            dimensions = {"TargetGroup": arn.rpartition(":")[2], "LoadBalancer": balancer}
            for metric in _list_group_metrics(counters):
                data += _build_metric_data(metric, dimensions, zones.get(balancer), timestamp)
    for name, counters in message["balancers"].items():
        for metric in _list_balancer_metrics(counters):
            data += _build_metric_data(metric, {"LoadBalancer": name}, zones.get(name), timestamp)
    backend = cloudwatch_backends[ACCOUNT][REGION]
    if data:
        backend.put_metric_data(ALB_NAMESPACE, data)
    if message["late"]["count"]:
        namespace, name = LATENESS_METRIC
        lag_entries = _build_metric_data((name, message["late"], "Seconds"), {}, None, timestamp)
        backend.put_metric_data(namespace, lag_entries)


def _list_group_metrics(counters: Mapping[str, Any]) -> list[Datum]:
    """Convert a target group's counters to metrics, leaving out those with nothing to report."""
    data = []
    if counters["requests"]:
        data.append(("RequestCount", _single_sample(counters["requests"]), "Count"))
    if counters["time"]["count"]:
        data.append(("TargetResponseTime", counters["time"], "Seconds"))
    data += [
        (f"HTTPCode_Target_{status_class}XX_Count", _single_sample(count), "Count")
        for status_class, count in counters["codes"].items()
        if status_class in "2345"
    ]
    if counters["refused"]:
        data.append(("TargetConnectionErrorCount", _single_sample(counters["refused"]), "Count"))
    for name, key in (("HealthyHostCount", "healthy"), ("UnHealthyHostCount", "unhealthy")):
        if counters[key]["count"]:
            data.append((name, counters[key], "Count"))
    if healthy := counters["healthy"]["sum"]:
        targets = healthy / counters["healthy"]["count"]
        data.append(
            ("RequestCountPerTarget", _single_sample(counters["requests"] / targets), "Count")
        )
    return data


def _list_balancer_metrics(counters: Mapping[str, Any]) -> list[Datum]:
    """Return the metrics for a load balancer's requests, and for errors that it generated
    itself."""
    data = []
    if counters["requests"]:
        data.append(("RequestCount", _single_sample(counters["requests"]), "Count"))
    by_class: dict[str, int] = {}
    for status, count in counters["own"].items():
        by_class[status[0]] = by_class.get(status[0], 0) + count
        if status in ("500", "502", "503", "504"):
            data.append((f"HTTPCode_ELB_{status}_Count", _single_sample(count), "Count"))
    data += [
        (f"HTTPCode_ELB_{status_class}XX_Count", _single_sample(count), "Count")
        for status_class, count in by_class.items()
    ]
    return data


def _single_sample(value: float) -> dict[str, float]:
    """Return a statistic set that contains only this value."""
    return {"sum": value, "count": 1, "minimum": value, "maximum": value}


def _build_metric_data(
    metric: Datum, dimensions: Mapping[str, str], zone: str | None, timestamp: datetime
) -> list[dict[str, Any]]:
    """Return a metric's PutMetricData entry, and a second, per-zone entry if there's a ``zone``."""
    name, statistic, unit = metric
    variants = (
        [dimensions] if zone is None else [dimensions, {**dimensions, "AvailabilityZone": zone}]
    )
    return [
        {
            "MetricName": name,
            "Dimensions": [{"Name": key, "Value": text} for key, text in sorted(variant.items())],
            "Timestamp": timestamp.replace(tzinfo=None),  # moto uses naive UTC times
            "Unit": unit,
            "StatisticValues": {
                "SampleCount": statistic["count"],
                "Sum": statistic["sum"],
                "Minimum": statistic["minimum"],
                "Maximum": statistic["maximum"],
            },
        }
        for variant in variants
    ]


def _get_zones() -> dict[str, str]:
    """Return each load balancer's first Availability Zone, by the load balancer's full name."""
    from moto.elbv2.models import elbv2_backends

    return {
        full_name(balancer.arn): str(balancer.availability_zones[0].zone_name)
        for balancer in list(elbv2_backends[ACCOUNT][REGION].load_balancers.values())
        if balancer.subnets
    }
