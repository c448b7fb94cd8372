"""Reads metrics of CloudWatch by the minute (GetMetricData)."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.domain.errors import Transient
from quorumshift.domain.rollout.checks.analysis import Series
from quorumshift.domain.rollout.checks.metrics import Metric

_READ = ("Complete", "PartialData")
"""With ``PartialData`` the rest is on the next page (API reference, MetricDataResult)."""


class CloudWatchMetrics:
    """Implements ``ports.MetricReader``."""

    def __init__(self, cloudwatch: Any) -> None:
        self._cloudwatch = cloudwatch

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """See ``ports``."""
        names = {f"m{number}": name for number, name in enumerate(metrics)}
        found: dict[str, dict[float, float]] = {name: {} for name in metrics}
        for result in every(
            self._cloudwatch.get_metric_data,
            "MetricDataResults",
            "NextToken",
            MetricDataQueries=[_query(id_, metrics[name]) for id_, name in names.items()],
            StartTime=datetime.fromtimestamp(since, UTC),
            EndTime=datetime.fromtimestamp(until, UTC),
        ):
            name, status = names[result["Id"]], result.get("StatusCode")
            if status not in _READ:  # FILL would take errors that were not read for none
                raise Transient(f"CloudWatch could not read {name}: {status}")
            times = (at.timestamp() for at in result.get("Timestamps", ()))
            found[name].update(zip(times, result.get("Values", ()), strict=True))
        return found


def _query(id_: str, metric: Metric) -> dict[str, Any]:
    which = {
        "Namespace": metric.namespace,
        "MetricName": metric.name,
        "Dimensions": [{"Name": name, "Value": value} for name, value in metric.dimensions.items()],
    }
    return {"Id": id_, "MetricStat": {"Metric": which, "Period": 60, "Stat": metric.statistic}}
