"""Reads CloudWatch alarms, metric and composite alike."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import chunks, every
from quorumshift.domain.deployment.progress import Alarm

_AT_ONCE = 100
"""The most names that one call of DescribeAlarms takes."""

_KINDS = ("MetricAlarms", "CompositeAlarms")


def described(cloudwatch: Any, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The alarms with these names that exist, as DescribeAlarms returns them."""
    for some in chunks(names, _AT_ONCE):
        yield from every(functools.partial(_page, cloudwatch), "both", "NextToken", AlarmNames=some)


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
