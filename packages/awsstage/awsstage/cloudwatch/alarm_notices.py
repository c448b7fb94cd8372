"""What CloudWatch publishes when an alarm changes: the message to SNS, and the event.

Shapes: "Alarm events and EventBridge" (AWS) and the SNS messages that alarms send.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION


def sns_message(alarm: Any, before: str) -> str:
    """JSON text for the topics; ``before`` is the former state."""
    message = {
        "AlarmName": alarm.name,
        "AlarmDescription": alarm.description,
        "AWSAccountId": ACCOUNT,
        "NewStateValue": alarm.state_value,
        "NewStateReason": alarm.state_reason,
        "StateChangeTime": _stamp(alarm),
        "Region": REGION,
        "AlarmArn": alarm.alarm_arn,
        "OldStateValue": before,
        "OKActions": alarm.ok_actions,
        "AlarmActions": alarm.alarm_actions,
        "InsufficientDataActions": alarm.insufficient_data_actions,
        "Trigger": {
            **(_math(alarm) if alarm.metric_data_queries else _metric(alarm)),
            "EvaluationPeriods": alarm.evaluation_periods,
            "DatapointsToAlarm": alarm.datapoints_to_alarm or alarm.evaluation_periods,
            "ComparisonOperator": alarm.comparison_operator,
            "Threshold": alarm.threshold,
            "TreatMissingData": alarm.treat_missing_data or "missing",
            "EvaluateLowSampleCountPercentile": "",
        },
    }
    return json.dumps(message)


def event_detail(alarm: Any, before: Mapping[str, str]) -> dict[str, Any]:
    """``detail`` of ``CloudWatch Alarm State Change``; ``before``: the former state as the event
    has it (value, reason, reasonData, timestamp)."""
    return {
        "alarmName": alarm.name,
        "configuration": {
            "description": alarm.description,
            "metrics": [_query(one) for one in alarm.metric_data_queries]
            or [
                {"id": "m1", "metricStat": _stat(alarm, alarm, alarm.statistic), "returnData": True}
            ],
        },
        "previousState": dict(before),
        "state": {
            "reason": alarm.state_reason,
            "reasonData": alarm.state_reason_data,
            "timestamp": _stamp(alarm),
            "value": alarm.state_value,
        },
    }


def _metric(alarm: Any) -> dict[str, Any]:
    return {
        "MetricName": alarm.metric_name,
        "Namespace": alarm.namespace,
        "StatisticType": "Statistic",
        "Statistic": (alarm.statistic or "").upper(),
        "Unit": alarm.unit,
        "Dimensions": _dimensions(alarm),
        "Period": alarm.period,
    }


def _math(alarm: Any) -> dict[str, Any]:
    """The same of an alarm on metric math."""
    queries = []
    for one in alarm.metric_data_queries:
        query = {"Id": one.id, "Label": one.label, "ReturnData": one.return_data is not False}
        if one.metric_stat is None:
            queries.append({"Expression": one.expression, **query})
            continue
        metric = one.metric_stat.metric
        names = {"MetricName": metric.metric_name, "Namespace": metric.namespace}
        stat = {"Metric": {"Dimensions": _dimensions(metric), **names}}
        stat |= {"Period": one.metric_stat.period, "Stat": one.metric_stat.stat}
        queries.append({"MetricStat": stat, **query})
    return {"Metrics": queries}


def _dimensions(of: Any) -> list[dict[str, str]]:
    return [{"value": one.value, "name": one.name} for one in of.dimensions]


def _query(one: Any) -> dict[str, Any]:
    query = {"id": one.id, "label": one.label, "returnData": one.return_data is not False}
    if one.metric_stat is None:
        return {"expression": one.expression, **query}
    stat = _stat(one.metric_stat.metric, one.metric_stat, one.metric_stat.stat)
    return {"metricStat": stat, **query}


def _stat(metric: Any, of: Any, statistic: str) -> dict[str, Any]:
    names = {"name": metric.metric_name, "namespace": metric.namespace}
    dimensions = {one.name: one.value for one in metric.dimensions}
    return {"metric": {"dimensions": dimensions, **names}, "period": of.period, "stat": statistic}


def _stamp(alarm: Any) -> str:
    at = alarm.state_updated_timestamp
    return f"{at:%Y-%m-%dT%H:%M:%S}.{at.microsecond // 1000:03d}+0000"
