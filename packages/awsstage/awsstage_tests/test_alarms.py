"""Tests how simulated CloudWatch alarms evaluate datapoints, change state and send
notifications."""

import itertools
import json
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pytest

from awsstage.cloudwatch.alarm_states import (
    ALARM,
    EXTRA_PERIODS,
    INSUFFICIENT,
    MISSING_DATA_TREATMENTS,
    OK,
    AlarmCriteria,
    evaluate_datapoints,
    format_state_reason,
)
from awsstage.cloudwatch.alarms import OVERLOAD_LATENESS_SECONDS, AlarmEngine
from awsstage.cloudwatch.metric_math import UnknownMath, evaluate_expression
from awsstage.core.statistics import ALB_NAMESPACE, LATENESS_METRIC, real_seconds_per_minute
from awsstage.core.world import World

KEEP = None
"""The alarm keeps its current state."""
_numbers = itertools.count(1)

# AWS's own tables ("Configuring how CloudWatch alarms treat missing data"), in the order of
# missing, ignore, breaching, notBreaching. X breaches, 0 does not, - is missing.
THREE_OF_THREE = {
    "0-X-X": (OK, OK, OK, OK),
    "0----": (OK, OK, OK, OK),
    "-----": (INSUFFICIENT, KEEP, ALARM, OK),
    "0XX-X": (ALARM, ALARM, ALARM, ALARM),
    "--X--": (ALARM, KEEP, ALARM, OK),
}
TWO_OF_THREE = {
    "0-X-X": (ALARM, ALARM, ALARM, ALARM),
    "00X0X": (ALARM, ALARM, ALARM, ALARM),
    "0-X--": (OK, OK, ALARM, OK),
    "----0": (OK, OK, ALARM, OK),
    "---X-": (ALARM, KEEP, ALARM, OK),
}
# From the text of that page: the breach is too recent to trigger the alarm.
EARLY = {"----X": (KEEP, KEEP, ALARM, OK)}


def build_missing_data_cases() -> list[Any]:
    return [
        pytest.param(points, needed, treatment, state, id=f"{needed}of3-{points}-{treatment}")
        for needed, table in ((3, THREE_OF_THREE), (2, TWO_OF_THREE), (3, EARLY))
        for points, states in table.items()
        for treatment, state in zip(MISSING_DATA_TREATMENTS, states, strict=True)
    ]


def parse_datapoints(points: str) -> list[float | None]:
    return [{"X": 2.0, "0": 0.5, "-": None}[point] for point in points]


@pytest.mark.parametrize(("points", "needed", "treatment", "state"), build_missing_data_cases())
def test_missing_data_gives_the_alarm_states_that_aws_documents(
    points: str, needed: int, treatment: str, state: str | None
) -> None:
    criteria = AlarmCriteria("GreaterThanThreshold", 1.0, 3, needed, treatment)
    assert len(points) == criteria.periods + EXTRA_PERIODS
    assert evaluate_datapoints(parse_datapoints(points), criteria).state == state


def test_each_comparison_operator_alarms_on_its_side_of_the_threshold() -> None:
    for name, states in {
        "GreaterThanThreshold": (OK, OK, ALARM),
        "GreaterThanOrEqualToThreshold": (OK, ALARM, ALARM),
        "LessThanThreshold": (ALARM, OK, OK),
        "LessThanOrEqualToThreshold": (ALARM, ALARM, OK),
    }.items():
        criteria = AlarmCriteria(name, 1.0, 1, 1, "missing")
        assert (
            tuple(
                evaluate_datapoints([None, None, value], criteria).state
                for value in (0.9, 1.0, 1.1)
            )
            == states
        )


def test_state_reasons_use_cloudwatch_wording() -> None:
    # The threshold is 1.0, and 2 of 2 datapoints must breach it. "a" and "b" stand for their times.
    criteria = AlarmCriteria("GreaterThanThreshold", 1.0, 2, 2, "notBreaching")
    alarm = evaluate_datapoints([0.5, 0.5, 1.5, 1.25], criteria)
    assert format_state_reason(alarm, criteria, OK, ["a", "b"]) == (
        "Threshold Crossed: 2 out of the last 2 datapoints [1.25 (b), 1.5 (a)] were greater than"
        " the threshold (1.0) (minimum 2 datapoints for OK -> ALARM transition)."
    )
    fine = evaluate_datapoints([1.5, 1.5, 1.5, 0.5], criteria)
    assert format_state_reason(fine, criteria, ALARM, ["a", "b"]) == (
        "Threshold Crossed: 1 out of the last 2 datapoints [0.5 (b)] was not greater than the"
        " threshold (1.0) (minimum 1 datapoint for ALARM -> OK transition)."
    )
    nothing = evaluate_datapoints([None] * 4, criteria)
    assert format_state_reason(nothing, criteria, ALARM, []) == (
        "Threshold Crossed: no datapoints were received for 2 periods and 2 missing datapoints"
        " were treated as [NonBreaching]."
    )


class ObservedAlarm:
    """An alarm on a metric that's unique to the test.

    The ``notices`` queue receives the alarm's SNS notifications, and the ``events`` queue its
    EventBridge events. Each is a pair of URL and ARN.
    """

    def __init__(self, world: World, **overrides: Any) -> None:
        self.world = world
        self.name = f"alarm{next(_numbers)}"
        self.cloudwatch = world.client("cloudwatch")
        topic = world.client("sns").create_topic(Name=self.name)["TopicArn"]
        self.notices = self._queue("notices")
        self.events = self._queue("events")
        world.client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=self.notices[1])
        pattern = {"source": ["aws.cloudwatch"], "detail": {"alarmName": [self.name]}}
        world.client("events").put_rule(Name=self.name, EventPattern=json.dumps(pattern))
        world.client("events").put_targets(
            Rule=self.name, Targets=[{"Id": "queue", "Arn": self.events[1]}]
        )
        values: dict[str, Any] = {
            "AlarmName": self.name,
            "Namespace": "Test",
            "MetricName": "Slowness",
            "Dimensions": [{"Name": "Of", "Value": self.name}],
            "Statistic": "Average",
            "Period": 60,
            "EvaluationPeriods": 2,
            "Threshold": 1.0,
            "ComparisonOperator": "GreaterThanThreshold",
            "TreatMissingData": "notBreaching",
            "AlarmActions": [topic],
            "OKActions": [topic],
        }
        values |= overrides
        self.cloudwatch.put_metric_alarm(**{k: v for k, v in values.items() if v is not None})

    def _queue(self, suffix: str) -> tuple[str, str]:
        sqs = self.world.client("sqs")
        url = sqs.create_queue(QueueName=f"{self.name}-{suffix}")["QueueUrl"]
        response = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])
        return url, response["Attributes"]["QueueArn"]

    def heard(self, queue: tuple[str, str]) -> list[Any]:
        """Receive up to ten messages from a queue, and return their parsed bodies."""
        response = self.world.client("sqs").receive_message(
            QueueUrl=queue[0], MaxNumberOfMessages=10
        )
        return [json.loads(message["Body"]) for message in response.get("Messages", [])]

    def put(self, value: float) -> None:
        self.cloudwatch.put_metric_data(
            Namespace="Test",
            MetricData=[
                {
                    "MetricName": "Slowness",
                    "Dimensions": [{"Name": "Of", "Value": self.name}],
                    "Timestamp": time.time(),
                    "Value": value,
                }
            ],
        )

    def put_until(self, value: float, state: str) -> None:
        """Keep publishing ``value`` until the alarm is in ``state``."""
        until(lambda: self.put(value) or self.state() == state)

    def state(self) -> str:
        return str(self.described()["StateValue"])

    def described(self) -> Any:
        return self.cloudwatch.describe_alarms(AlarmNames=[self.name])["MetricAlarms"][0]

    def close(self) -> None:
        self.cloudwatch.delete_alarms(AlarmNames=[self.name])


def until(condition: Callable[[], object], seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "it did not come to pass"
        time.sleep(0.05)


@pytest.mark.slow
def test_alarm_state_changes_reach_sns_eventbridge_and_the_event_log(world: World) -> None:
    alarm = ObservedAlarm(world, EvaluationPeriods=1)
    until(lambda: alarm.state() == "OK")  # no data is not breaching
    alarm.put_until(1.5, "ALARM")
    described = alarm.described()
    assert described["StateReason"].startswith("Threshold Crossed: 1 out of the last 1 datapoint ")
    assert json.loads(described["StateReasonData"])["recentDatapoints"] == [1.5]
    alarm.cloudwatch.put_metric_alarm(
        **{
            key: described[key]
            for key in (
                "AlarmName",
                "AlarmActions",
                "OKActions",
                "Namespace",
                "MetricName",
                "Dimensions",
                "Statistic",
                "Period",
                "EvaluationPeriods",
                "Threshold",
                "ComparisonOperator",
                "TreatMissingData",
            )
        }
    )
    assert alarm.state() != "INSUFFICIENT_DATA"  # an alarm that is changed keeps its state
    alarm.put_until(0.5, "OK")
    notices: list[Any] = []
    until(lambda: notices.extend(alarm.heard(alarm.notices)) or len(notices) >= 3)
    messages = [json.loads(notice["Message"]) for notice in notices]
    assert [(one["OldStateValue"], one["NewStateValue"]) for one in messages] == [
        ("INSUFFICIENT_DATA", "OK"),
        ("OK", "ALARM"),
        ("ALARM", "OK"),
    ]
    assert messages[1]["Trigger"]["MetricName"] == "Slowness"
    events = alarm.heard(alarm.events)
    assert [event["detail"]["state"]["value"] for event in events] == ["OK", "ALARM", "OK"]
    assert {event["detail-type"] for event in events} == {"CloudWatch Alarm State Change"}
    assert events[1]["detail"]["previousState"]["value"] == "OK"
    logged_states = [
        e.data["state"] for e in world.events.all("alarm") if e.data["alarm"] == alarm.name
    ]
    assert logged_states == ["OK", "ALARM", "OK"]
    alarm.close()


@pytest.mark.slow
def test_an_alarm_without_data_follows_its_treat_missing_data_setting(world: World) -> None:
    alarms = {
        treatment: ObservedAlarm(world, TreatMissingData=treatment, EvaluationPeriods=1)
        for treatment in MISSING_DATA_TREATMENTS
    }
    until(lambda: alarms["breaching"].state() == "ALARM" and alarms["notBreaching"].state() == "OK")
    assert alarms["missing"].state() == alarms["ignore"].state() == "INSUFFICIENT_DATA"
    for alarm in alarms.values():
        alarm.close()


NO_METRIC = dict.fromkeys(("Namespace", "MetricName", "Dimensions", "Statistic", "Period"))
"""Overrides that remove the fields that a metric math alarm has in its queries instead."""


def _build_sum_query(name: str, metric: str) -> dict[str, Any]:
    stat = {"Metric": {"Namespace": "Test", "MetricName": metric}, "Period": 60, "Stat": "Sum"}
    return {"Id": name, "MetricStat": stat, "ReturnData": False}


@pytest.mark.slow
def test_a_metric_math_alarm_follows_its_expression_and_reports_its_queries(world: World) -> None:
    """The error rate is 30% and then 10%, against a threshold of 20%."""
    percent = {"Id": "e", "Expression": "IF(bad > 0, 100 * bad / every, 0)", "Label": "percent"}
    queries = [percent, _build_sum_query("bad", "Bad"), _build_sum_query("every", "Every")]
    alarm = ObservedAlarm(world, EvaluationPeriods=1, Threshold=20, Metrics=queries, **NO_METRIC)

    def put_until(bad: int, state: str) -> None:
        data = [{"MetricName": "Bad", "Value": bad}, {"MetricName": "Every", "Value": 10}]
        cloudwatch = world.client("cloudwatch")
        until(
            lambda: (
                cloudwatch.put_metric_data(Namespace="Test", MetricData=data)
                and alarm.state() == state
            )
        )

    put_until(3, "ALARM")
    assert json.loads(alarm.described()["StateReasonData"])["recentDatapoints"] == [30.0]
    put_until(1, "OK")
    notices: list[Any] = []
    until(lambda: notices.extend(alarm.heard(alarm.notices)) or len(notices) >= 2)
    trigger = json.loads(notices[0]["Message"])["Trigger"]
    assert [one["Id"] for one in trigger["Metrics"]] == ["e", "bad", "every"]
    (event, *_) = alarm.heard(alarm.events)
    first, second, _ = event["detail"]["configuration"]["metrics"]
    assert first == {
        "id": "e",
        "expression": percent["Expression"],
        "label": "percent",
        "returnData": True,
    }
    assert second["metricStat"]["metric"] == {"namespace": "Test", "name": "Bad", "dimensions": {}}
    alarm.close()


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("a", 6.0),
        ("100 * a / b", 300.0),
        ("(a + b) - 1", 7.0),
        ("a > b", 1.0),
        ("IF(a <= b, a, b)", 2.0),
        ("a / (b - b)", None),
        ("a + missing", None),
        ("IF(missing > 2, a, 0)", None),
        ("IF(a > 2, missing, 0)", None),
    ],
)
def test_metric_math_returns_a_value_or_none_for_missing_data_and_division_by_zero(
    expression: str, value: float | None
) -> None:
    assert evaluate_expression(expression, {"a": 6.0, "b": 2.0, "missing": None}) == value


@pytest.mark.parametrize(
    "expression", ["c", "FILL(a, 0)", "a +", "a < b < 3", "SUM([a, b])", "'a'"]
)
def test_unsupported_or_invalid_metric_math_is_refused(expression: str) -> None:
    with pytest.raises(UnknownMath):
        evaluate_expression(expression, {"a": 6.0, "b": 2.0})


@pytest.mark.slow
def test_an_unsupported_alarm_logs_an_error_and_stays_in_insufficient_data(world: World) -> None:
    band = {"Id": "e", "Expression": "ANOMALY_DETECTION_BAND(m, 2)"}
    alarms = {
        "metric math": ObservedAlarm(
            world, Metrics=[band, _build_sum_query("m", "Slowness")], **NO_METRIC
        ),
        "p99": ObservedAlarm(world, Statistic=None, ExtendedStatistic="p99"),
        "period (10 s)": ObservedAlarm(world, Period=10),
    }
    for what, alarm in alarms.items():
        until(
            lambda: any(
                event.data.get("alarm") == alarm.name and what in event.text  # noqa: B023 # at once
                for event in world.events.all("error")
            )
        )
        assert alarm.state() == "INSUFFICIENT_DATA"
        alarm.close()


@pytest.mark.parametrize("metric", ["TargetResponseTime", "UnHealthyHostCount"])
def test_load_balancer_alarms_do_not_fire_while_the_host_is_overloaded(
    world: World, metric: str
) -> None:
    """A bucket is a simulated minute. The simulator detects overload from its lateness metric."""
    cloudwatch = world.client("cloudwatch")
    # This engine isn't started. It evaluates periods long ago, which no other engine reads.
    engine = AlarmEngine(world)
    name, group = f"busy-{next(_numbers)}", f"targetgroup/busy-{metric}/1"
    dimensions = [{"Name": "TargetGroup", "Value": group}]
    cloudwatch.put_metric_alarm(
        AlarmName=name,
        Namespace=ALB_NAMESPACE,
        MetricName=metric,
        Dimensions=dimensions,
        Statistic="Average",
        Period=60,
        EvaluationPeriods=2,
        Threshold=1.0,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="notBreaching",
    )

    def put(bucket: int, value: float, late: float) -> None:
        at = datetime.fromtimestamp((bucket + 0.5) * real_seconds_per_minute(world), UTC)
        datum = {"MetricName": metric, "Dimensions": dimensions, "Timestamp": at, "Value": value}
        cloudwatch.put_metric_data(Namespace=ALB_NAMESPACE, MetricData=[datum])
        datum = {"MetricName": LATENESS_METRIC[1], "Timestamp": at, "Value": late}
        cloudwatch.put_metric_data(Namespace=LATENESS_METRIC[0], MetricData=[datum])

    def rang() -> bool:
        events = world.events.all("alarm")
        return any((e.data.get("alarm"), e.data.get("state")) == (name, ALARM) for e in events)

    first = 1_000_000 + 1_000 * next(_numbers)
    for bucket in range(first, first + 3):
        put(bucket, 9.0, late=OVERLOAD_LATENESS_SECONDS)
    engine.evaluate(first + 2)
    assert not rang()
    assert any("this machine is overloaded" in e.text for e in world.events.all("stage"))
    for bucket in range(first + 10, first + 13):
        put(bucket, 9.0, late=OVERLOAD_LATENESS_SECONDS / 4)
    engine.evaluate(first + 12)
    assert rang()


def test_alarms_ignore_data_from_before_the_alarm_engine_is_released(world: World) -> None:
    """``hold`` makes an engine ignore all data until ``release``. The simulator's shared engine
    evaluates none of the minutes used here."""
    alarm, engine, length = (
        ObservedAlarm(world, EvaluationPeriods=1),
        AlarmEngine(world),
        real_seconds_per_minute(world),
    )
    dimensions = [{"Name": "Of", "Value": alarm.name}]
    new_states: list[str] = []
    engine._set_state = lambda one, state, *_: (
        new_states.append(state) if one.name == alarm.name else None
    )

    def fires(at: float) -> bool:
        datum = {"MetricName": "Slowness", "Dimensions": dimensions, "Timestamp": at, "Value": 9.0}
        alarm.cloudwatch.put_metric_data(Namespace="Test", MetricData=[datum])
        engine.evaluate(int(at // length))
        return ALARM in new_states

    engine.hold()
    assert not fires(time.time() // 1 + 3600)
    engine.release()
    assert not fires(time.time() // 1 - 30)
    assert fires(time.time() // 1 + 7200)
    alarm.close()


@pytest.mark.parametrize(
    ("minutes", "fires"),
    [
        pytest.param("." * 30 + "XXXX", False, id="a stall of four real seconds"),
        pytest.param("." * 30 + "X" * 25, True, id="most of a real minute"),
        pytest.param("XX", True, id="slow from the start"),
        pytest.param("." * 30 + "   XX", True, id="slow after a quick trial"),
    ],
)
def test_a_response_time_alarm_fires_on_sustained_slowness_but_not_on_a_brief_stall(
    world, minutes, fires
):
    """Speeding up time must not make the alarm stricter than it would be over real minutes.

    Each character is a simulated minute (a real second): ``.`` has fast responses, ``X`` has slow
    ones, and a space has no requests.
    """
    cloudwatch, name = world.client("cloudwatch"), f"stall-{next(_numbers)}"
    group = {"Dimensions": [{"Name": "TargetGroup", "Value": name}]}
    cloudwatch.put_metric_alarm(
        **group,
        AlarmName=name,
        Namespace=ALB_NAMESPACE,
        MetricName="TargetResponseTime",
        Statistic="Average",
        Period=60,
        EvaluationPeriods=2,
        Threshold=1.0,
        ComparisonOperator="GreaterThanThreshold",
    )
    first, data = 1_000_000 + 1_000 * next(_numbers), []
    for bucket, sign in enumerate(minutes, first):
        at = group | {
            "Timestamp": datetime.fromtimestamp(
                (bucket + 0.5) * real_seconds_per_minute(world), UTC
            )
        }
        if seconds := {".": 0.01, "X": 3.0}.get(sign):
            data.append({**at, "MetricName": "TargetResponseTime", "Value": seconds})
            data.append({**at, "MetricName": "RequestCount", "Value": 3})
    cloudwatch.put_metric_data(Namespace=ALB_NAMESPACE, MetricData=data)
    AlarmEngine(world).evaluate(first + len(minutes) - 1)
    changes = [(one.data["alarm"], one.data["state"]) for one in world.events.all("alarm")]
    assert ((name, ALARM) in changes) is fires
