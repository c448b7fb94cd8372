"""Tests the ECS service tags that record an operator's ``unlock``."""

from dataclasses import replace

import pytest

from guard_tests.situations import services
from quorumshift.domain.unlock import TAG, WHO_TAG, Unlock
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.unlocking import ENDED, resolve_unlock

BOTH = Unlock(900.0, 4600.0, {"s0": (), "s1": ("ab12cd34", "ef")}, "kim@host", "it hangs.")
"""Unlocks all of service s0 and two tasks of s1 (by ID prefix), from second 900 to 4600."""


def build_tagged_services(*tags_per_service):
    listed = (
        [{"key": key, "value": value} for key, value in tags.items()] for tags in tags_per_service
    )
    pairs = zip(services("good0 | good0"), listed, strict=False)
    return [
        replace(service, described={**service.described, "tags": tags}) for service, tags in pairs
    ]


def test_unlock_round_trips_through_service_tags():
    assert BOTH.build_tags("s0") == {TAG: "until:4600 tasks:all", WHO_TAG: "kim@host: it hangs."}
    assert (TAG, WHO_TAG) == ("quorumshift:unlocked", "quorumshift:unlocked-by")
    assert (
        resolve_unlock(
            None, build_tagged_services(BOTH.build_tags("s0"), BOTH.build_tags("s1")), 900.0
        )
        == BOTH
    )
    said = "kim@host unlocked s0, ab12cd34 and ef until 1970-01-01 01:16 UTC: it hangs."
    assert BOTH.text == said
    assert Unlock(0, 0, {"s0": ()}).text == "Someone unlocked s0 until 1970-01-01 00:00 UTC."


def test_reason_is_sanitized_in_the_tag_but_kept_intact_in_dynamodb():
    stored = replace(BOTH, reason="(50 %) " * 50)
    tags = stored.build_tags("s0")
    assert tags[WHO_TAG][:21] == "kim@host:  50     50 "
    assert len(tags[WHO_TAG]) <= 256
    assert resolve_unlock(stored, build_tagged_services(tags), 1000.0) == stored
    assert replace(BOTH, reason="").build_tags("s0")[WHO_TAG] == "kim@host"


def test_unlock_covers_whole_services_or_listed_tasks():
    covers = [BOTH.covers(name, "arn:task/main/ab12cd34ff") for name in ("s0", "s1", "s2")]
    assert (covers, BOTH.covers("s1", "arn:task/main/99")) == ([True, True, False], False)


def test_merged_unlock_keeps_the_nodes_of_the_earlier_unlock():
    later = Unlock(1000.0, 5000.0, {"s0": ("aa",), "s1": ("aa",), "s2": ()})
    tasks = {"s0": (), "s1": ("aa", "ab12cd34", "ef"), "s2": ()}
    assert later.merge_with(BOTH) == replace(later, tasks=tasks)
    assert replace(later, tasks={"s1": ()}).merge_with(BOTH).tasks == {"s0": (), "s1": ()}


@pytest.mark.parametrize(
    ("tags", "now", "until"),
    [
        ((), 1000.0, 4600.0),
        (({TAG: "until:500 tasks:all"},), 1000.0, 4600.0),
        (({TAG: "until:soon tasks:all"},), 1000.0, 4600.0),
        (({TAG: "until:5000"},), 1000.0, 4600.0),
        (({TAG: "until:5000 tasks:all"}, {TAG: "until:2000 tasks:all"}), 1000.0, 5000.0),
        (({}, {TAG: ENDED}), 1000.0, 1000.0),
        (({}, {TAG: ENDED}), 5000.0, 4600.0),
        ((), 4600.0 + 86399, 4600.0),
        ((), 4600.0 + 86400, None),
    ],
)
def test_stored_unlock_applies_unless_a_valid_tag_overrides_it(tags, now, until):
    """An expired unlock is remembered for a day (86,400 seconds)."""
    found = resolve_unlock(BOTH, build_tagged_services(*tags), now)
    assert (found and found.until) == until
    assert (BOTH.is_active(4599.0), BOTH.is_active(4600.0)) == (True, False)


def test_a_service_whose_own_tag_has_run_out_is_locked_again():
    found = resolve_unlock(
        BOTH, build_tagged_services(BOTH.build_tags("s0"), {TAG: "until:950 tasks:all"}), 1000.0
    )
    assert found == replace(BOTH, tasks={"s0": ()})


def test_unlock_from_tags_is_active_until_it_expires():
    state = GuardState().with_unlock_tags(
        build_tagged_services({TAG: "until:2000 tasks:all"})[::-1], 1000.0
    )
    assert (state.get_active_unlock(1999.0), state.get_active_unlock(2000.0)) == (
        Unlock(1000, 2000, {"s0": ()}),
        None,
    )


def test_unlocked_nodes_are_sorted():
    both = resolve_unlock(
        None, build_tagged_services(BOTH.build_tags("s0"), BOTH.build_tags("s1"))[::-1], 900.0
    )
    many = replace(BOTH, tasks={"s1": tuple("hgfedc")}).merge_with(BOTH)
    assert (both.nodes, many.tasks["s1"]) == (BOTH.nodes, ("ab12cd34", *"cde", "ef", *"fgh"))


def test_the_ended_tag_of_another_service_ends_nothing():
    first = replace(BOTH, tasks={"s0": ()})
    assert resolve_unlock(first, build_tagged_services({}, {TAG: ENDED}), 1000.0) == first
    assert resolve_unlock(None, build_tagged_services({TAG: ENDED}), 1000.0) is None
