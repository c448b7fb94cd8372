"""Tests the canary analysis, which evaluates metric checks during a blue/green traffic shift.

A check passes or fails after a *run* of consecutive minutes with the same result. ``Comparison``
takes the check's name, its condition and the length of that run. ``ObservedStep(10, 60, 120, 0)``
means that green had 10% of the traffic from second 60 to second 120, first observed after 0 s of
waiting. ``PassingRun(180, 7)`` ends with the data point at second 180, and was observed after 7 s
of waiting. ``ok`` is ``None`` while a check is undecided.

``tests/tasks/test_metric_checks.py`` covers whole deployments.

A check times out after the length of its run plus 8 minutes (``METRIC_DELAY_MINUTES``).
"""

import pytest

from quorumshift.domain.deployment.analysis import (
    Analysis,
    Comparison,
    Condition,
    Metric,
    ObservedStep,
    PassingRun,
    evaluate_metric_check,
    has_passed,
    parse_metric,
    record_traffic_share,
)
from quorumshift.domain.deployment.checks import Answer
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, HookResult, Traffic
from tests.adapters.aws.api import load_service_model


def build_result(percent: float, *, passed: bool = True, name: str = "Metrics") -> HookResult:
    """Build a check result that was recorded with ``percent`` of the traffic on green."""
    return HookResult(name, passed, "", {"greenPercent": percent})


def test_analysis_passes_only_when_the_metrics_pass_with_all_traffic_on_green() -> None:
    others = (
        build_result(50),
        build_result(100, passed=False),
        build_result(100, name="AllowTraffic"),
    )
    assert not has_passed(others)
    assert has_passed((*others, build_result(100)))


def test_analysis_ends_after_any_failure_or_a_pass_at_full_traffic() -> None:
    found = (None, build_result(50), build_result(50, passed=False), build_result(100))
    assert [Analysis(0, result=one).is_over for one in found] == [False, False, True, True]


def test_each_traffic_step_records_when_it_was_first_and_last_observed() -> None:
    analysis = Analysis(0)
    for look, green in enumerate((0, 1, 1, 20, 50, 50, 50), start=1):
        rollout = Deployment("d-1", DeploymentStatus.RUNNING, traffic=Traffic(100 - green, green))
        analysis = record_traffic_share(analysis, rollout, 1000 + look, look)
    shares = (
        ObservedStep(1, 1002, 1003, 2),
        ObservedStep(20, 1004, 1004, 4),
        ObservedStep(50, 1005, 1007, 5),
    )
    assert analysis == Analysis(1001, shares)


CONDITION = "green.n < percent"


def evaluate_at_ten_percent(
    *values: float, waited: int = 0, good: PassingRun | None = None
) -> tuple[Answer, PassingRun]:
    """Evaluate ``CONDITION`` on one value per minute, with 10% of the traffic on green.

    Three consecutive minutes decide, and the last value is ignored because its minute is
    incomplete. ``good`` is the previous passing run.
    """
    series = {"green.n": {60.0 * minute: value for minute, value in enumerate(values, start=1)}}
    analysis = Analysis(0, (ObservedStep(10, 60, 6000, 0),), {"n": good} if good else {})
    return evaluate_metric_check(Comparison("n", CONDITION, 3), series, analysis, waited)


def test_metric_check_reports_the_values_of_the_last_complete_minute() -> None:
    shown = f"{CONDITION}, where green.n = {{}}, percent = 10".format
    assert evaluate_at_ten_percent(1, 2, 3, 99, waited=7) == (
        Answer(True, shown(3)),
        PassingRun(180, 7),
    )
    assert evaluate_at_ten_percent(11, 12, 13, 0)[0] == Answer(
        False, f"the condition was false for 3 min: {shown(13)}"
    )
    late, _ = evaluate_at_ten_percent(1, 12, 3, 0, waited=660, good=PassingRun(0, 0))
    assert late == Answer(
        False, f"the condition was not met within 11 min (last evaluated: {shown(3)})"
    )


def test_passing_run_is_updated_only_when_a_newer_minute_passes() -> None:
    assert evaluate_at_ten_percent(1, 1, 1, 1, waited=9, good=PassingRun(180, 7))[1] == PassingRun(
        180, 7
    )
    assert evaluate_at_ten_percent(1, 1, 1, 1, 1, waited=9, good=PassingRun(180, 7))[
        1
    ] == PassingRun(240, 9)


@pytest.mark.parametrize(
    ("percent", "began", "ok"), [(100, 60, True), (100, 120, False), (50, 120, None)]
)
def test_only_the_final_traffic_step_times_out_without_a_full_passing_run(
    percent: int, began: int, ok: bool | None
) -> None:
    """The check needs two complete minutes, and 600 s is its timeout. A step that ``began`` at
    second 60 has two, and one that began at second 120 has only one."""
    analysis = Analysis(0, (ObservedStep(10, 0, 0, 0), ObservedStep(percent, began, 600, 0)))
    series = {"green.n": dict.fromkeys((60.0, 120.0, 180.0), 1)}
    assert evaluate_metric_check(Comparison("n", CONDITION, 2), series, analysis, 600)[0].ok is ok


def test_last_minute_of_a_traffic_step_is_evaluated_with_that_steps_percentage() -> None:
    """The value 20 fails the condition at 10%, but would pass it at 50%."""
    analysis = Analysis(0, (ObservedStep(10, 60, 120, 0), ObservedStep(50, 180, 180, 0)))
    series = {"green.n": dict.fromkeys((60.0, 120.0, 180.0), 20)}
    assert evaluate_metric_check(Comparison("n", CONDITION, 2), series, analysis, 0)[0].ok is False


# Parsing metrics and conditions.


GREEN_PLACEHOLDER_VALUES = ("targetgroup/two/2", "app/lb/1", "12")


def test_a_load_balancer_metric_gets_target_group_dimensions_automatically() -> None:
    found = parse_metric("AWS/ApplicationELB RequestCount Sum").fill_placeholders(
        GREEN_PLACEHOLDER_VALUES
    )
    group = {"TargetGroup": "targetgroup/two/2", "LoadBalancer": "app/lb/1"}
    assert found == Metric("AWS/ApplicationELB", "RequestCount", "Sum", group)


def test_a_custom_metric_has_only_the_dimensions_that_are_specified() -> None:
    found = parse_metric("Orders 'Time to pay' p99.9 Task=orders:{revision}").fill_placeholders(
        GREEN_PLACEHOLDER_VALUES
    )
    assert found == Metric("Orders", "Time to pay", "p99.9", {"Task": "orders:12"})
    assert parse_metric("Orders Paid Sum").dimensions == {}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("Orders Paid", "expected a namespace, metric name and statistic"),
        ("Orders Paid sum", "sum is not a valid statistic"),
        ("Orders Paid Sum Service", "Service is not a valid dimension"),
        ("Orders Paid Sum =orders", "=orders is not a valid dimension"),
        ("Orders Paid Sum Colour={colour}", "can only use the placeholders {targetGroup}"),
    ],
)
def test_an_invalid_metric_is_rejected_with_a_reason(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_metric(text)


@pytest.mark.parametrize(
    ("text", "holds"),
    [
        (" green.t <= 1.5 * blue.t", True),
        ("green.t < blue.t + 1", False),
        ("green.t - 1 >= blue.t", True),
        ("green.t / blue.t > 1.5", False),
        ("green.t * 0 < 1", True),
        ("green.t / 0 < 1", None),
        ("green.none < 1", None),
        ("green.t < blue.none", None),
        ("FILL(green.none, 0) < green.t", True),
        ("FILL(green.t, 0) < green.t", False),
        ("green.t < IF(percent < 50, 4, 1)", True),
        ("green.t < IF(percent < 10, 4, 1)", False),
        ("green.t < IF(blue.none < 10, 4, 4)", None),
    ],
)
def test_condition_evaluates_to_true_false_or_none_if_undefined(
    text: str, holds: bool | None
) -> None:
    assert Condition(text).evaluate({"green.t": 3, "blue.t": 2, "percent": 10}) is holds


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("green.t <", "invalid syntax"),
        ("green.t", "a comparison that uses a green metric"),
        ("blue.t < 1", "a comparison that uses a green metric"),
        ("FILL(green.failed, 0) < 5", "one green metric outside FILL"),
        ("green.t < FILL(blue.t, 0)", "one blue metric outside FILL"),
        ("FILL(green.t, 0) < FILL(blue.t, 0)", "one blue metric outside FILL"),
        ("green.t < limit", "limit is not supported"),
        ("green.t < red.t", "red.t is not supported"),
        ("green.t == 1", "green.t == 1 is not supported"),
        ("green.t < IF(1, 2, 'x')", "'x' is not supported"),
        ("FILL(green.t) < 1", "is not supported"),
    ],
)
def test_an_invalid_condition_is_rejected_with_a_reason(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        Condition(text)


@pytest.mark.parametrize("statistic", load_service_model("cloudwatch").shape_for("Statistic").enum)
def test_every_cloudwatch_statistic_is_accepted(statistic: str) -> None:
    assert parse_metric(f"Orders Paid {statistic}").statistic == statistic


def test_condition_lists_its_metrics_sorted_and_without_duplicates() -> None:
    names = [f"green.{letter}" for letter in "qwertyuiop"]
    assert Condition(f"{' + '.join(names)} > green.q").names == sorted(names)


def test_filling_placeholders_with_too_few_values_fails() -> None:
    with pytest.raises(ValueError, match="shorter"):  # from zip(strict=True)
        parse_metric("Orders Paid Sum Task={revision}").fill_placeholders(
            GREEN_PLACEHOLDER_VALUES[:2]
        )
