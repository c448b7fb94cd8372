"""Turns log lines in the embedded metric format into metrics, as CloudWatch Logs does (CloudWatch
User Guide, "Specification: Embedded metric format")."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any

from awsstage.core.world import ACCOUNT, REGION


def extract_metrics(lines: Iterable[str]) -> None:
    """Put the metrics of these lines. A line that breaks the format stays a plain log line."""
    from moto.cloudwatch.models import cloudwatch_backends

    for line in lines:
        if '"_aws"' not in line:
            continue
        try:
            found = list(_data(json.loads(line)))
        except (ValueError, LookupError, TypeError, OverflowError):
            continue
        for namespace, datum in found:
            cloudwatch_backends[ACCOUNT][REGION].put_metric_data(namespace, [datum])


def _data(root: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Each value of each metric, once for each set of dimensions."""
    at = datetime.fromtimestamp(root["_aws"]["Timestamp"] / 1000, UTC)
    for directive in root["_aws"]["CloudWatchMetrics"]:
        for names in directive["Dimensions"] or [[]]:
            for metric in directive["Metrics"]:
                values = root[metric["Name"]]
                for value in values if isinstance(values, list) else [values]:
                    datum = {
                        "MetricName": metric["Name"],
                        "Dimensions": [{"Name": name, "Value": root[name]} for name in names],
                        "Timestamp": at.replace(tzinfo=None),  # as moto keeps them
                        "Unit": metric.get("Unit"),
                        "Value": float(value),
                    }
                    yield directive["Namespace"], datum
