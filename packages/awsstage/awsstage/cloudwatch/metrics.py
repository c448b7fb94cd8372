"""Aggregates CloudWatch metric data by simulated minute.

A simulated minute lasts ``60 / speed`` real seconds. Metric data have real timestamps, and minute
``n`` starts at Unix time ``n * 60 / speed``. Every process numbers minutes this way, so an alarm
can watch any metric, regardless of which process published it.
"""

import itertools
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from awsstage.core.statistics import Statistic, real_seconds_per_minute
from awsstage.core.world import ACCOUNT, REGION, World

STATISTICS = ("Average", "Sum", "Minimum", "Maximum", "SampleCount")

Dimensions = frozenset[tuple[str, str]]


class MetricStore:
    """An index of moto's metric data, with a statistic set for each metric and simulated minute."""

    def __init__(self, world: World) -> None:
        self._minute_seconds = real_seconds_per_minute(world)
        self._indexed_count = 0
        self._series: dict[tuple[str, str, Dimensions], dict[int, Statistic]] = {}

    def update(self) -> None:
        """Index the data that moto has received since the last call."""
        from moto.cloudwatch.models import cloudwatch_backends

        data = cloudwatch_backends[ACCOUNT][REGION].metric_data
        if len(data) < self._indexed_count:  # moto was reset
            self._indexed_count = 0
            self._series.clear()
        new_data = list(itertools.islice(data, self._indexed_count, None))
        self._indexed_count += len(new_data)
        for datum in new_data:
            dimensions = frozenset(
                (str(dimension.name), str(dimension.value)) for dimension in datum.dimensions
            )
            series = self._series.setdefault((datum.namespace, datum.name, dimensions), {})
            minute = int(to_epoch_seconds(datum.timestamp) // self._minute_seconds)
            _add_datum(series.setdefault(minute, Statistic()), datum)

    def statistic(
        self, namespace: str, name: str, dimensions: Dimensions, minutes: Iterable[int]
    ) -> Statistic | None:
        """Combine a metric's data over the given simulated minutes. Return ``None`` if it has
        none."""
        series = self._series.get((namespace, name, dimensions), {})
        combined = Statistic()
        for minute in minutes:
            if minute in series:
                part = series[minute]
                _add_statistic_set(combined, part.sum, part.count, part.minimum, part.maximum)
        return combined if combined.count else None


def get_statistic_value(statistic: Statistic, name: str) -> float:
    """Return the statistic ``name``, one of ``STATISTICS``, from a non-empty statistic set."""
    values = {
        "Average": statistic.sum / statistic.count,
        "Sum": statistic.sum,
        "Minimum": statistic.minimum,
        "Maximum": statistic.maximum,
        "SampleCount": float(statistic.count),
    }
    return values[name]


def to_epoch_seconds(stamp: datetime) -> float:
    """Convert to Unix time. A naive time is taken as UTC, which is how moto stores times."""
    return (stamp if stamp.tzinfo else stamp.replace(tzinfo=UTC)).timestamp()


def _add_datum(into: Statistic, datum: Any) -> None:
    """Add one of moto's metric data, which is either a statistic set or a single value."""
    if hasattr(datum, "sample_count"):
        _add_statistic_set(into, datum.sum, int(datum.sample_count), datum.min, datum.max)
    else:
        into.add(float(datum.value))


def _add_statistic_set(into: Statistic, total: float, count: int, low: float, high: float) -> None:
    if not count:
        return
    into.minimum = low if not into.count else min(into.minimum, low)
    into.maximum = high if not into.count else max(into.maximum, high)
    into.sum += total
    into.count += count
