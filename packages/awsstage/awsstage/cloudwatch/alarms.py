"""Evaluates CloudWatch alarms once per simulated minute, and implements GetMetricData.

Simulated minutes are identified by number: Unix time divided by the real length of a simulated
minute. A period's *age* is the number of periods that have ended since, so the latest has age 0.

While the machine is so overloaded that the load balancer falls behind, its metrics reflect the
machine rather than the targets. Alarms on those metrics don't fire then, and the event log says so.

An unsupported alarm (percentiles, anomaly bands, composite rules, most metric math functions,
periods that aren't whole minutes) is logged once and stays in INSUFFICIENT_DATA.
"""

import itertools
import json
import math
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from awsstage.autoscaling.engine import trigger_policy
from awsstage.cloudwatch.alarm_notices import build_event_detail, build_sns_message
from awsstage.cloudwatch.alarm_states import (
    ALARM,
    COMPARISONS,
    EXTRA_PERIODS,
    INSUFFICIENT,
    MISSING_DATA_TREATMENTS,
    OK,
    AlarmCriteria,
    AlarmEvaluation,
    evaluate_datapoints,
    format_state_reason,
)
from awsstage.cloudwatch.metric_math import UnknownMath, evaluate_expression
from awsstage.cloudwatch.metrics import (
    STATISTICS,
    Dimensions,
    MetricStore,
    get_statistic_value,
    to_epoch_seconds,
)
from awsstage.core.statistics import (
    ALB_NAMESPACE,
    LATENESS_METRIC,
    METRIC_PERIOD_SECONDS,
    real_seconds_per_minute,
)
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap_moto_method
from awsstage.eventbridge.events import emit

_MAX_EVALUATION_LAG_SECONDS = 0.25
_OVERLOAD_REPORT_SECONDS = 10.0
OVERLOAD_LATENESS_SECONDS = 0.02
"""The load balancer's mean lateness at which its metrics stop reflecting the targets. Lateness is 1
to 5 ms on two otherwise idle cores, and 10 to 450 ms alongside 24 busy processes."""
_MEAN_RESPONSE_TIME = ("TargetResponseTime", "Average")
_SCALING_POLICY_MARKER = ":scalingPolicy:"
_PUT_METRIC_ALARM = (
    "self name namespace metric_name comparison_operator evaluation_periods period threshold"
    " statistic description dimensions alarm_actions metric_data_queries datapoints_to_alarm"
    " extended_statistic ok_actions insufficient_data_actions unit actions_enabled"
    " treat_missing_data evaluate_low_sample_count_percentile threshold_metric_id rule tags"
)


class AlarmEngine:
    """Sets the alarms' states in moto and notifies SNS, EventBridge and the event log."""

    def __init__(self, world: World) -> None:
        self.world = world
        self._store = MetricStore(world)
        self._reported_errors: set[str] = set()
        self._overload_reported_at = -_OVERLOAD_REPORT_SECONDS
        self._first_counted_minute: float = 0
        """Alarms ignore all data from before this simulated minute."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="alarms", daemon=True)

    def install(self) -> None:
        """Patch moto's PutMetricAlarm and GetMetricData."""
        from moto.cloudwatch.models import CloudWatchBackend

        wrap_moto_method(
            CloudWatchBackend, "put_metric_alarm", _PUT_METRIC_ALARM, _put_metric_alarm
        )
        MetricData(self.world).install()

    def start(self) -> None:
        """Start evaluating alarms in the background."""
        self._thread.start()

    def stop(self) -> None:
        """Stop the background thread."""
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join(3)

    def hold(self) -> None:
        """Make alarms permanently ignore all data from before the next call to :meth:`release`."""
        self._first_counted_minute = math.inf

    def release(self) -> None:
        """Let alarms see new data again, starting with the next simulated minute."""
        self._first_counted_minute = time.time() // real_seconds_per_minute(self.world) + 1

    def evaluate(self, last_minute: int) -> None:
        """Update every alarm's state, using the data up to and including ``last_minute``."""
        backend = _get_backend()
        self._store.update()
        for alarm in list(backend.alarms.values()):
            try:
                query = parse_alarm(alarm)
            except CannotEvaluate as error:
                self._report_unsupported(alarm, str(error))
                continue
            points = [self._compute_datapoint(query, age, last_minute) for age in query.ages]
            evaluation = evaluate_datapoints(points, query.terms)
            if evaluation.state == ALARM and self._detect_overload(query, last_minute):
                continue
            if evaluation.state is not None and evaluation.state != alarm.state_value:
                ages_with_data = [
                    age for age, point in zip(query.ages, points, strict=True) if point is not None
                ]
                ages = ages_with_data[-query.terms.periods :]
                self._apply_evaluation(alarm, query, evaluation, last_minute, ages)
            if alarm.state_value == ALARM and alarm.actions_enabled:
                self._invoke_scaling_policies(alarm, points)

    def _invoke_scaling_policies(self, alarm: Any, points: Sequence[float | None]) -> None:
        """Pass the latest data point to the alarm's scaling policies. Unlike other actions, these
        run on every evaluation while the alarm is in ALARM."""
        measured = [point for point in points if point is not None]
        for arn in alarm.alarm_actions or ():
            if _SCALING_POLICY_MARKER in arn and measured:
                trigger_policy(arn, alarm, measured[-1])

    def _run(self) -> None:
        """Evaluate the alarms shortly after each simulated minute ends, until stopped."""
        minute_seconds = real_seconds_per_minute(self.world)
        # Give the load balancer time to report the minute that has just ended.
        lag = min(minute_seconds / 4, _MAX_EVALUATION_LAG_SECONDS)
        minute = int(time.time() // minute_seconds)
        while not self._stopping.wait(max(0.0, (minute + 1) * minute_seconds + lag - time.time())):
            minute = int((time.time() - lag) // minute_seconds) - 1
            try:
                self.evaluate(minute)
            except Exception as error:  # noqa: BLE001 # log the failure and keep evaluating
                message = f"failed to evaluate alarms: {type(error).__name__}: {error}"
                self.world.events.say("error", message)
            minute += 1

    def _compute_datapoint(self, query: AlarmQuery, age: int, last_minute: int) -> float | None:
        """Return the data point for the period that ends ``age`` periods before ``last_minute``
        does."""
        period_end = last_minute - age * query.minutes
        minutes = range(period_end - query.minutes + 1, period_end + 1)
        values = {
            name: self._compute_metric_value(metric, minutes)
            for name, metric in query.measures.items()
        }
        return evaluate_expression(query.expression, values)

    def _compute_metric_value(self, metric: MetricStat, minutes: range) -> float | None:
        """Return a metric's value over ``minutes``, or ``None`` if it has no data.

        Responses take real time, so a stall of a few seconds fills whole simulated minutes, whereas
        on AWS it would be a small part of one. The mean response time is therefore capped at its
        mean over a real period.
        """
        simulated_value = self._read_statistic(metric, minutes)
        if simulated_value is None or (metric.metric, metric.statistic) != _MEAN_RESPONSE_TIME:
            return simulated_value
        real_value = self._read_statistic(metric, self._extend_to_real_period(metric, minutes))
        return min(simulated_value, real_value or simulated_value)

    def _extend_to_real_period(self, metric: MetricStat, minutes: range) -> list[int]:
        """Extend ``minutes`` backwards until they last as long in real time as the period would on
        AWS. Stop at a gap in the traffic, because earlier requests were tests or went to another
        version."""

        def had_traffic(minute: int) -> bool:
            series_key = metric.namespace, "RequestCount", metric.dimensions
            return self._store.statistic(*series_key, [minute, minute - 1]) is not None

        first = minutes.stop - round(len(minutes) * self.world.speed)
        return [*minutes, *itertools.takewhile(had_traffic, reversed(range(first, minutes.start)))]

    def _read_statistic(self, metric: MetricStat, minutes: Sequence[int]) -> float | None:
        """Return the metric's statistic over ``minutes``, except those that :meth:`hold`
        excluded."""
        counted = (minute for minute in minutes if minute >= self._first_counted_minute)
        statistic = self._store.statistic(
            metric.namespace, metric.metric, metric.dimensions, counted
        )
        return get_statistic_value(statistic, metric.statistic) if statistic is not None else None

    def _detect_overload(self, query: AlarmQuery, last_minute: int) -> bool:
        """Return whether ``query`` uses load balancer metrics from a time when the load balancer
        was running behind. If so, also log an event, at a limited rate."""
        if all(metric.namespace != ALB_NAMESPACE for metric in query.measures.values()):
            return False
        first = last_minute - (max(query.ages) + 1) * query.minutes + 1
        lateness = self._store.statistic(
            *LATENESS_METRIC, frozenset(), range(first, last_minute + 1)
        )
        if (
            lateness is None
            or (mean := get_statistic_value(lateness, "Average")) < OVERLOAD_LATENESS_SECONDS
        ):
            return False
        message = (
            f"this machine is overloaded, and the simulated load balancer is running {mean:.2f} s "
            "behind; its alarms are paused until it catches up"
        )
        if self._overload_reported_at + _OVERLOAD_REPORT_SECONDS < time.monotonic():
            self._overload_reported_at = time.monotonic()
            self.world.events.say("stage", message)
        return True

    def _apply_evaluation(
        self,
        alarm: Any,
        query: AlarmQuery,
        evaluation: AlarmEvaluation,
        last_minute: int,
        ages: Sequence[int],
    ) -> None:
        """Move the alarm to its new state, with the reason that CloudWatch would give. ``ages`` has
        the age of each data point in ``evaluation.used``."""
        period_starts = [
            datetime.fromtimestamp(
                (last_minute - (age + 1) * query.minutes + 1) * real_seconds_per_minute(self.world),
                UTC,
            )
            for age in ages
        ]
        state_reason = format_state_reason(
            evaluation,
            query.terms,
            alarm.state_value,
            [f"{at:%d/%m/%y %H:%M:%S}" for at in period_starts],
        )
        data = {
            "version": "1.0",
            "queryDate": _format_timestamp(datetime.now(UTC)),
            "startDate": _format_timestamp(period_starts[0]) if period_starts else None,
            "statistic": alarm.statistic,
            "period": query.minutes * MINUTE,
            "recentDatapoints": list(evaluation.used),
            "threshold": query.terms.threshold,
            "evaluatedDatapoints": [
                {"timestamp": _format_timestamp(at), "value": point}
                for at, point in zip(
                    reversed(period_starts), reversed(evaluation.used), strict=True
                )
            ],
        }
        assert evaluation.state is not None
        self._set_state(
            alarm, evaluation.state, state_reason, {k: v for k, v in data.items() if v is not None}
        )

    def _report_unsupported(self, alarm: Any, problem: str) -> None:
        """Log, only once, why an alarm can't be evaluated, and keep it in INSUFFICIENT_DATA."""
        message = f"the simulator can't evaluate alarm {alarm.name}: {problem}"
        if message not in self._reported_errors:
            self._reported_errors.add(message)
            self.world.events.say("error", message, alarm=alarm.name)
        if alarm.state_value != INSUFFICIENT:
            self._set_state(alarm, INSUFFICIENT, message, {})

    def _set_state(
        self, alarm: Any, state: str, state_reason: str, reason_data: dict[str, Any]
    ) -> None:
        """Store and log the new state, run the alarm's actions, and emit the EventBridge event."""
        previous = {
            "value": alarm.state_value,
            "reason": alarm.state_reason,
            "reasonData": alarm.state_reason_data,
            "timestamp": _format_timestamp(alarm.state_updated_timestamp),
        }
        _get_backend().set_alarm_state(alarm.name, state_reason, json.dumps(reason_data), state)
        text = f"{alarm.name}: {previous['value']} -> {state}: {state_reason}"
        self.world.events.say(
            "alarm",
            text,
            alarm=alarm.name,
            state=state,
            before=previous["value"],
            reason=state_reason,
        )
        if alarm.actions_enabled:
            self._run_actions(alarm, previous["value"])
        detail = build_event_detail(alarm, previous)
        emit(
            self.world,
            "aws.cloudwatch",
            "CloudWatch Alarm State Change",
            detail,
            (alarm.alarm_arn,),
        )

    def _run_actions(self, alarm: Any, previous_state: str) -> None:
        """Notify the SNS topics for the alarm's current state, and log any unsupported action."""
        actions = {
            ALARM: alarm.alarm_actions,
            OK: alarm.ok_actions,
            INSUFFICIENT: alarm.insufficient_data_actions,
        }[alarm.state_value]
        for arn in actions or ():
            if _SCALING_POLICY_MARKER in arn:
                continue  # handled by _invoke_scaling_policies
            if ":sns:" not in arn:
                message = f"alarm {alarm.name}: the simulator doesn't support the action {arn}"
                self.world.events.say("error", message, alarm=alarm.name)
                continue
            subject = f'{alarm.state_value}: "{alarm.name}" in {REGION}'[:99]
            try:
                self.world.client("sns").publish(
                    TopicArn=arn, Subject=subject, Message=build_sns_message(alarm, previous_state)
                )
            except Exception as error:  # noqa: BLE001 # the other actions must still run
                message = f"alarm {alarm.name}: failed to notify {arn}: {error}"
                self.world.events.say("error", message, alarm=alarm.name)


def _put_metric_alarm(original: Any, backend: Any, name: str, *args: Any, **kwargs: Any) -> Any:
    """Start a new alarm in INSUFFICIENT_DATA, and keep an updated alarm's state, as AWS does. moto
    would set both to OK."""
    existing = backend.alarms.get(name)
    alarm = original(name, *args, **kwargs)
    if existing is None:
        alarm.state_value = INSUFFICIENT
    else:
        for field in ("value", "reason", "reason_data", "updated_timestamp"):
            setattr(alarm, f"state_{field}", getattr(existing, f"state_{field}"))
        alarm.history = existing.history
    return alarm


def _get_backend() -> Any:
    from moto.cloudwatch.models import cloudwatch_backends

    return cloudwatch_backends[ACCOUNT][REGION]


def _format_timestamp(at: datetime) -> str:
    return f"{at:%Y-%m-%dT%H:%M:%S}.{at.microsecond // 1000:03d}+0000"


class MetricData:
    """Implements GetMetricData for single metrics, with one data point per simulated minute.

    moto's version counts real minutes from the start time. Timestamps are in real time, like those
    of the stored data.
    """

    def __init__(self, world: World) -> None:
        self._minute_seconds = real_seconds_per_minute(world)
        self._store = MetricStore(world)
        self._lock = threading.Lock()

    def install(self) -> None:
        """Replace moto's GetMetricData."""
        from moto.cloudwatch.models import CloudWatchBackend

        parameters = "self queries start_time end_time scan_by"
        wrap_moto_method(CloudWatchBackend, "get_metric_data", parameters, self._get_metric_data)

    def _get_metric_data(
        self, *_: Any, queries: list[Any], start_time: datetime, end_time: datetime, scan_by: str
    ) -> list[dict[str, Any]]:
        first, last = (
            int(to_epoch_seconds(at) // self._minute_seconds) for at in (start_time, end_time)
        )
        minutes = range(first, last + 1)
        if scan_by != "TimestampAscending":
            minutes = minutes[::-1]
        with self._lock:
            self._store.update()
            return [self._run_query(query, minutes) for query in queries]

    def _run_query(self, query: dict[str, Any], minutes: range) -> dict[str, Any]:
        """Return one item of ``MetricDataResults``, omitting the minutes without data."""
        metric_stat = query.get("MetricStat") or {}
        if (
            metric_stat.get("Stat") not in STATISTICS
            or metric_stat["Period"] != METRIC_PERIOD_SECONDS
        ):
            raise NotStaged(
                f"the simulated GetMetricData supports only {', '.join(STATISTICS)} with a "
                "one-minute period"
            )
        metric = metric_stat["Metric"]
        dimensions = frozenset(
            (dimension["Name"], dimension["Value"]) for dimension in metric.get("Dimensions", ())
        )
        series_key = metric["Namespace"], metric["MetricName"], dimensions
        by_minute = {
            minute: statistic
            for minute in minutes
            if (statistic := self._store.statistic(*series_key, [minute]))
        }
        return {
            "id": query["Id"],
            "label": query.get("Label") or metric["MetricName"],
            "timestamps": [
                datetime.fromtimestamp(minute * self._minute_seconds, UTC) for minute in by_minute
            ],
            "values": [
                get_statistic_value(statistic, metric_stat["Stat"])
                for statistic in by_minute.values()
            ],
            "status_code": "Complete",
        }


# Parsing an alarm's metrics and criteria.


MINUTE = 60


class CannotEvaluate(ValueError):
    """The alarm uses a feature that the simulator doesn't support."""


@dataclass(frozen=True, slots=True)
class MetricStat:
    """A metric, and the statistic of it that an alarm evaluates."""

    namespace: str
    metric: str
    dimensions: Dimensions
    statistic: str


@dataclass(frozen=True, slots=True)
class AlarmQuery:
    """An alarm's validated metrics and criteria.

    ``measures``: the metrics, by their IDs in ``expression``.
    ``expression``: the metric math whose result is compared with the threshold.
    ``minutes``: the length of a period.
    """

    measures: Mapping[str, MetricStat]
    expression: str
    minutes: int
    terms: AlarmCriteria

    @property
    def ages(self) -> range:
        """The ages of the periods to evaluate, oldest first."""
        return range(self.terms.periods + EXTRA_PERIODS - 1, -1, -1)


def parse_alarm(alarm: Any) -> AlarmQuery:
    """Convert one of moto's alarms to a query. Raises :class:`CannotEvaluate` if it's
    unsupported."""
    if alarm.rule is not None:
        raise CannotEvaluate("composite alarms are not supported")
    measures, expression, periods_seconds = _parse_metrics(alarm)
    for metric in measures.values():
        if metric.statistic not in STATISTICS:
            raise CannotEvaluate(f"the {metric.statistic} statistic is not supported")
    try:
        evaluate_expression(
            expression, dict.fromkeys(measures, 1.0)
        )  # a trial run with dummy values
    except UnknownMath as error:
        raise CannotEvaluate(f"unsupported metric math: {error}") from None
    if alarm.comparison_operator not in COMPARISONS:
        raise CannotEvaluate(f"the {alarm.comparison_operator} operator is not supported")
    if len(periods_seconds) != 1 or not all(
        seconds and seconds % MINUTE == 0 for seconds in periods_seconds
    ):
        periods_text = " and ".join(str(seconds) for seconds in sorted(periods_seconds))
        raise CannotEvaluate(f"the period ({periods_text} s) is not a whole number of minutes")
    missing = alarm.treat_missing_data or "missing"
    if missing not in MISSING_DATA_TREATMENTS:
        raise CannotEvaluate(f"treating missing data as {missing} is not supported")
    periods = int(alarm.evaluation_periods)
    needed = int(alarm.datapoints_to_alarm or periods)
    return AlarmQuery(
        measures,
        expression,
        periods_seconds.pop() // MINUTE,
        AlarmCriteria(alarm.comparison_operator, float(alarm.threshold), periods, needed, missing),
    )


def _parse_metrics(alarm: Any) -> tuple[dict[str, MetricStat], str, set[int]]:
    """Return an alarm's metrics by ID, its expression, and the metrics' periods in seconds. An
    alarm on a single metric gets the trivial expression ``m1``."""
    queries = alarm.metric_data_queries
    if not queries:
        statistic = alarm.extended_statistic or alarm.statistic
        metric = MetricStat(
            alarm.namespace, alarm.metric_name, _freeze_dimensions(alarm.dimensions), statistic
        )
        return {"m1": metric}, "m1", {int(alarm.period or 0)}
    outputs = [query for query in queries if query.return_data is not False]
    if len(outputs) != 1:
        raise CannotEvaluate(f"its metric math returns {len(outputs)} results instead of one")
    stats = {query.id: query.metric_stat for query in queries if query.metric_stat is not None}
    measures = {
        name: MetricStat(
            stat.metric.namespace,
            stat.metric.metric_name,
            _freeze_dimensions(stat.metric.dimensions),
            stat.stat,
        )
        for name, stat in stats.items()
    }
    periods = {int(stat.period or 0) for stat in stats.values()}
    return measures, outputs[0].expression or outputs[0].id, periods


def _freeze_dimensions(dimensions: Any) -> Dimensions:
    return frozenset((dimension.name, dimension.value) for dimension in dimensions)
