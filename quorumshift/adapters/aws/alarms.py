"""Reads CloudWatch alarms, metric and composite alike."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.adapters.aws.listeners import group_name
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.domain.deployment.serving import ForwardedGroup

_AT_ONCE = 100
"""The most names that one call of DescribeAlarms takes."""

_KINDS = ("MetricAlarms", "CompositeAlarms")


def described(cloudwatch: Any, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The alarms with these names that exist, as DescribeAlarms returns them."""
    for some in chunks(names, _AT_ONCE):
        yield from paginate(
            functools.partial(_page, cloudwatch), "both", "NextToken", AlarmNames=some
        )


def find_serving_alarms(
    cloudwatch: Any, names: Sequence[str], route: Sequence[ForwardedGroup]
) -> list[str]:
    """Return the alarms that watch only the target group that gets all production traffic.

    The groups swap roles with every deployment, so an alarm's name doesn't identify the version.
    """
    serving = {one.group for one in route if one.weight > 0}
    if len(serving) != 1:
        return []
    return [
        one["AlarmName"] for one in described(cloudwatch, names) if _read_groups(one) == serving
    ]


def _read_groups(alarm: dict[str, Any]) -> set[str]:
    """Return the target group of each of the alarm's metrics, or "" for a metric without one."""
    queries = alarm.get("Metrics") or ()
    metrics = [one["MetricStat"]["Metric"] for one in queries if "MetricStat" in one] or [alarm]
    groups = set()
    for metric in metrics:
        dimensions = {one["Name"]: one["Value"] for one in metric.get("Dimensions") or ()}
        groups.add(group_name(dimensions.get("TargetGroup", "")))
    return groups


def _page(cloudwatch: Any, **arguments: Any) -> dict[str, Any]:
    """Read one page of metric and composite alarms, which share one token."""
    page = cloudwatch.describe_alarms(AlarmTypes=["MetricAlarm", "CompositeAlarm"], **arguments)
    both = [one for kind in _KINDS for one in page.get(kind) or ()]
    return {"both": both, "NextToken": page.get("NextToken")}


@dataclass(frozen=True, slots=True)
class AlarmConfiguration:
    """The alarms that watch deployments. ``off``: they stop nothing."""

    names: tuple[str, ...]
    off: bool


def alarms_of(cloudwatch: Any, found: AlarmConfiguration) -> tuple[Alarm, ...]:
    """Read the state of these alarms. None of them fires if they are off."""
    return tuple(
        Alarm(
            name=one["AlarmName"],
            firing=one["StateValue"] == "ALARM" and not found.off,
            reason=one.get("StateReason") or "",
            off=found.off,
        )
        for one in described(cloudwatch, found.names)
    )
