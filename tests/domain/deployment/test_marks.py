"""The mark that finds an execution's deployment again."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from quorumshift.domain.deployment.approval import HANDOVER, PAUSES, TRAFFIC
from quorumshift.domain.deployment.metadata import (
    MAX_CODEDEPLOY_DESCRIPTION_LENGTH,
    append_metadata,
    build_metadata,
    hash_execution_id,
    parse_metadata,
)
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.deployment.scaling_suspension import (
    TAG,
    Suspension,
    list_suspended_parts,
    parse_suspensions,
)
from quorumshift.domain.deployment.stop_records import build_preemption_record
from tests.adapters.aws.api import model

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"


def test_a_mark_is_read_back_behind_the_longest_description() -> None:
    mark = build_metadata("arn:execution:1", ARN)
    text = append_metadata("x" * 300, mark)
    assert len(text) == MAX_CODEDEPLOY_DESCRIPTION_LENGTH
    assert parse_metadata(text) == mark
    assert mark.revision == 12


def test_the_two_hundred_characters_of_a_request_survive() -> None:
    assert append_metadata("y" * 200, build_metadata("e", ARN)).startswith("y" * 200 + " [")


def test_other_executions_have_other_marks() -> None:
    assert build_metadata("e1", ARN) != build_metadata("e2", ARN)


def test_texts_of_others_are_no_marks() -> None:
    assert parse_metadata(None) is None
    assert parse_metadata("by hand") is None
    assert parse_metadata("[quorumshift 123456789abc r1] and more") is None


def test_a_mark_tells_what_served_by_then_where_that_is_of_the_same_family() -> None:
    older = ARN.removesuffix("12") + "11"
    mark = build_metadata("e", ARN, older)
    assert (mark.revision, mark.previous_revision) == (12, 11)
    assert parse_metadata(append_metadata("new menu", mark)) == mark
    assert mark.execution == build_metadata("e", ARN).execution
    assert build_metadata("e", ARN, older.replace("/sample", "/other")).previous_revision is None
    assert append_metadata("y" * 200, mark).startswith("y" * 200 + " [")


def test_a_builds_mark_is_32_hex_digits_of_its_execution() -> None:
    assert re.fullmatch("[0-9a-f]{32}", hash_execution_id("e1"))
    assert hash_execution_id("e1") == hash_execution_id("e1") != hash_execution_id("e2")


def test_a_mark_tells_that_there_is_no_way_back_and_leaves_room_for_a_description() -> None:
    new, old = ARN.replace(":12", ":123456"), ARN.replace(":12", ":123455")
    mark = build_metadata("e", new, old, irreversible=True)
    text = append_metadata("y" * 200, mark)
    assert text.startswith("y" * 200 + " [")
    assert parse_metadata(text) == mark
    assert mark.irreversible
    plain = parse_metadata(append_metadata("why", build_metadata("e", new, old)))
    assert plain is not None
    assert not plain.irreversible
    assert not plain.approve


@pytest.mark.parametrize("irreversible", [True, False])
@pytest.mark.parametrize("approve", [(TRAFFIC.name,), (HANDOVER.name,), tuple(PAUSES)])
def test_a_mark_tells_where_a_person_must_approve(
    irreversible: bool, approve: tuple[str, ...]
) -> None:
    mark = build_metadata("e", ARN, irreversible=irreversible, approve=approve)
    assert mark.approve == approve
    assert parse_metadata(append_metadata("why", mark)) == mark


@pytest.mark.parametrize(
    "words",
    ["r12 over r11 one-way approval fast zone=b", "fast approval r12 zone=b one-way over r11"],
)
def test_words_of_a_newer_version_are_kept_apart(words: str) -> None:
    mark = parse_metadata(f"[why] [quorumshift 123456789abc {words}]")
    assert mark is not None
    assert (mark.execution, mark.revision, mark.previous_revision) == ("123456789abc", 12, 11)
    assert (mark.irreversible, mark.approve) == (True, (TRAFFIC.name,))
    assert mark.unread == ("fast", "zone=b")


# What is logged for a rollout that is stopped to make room.


def test_it_names_the_execution_to_follow_also_if_nobody_is_known_to_have_asked() -> None:
    reason = "the execution two deploys image v2 instead"
    assert build_preemption_record("two", "", "image v2") == HookResult(
        "Continue", False, reason, {"execution": "two"}
    )


# The record of how scaling was suspended before a rollout.


def test_every_part_that_aws_can_suspend_is_recorded_and_read_back() -> None:
    parts = model("application-autoscaling").shape_for("SuspendedState").members
    record = Suspension("d-1", list_suspended_parts(dict.fromkeys(parts, True)))
    assert (record.before, record.format_tag_value()) == (set(parts), "before:ios")
    assert parse_suspensions({record.format_tag_key(): record.format_tag_value()}) == {
        "d-1": record
    }


@pytest.mark.parametrize(
    "tags", [{"d-1": "before:i"}, *({f"{TAG}d-1": text} for text in ("", "is", "before:x"))]
)
def test_what_somebody_else_wrote_there_is_no_record(tags: dict[str, str]) -> None:
    assert parse_suspensions(tags) == {}


def test_the_record_stands_in_the_documented_tag() -> None:
    page = Path(__file__).parents[3] / "docs" / "reference" / "monitoring.md"
    assert f"`{Suspension('<deployment>').format_tag_key()}`" in page.read_text(encoding="utf-8")
    tags = {"team": "a", f"{TAG}d-1": "before:", f"{TAG}d-2": "before:"}
    assert parse_suspensions(tags) == {"d-1": Suspension("d-1"), "d-2": Suspension("d-2")}


def test_only_what_was_suspended_before_and_still_is_stays_suspended() -> None:
    assert Suspension("d-1", frozenset({"in", "out"})).find_still_suspended(
        frozenset({"out", "scheduled"})
    ) == {"out"}
