"""Reads CloudWatch alarms, metric and composite alike."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from typing import Any

from quorumshift.adapters.aws.client import every

_AT_ONCE = 100
"""The most names that one call of DescribeAlarms takes."""

_KINDS = ("MetricAlarms", "CompositeAlarms")


def described(cloudwatch: Any, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The alarms with these names that exist, as DescribeAlarms returns them."""
    for at in range(0, len(names), _AT_ONCE):
        some = list(names[at : at + _AT_ONCE])
        yield from every(functools.partial(_page, cloudwatch), "both", "NextToken", AlarmNames=some)


def _page(cloudwatch: Any, **arguments: Any) -> dict[str, Any]:
    """One page of both lists, which share one token."""
    page = cloudwatch.describe_alarms(AlarmTypes=["MetricAlarm", "CompositeAlarm"], **arguments)
    both = [one for kind in _KINDS for one in page.get(kind) or ()]
    return {"both": both, "NextToken": page.get("NextToken")}
