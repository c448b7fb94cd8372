"""Tests importing the records that releases up to 0.3.0 wrote to the log.

Those records have revisions but no versions. ``good0`` and ``new1`` are ECS deployments of the old
and the new version; see ``situations``.
"""

from dataclasses import replace

from guard_tests.situations import build_record
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift_guard import migration
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import EarlierVersion, GuardState
from quorumshift_guard.model.versions import Image, Version

RUNNING, SUCCEEDED, ROLLING_BACK, ROLLED_BACK, HELD, SUPERSEDED = RecordStatus
BEFORE = {"s0": Version("arn/app:1")}


def build_legacy_record(name="r-1", status=RUNNING, targets="new1", **fields):
    return replace(build_record(targets, id=name, status=status, **fields), versions={})


def test_records_are_listed_newest_first_using_the_last_write_of_each():
    a, b, c = (
        build_legacy_record("a", began=2.0),
        build_legacy_record("b", began=2.0),
        build_legacy_record("c", began=1.0),
    )
    done = replace(a, status=SUCCEEDED)
    assert list(migration.newest_first([[b, c, done, a], [a], [build_legacy_record("d")]])) == [
        b,
        done,
        c,
        build_legacy_record("d"),
    ]


def test_each_record_is_linked_to_its_predecessor():
    assert [
        one.after
        for one in migration.link_records([build_legacy_record("b"), build_legacy_record("a")])
    ] == ["a", ""]
    assert migration.link_records([]) == []


def test_imported_state_has_the_newest_record_and_the_earlier_good_versions():
    """At most five earlier versions are imported. ``again`` changed nothing, so it adds none."""
    again, moved = (
        build_legacy_record("b", SUCCEEDED, "good1"),
        build_legacy_record(
            "c", SUCCEEDED, "good1", metadata=DeploymentMetadata("1", 1, previous_digest="x")
        ),
    )
    found = migration.build_state(
        [build_legacy_record("a"), again, moved, *[build_legacy_record("d", SUCCEEDED)] * 5]
    )
    assert found.record == replace(build_legacy_record("a"), versions=BEFORE, after="b")
    served = {"s0": Version("arn/app:1", (Image("", "", "x"),))}
    assert found.earlier == (EarlierVersion(served), *[EarlierVersion(BEFORE)] * 4)
    assert migration.build_state([]) == GuardState()
    assert migration.build_state([build_record()]).record == build_record()
    assert migration.build_state([replace(moved, before={})]).record.versions == {}
