"""GetMetricData by AWS's minutes. moto's own counts real ones, and begins them at the start
time."""

from __future__ import annotations

import threading
from datetime import UTC, datetime
from typing import Any

from awsstage.cloudwatch.metrics import STATISTICS, MetricStore, seconds_of, value
from awsstage.core.loud import NotStaged
from awsstage.core.statistics import AWS_PERIOD, period
from awsstage.core.world import World
from awsstage.core.wrapping import wrap


class MetricData:
    """Answers for single metrics. Times are real, as those of the data are."""

    def __init__(self, world: World) -> None:
        self._minute = period(world)
        self._store = MetricStore(world)
        self._lock = threading.Lock()

    def install(self) -> None:
        """Patch moto."""
        from moto.cloudwatch.models import CloudWatchBackend

        parameters = "self queries start_time end_time scan_by"
        wrap(CloudWatchBackend, "get_metric_data", parameters, self._get)

    def _get(
        self, *_: Any, queries: list[Any], start_time: datetime, end_time: datetime, scan_by: str
    ) -> list[dict[str, Any]]:
        first, last = (int(seconds_of(at) // self._minute) for at in (start_time, end_time))
        minutes = range(first, last + 1)[:: 1 if scan_by == "TimestampAscending" else -1]
        with self._lock:
            self._store.update()
            return [self._result(query, minutes) for query in queries]

    def _result(self, query: dict[str, Any], minutes: range) -> dict[str, Any]:
        asked = query.get("MetricStat") or {}
        if asked.get("Stat") not in STATISTICS or asked["Period"] != AWS_PERIOD:
            raise NotStaged(f"GetMetricData only knows {', '.join(STATISTICS)} of single minutes")
        metric = asked["Metric"]
        dimensions = frozenset((one["Name"], one["Value"]) for one in metric.get("Dimensions", ()))
        which = metric["Namespace"], metric["MetricName"], dimensions
        found = {at: one for at in minutes if (one := self._store.statistic(*which, [at]))}
        return {
            "id": query["Id"],
            "label": query.get("Label") or metric["MetricName"],
            "timestamps": [datetime.fromtimestamp(at * self._minute, UTC) for at in found],
            "values": [value(one, asked["Stat"]) for one in found.values()],
            "status_code": "Complete",
        }
