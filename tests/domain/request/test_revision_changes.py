"""Tests the deployment preview: the diff between two revisions, and the traffic steps."""

from typing import Any

import pytest

from quorumshift.domain.deployment.progress import (
    TrafficStep,
    build_all_at_once_steps,
    build_canary_steps,
    build_linear_steps,
)
from quorumshift.domain.request.preview import Change, diff_revisions


def build_revision(**container: Any) -> dict[str, Any]:
    app = {"name": "app", "image": "app:1", "environment": [], **container}
    return {"family": "app", "cpu": "256", "containerDefinitions": [app]}


def test_identical_revisions_have_no_changes() -> None:
    assert diff_revisions(build_revision(), build_revision()) == ()


@pytest.mark.parametrize(
    ("container", "change"),
    [
        ({"image": "app:2"}, Change("app.image", "app:1", "app:2")),
        ({"stopTimeout": 30}, Change("app.stopTimeout", None, "30")),
        ({"command": ["--name", "ü"]}, Change("app.command", None, '["--name", "ü"]')),
        (
            {"portMappings": [{"containerPort": 80}]},
            Change("app.portMappings", None, '[{"containerPort": 80}]'),
        ),
        ({"command": ["hostname"]}, Change("app.command", None, '["hostname"]')),
        ({"command": ["a", "b"]}, Change("app.command", None, '["a", "b"]')),
        (
            {"environment": [{"name": "URL", "value": "postgres://me:secret@db"}]},
            Change("app.environment.URL", None, "…"),
        ),
        (
            {"secrets": [{"name": "TOKEN", "valueFrom": "arn:1"}]},
            Change("app.secrets.TOKEN", None, "arn:1"),
        ),
    ],
)
def test_a_changed_container_setting_is_reported_in_both_directions(
    container: dict[str, Any], change: Change
) -> None:
    assert diff_revisions(build_revision(), build_revision(**container)) == (change,)
    (back,) = diff_revisions(build_revision(**container), build_revision())
    assert (back.what, back.before, back.after) == (change.what, change.after, change.before)


def test_environment_values_are_masked() -> None:
    one = build_revision(environment=[{"name": "A", "value": "old"}])
    other = build_revision(
        environment=[{"name": "A", "value": "new"}, {"name": "B", "value": "more"}]
    )
    assert diff_revisions(one, other) == (
        Change("app.environment.A", "…", "…"),
        Change("app.environment.B", None, "…"),
    )


def test_an_added_container_is_reported_by_name() -> None:
    two = build_revision()
    two["containerDefinitions"].append({"name": "log", "image": "log:1"})
    (change,) = diff_revisions(build_revision(), two)
    assert change.what == "log"
    assert change.before is None


def test_a_changed_task_level_setting_is_reported() -> None:
    assert diff_revisions(build_revision(), {**build_revision(), "cpu": "512"}) == (
        Change("cpu", "256", "512"),
    )


def test_an_empty_list_is_treated_as_a_missing_setting() -> None:
    (change,) = diff_revisions(build_revision(command=[]), build_revision(command=["a"]))
    assert change == Change("app.command", None, '["a"]')


def test_changes_are_sorted_by_path() -> None:
    letters = "qwertyuiopasdfghjkl"
    found = diff_revisions({}, dict.fromkeys(letters, 1))
    assert [change.what for change in found] == sorted(letters)


def test_traffic_steps_have_the_percentage_and_minute_of_each_strategy() -> None:
    """The builders take the percentage per step and the minutes between steps."""
    assert build_linear_steps(10, 1)[0] == TrafficStep(10, 0)
    assert build_linear_steps(10, 1)[-1] == TrafficStep(100, 9)
    assert len(build_linear_steps(10, 1)) == 10
    assert build_linear_steps(30, 2) == (
        TrafficStep(30, 0),
        TrafficStep(60, 2),
        TrafficStep(90, 4),
        TrafficStep(100, 6),
    )
    assert build_canary_steps(10, 5) == (TrafficStep(10, 0), TrafficStep(100, 5))
    assert build_all_at_once_steps() == (TrafficStep(100, 0),)


def test_environment_of_an_added_or_removed_container_is_masked() -> None:
    two = build_revision()
    log = {"name": "log", "image": "log:1", "environment": [{"name": "KEY", "value": "secret"}]}
    two["containerDefinitions"].append(log)
    shown = '{"image": "log:1", "environment": "…"}'
    assert diff_revisions(build_revision(), two) == (Change("log", None, shown),)
    assert diff_revisions(two, build_revision()) == (Change("log", shown, None),)
