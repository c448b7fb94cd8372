"""Readings of the members' copies become one of four results."""

import pytest

from quorumshift.domain.cluster.replica_consistency import (
    MAX_STORED_READINGS,
    Agreement,
    Comparison,
    Reading,
    build_unknown_comparison,
    build_unsupported_comparison,
    compare_readings,
)
from quorumshift.domain.serialization import from_json, to_json


def reading(values, subject="the keys"):
    """One letter for each of the members a, b, c, ...; `?`: it was not read."""
    held = dict(zip("abcde", values, strict=False))
    unread = {at: "is behind" for at, one in held.items() if one == "?"}
    return Reading(subject, {at: one for at, one in held.items() if at not in unread}, unread)


@pytest.mark.parametrize(
    ("values", "agreement", "odd", "majority"),
    [
        ("xxx", Agreement.AGREE, "", False),
        ("xx?", Agreement.UNKNOWN, "", False),
        ("x??", Agreement.UNKNOWN, "", False),
        ("xxy", Agreement.DIFFER, "c", True),
        ("xyz", Agreement.DIFFER, "abc", False),
        ("xxyy", Agreement.DIFFER, "abcd", False),
        ("xxy??", Agreement.DIFFER, "abc", False),
        ("xxxy?", Agreement.DIFFER, "d", True),
    ],
)
def test_one_reading(values, agreement, odd, majority):
    found = compare_readings("hashes", [reading(values)])
    assert (found.agreement, found.odd, found.majority) == (agreement, tuple(odd), majority)
    assert found.allows_any_removal is (agreement is Agreement.AGREE)
    assert from_json(Comparison, to_json(found)) == found


def test_readings_that_are_not_kept_still_count():
    readings = [reading("xxy")] * 10 + [reading("yxx"), reading("xx?")]
    found = compare_readings("hashes", readings)
    assert (found.odd, found.subjects, len(found.readings)) == (("a", "c"), 12, MAX_STORED_READINGS)
    split = compare_readings("hashes", [*readings, reading("xyz", "the last")])
    assert not split.majority
    assert "The last: x on a; y on b; z on c" in split.sentence


def test_an_odd_member_may_go_first_unless_another_reading_needs_it():
    found = compare_readings("hashes", [reading("xxy"), reading("xxx")])
    assert [found.can_spare(one) for one in "abc"] == [False, False, True]
    assert [found.outvotes(one) for one in "abc"] == [False, False, True]
    assert compare_readings("hashes", [reading("xxy"), reading("yxx")]).spare == ()
    split = compare_readings("hashes", [reading("xyz")])
    assert not any(split.can_spare(one) or split.outvotes(one) for one in "abc")


def test_the_message_names_the_odd_one_and_the_way_out():
    assert compare_readings("hashes", [reading("xyx")], "Do this.").sentence == (
        "The data on b differs from the majority. The keys: x on a and c; y on b. Do this."
    )
    assert "Do this." not in compare_readings("hashes", [reading("xyz")], "Do this.").sentence
    assert "c is behind" in compare_readings("hashes", [reading("xx?")]).sentence


def test_only_a_server_that_can_never_tell_holds_nothing():
    assert build_unsupported_comparison().allows_any_removal
    assert not build_unknown_comparison("No node answers").allows_any_removal
