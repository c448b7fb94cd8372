"""The record of how scaling was suspended before a rollout."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorumshift.domain.rollout.suspension import TAG, Suspension, read_suspension, suspended
from tests.adapters.aws.api import model


def test_every_part_that_aws_can_suspend_is_recorded_and_read_back() -> None:
    parts = model("application-autoscaling").shape_for("SuspendedState").members
    record = Suspension("d-1", suspended(dict.fromkeys(parts, True)))
    assert (record.before, record.text()) == (set(parts), "d-1 before:ios")
    assert read_suspension(record.text()) == record


@pytest.mark.parametrize("text", [None, "", "is", " before:i", "d-1 before:x"])
def test_what_somebody_else_wrote_there_is_no_record(text: str | None) -> None:
    assert read_suspension(text) is None


def test_the_record_stands_in_the_documented_tag() -> None:
    (page,) = Path(__file__).parents[3].glob("docs/decisions/0018-*.md")
    assert f"`{TAG}`" in page.read_text(encoding="utf-8")
    assert read_suspension("d-1 before:") == Suspension("d-1")


def test_only_what_was_suspended_before_and_still_is_stays_suspended() -> None:
    assert Suspension("d-1", frozenset({"in", "out"})).after(frozenset({"out", "scheduled"})) == {
        "out"
    }
