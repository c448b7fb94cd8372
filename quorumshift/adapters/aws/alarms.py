"""Reads CloudWatch alarms, metric and composite alike."""

import functools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.adapters.aws.load_balancer import group_name
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.domain.deployment.serving import ForwardedGroup

_MAX_NAMES_PER_CALL = 100

_KINDS = ("MetricAlarms", "CompositeAlarms")


def fetch_alarms(cloudwatch: Any, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The alarms with these names that exist, as DescribeAlarms returns them."""
    for batch in chunks(names, _MAX_NAMES_PER_CALL):
        yield from paginate(
            functools.partial(_fetch_page, cloudwatch),
            key="both",
            token="NextToken",
            AlarmNames=batch,
        )


def find_serving_alarms(
    cloudwatch: Any, names: Sequence[str], route: Sequence[ForwardedGroup]
) -> list[str]:
    """Return the alarms that watch only the target group that gets all production traffic.

    The groups swap roles with every deployment, so an alarm's name doesn't identify the version.

    ``route`` lists the production listener's groups. If traffic is split, no alarm qualifies.
    """
    serving = {target.group for target in route if target.weight > 0}
    if len(serving) != 1:
        return []
    return [
        alarm["AlarmName"]
        for alarm in fetch_alarms(cloudwatch, names)
        if _list_target_groups(alarm) == serving
    ]


def _list_target_groups(alarm: dict[str, Any]) -> set[str]:
    """Return the target group of each of the alarm's metrics, or "" for a metric without one."""
    queries = alarm.get("Metrics") or ()
    metrics = [query["MetricStat"]["Metric"] for query in queries if "MetricStat" in query]
    groups = set()
    for metric in metrics or [alarm]:  # a single-metric alarm has its own dimensions
        dimensions = {
            dimension["Name"]: dimension["Value"] for dimension in metric.get("Dimensions") or ()
        }
        groups.add(group_name(dimensions.get("TargetGroup", "")))
    return groups


def _find_only_target_group(alarm: dict[str, Any]) -> str:
    """Return the target group that all of the alarm's metrics are about, or else ""."""
    groups = _list_target_groups(alarm)
    return groups.pop() if len(groups) == 1 else ""


def _fetch_page(cloudwatch: Any, **arguments: Any) -> dict[str, Any]:
    """Read one page of metric and composite alarms, which share one token."""
    page = cloudwatch.describe_alarms(AlarmTypes=["MetricAlarm", "CompositeAlarm"], **arguments)
    both = [alarm for kind in _KINDS for alarm in page.get(kind) or ()]
    return {"both": both, "NextToken": page.get("NextToken")}


@dataclass(frozen=True, slots=True)
class AlarmConfiguration:
    """The alarms that watch deployments. If ``off`` is set, they can't stop a deployment."""

    names: tuple[str, ...]
    off: bool


def read_alarm_states(cloudwatch: Any, configuration: AlarmConfiguration) -> tuple[Alarm, ...]:
    """Read the state of these alarms. None of them fires if they are off. Otherwise, those that
    don't exist are returned too, as ``missing``."""
    found = tuple(
        Alarm(
            name=alarm["AlarmName"],
            firing=alarm["StateValue"] == "ALARM" and not configuration.off,
            reason=alarm.get("StateReason") or "",
            off=configuration.off,
            target_group=_find_only_target_group(alarm),
        )
        for alarm in fetch_alarms(cloudwatch, configuration.names)
    )
    if configuration.off:
        return found
    existing = {alarm.name for alarm in found}
    missing = (name for name in configuration.names if name not in existing)
    return *found, *(Alarm(name, firing=False, missing=True) for name in missing)
