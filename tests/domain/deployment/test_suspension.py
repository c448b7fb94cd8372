"""The record of how scaling was suspended before a rollout."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorumshift.domain.deployment.marks import TAG, Suspension, read_suspensions, suspended
from tests.adapters.aws.api import model


def test_every_part_that_aws_can_suspend_is_recorded_and_read_back() -> None:
    parts = model("application-autoscaling").shape_for("SuspendedState").members
    record = Suspension("d-1", suspended(dict.fromkeys(parts, True)))
    assert (record.before, record.text()) == (set(parts), "before:ios")
    assert read_suspensions({record.key(): record.text()}) == {"d-1": record}


@pytest.mark.parametrize(
    "tags", [{"d-1": "before:i"}, *({f"{TAG}d-1": text} for text in ("", "is", "before:x"))]
)
def test_what_somebody_else_wrote_there_is_no_record(tags: dict[str, str]) -> None:
    assert read_suspensions(tags) == {}


def test_the_record_stands_in_the_documented_tag() -> None:
    page = Path(__file__).parents[3] / "docs" / "operations.md"
    assert f"`{Suspension('<deployment>').key()}`" in page.read_text(encoding="utf-8")
    tags = {"team": "a", f"{TAG}d-1": "before:", f"{TAG}d-2": "before:"}
    assert read_suspensions(tags) == {"d-1": Suspension("d-1"), "d-2": Suspension("d-2")}


def test_only_what_was_suspended_before_and_still_is_stays_suspended() -> None:
    assert Suspension("d-1", frozenset({"in", "out"})).after(frozenset({"out", "scheduled"})) == {
        "out"
    }
