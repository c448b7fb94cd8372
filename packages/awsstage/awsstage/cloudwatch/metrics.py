"""Metrics, read by scaled period.

A minute of AWS's lasts 60 / speed real seconds. Metric data carry real time stamps, and period
``n`` holds those from ``n * 60 / speed`` on, in seconds since 1970; every process of a stage
counts alike. So an alarm can watch whatever is in CloudWatch, whoever put it there.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from awsstage.core.statistics import Statistic, period
from awsstage.core.world import ACCOUNT, REGION, World

STATISTICS = ("Average", "Sum", "Minimum", "Maximum", "SampleCount")

Dimensions = frozenset[tuple[str, str]]


class MetricStore:
    """Everything that moto's CloudWatch holds, by scaled period; read in step with it."""

    def __init__(self, world: World) -> None:
        self._period = period(world)
        self._read = 0
        self._series: dict[tuple[str, str, Dimensions], dict[int, Statistic]] = {}

    def update(self) -> None:
        """Take in what has come since the last time."""
        from moto.cloudwatch.models import cloudwatch_backends

        data = cloudwatch_backends[ACCOUNT][REGION].metric_data
        if len(data) < self._read:  # moto was reset
            self._read = 0
            self._series.clear()
        fresh = list(itertools.islice(data, self._read, None))
        self._read += len(fresh)
        for datum in fresh:
            dimensions = frozenset((str(one.name), str(one.value)) for one in datum.dimensions)
            series = self._series.setdefault((datum.namespace, datum.name, dimensions), {})
            bucket = int(seconds_of(datum.timestamp) // self._period)
            _merge(series.setdefault(bucket, Statistic()), datum)

    def statistic(
        self, namespace: str, name: str, dimensions: Dimensions, buckets: Iterable[int]
    ) -> Statistic | None:
        """The union of some scaled minutes; ``None`` when there is no datum in them."""
        series = self._series.get((namespace, name, dimensions), {})
        union = Statistic()
        for bucket in buckets:
            if bucket in series:
                one = series[bucket]
                _join(union, one.sum, one.count, one.minimum, one.maximum)
        return union if union.count else None


def value(statistic: Statistic, name: str) -> float:
    """One of ``STATISTICS``, of a set that is not empty."""
    values = {
        "Average": statistic.sum / statistic.count,
        "Sum": statistic.sum,
        "Minimum": statistic.minimum,
        "Maximum": statistic.maximum,
        "SampleCount": float(statistic.count),
    }
    return values[name]


def seconds_of(stamp: datetime) -> float:
    """Since 1970. moto keeps times in UTC without saying so."""
    return (stamp if stamp.tzinfo else stamp.replace(tzinfo=UTC)).timestamp()


def _merge(into: Statistic, datum: Any) -> None:
    if hasattr(datum, "sample_count"):
        _join(into, datum.sum, int(datum.sample_count), datum.min, datum.max)
    else:
        into.add(float(datum.value))


def _join(into: Statistic, total: float, count: int, low: float, high: float) -> None:
    if not count:
        return
    into.minimum = low if not into.count else min(into.minimum, low)
    into.maximum = high if not into.count else max(into.maximum, high)
    into.sum += total
    into.count += count
