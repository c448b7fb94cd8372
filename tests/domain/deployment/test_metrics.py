"""How a team names a metric, and says what must hold of it."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.analysis import Condition, Metric, parse_metric
from tests.adapters.aws.api import model

GREEN = ("targetgroup/two/2", "app/lb/1", "12")


def test_a_metric_of_the_load_balancer_is_that_of_the_colours_group() -> None:
    found = parse_metric("AWS/ApplicationELB RequestCount Sum").of(GREEN)
    group = {"TargetGroup": "targetgroup/two/2", "LoadBalancer": "app/lb/1"}
    assert found == Metric("AWS/ApplicationELB", "RequestCount", "Sum", group)


def test_any_other_has_the_dimensions_that_it_names() -> None:
    found = parse_metric("Orders 'Time to pay' p99.9 Task=orders:{revision}").of(GREEN)
    assert found == Metric("Orders", "Time to pay", "p99.9", {"Task": "orders:12"})
    assert parse_metric("Orders Paid Sum").dimensions == {}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("Orders Paid", "write namespace, name and statistic"),
        ("Orders Paid sum", "sum is no statistic"),
        ("Orders Paid Sum Service", "Service is no dimension"),
        ("Orders Paid Sum =orders", "=orders is no dimension"),
        ("Orders Paid Sum Colour={colour}", "may only hold {targetGroup}"),
    ],
)
def test_what_is_no_metric(text: str, why: str) -> None:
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
def test_what_holds(text: str, holds: bool | None) -> None:
    assert Condition(text).holds({"green.t": 3, "blue.t": 2, "percent": 10}) is holds


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("green.t <", "invalid syntax"),
        ("green.t", "compare a metric of green"),
        ("blue.t < 1", "compare a metric of green"),
        ("FILL(green.failed, 0) < 5", "a metric of green outside FILL"),
        ("green.t < FILL(blue.t, 0)", "a metric of blue outside FILL"),
        ("FILL(green.t, 0) < FILL(blue.t, 0)", "a metric of blue outside FILL"),
        ("green.t < limit", "limit is not known"),
        ("green.t < red.t", "red.t is not known"),
        ("green.t == 1", "green.t == 1 is not known"),
        ("green.t < IF(1, 2, 'x')", "'x' is not known"),
        ("FILL(green.t) < 1", "is not known"),
    ],
)
def test_what_is_no_condition(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        Condition(text)


@pytest.mark.parametrize("statistic", model("cloudwatch").shape_for("Statistic").enum)
def test_every_statistic_of_cloudwatch_is_known(statistic: str) -> None:
    assert parse_metric(f"Orders Paid {statistic}").statistic == statistic


def test_the_metrics_of_a_condition_are_named_once_and_in_order() -> None:
    names = [f"green.{letter}" for letter in "qwertyuiop"]
    assert Condition(f"{' + '.join(names)} > green.q").names == sorted(names)


def test_no_placeholder_is_left_without_a_value() -> None:
    with pytest.raises(ValueError, match="shorter"):
        parse_metric("Orders Paid Sum Task={revision}").of(GREEN[:2])
