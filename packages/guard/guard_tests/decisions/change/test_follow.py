"""Tests how a record tracks outages, partial rollbacks and serial tools.

A *serial* tool updates one service at a time. A *leftover* is an ECS deployment from an earlier,
unfinished record.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

import pytest

from guard_tests.decisions.change.sample_events import (
    MIXED,
    OBSERVED,
    RESTORING,
    apply_to_record,
    record_after_event,
    two_service_record,
)
from guard_tests.situations import (
    build_record,
    per_service,
    services,
    target,
)
from quorumshift_guard.model.events import Observed, Updated
from quorumshift_guard.model.record import RecordStatus

IN_OUTAGE = {"target_versions": "good1", "started_externally": True, "old_version_was_down": True}


def test_a_poll_records_an_outage_an_unfit_service_and_the_edits():
    event = Observed("r-1", unguardable_reason="it surges", old_version_is_down=True)
    updated = record_after_event(build_record(), event, MIXED)
    assert (updated.old_version_was_down, updated.unguardable_reason) == (True, "it surges")
    assert updated.edits == ("image",)


@pytest.mark.parametrize(
    ("fields", "second", "status"),
    [
        pytest.param({}, "fix2", RecordStatus.RUNNING, id="a fix during an ordinary restart"),
        pytest.param(
            RESTORING,
            "fix2",
            RecordStatus.SUPERSEDED,
            id="a fix while the good version is restored",
        ),
        pytest.param(
            IN_OUTAGE, "fix2", RecordStatus.SUPERSEDED, id="a fix during a restart in an outage"
        ),
        pytest.param(
            IN_OUTAGE,
            "good2",
            RecordStatus.RUNNING,
            id="the restart reaches another service in an outage",
        ),
        pytest.param(
            IN_OUTAGE | {"status": RecordStatus.ROLLING_BACK},
            "fix2",
            RecordStatus.SUPERSEDED,
            id="a fix during a rollback in an outage",
        ),
        pytest.param(
            IN_OUTAGE | {"status": RecordStatus.ROLLING_BACK},
            "good2",
            RecordStatus.ROLLING_BACK,
            id="the rollback reaches another service in an outage",
        ),
    ],
)
def test_a_fix_supersedes_a_rollback_or_a_restart_in_an_outage(fields, second, status):
    assert (
        record_after_event(
            two_service_record("good1", **fields), OBSERVED, f"good1 | good0 > {second}"
        ).status
        is status
    )


@pytest.mark.parametrize(
    ("text", "foreign", "rolls_back"),
    [
        pytest.param("good2 | new1", True, False, id="the last service is not reverted yet"),
        pytest.param("good2 | new1 > good3", True, True, id="the last service is reverted"),
        pytest.param("good2 | new1 > fix3", True, False, id="the last service gets a fix"),
        pytest.param("good2 | new1 > good3", False, False, id="quorumshift started the deployment"),
        pytest.param(
            "good0 | new1 > good3", True, False, id="ECS doesn't show the first target yet"
        ),
    ],
)
def test_a_serial_revert_becomes_a_rollback_at_its_last_service(text, foreign, rolls_back):
    running = two_service_record(
        "good2 new1",
        target_versions="good2 new1",
        leftover_deployment_ids=("new1",),
        started_externally=foreign,
        paused="kim",
    )
    updated = record_after_event(running, OBSERVED, text)
    assert (updated.status, updated.rolls_back) == (RecordStatus.RUNNING, rolls_back)
    assert updated.paused == ("" if rolls_back else "kim")


def test_a_leftover_that_ecs_rolls_back_is_not_adopted():
    running = two_service_record(
        "fix2 new1", leftover_deployment_ids=("new1",), started_externally=True
    )
    assert (
        record_after_event(running, OBSERVED, "fix2 | good0 new1 > good0").status
        is RecordStatus.ROLLING_BACK
    )


@pytest.mark.parametrize(
    ("second", "judged"),
    [
        pytest.param("good2", ["s0"], id="the rollback restored the good image"),
        pytest.param("moved2", ["s0", "s1"], id="the rollback pulled another image"),
    ],
)
def test_a_fix_is_not_judged_by_the_rollback_that_it_took_over(second, judged):
    """``moved2`` has the good revision, but its tag now points to another image."""
    running = two_service_record(f"fix3 {second}", rollback_deployments=f"- {second}")
    assert list(running.find_targets_to_assess(services(f"fix3 | {second}"))) == judged


def test_a_rollback_stops_aiming_for_a_setting_that_ecs_rejected():
    omitted = {"s0": ("volumeConfigurations",), "s1": ()}
    event = Updated("r-1", per_service(target, "good2 good2"), back=True, omitted=omitted)
    state = apply_to_record(two_service_record(), event, "good2 | good2").state
    assert state.record.not_reverted == {"s0": ("volumeConfigurations",)}
    for versions in (state.good, state.record.versions):
        assert [bool(version.setup_fingerprint) for version in versions.values()] == [False, True]
