"""Builds the SNS message and the EventBridge event for an alarm's state change.

The formats follow "Alarm events and EventBridge" (AWS) and the SNS messages that alarms send.
Alarms, metrics and queries are moto's objects.
"""

import json
from collections.abc import Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION


def build_sns_message(alarm: Any, previous_state: str) -> str:
    """Return the JSON message that an alarm publishes to its SNS topics."""
    message = {
        "AlarmName": alarm.name,
        "AlarmDescription": alarm.description,
        "AWSAccountId": ACCOUNT,
        "NewStateValue": alarm.state_value,
        "NewStateReason": alarm.state_reason,
        "StateChangeTime": _format_state_change_time(alarm),
        "Region": REGION,
        "AlarmArn": alarm.alarm_arn,
        "OldStateValue": previous_state,
        "OKActions": alarm.ok_actions,
        "AlarmActions": alarm.alarm_actions,
        "InsufficientDataActions": alarm.insufficient_data_actions,
        "Trigger": {
            **(
                _build_math_trigger(alarm)
                if alarm.metric_data_queries
                else _build_metric_trigger(alarm)
            ),
            "EvaluationPeriods": alarm.evaluation_periods,
            "DatapointsToAlarm": alarm.datapoints_to_alarm or alarm.evaluation_periods,
            "ComparisonOperator": alarm.comparison_operator,
            "Threshold": alarm.threshold,
            "TreatMissingData": alarm.treat_missing_data or "missing",
            "EvaluateLowSampleCountPercentile": "",
        },
    }
    return json.dumps(message)


def build_event_detail(alarm: Any, previous_state: Mapping[str, str]) -> dict[str, Any]:
    """Return the ``detail`` of a ``CloudWatch Alarm State Change`` event. ``previous_state`` is
    already in the event's format (value, reason, reasonData, timestamp)."""
    return {
        "alarmName": alarm.name,
        "configuration": {
            "description": alarm.description,
            "metrics": [_build_event_query(query) for query in alarm.metric_data_queries]
            or [
                {
                    "id": "m1",
                    "metricStat": _build_event_stat(alarm, alarm, alarm.statistic),
                    "returnData": True,
                }
            ],
        },
        "previousState": dict(previous_state),
        "state": {
            "reason": alarm.state_reason,
            "reasonData": alarm.state_reason_data,
            "timestamp": _format_state_change_time(alarm),
            "value": alarm.state_value,
        },
    }


def _build_metric_trigger(alarm: Any) -> dict[str, Any]:
    """Return the SNS message's ``Trigger`` fields for an alarm on a single metric."""
    return {
        "MetricName": alarm.metric_name,
        "Namespace": alarm.namespace,
        "StatisticType": "Statistic",
        "Statistic": (alarm.statistic or "").upper(),
        "Unit": alarm.unit,
        "Dimensions": _list_dimensions(alarm),
        "Period": alarm.period,
    }


def _build_math_trigger(alarm: Any) -> dict[str, Any]:
    """Return the SNS message's ``Trigger`` fields for an alarm on metric math."""
    queries = []
    for query in alarm.metric_data_queries:
        common_fields = {
            "Id": query.id,
            "Label": query.label,
            "ReturnData": query.return_data is not False,
        }
        if query.metric_stat is None:
            queries.append({"Expression": query.expression, **common_fields})
            continue
        metric = query.metric_stat.metric
        names = {"MetricName": metric.metric_name, "Namespace": metric.namespace}
        stat = {"Metric": {"Dimensions": _list_dimensions(metric), **names}}
        stat |= {"Period": query.metric_stat.period, "Stat": query.metric_stat.stat}
        queries.append({"MetricStat": stat, **common_fields})
    return {"Metrics": queries}


def _list_dimensions(metric: Any) -> list[dict[str, str]]:
    return [{"value": dimension.value, "name": dimension.name} for dimension in metric.dimensions]


def _build_event_query(query: Any) -> dict[str, Any]:
    common_fields = {
        "id": query.id,
        "label": query.label,
        "returnData": query.return_data is not False,
    }
    if query.metric_stat is None:
        return {"expression": query.expression, **common_fields}
    stat = _build_event_stat(query.metric_stat.metric, query.metric_stat, query.metric_stat.stat)
    return {"metricStat": stat, **common_fields}


def _build_event_stat(metric: Any, period_source: Any, statistic: str) -> dict[str, Any]:
    """Return an event's ``metricStat``. An alarm on a single metric serves as both ``metric`` and
    ``period_source``."""
    names = {"name": metric.metric_name, "namespace": metric.namespace}
    dimensions = {dimension.name: dimension.value for dimension in metric.dimensions}
    return {
        "metric": {"dimensions": dimensions, **names},
        "period": period_source.period,
        "stat": statistic,
    }


def _format_state_change_time(alarm: Any) -> str:
    at = alarm.state_updated_timestamp
    return f"{at:%Y-%m-%dT%H:%M:%S}.{at.microsecond // 1000:03d}+0000"
