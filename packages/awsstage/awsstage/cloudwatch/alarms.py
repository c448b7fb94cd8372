"""CloudWatch's alarms, evaluated once in every scaled minute.

While the machine is so busy that the load balancer comes too late to its own work, what it
measures is the machine's doing and no target's: then no alarm on it fires, and the story
says so.

An alarm that cannot be evaluated here (percentiles, anomaly bands, composite rules, most functions
of metric math, periods that are no whole minutes) is logged once and stays in
INSUFFICIENT_DATA.
"""

from __future__ import annotations

import itertools
import json
import math
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from awsstage.autoscaling.engine import invoke
from awsstage.cloudwatch.alarm_notices import event_detail, sns_message
from awsstage.cloudwatch.alarm_states import (
    ALARM,
    COMPARISONS,
    INSUFFICIENT,
    MARGIN,
    OK,
    TREATMENTS,
    Judgement,
    Terms,
    judge,
    reason,
)
from awsstage.cloudwatch.metric_math import UnknownMath, result
from awsstage.cloudwatch.metrics import STATISTICS, Dimensions, MetricStore, seconds_of, value
from awsstage.core.loud import NotStaged
from awsstage.core.statistics import AWS_PERIOD, LATENESS, NAMESPACE, period
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap
from awsstage.eventbridge.events import emit

_LATEST = 0.25
_REPORT_BUSY_EVERY = 10.0
BUSY_SECONDS = 0.02
"""Mean lateness of the balancer from which on its measures say nothing of a target. It is 1 to 5 ms
on two cores that have nothing else to do, and 10 to 450 ms beside 24 busy processes."""
_MEAN_RESPONSE_TIME = ("TargetResponseTime", "Average")
_SCALING = ":scalingPolicy:"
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
        self._told: set[str] = set()
        self._busy_reported = -_REPORT_BUSY_EVERY
        self._first: float = 0
        """The first scaled minute whose data count."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="alarms", daemon=True)

    def install(self) -> None:
        """Patch moto: a new alarm begins in INSUFFICIENT_DATA, and one that is put again keeps
        its state, as on AWS; moto says OK to both."""
        from moto.cloudwatch.models import CloudWatchBackend

        wrap(CloudWatchBackend, "put_metric_alarm", _PUT_METRIC_ALARM, _put_metric_alarm)
        MetricData(self.world).install()

    def start(self) -> None:
        """Begin to evaluate."""
        self._thread.start()

    def stop(self) -> None:
        """Evaluate no more."""
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join(3)

    def hold(self) -> None:
        """Let the alarms see no data of the time until :meth:`release`, not even afterwards."""
        self._first = math.inf

    def release(self) -> None:
        """Let data count again, from the next scaled minute on."""
        self._first = time.time() // period(self.world) + 1

    def evaluate(self, bucket: int) -> None:
        """Judge every alarm by the data up to and with the scaled minute ``bucket``."""
        backend = _backend()
        self._store.update()
        for alarm in list(backend.alarms.values()):
            try:
                query = read_query(alarm)
            except CannotEvaluate as error:
                self._refuse(alarm, str(error))
                continue
            points = [self._point(query, at, bucket) for at in query.ages]
            judgement = judge(points, query.terms)
            if judgement.state == ALARM and self._too_busy(query, bucket):
                continue
            if judgement.state is not None and judgement.state != alarm.state_value:
                ages = [
                    age for age, point in zip(query.ages, points, strict=True) if point is not None
                ][-query.terms.periods :]
                self._change(alarm, query, judgement, bucket, ages)
            if alarm.state_value == ALARM and alarm.actions_enabled:
                self._scale(alarm, points)

    def _scale(self, alarm: Any, points: Sequence[float | None]) -> None:
        """Scaling policies are called anew in every period, while the alarm is in ALARM."""
        measured = [point for point in points if point is not None]
        for arn in alarm.alarm_actions or ():
            if _SCALING in arn and measured:
                invoke(arn, alarm, measured[-1])

    def _run(self) -> None:
        length = period(self.world)
        lag = min(length / 4, _LATEST)  # until the balancer has reported the minute that is over
        bucket = int(time.time() // length)
        while not self._stopping.wait(max(0.0, (bucket + 1) * length + lag - time.time())):
            bucket = int((time.time() - lag) // length) - 1
            try:
                self.evaluate(bucket)
            except Exception as error:  # noqa: BLE001 # the alarms must go on, and all must know
                said = f"failed to evaluate alarms: {type(error).__name__}: {error}"
                self.world.events.say("error", said)
            bucket += 1

    def _point(self, query: AlarmQuery, age: int, bucket: int) -> float | None:
        """The data point that ends ``age`` periods before ``bucket`` does."""
        last = bucket - age * query.minutes
        minutes = range(last - query.minutes + 1, last + 1)
        values = {name: self._value(one, minutes) for name, one in query.measures.items()}
        return result(query.expression, values)

    def _value(self, measure: Measure, minutes: range) -> float | None:
        """Response times are real, so a stall of seconds fills whole scaled minutes. On AWS it is
        a small part of one. So their mean counts only as far as that of a real period agrees."""
        found = self._statistic(measure, minutes)
        if found is None or (measure.metric, measure.statistic) != _MEAN_RESPONSE_TIME:
            return found
        return min(found, self._statistic(measure, self._real_period(measure, minutes)) or found)

    def _real_period(self, measure: Measure, minutes: range) -> list[int]:
        """The scaled minutes of an unscaled period that ends with these. It goes back no further
        than the traffic has lasted: what came before a gap was a trial, or another version."""

        def had_traffic(minute: int) -> bool:
            which = measure.namespace, "RequestCount", measure.dimensions
            return self._store.statistic(*which, [minute, minute - 1]) is not None

        first = minutes.stop - round(len(minutes) * self.world.speed)
        return [*minutes, *itertools.takewhile(had_traffic, reversed(range(first, minutes.start)))]

    def _statistic(self, measure: Measure, minutes: Sequence[int]) -> float | None:
        counted = (minute for minute in minutes if minute >= self._first)
        statistic = self._store.statistic(
            measure.namespace, measure.metric, measure.dimensions, counted
        )
        return value(statistic, measure.statistic) if statistic is not None else None

    def _too_busy(self, query: AlarmQuery, bucket: int) -> bool:
        """Whether the balancer had no time of its own in what ``query`` covers."""
        if all(one.namespace != NAMESPACE for one in query.measures.values()):
            return False
        first = bucket - (max(query.ages) + 1) * query.minutes + 1
        late = self._store.statistic(*LATENESS, frozenset(), range(first, bucket + 1))
        if late is None or (mean := value(late, "Average")) < BUSY_SECONDS:
            return False
        said = (
            f"this machine is overloaded, and the simulated load balancer is running {mean:.2f} s "
            "behind; its alarms are paused until it catches up"
        )
        if self._busy_reported + _REPORT_BUSY_EVERY < time.monotonic():
            self._busy_reported = time.monotonic()
            self.world.events.say("stage", said)
        return True

    def _change(
        self,
        alarm: Any,
        query: AlarmQuery,
        judgement: Judgement,
        bucket: int,
        ages: Sequence[int],
    ) -> None:
        began = [
            datetime.fromtimestamp(
                (bucket - (age + 1) * query.minutes + 1) * period(self.world), UTC
            )
            for age in ages
        ]
        why = reason(
            judgement,
            query.terms,
            alarm.state_value,
            [f"{at:%d/%m/%y %H:%M:%S}" for at in began],
        )
        data = {
            "version": "1.0",
            "queryDate": _stamp(datetime.now(UTC)),
            "startDate": _stamp(began[0]) if began else None,
            "statistic": alarm.statistic,
            "period": query.minutes * MINUTE,
            "recentDatapoints": list(judgement.used),
            "threshold": query.terms.threshold,
            "evaluatedDatapoints": [
                {"timestamp": _stamp(at), "value": point}
                for at, point in zip(reversed(began), reversed(judgement.used), strict=True)
            ],
        }
        assert judgement.state is not None
        self._set(alarm, judgement.state, why, {k: v for k, v in data.items() if v is not None})

    def _refuse(self, alarm: Any, what: str) -> None:
        said = f"the simulator can't evaluate alarm {alarm.name}: {what}"
        if said not in self._told:
            self._told.add(said)
            self.world.events.say("error", said, alarm=alarm.name)
        if alarm.state_value != INSUFFICIENT:
            self._set(alarm, INSUFFICIENT, said, {})

    def _set(self, alarm: Any, state: str, why: str, data: dict[str, Any]) -> None:
        before = {
            "value": alarm.state_value,
            "reason": alarm.state_reason,
            "reasonData": alarm.state_reason_data,
            "timestamp": _stamp(alarm.state_updated_timestamp),
        }
        _backend().set_alarm_state(alarm.name, why, json.dumps(data), state)
        text = f"{alarm.name}: {before['value']} -> {state}: {why}"
        self.world.events.say(
            "alarm", text, alarm=alarm.name, state=state, before=before["value"], reason=why
        )
        if alarm.actions_enabled:
            self._act(alarm, before["value"])
        detail = event_detail(alarm, before)
        emit(
            self.world,
            "aws.cloudwatch",
            "CloudWatch Alarm State Change",
            detail,
            (alarm.alarm_arn,),
        )

    def _act(self, alarm: Any, before: str) -> None:
        actions = {
            ALARM: alarm.alarm_actions,
            OK: alarm.ok_actions,
            INSUFFICIENT: alarm.insufficient_data_actions,
        }[alarm.state_value]
        for arn in actions or ():
            if _SCALING in arn:
                continue  # :meth:`_scale` does it
            if ":sns:" not in arn:
                said = f"alarm {alarm.name}: the simulator doesn't support the action {arn}"
                self.world.events.say("error", said, alarm=alarm.name)
                continue
            subject = f'{alarm.state_value}: "{alarm.name}" in {REGION}'[:99]
            try:
                self.world.client("sns").publish(
                    TopicArn=arn, Subject=subject, Message=sns_message(alarm, before)
                )
            except Exception as error:  # noqa: BLE001 # one action's trouble is not the others'
                said = f"alarm {alarm.name}: failed to notify {arn}: {error}"
                self.world.events.say("error", said, alarm=alarm.name)


def _put_metric_alarm(original: Any, backend: Any, name: str, *values: Any, **named: Any) -> Any:
    before = backend.alarms.get(name)
    alarm = original(name, *values, **named)
    if before is None:
        alarm.state_value = INSUFFICIENT
    else:
        for field in ("value", "reason", "reason_data", "updated_timestamp"):
            setattr(alarm, f"state_{field}", getattr(before, f"state_{field}"))
        alarm.history = before.history
    return alarm


def _backend() -> Any:
    from moto.cloudwatch.models import cloudwatch_backends

    return cloudwatch_backends[ACCOUNT][REGION]


def _stamp(at: datetime) -> str:
    return f"{at:%Y-%m-%dT%H:%M:%S}.{at.microsecond // 1000:03d}+0000"


# GetMetricData by AWS's minutes. moto's own counts real ones, and begins them at the start
# time.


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
            raise NotStaged(
                f"the simulated GetMetricData supports only {', '.join(STATISTICS)} with a "
                "one-minute period"
            )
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


# What an alarm asks: its metrics and its terms, if the stage knows them all.


MINUTE = 60


class CannotEvaluate(ValueError):
    """What of the alarm the stage does not know."""


@dataclass(frozen=True, slots=True)
class Measure:
    """One metric, and which of its statistics counts."""

    namespace: str
    metric: str
    dimensions: Dimensions
    statistic: str


@dataclass(frozen=True, slots=True)
class AlarmQuery:
    """An alarm's metrics and terms, read and found good.

    ``measures``: by their ids in ``expression``, which says what is compared with the threshold.
    ``minutes``: the period's length.
    """

    measures: Mapping[str, Measure]
    expression: str
    minutes: int
    terms: Terms

    @property
    def ages(self) -> range:
        """The periods to evaluate, the oldest first; 0 is the one that is just over."""
        return range(self.terms.periods + MARGIN - 1, -1, -1)


def read_query(alarm: Any) -> AlarmQuery:
    """Raises :class:`CannotEvaluate`."""
    if alarm.rule is not None:
        raise CannotEvaluate("composite alarms are not supported")
    measures, expression, periods_seconds = _measured(alarm)
    for one in measures.values():
        if one.statistic not in STATISTICS:
            raise CannotEvaluate(f"the {one.statistic} statistic is not supported")
    try:
        result(expression, dict.fromkeys(measures, 1.0))
    except UnknownMath as error:
        raise CannotEvaluate(f"unsupported metric math: {error}") from None
    if alarm.comparison_operator not in COMPARISONS:
        raise CannotEvaluate(f"the {alarm.comparison_operator} operator is not supported")
    if len(periods_seconds) != 1 or not all(one and one % MINUTE == 0 for one in periods_seconds):
        told = " and ".join(str(one) for one in sorted(periods_seconds))
        raise CannotEvaluate(f"the period ({told} s) is not a whole number of minutes")
    missing = alarm.treat_missing_data or "missing"
    if missing not in TREATMENTS:
        raise CannotEvaluate(f"treating missing data as {missing} is not supported")
    periods = int(alarm.evaluation_periods)
    needed = int(alarm.datapoints_to_alarm or periods)
    return AlarmQuery(
        measures,
        expression,
        periods_seconds.pop() // MINUTE,
        Terms(alarm.comparison_operator, float(alarm.threshold), periods, needed, missing),
    )


def _measured(alarm: Any) -> tuple[dict[str, Measure], str, set[int]]:
    """The metrics by id, the expression over them, and the lengths of their periods in seconds."""
    queries = alarm.metric_data_queries
    if not queries:
        statistic = alarm.extended_statistic or alarm.statistic
        own = Measure(alarm.namespace, alarm.metric_name, _of(alarm.dimensions), statistic)
        return {"m1": own}, "m1", {int(alarm.period or 0)}
    asked = [one for one in queries if one.return_data is not False]
    if len(asked) != 1:
        raise CannotEvaluate(f"its metric math returns {len(asked)} results instead of one")
    stats = {one.id: one.metric_stat for one in queries if one.metric_stat is not None}
    measures = {
        name: Measure(
            one.metric.namespace, one.metric.metric_name, _of(one.metric.dimensions), one.stat
        )
        for name, one in stats.items()
    }
    periods = {int(one.period or 0) for one in stats.values()}
    return measures, asked[0].expression or asked[0].id, periods


def _of(dimensions: Any) -> Dimensions:
    return frozenset((one.name, one.value) for one in dimensions)
