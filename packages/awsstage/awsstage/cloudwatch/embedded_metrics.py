"""Turns log lines in the embedded metric format into metrics, as CloudWatch Logs does (CloudWatch
User Guide, "Specification: Embedded metric format")."""

import json
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any

from awsstage.core.world import ACCOUNT, REGION


def extract_metrics(lines: Iterable[str]) -> None:
    """Store the metrics that are embedded in ``lines`` in CloudWatch, skipping malformed lines."""
    from moto.cloudwatch.models import cloudwatch_backends

    for line in lines:
        if '"_aws"' not in line:
            continue
        try:
            metric_data = list(_parse_metric_data(json.loads(line)))
        except ValueError, LookupError, TypeError, OverflowError:
            continue
        for namespace, datum in metric_data:
            cloudwatch_backends[ACCOUNT][REGION].put_metric_data(namespace, [datum])


def _parse_metric_data(root: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield a namespace and a datum for each value of each metric, once per set of dimensions."""
    timestamp = datetime.fromtimestamp(root["_aws"]["Timestamp"] / 1000, UTC)
    for directive in root["_aws"]["CloudWatchMetrics"]:
        for names in directive["Dimensions"] or [[]]:
            for metric in directive["Metrics"]:
                values = root[metric["Name"]]
                for value in values if isinstance(values, list) else [values]:
                    datum = {
                        "MetricName": metric["Name"],
                        "Dimensions": [{"Name": name, "Value": root[name]} for name in names],
                        "Timestamp": timestamp.replace(tzinfo=None),  # moto stores naive UTC times
                        "Unit": metric.get("Unit"),
                        "Value": float(value),
                    }
                    yield directive["Namespace"], datum
