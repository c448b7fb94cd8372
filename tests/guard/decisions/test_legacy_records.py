"""Tests importing the records that releases up to 0.3.0 wrote to the log.

Those records have revisions but no versions. ``good0`` and ``new1`` are ECS deployments of the old
and the new version; see ``situations``.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.record import RecordStatus
from quorumshift.guard.model.state import EarlierVersion, GuardState, Migration
from quorumshift.guard.model.versions import Image, Version
from tests.guard.situations import build_record, per_service, version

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
    assert list(
        legacy_records.newest_first([[b, c, done, a], [a], [build_legacy_record("d")]])
    ) == [
        b,
        done,
        c,
        build_legacy_record("d"),
    ]


def test_each_record_is_linked_to_its_predecessor():
    assert [
        one.after
        for one in legacy_records.link_records([build_legacy_record("b"), build_legacy_record("a")])
    ] == ["a", ""]
    assert legacy_records.link_records([]) == []


def test_imported_state_has_the_newest_record_and_the_earlier_good_versions():
    """At most five earlier versions are imported. ``again`` changed nothing, so it adds none."""
    again, moved = (
        build_legacy_record("b", SUCCEEDED, "good1"),
        build_legacy_record(
            "c", SUCCEEDED, "good1", metadata=DeploymentMetadata("1", 1, previous_digest="x")
        ),
    )
    found = legacy_records.build_state(
        [build_legacy_record("a"), again, moved, *[build_legacy_record("d", SUCCEEDED)] * 5]
    )
    assert found.record == replace(build_legacy_record("a"), versions=BEFORE, after="b")
    served = {"s0": Version("arn/app:1", (Image("", "", "x"),))}
    assert found.earlier == (EarlierVersion(served), *[EarlierVersion(BEFORE)] * 4)
    assert legacy_records.build_state([]) == GuardState()
    assert legacy_records.build_state([build_record()]).record == build_record()
    assert legacy_records.build_state([replace(moved, before={})]).record.versions == {}


def test_logged_record_omits_the_fields_that_older_clis_do_not_know():
    ours = build_record(target_versions="new1", rollback_deployments="good2", after="r-0")
    assert legacy_records.as_logged(ours) == build_legacy_record()


def test_an_open_record_that_another_follows_was_superseded():
    assert legacy_records.supersede_if_open(build_legacy_record(), "r-2") == build_legacy_record(
        status=SUPERSEDED, message="r-2"
    )
    assert legacy_records.supersede_if_open(
        build_legacy_record(status=HELD), "r-2"
    ) == build_legacy_record(status=HELD)


def test_the_fingerprint_does_not_depend_on_the_order_of_keys():
    one = build_legacy_record(good="good0 good0")
    turned = replace(one, before=dict(reversed(one.before.items())))
    assert (
        legacy_records.fingerprint_of([one])
        == legacy_records.fingerprint_of([turned])
        != legacy_records.fingerprint_of([build_legacy_record()])
    )


OURS = build_record(target_versions="new1", after="r-0")
MIGRATED = GuardState(OURS, OURS.versions, (EarlierVersion({}),), migration=Migration(5.0))


def test_nothing_is_taken_from_the_log_twice_nor_after_the_migration():
    stopped = build_legacy_record(status=ROLLING_BACK)
    once = legacy_records.import_legacy_writes(MIGRATED, [OURS, stopped, build_legacy_record()])
    assert once.record == replace(OURS, status=ROLLING_BACK)
    assert (
        legacy_records.import_legacy_writes(later := replace(once, record=OURS), [stopped]) == later
    )
    assert (
        legacy_records.import_legacy_writes(over := replace(MIGRATED, migration=None), [stopped])
        == over
    )
    assert legacy_records.import_legacy_writes(MIGRATED, [OURS]) == MIGRATED


@pytest.mark.parametrize(
    ("ours", "written", "taken"),
    [
        (RUNNING, build_legacy_record(message="x"), True),
        (RUNNING, build_legacy_record(message="x", began=1001.0), True),
        (HELD, build_legacy_record(status=ROLLING_BACK, message="x"), True),
        (HELD, build_legacy_record(message="x"), False),
        (SUCCEEDED, build_legacy_record(status=ROLLING_BACK, message="x"), False),
        (RUNNING, build_legacy_record("r-0", message="x"), False),
    ],
)
def test_legacy_write_to_the_current_record_is_imported_unless_stale(ours, written, taken):
    known = replace(OURS, status=ours)
    found = legacy_records.import_legacy_writes(replace(MIGRATED, record=known), [written]).record
    changed = replace(known, status=written.status, message="x", began=written.began)
    assert found == (changed if taken else known)


@pytest.mark.parametrize(("ours", "after"), [(OURS, "r-1"), (None, "")])
def test_later_deployment_by_an_older_lambda_is_imported(ours, after):
    later = build_legacy_record("r-2", began=1001.0)
    found = legacy_records.import_legacy_writes(replace(MIGRATED, record=ours), [later])
    assert (found.record, found.good) == (
        replace(later, versions=BEFORE, after=after),
        OURS.versions,
    )


def test_imported_success_of_a_new_revision_clears_the_good_version():
    found = legacy_records.import_legacy_writes(MIGRATED, [build_legacy_record(status=SUCCEEDED)])
    assert found.record == replace(OURS, status=SUCCEEDED)
    assert (found.good, found.earlier) == (
        {},
        (EarlierVersion(per_service(version, "good0")), EarlierVersion({})),
    )
    assert (
        legacy_records.import_legacy_writes(
            MIGRATED, [build_legacy_record(status=SUCCEEDED, targets="good1")]
        ).good
        == OURS.versions
    )


STOP = build_legacy_record(
    "a", ROLLING_BACK, ended_by=EndedBy.REQUEST, failed_deployment_ids=("d-new",)
)
CAUSED = build_record("good1", id="b", started_externally=True, leftover_deployment_ids=("d-new",))


@pytest.mark.parametrize(
    ("logged", "ours", "stops"),
    [
        pytest.param(STOP, build_record("new1", id="a"), True, id="its own deployment"),
        pytest.param(STOP, CAUSED, True, id="the deployment that the stop has made"),
        pytest.param(replace(STOP, versions=BEFORE), CAUSED, False, id="a line of ours"),
        pytest.param(replace(STOP, status=ROLLED_BACK), CAUSED, False, id="a rollback's end"),
        pytest.param(replace(STOP, ended_by=EndedBy.CHECK), CAUSED, False, id="no stop"),
        pytest.param(
            replace(STOP, failed_deployment_ids=("d-other",)),
            CAUSED,
            False,
            id="another one's stop",
        ),
        pytest.param(replace(STOP, before={"s0": "arn/app:7"}), CAUSED, False, id="a fix"),
        pytest.param(STOP, replace(CAUSED, started_externally=False), False, id="a request to us"),
        pytest.param(
            STOP, replace(CAUSED, ignores_alarms_and_freeze=True), False, id="a rollback already"
        ),
    ],
)
def test_legacy_stop_matches_its_own_deployment_or_the_rollback_it_caused(logged, ours, stops):
    assert legacy_records.is_legacy_stop(logged, ours) is stops
