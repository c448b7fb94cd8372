"""Tests the check that all members hold the same data.

A reading has one value, such as a hash, from each member. In the result, ``odd`` lists the members
whose data differs, and ``majority`` is whether a majority outvotes them.
"""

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


def build_reading(values, subject="the keys"):
    """Build a reading from one letter per member. ``"xxy?"`` means that members a and b hold the
    value x, c holds y, and d couldn't be read."""
    value_by_member = dict(zip("abcde", values, strict=False))
    unread = {member: "is behind" for member, value in value_by_member.items() if value == "?"}
    return Reading(
        subject,
        {member: value for member, value in value_by_member.items() if member not in unread},
        unread,
    )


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
def test_comparison_reports_agreement_differing_members_and_majority(
    values, agreement, odd, majority
):
    found = compare_readings("hashes", [build_reading(values)])
    assert (found.agreement, found.odd, found.majority) == (agreement, tuple(odd), majority)
    assert found.allows_any_removal is (agreement is Agreement.AGREE)
    assert from_json(Comparison, to_json(found)) == found


def test_readings_beyond_the_storage_limit_still_affect_the_result():
    readings = [build_reading("xxy")] * 10 + [build_reading("yxx"), build_reading("xx?")]
    found = compare_readings("hashes", readings)
    assert (found.odd, found.subjects, len(found.readings)) == (("a", "c"), 12, MAX_STORED_READINGS)
    split = compare_readings("hashes", [*readings, build_reading("xyz", "the last")])
    assert not split.majority
    assert "The last: x on a; y on b; z on c" in split.sentence


def test_outvoted_member_is_removable_unless_another_readings_majority_needs_that_member():
    found = compare_readings("hashes", [build_reading("xxy"), build_reading("xxx")])
    assert [found.can_spare(one) for one in "abc"] == [False, False, True]
    assert [found.outvotes(one) for one in "abc"] == [False, False, True]
    # Members c and a are each outvoted in one reading, but needed for the majority in the other.
    assert compare_readings("hashes", [build_reading("xxy"), build_reading("yxx")]).spare == ()
    split = compare_readings("hashes", [build_reading("xyz")])
    assert not any(split.can_spare(one) or split.outvotes(one) for one in "abc")


def test_message_identifies_the_differing_member_and_has_advice_only_with_a_majority():
    assert compare_readings("hashes", [build_reading("xyx")], "Do this.").sentence == (
        "The data on b differs from the majority. The keys: x on a and c; y on b. Do this."
    )
    assert "Do this." not in compare_readings("hashes", [build_reading("xyz")], "Do this.").sentence
    assert "c is behind" in compare_readings("hashes", [build_reading("xx?")]).sentence


def test_unsupported_comparison_allows_removals_but_an_unknown_result_does_not():
    assert build_unsupported_comparison().allows_any_removal
    assert not build_unknown_comparison("No node answers").allows_any_removal
