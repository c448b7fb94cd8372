"""Tests the metadata that links a deployment to its execution, and other stored records.

The metadata (``mark``) is appended to the deployment's description. ``[quorumshift 123456789abc r12
over r11 one-way]`` holds a hash of the execution's ID, the new and previous revisions, and a flag
for an irreversible deployment.
"""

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
from tests.adapters.aws.api import load_service_model

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"


def test_metadata_survives_when_a_long_description_is_truncated() -> None:
    mark = build_metadata("arn:execution:1", ARN)
    text = append_metadata("x" * 300, mark)
    assert len(text) == MAX_CODEDEPLOY_DESCRIPTION_LENGTH
    assert parse_metadata(text) == mark
    assert mark.revision == 12


def test_a_description_of_200_characters_is_not_truncated() -> None:
    """A request's description has at most 200 characters. The metadata starts at the bracket."""
    assert append_metadata("y" * 200, build_metadata("e", ARN)).startswith("y" * 200 + " [")


def test_metadata_differs_between_executions() -> None:
    assert build_metadata("e1", ARN) != build_metadata("e2", ARN)


def test_a_description_that_does_not_end_in_metadata_parses_to_none() -> None:
    assert parse_metadata(None) is None
    assert parse_metadata("by hand") is None
    assert parse_metadata("[quorumshift 123456789abc r1] and more") is None


def test_metadata_records_the_previous_revision_only_within_the_same_family() -> None:
    older = ARN.removesuffix("12") + "11"
    mark = build_metadata("e", ARN, older)
    assert (mark.revision, mark.previous_revision) == (12, 11)
    assert parse_metadata(append_metadata("new menu", mark)) == mark
    assert mark.execution == build_metadata("e", ARN).execution
    assert build_metadata("e", ARN, older.replace("/sample", "/other")).previous_revision is None
    assert append_metadata("y" * 200, mark).startswith("y" * 200 + " [")


def test_execution_id_hashes_to_32_stable_hex_digits() -> None:
    assert re.fullmatch("[0-9a-f]{32}", hash_execution_id("e1"))
    assert hash_execution_id("e1") == hash_execution_id("e1") != hash_execution_id("e2")


def test_irreversible_flag_round_trips_and_leaves_room_for_the_description() -> None:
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
def test_required_approvals_round_trip_through_the_metadata(
    irreversible: bool, approve: tuple[str, ...]
) -> None:
    mark = build_metadata("e", ARN, irreversible=irreversible, approve=approve)
    assert mark.approve == approve
    assert parse_metadata(append_metadata("why", mark)) == mark


@pytest.mark.parametrize(
    "words",
    ["r12 over r11 one-way approval fast zone=b", "fast approval r12 zone=b one-way over r11"],
)
def test_unknown_metadata_words_from_a_newer_release_are_listed_as_unread(words: str) -> None:
    mark = parse_metadata(f"[why] [quorumshift 123456789abc {words}]")
    assert mark is not None
    assert (mark.execution, mark.revision, mark.previous_revision) == ("123456789abc", 12, 11)
    assert (mark.irreversible, mark.approve) == (True, (TRAFFIC.name,))
    assert mark.unread == ("fast", "zone=b")


# The record of a deployment that is preempted by a newer one.


def test_preemption_record_includes_the_new_execution_even_without_an_initiator() -> None:
    reason = "the execution two deploys image v2 instead"
    assert build_preemption_record("two", "", "image v2") == HookResult(
        "Continue", False, reason, {"execution": "two"}
    )


# The tag that records which kinds of auto scaling were already suspended before a deployment.
# "before:ios" stands for scale-in, scale-out and scheduled scaling.


def test_every_kind_of_scaling_suspension_round_trips_through_the_tag() -> None:
    parts = load_service_model("application-autoscaling").shape_for("SuspendedState").members
    record = Suspension("d-1", list_suspended_parts(dict.fromkeys(parts, True)))
    assert (record.before, record.format_tag_value()) == (set(parts), "before:ios")
    assert parse_suspensions({record.format_tag_key(): record.format_tag_value()}) == {
        "d-1": record
    }


@pytest.mark.parametrize(
    "tags", [{"d-1": "before:i"}, *({f"{TAG}d-1": text} for text in ("", "is", "before:x"))]
)
def test_unrelated_or_malformed_suspension_tags_are_ignored(tags: dict[str, str]) -> None:
    assert parse_suspensions(tags) == {}


def test_each_suspension_is_stored_under_the_documented_tag_key() -> None:
    page = Path(__file__).parents[3] / "docs" / "guides" / "monitoring.md"
    assert f"`{Suspension('<deployment>').format_tag_key()}`" in page.read_text(encoding="utf-8")
    tags = {"team": "a", f"{TAG}d-1": "before:", f"{TAG}d-2": "before:"}
    assert parse_suspensions(tags) == {"d-1": Suspension("d-1"), "d-2": Suspension("d-2")}


def test_scaling_stays_suspended_only_if_it_was_before_and_still_is() -> None:
    assert Suspension("d-1", frozenset({"in", "out"})).find_still_suspended(
        frozenset({"out", "scheduled"})
    ) == {"out"}
