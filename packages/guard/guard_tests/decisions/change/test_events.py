"""Tests how each event changes a deployment's record. ``test_transitions`` has the main sequences.

``last`` is the record before the event, which by default deploys ``new1`` over ``good0``. Its
*targets* are the ECS deployments that it tracks. A volume is *converted* once an irreversible
upgrade has opened it. A *watch* monitors the nodes after a deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

An ECS deployment was created at 100 times its digit. ``moved`` and ``newer`` are other images under
the tags of ``good`` (``arn/app:1``) and ``new``. ``copy`` is identical to ``good``, ``tuned``
changes its settings, and ``pin`` (``arn/app:5``) pins its digest. ``"- new1"`` omits s0.
``RESTORING`` marks an external rollback.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_events import (
    CRASHED,
    HELD,
    MIXED,
    OBSERVED,
    RESTORING,
    ROLLING_BACK,
    RUNNING,
    SUCCEEDED,
    SUPERSEDED,
    apply_to_record,
    record_after_event,
    rolling_back_record,
    two_service_record,
)
from guard_tests.decisions.change.sample_states import FAILED_WATCH, build_guard_state
from guard_tests.decisions.sample_analyses import build_analysis
from guard_tests.situations import (
    build_record,
    build_transition_context,
    per_service,
    target,
    version,
)
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import Rule
from quorumshift.domain.unlock import Unlock
from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import (
    AtRest,
    Completed,
    Observed,
    Orphaned,
    Paused,
    Skipping,
    SnapshotOutdated,
    SnapshotTried,
    Stopped,
    Straggling,
    Stuck,
    Unlocked,
    Updated,
    WatchEnded,
)
from quorumshift_guard.model.state import Watch

URGENT = replace(CRASHED, urgent=True)
AT_START = {
    "static": True,
    "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=True),
}
AT_END = {
    "static": True,
    "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False),
}


def build_held_record(text="new1", **fields):
    return build_record(text, status=HELD, primaries_when_held=tuple(text.split()), **fields)


# Recording targets and versions


def test_updated_event_records_targets_and_rollback_deployments():
    found = record_after_event(
        two_service_record("new1"), Updated("r-1", per_service(target, "- new2")), "good0 | good0"
    )
    assert (found.targets, found.rollback_deployments) == (per_service(target, "new1 new2"), {})
    back = Updated("r-1", per_service(target, "- pin3"), back=True)
    found = record_after_event(
        two_service_record(rollback_deployments="good0"), back, "good0 | good0"
    )
    assert (found.targets, found.rollback_deployments) == (
        per_service(target, "new1 new1"),
        per_service(target, "good0 pin3"),
    )
    assert found.before == {"s0": "arn/app:1", "s1": "arn/app:5"}


@pytest.mark.parametrize(
    ("known", "sent"),
    [
        pytest.param("", "pin3", id="no pin is recorded"),
        pytest.param("pin2", "pin3", id="the recorded pin is older"),
        pytest.param("pin3", "pin2", id="the recorded pin is newer"),
    ],
)
def test_newest_rollback_to_a_pinned_revision_is_recorded_as_the_pin(known, sent):
    back = Updated("r-1", per_service(target, sent), back=True)
    assert apply_to_record(
        rolling_back_record(), back, "pin4", pins=known
    ).state.pins == per_service(target, "pin3")


@pytest.mark.parametrize(
    ("last", "text", "tried"),
    [
        pytest.param(
            build_record(),
            "good0 > new1",
            version("new1", pulled=False),
            id="no new task has pulled it yet",
        ),
        pytest.param(
            build_record(target_versions="new1"),
            "good0 > new1",
            version("new1"),
            id="a pulled version is kept",
        ),
        pytest.param(
            build_record(target_versions="new0"),
            "good0 > new1",
            version("new1", pulled=False),
            id="the stored version is of another deployment",
        ),
        pytest.param(
            replace(build_record(), target_versions={"s0": version("new1", pulled=False)}),
            MIXED,
            version("new1"),
            id="a new task has now pulled it",
        ),
        pytest.param(build_record(), "good0", None, id="ECS doesn't show the target"),
        pytest.param(build_record(""), MIXED, None, id="the record has no target"),
        pytest.param(
            build_record(**RESTORING), MIXED, None, id="the record is restoring the good version"
        ),
        pytest.param(build_record(status=SUCCEEDED), MIXED, None, id="the record has succeeded"),
    ],
)
def test_record_stores_the_version_that_its_target_has_pulled(last, text, tried):
    assert record_after_event(last, WatchEnded(), text).target_versions.get("s0") == tried


def test_a_record_remembers_pulled_images_after_an_untargeted_service_and_for_a_late_target():
    assert record_after_event(
        two_service_record("- new1"), WatchEnded(), f"good0 | {MIXED}"
    ).target_versions == per_service(version, "- new1")
    assert record_after_event(
        two_service_record(), OBSERVED, f"{MIXED} | {MIXED}"
    ).target_versions == per_service(version, "new1 new1")
    assert record_after_event(
        two_service_record("new1"), OBSERVED, f"{MIXED} | {MIXED}"
    ).target_versions == per_service(version, "new1 new1")


@pytest.mark.parametrize(
    ("last", "text", "keys", "final", "converted"),
    [
        pytest.param(
            build_record(),
            MIXED,
            {"static": True},
            False,
            "",
            id="the server has no irreversible upgrades",
        ),
        pytest.param(
            build_record(), MIXED, AT_END, True, "", id="the upgrade is final only at its end"
        ),
        pytest.param(
            build_record(), MIXED, AT_START, True, "s0", id="a new task has converted its volume"
        ),
        pytest.param(
            build_record(),
            MIXED,
            AT_START | {"static": False},
            True,
            "",
            id="the nodes are not static",
        ),
        pytest.param(
            build_record(),
            "good0 new1:pending > new1",
            AT_START,
            True,
            "",
            id="the new task has not started",
        ),
        pytest.param(
            build_record(),
            "new1:pending new1:failed > new1",
            AT_START,
            True,
            "s0",
            id="a new task started and failed",
        ),
        pytest.param(
            build_record(converted="s1"),
            MIXED,
            AT_START,
            True,
            "s1",
            id="a conversion is already recorded",
        ),
        pytest.param(
            build_record("tuned1"), "tuned1", AT_START, False, "", id="only settings change"
        ),
        pytest.param(
            build_record(irreversible=True),
            MIXED,
            {"static": True},
            True,
            "s0",
            id="marked irreversible with static nodes",
        ),
        pytest.param(
            build_record(irreversible=True),
            MIXED,
            {},
            True,
            "",
            id="marked irreversible with managed nodes",
        ),
        pytest.param(
            build_record("copy1", irreversible=True),
            "copy1",
            {"static": True},
            False,
            "",
            id="marked irreversible but the revision is identical",
        ),
    ],
)
def test_a_record_remembers_whether_its_upgrade_is_irreversible(last, text, keys, final, converted):
    found = record_after_event(last, WatchEnded(), text, **keys)
    assert (found.metadata.irreversible, found.converted) == (final, converted)


def test_ephemeral_volume_is_not_marked_as_converted():
    at = build_transition_context("good0 > new1", **AT_START)
    (service,) = at.services
    service = replace(service, tasks=(), planned=replace(service.planned, keeps_data=False))
    found = apply_event(
        build_guard_state(record=build_record(irreversible=True)),
        CRASHED,
        replace(at, services=[service]),
    )
    assert found.state.record.converted == ""


# What ECS and others do meanwhile


def test_service_updated_late_becomes_a_target_unless_its_deployment_failed():
    text = "good0 > new1 | good0 > new2"
    assert record_after_event(two_service_record("new1"), OBSERVED, text).targets == per_service(
        target, "new1 new2"
    )
    assert (
        record_after_event(
            two_service_record("new1", started_externally=True), OBSERVED, text
        ).status
        is RUNNING
    )
    assert record_after_event(
        two_service_record("new1", failed_deployment_ids=("new2",)), OBSERVED, text
    ).targets == per_service(target, "new1")
    assert record_after_event(two_service_record(""), OBSERVED, text).targets == per_service(
        target, "new1 new2"
    )


@pytest.mark.parametrize(
    ("last", "text", "by"),
    [
        pytest.param(
            two_service_record("", started_externally=True),
            "good0 > new1 | good0 > new2",
            "new1",
            id="no target yet and two services deploy",
        ),
        pytest.param(
            two_service_record("", started_externally=True),
            "good0 | good0",
            "",
            id="no target yet and nothing deploys",
        ),
        pytest.param(
            two_service_record("good1", restarted_service="s0"),
            "good0 > good1 | good0 > new2 | good0 > fix3",
            "new2",
            id="other services deploy during a restart",
        ),
        pytest.param(
            two_service_record("good1", restarted_service="s0"),
            "good0 > good1 | good0",
            "",
            id="only the restarted service deploys",
        ),
        pytest.param(
            two_service_record(), "good0 > new1 | good0 > fix2", "fix2", id="one service gets a fix"
        ),
        pytest.param(
            two_service_record("- new1"),
            "good0 | good0 > fix2",
            "fix2",
            id="a fix reaches the only targeted service",
        ),
        pytest.param(
            build_record("good1"), "good0 > good2", "good2", id="a restart is forced again"
        ),
        pytest.param(
            build_record("copy1", target_versions="copy1"),
            "good0 > good2",
            "good2",
            id="the good revision follows an identical one",
        ),
        pytest.param(build_record(), "good0 > fix1", "", id="ECS may not show our deployment yet"),
        pytest.param(build_held_record(), "good0 > fix2", "", id="a fix arrives during a hold"),
    ],
)
def test_unrelated_ecs_deployment_supersedes_the_record(last, text, by):
    found = record_after_event(last, OBSERVED, text)
    assert (found.status, found.message) == (
        (SUPERSEDED, f"ecs-svc-{by}") if by else (last.status, "")
    )


@pytest.mark.parametrize(
    ("last", "event", "text", "keys", "why"),
    [
        pytest.param(
            build_record(),
            OBSERVED,
            "good0",
            {"now": 1059.0},
            "",
            id="the target is missing for 59 seconds",
        ),
        pytest.param(
            build_record(),
            OBSERVED,
            "good0",
            {"now": 1060.0},
            "requested by ECS or a user",
            id="the target is missing for 60 seconds",
        ),
        pytest.param(
            build_record(began=0.0),
            OBSERVED,
            "good0",
            {"now": 159.0},
            "",
            id="the wait counts from the target's creation",
        ),
        pytest.param(
            build_record(),
            Observed("r-1", per_service(target, "new1")),
            "good0",
            {},
            "requested by ECS or a user",
            id="a target that was seen has gone",
        ),
        pytest.param(
            build_record("fix2"),
            OBSERVED,
            "new1 fix2 > new1",
            {},
            "requested by ECS or a user",
            id="an earlier deployment is primary again",
        ),
        pytest.param(
            build_record(),
            OBSERVED,
            "good0 > good2",
            {},
            "requested by ECS or a user",
            id="the good revision is deployed again",
        ),
        pytest.param(
            build_record("moved1", target_versions="moved1"),
            OBSERVED,
            "good2",
            {},
            "requested by ECS or a user",
            id="the good revision replaces a moved tag",
        ),
        pytest.param(
            build_record("copy1", target_versions="copy1"),
            OBSERVED,
            "copy1 > good2",
            {"given_up": ["copy1"]},
            "it broke",
            id="ECS gave up on an identical revision",
        ),
    ],
)
def test_rollback_by_ecs_or_a_user_is_detected(last, event, text, keys, why):
    """ECS gets 60 seconds to show a target. ``given_up`` deployments have failed in ECS, with the
    reason "it broke"."""
    found = record_after_event(last, event, text, **keys)
    expected = (ROLLING_BACK, EndedBy.ENGINE, f"service s0 was rolled back: {why}")
    running = (RUNNING, EndedBy.NOTHING, "")
    assert (found.status, found.ended_by, found.message) == (expected if why else running)


def test_fix_supersedes_even_if_ecs_failed_the_target_or_created_both_in_one_second():
    assert (
        record_after_event(build_record(), OBSERVED, "new1 > fix2", given_up=["new1"]).status
        is SUPERSEDED
    )
    assert record_after_event(build_record(), OBSERVED, "new1 > fix1").status is SUPERSEDED


@pytest.mark.parametrize(
    ("last", "text", "supersedes"),
    [
        pytest.param(rolling_back_record(), "good0 > fix2", True, id="a later fix"),
        pytest.param(rolling_back_record(""), "good0 > fix2", False, id="the record has no target"),
        pytest.param(
            rolling_back_record(),
            "good0 > fix1",
            False,
            id="a fix that is no newer than the target",
        ),
        pytest.param(
            rolling_back_record(failed_deployment_ids=("fix2",)),
            "good0 > fix2",
            False,
            id="a fix that has already failed",
        ),
        pytest.param(rolling_back_record(), "new1 > good2", False, id="the good revision"),
        pytest.param(
            rolling_back_record(rollback_deployments="good0"),
            "new1 > copy2",
            False,
            id="a copy of the good revision",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="fix2", before={"s0": "arn/app:3"}),
            "good0 > fix2",
            False,
            id="the recorded rollback to the earlier revision",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="fix2"),
            "good0 > fix2",
            True,
            id="a fix that had only looked like the good version",
        ),
        pytest.param(
            rolling_back_record(target_versions="moved1"),
            "good0 > good2",
            False,
            id="the good tag may name either image",
        ),
        pytest.param(
            rolling_back_record(),
            "good0 > new2",
            False,
            id="the tool brings the bad version to this service",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="good2"),
            "good2 new3 > new3",
            False,
            id="the bad version again after the rollback",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="good2"),
            "good2 newer3 > newer3",
            True,
            id="a fix under the same tag",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="good2", target_versions=""),
            "good2 new3 > new3",
            True,
            id="a new deployment when the bad version is unknown",
        ),
        pytest.param(
            rolling_back_record(rollback_deployments="good2"),
            "good2 newer2 > newer2",
            False,
            id="the recorded rollback itself runs another image",
        ),
    ],
)
def test_only_another_version_supersedes_a_rollback(last, text, supersedes):
    assert record_after_event(last, OBSERVED, text).status is (
        SUPERSEDED if supersedes else ROLLING_BACK
    )


def test_deploying_the_tag_of_the_pinned_revision_supersedes_a_rollback():
    assert (
        record_after_event(rolling_back_record(), OBSERVED, "pin2 > pin3", pins="pin2").message
        == "ecs-svc-pin3"
    )


def test_rollback_records_the_services_that_returned_to_the_good_version():
    last = two_service_record(
        status=ROLLING_BACK, rollback_deployments="- good2", failed_deployment_ids=("new1",)
    )
    found = record_after_event(last, OBSERVED, f"new1 > good0 | {MIXED}")
    assert found.rollback_deployments == per_service(target, "good0 good2")


# Roll back, or hold


@pytest.mark.parametrize(
    ("last", "event", "text", "others", "status"),
    [
        pytest.param(build_record(), CRASHED, MIXED, False, ROLLING_BACK, id="our own deployment"),
        pytest.param(
            build_record(started_externally=True),
            CRASHED,
            MIXED,
            None,
            HELD,
            id="an external deployment by default",
        ),
        pytest.param(
            build_record(started_externally=True),
            URGENT,
            MIXED,
            None,
            ROLLING_BACK,
            id="an urgent fault in an external deployment by default",
        ),
        pytest.param(
            build_record(started_externally=True),
            URGENT,
            MIXED,
            False,
            HELD,
            id="an urgent fault when external rollbacks are forbidden",
        ),
        pytest.param(
            build_record(ignores_alarms_and_freeze=True),
            CRASHED,
            MIXED,
            True,
            ROLLING_BACK,
            id="a crash in a deployment that ignores alarms",
        ),
        pytest.param(
            build_record(ignores_alarms_and_freeze=True),
            URGENT,
            MIXED,
            True,
            ROLLING_BACK,
            id="an urgent fault in a deployment that ignores alarms",
        ),
        pytest.param(
            build_record("good2", **RESTORING),
            URGENT,
            "new1 > good2",
            True,
            HELD,
            id="the good version is already being restored",
        ),
        pytest.param(
            rolling_back_record(ignores_alarms_and_freeze=True),
            CRASHED,
            MIXED,
            False,
            ROLLING_BACK,
            id="our own rollback is under way",
        ),
        pytest.param(
            rolling_back_record(started_externally=True),
            CRASHED,
            MIXED,
            True,
            ROLLING_BACK,
            id="an external deployment is already rolling back",
        ),
        pytest.param(
            build_held_record(), CRASHED, MIXED, True, HELD, id="the deployment is already held"
        ),
        pytest.param(
            build_held_record(),
            URGENT,
            "good0 > fix2",
            True,
            HELD,
            id="a fix arrives during a hold",
        ),
        pytest.param(
            build_record(),
            CRASHED,
            "good0 > fix2",
            True,
            SUPERSEDED,
            id="a fix has superseded the deployment",
        ),
    ],
)
def test_a_bad_version_is_rolled_back_if_that_is_allowed_and_helps(
    last, event, text, others, status
):
    found = apply_to_record(last, event, text, roll_back_others=others)
    assert found.state.record.status == status
    assert found.rolls_back == (status is ROLLING_BACK)


@pytest.mark.parametrize(
    ("static", "desired", "status"), [(True, 1, ROLLING_BACK), (False, 1, HELD), (True, 2, HELD)]
)
def test_deployment_that_starts_twins_is_rolled_back_even_if_it_is_a_rollback(
    static, desired, status
):
    keys = {"static": static, "desired": desired, "roll_back_others": True}
    text = "new1 good2 > good2 | good0"
    assert (
        record_after_event(two_service_record("good2", **RESTORING), CRASHED, text, **keys).status
        is status
    )


def test_record_stores_who_ended_the_deployment_and_why():
    def cause(found):
        return found.ended_by, found.message

    assert cause(record_after_event(build_record(), CRASHED, MIXED)) == (
        EndedBy.CHECK,
        "it crashed.",
    )
    assert cause(record_after_event(build_record(), Stopped("r-1"), MIXED)) == (
        EndedBy.REQUEST,
        "a stop was requested",
    )
    assert (
        record_after_event(rolling_back_record(ended_by=EndedBy.REQUEST), CRASHED, MIXED).ended_by
        is EndedBy.REQUEST
    )


def test_users_own_rollback_is_adopted_instead_of_redeployed():
    last = two_service_record(
        status=ROLLING_BACK,
        started_externally=True,
        failed_deployment_ids=("new1",),
        target_versions="moved1",
        rollback_deployments="- - good0",
    )
    found = apply_to_record(last, CRASHED, f"moved1 > good2 | {MIXED} | good0")
    assert (found.state.record.rollback_deployments, found.rolls_back) == (
        per_service(target, "good2 - good0"),
        False,
    )
    assert record_after_event(last, CRASHED, MIXED, image_gone="it is gone").status is HELD


def test_stop_marks_the_deployments_of_other_versions_as_failed():
    last = two_service_record(
        "new1 good2",
        target_versions="new1",
        rollback_deployments="good0 good2",
        failed_deployment_ids=("new0",),
        image_gone=True,
    )
    found = apply_to_record(last, Straggling("r-1"), "good0 > new1 | good2")
    assert not found.rolls_back
    found = apply_to_record(
        last, Stopped("r-1"), "good0 > new1 | good2 | pin1 > newpin3", pins="- - pin1"
    )
    assert found.state.record.failed_deployment_ids == ("new0", "new1", "newpin3")
    assert (found.state.record.rollback_deployments, found.state.pins) == (
        per_service(target, "- good2"),
        {},
    )
    assert not found.state.record.image_gone


def test_redeployed_good_version_is_marked_failed_only_if_nothing_else_changed():
    assert record_after_event(
        build_record("good1"), CRASHED, "good0 good1 > good1"
    ).failed_deployment_ids == ("good1",)
    assert record_after_event(
        two_service_record("new1 good1"), CRASHED, f"{MIXED} | good0 good1 > good1"
    ).failed_deployment_ids == ("new1",)


@pytest.mark.parametrize(
    ("text", "converted"),
    [
        pytest.param("good0 > new1", "", id="the old task still runs"),
        pytest.param("good0:stopping > new1", "s0", id="the only old task is stopping"),
        pytest.param("good0 good0:stopping > new1", "", id="one of two old tasks is stopping"),
        pytest.param("good0 new1:pending > new1", "s0", id="a new task is pending"),
        pytest.param(
            "new1:unpulled new1:pending > new1", "", id="the new image could not be pulled"
        ),
    ],
)
def test_deployment_is_held_if_a_node_is_about_to_convert_its_volume(text, converted):
    found = record_after_event(two_service_record("new1"), CRASHED, f"{text} | good0", **AT_START)
    assert (found.converted, found.status) == (converted, HELD if converted else ROLLING_BACK)
    assert not found.image_gone


def test_hold_message_explains_why_a_rollback_is_impossible():
    found = record_after_event(build_record(), CRASHED, MIXED, image_gone="the image is gone")
    assert (
        found.message == "it crashed. The deployment was not rolled back because the image is gone"
    )
    assert found.image_gone
    assert (
        "the last old node has left"
        in record_after_event(build_record(final=True), CRASHED, "new1").message
    )


def test_a_stop_for_another_deployment_is_never_refused():
    found = apply_to_record(
        build_record(), Stopped("r-1", preempted=True), MIXED, image_gone="it is gone"
    )
    assert (found.refusal, found.state.record.status) == ("", HELD)


@pytest.mark.parametrize(
    ("last", "text", "frozen", "bad"),
    [
        pytest.param(
            two_service_record(),
            "good0 > new1 | good0 > fix2",
            False,
            ("fix2", "new1"),
            id="two services are deploying",
        ),
        pytest.param(
            two_service_record(),
            "good0 > new1 | good0 > fix2",
            True,
            (),
            id="a hold for a freeze marks nothing",
        ),
        pytest.param(
            two_service_record(failed_deployment_ids=("new1",)),
            "good0 > new1 | good0 > fix2",
            True,
            ("new1",),
            id="a hold for a freeze keeps earlier marks",
        ),
        pytest.param(
            two_service_record("good1 new2"),
            "good0 good1 > good1 | new2",
            False,
            ("good1",),
            id="one of two services has finished",
        ),
        pytest.param(
            two_service_record("good1", **RESTORING),
            "new0 > good1 | good0",
            False,
            (),
            id="the good version is being restored",
        ),
    ],
)
def test_a_hold_marks_the_unfinished_deployments_as_bad(last, text, frozen, bad):
    found = record_after_event(last, Stuck("r-1", "why", frozen=frozen), text)
    assert (found.status, found.message, found.frozen, found.failed_deployment_ids) == (
        HELD,
        "why",
        frozen,
        bad,
    )
    assert not record_after_event(build_record(), Stuck("r-1", "why"), MIXED).frozen
    assert not record_after_event(build_record(started_externally=True), CRASHED, MIXED).frozen


def test_bad_deployments_are_sorted_so_that_equal_holds_are_stored_identically():
    names = [f"new{n}" for n in range(1, 10)]
    text = " | ".join(f"good0 > {one}" for one in names)
    assert record_after_event(
        build_record(), Stuck("r-1", "why"), text
    ).failed_deployment_ids == tuple(names)


@pytest.mark.parametrize("event", [Completed("r-1"), Stuck("r-1", "why"), Orphaned("r-1")])
def test_held_record_ignores_completed_stuck_and_orphaned_events(event):
    last = build_held_record(target_versions="new1", edits=("image",))
    assert record_after_event(last, event, MIXED) == last


@pytest.mark.parametrize(
    ("last", "keys", "text", "status"),
    [
        pytest.param(
            build_record(),
            {"succeeded": True},
            "new1",
            SUCCEEDED,
            id="the execution succeeded and the target is complete",
        ),
        pytest.param(
            build_record(),
            {},
            "new1",
            SUPERSEDED,
            id="the target is complete but the execution did not succeed",
        ),
        pytest.param(build_record(), {}, "good0", SUPERSEDED, id="the target is gone"),
        pytest.param(
            build_record(),
            {"succeeded": True},
            MIXED,
            SUPERSEDED,
            id="the execution succeeded but old tasks remain",
        ),
        pytest.param(
            two_service_record(),
            {"succeeded": True},
            "new1 | fix2",
            SUPERSEDED,
            id="the execution succeeded but one service has a fix",
        ),
        pytest.param(build_record(), {}, "new1 > fix2", SUPERSEDED, id="a fix is being deployed"),
        pytest.param(build_record("new1 new1"), {}, MIXED, SUPERSEDED, id="a service has gone"),
        pytest.param(build_record(), {"preempted": True}, MIXED, HELD, id="preempted midway"),
        pytest.param(
            build_record(),
            {"preempted": True},
            "new1",
            SUPERSEDED,
            id="preempted after the last node",
        ),
        pytest.param(
            rolling_back_record(),
            {"succeeded": True},
            "new1",
            SUPERSEDED,
            id="rolling back but the bad version is complete",
        ),
        pytest.param(
            rolling_back_record(),
            {},
            MIXED,
            SUPERSEDED,
            id="rolling back while the bad version still deploys",
        ),
        pytest.param(
            rolling_back_record(), {}, "new1 > good2", SUPERSEDED, id="the rollback is unfinished"
        ),
        pytest.param(
            rolling_back_record(primaries_when_held=("new1",)),
            {},
            "good0",
            SUPERSEDED,
            id="the rollback followed a hold",
        ),
        pytest.param(
            two_service_record(status=ROLLING_BACK),
            {},
            "good0 | new1",
            SUPERSEDED,
            id="only one of two services was rolled back",
        ),
    ],
)
def test_orphaned_deployment_is_closed_according_to_the_state_of_its_services(
    last, keys, text, status
):
    assert record_after_event(last, Orphaned("r-1", **keys), text).status is status


def test_orphaned_deployment_that_ecs_is_rolling_back_is_superseded():
    assert record_after_event(build_record(), Orphaned("r-1"), "new1 > good0").status is SUPERSEDED


@pytest.mark.parametrize(
    "event", [Stuck("r-1", "why", overdue=True), Orphaned("r-1", needs_new_tasks=True)]
)
def test_a_hold_without_evidence_advises_to_resume(event):
    found = record_after_event(build_record(), event, MIXED)
    assert (found.status, found.suggest_hold_command()) == (HELD, "quorumshift resume")
    assert found.explain_hold_options().startswith("run `quorumshift resume`")


def test_deadline_does_not_hold_a_deployment_that_just_began_rolling_back():
    assert (
        record_after_event(rolling_back_record(), Stuck("r-1", "why", overdue=True), MIXED).status
        is ROLLING_BACK
    )


@pytest.mark.parametrize(
    ("watch", "of_cluster", "status"),
    [
        (FAILED_WATCH, True, HELD),
        (FAILED_WATCH, False, ROLLING_BACK),
        (replace(FAILED_WATCH, failure=""), True, ROLLING_BACK),
        (replace(FAILED_WATCH, rollback_is_futile=True), True, ROLLING_BACK),
    ],
)
def test_an_alarm_does_not_bring_a_failing_version_back(watch, of_cluster, status):
    known, event = (
        build_guard_state(record=build_record(), watch=watch),
        replace(CRASHED, of_cluster=of_cluster),
    )
    assert apply_event(known, event, build_transition_context(MIXED)).state.record.status is status


@pytest.mark.parametrize(
    ("last", "event", "text", "fails"),
    [
        pytest.param(
            build_record("good1", started_externally=True),
            CRASHED,
            "good0 good1:failed > good1",
            True,
            id="a task of a restart fails",
        ),
        pytest.param(
            build_record("good1", started_externally=True, unguardable_reason="twins"),
            CRASHED,
            "good0 good1 > good1",
            False,
            id="a restart that cannot be guarded",
        ),
        pytest.param(
            build_record(started_externally=True), CRASHED, MIXED, False, id="the new version fails"
        ),
        pytest.param(
            rolling_back_record(),
            Stuck("r-1", "why"),
            "good2:failed",
            True,
            id="a task of the rollback fails",
        ),
        pytest.param(
            rolling_back_record(),
            Stuck("r-1", "why"),
            MIXED,
            False,
            id="the rollback is stuck without a failed task",
        ),
        pytest.param(
            build_record("good1"),
            Stuck("r-1", "why"),
            "good1",
            False,
            id="our own restart is stuck",
        ),
    ],
)
def test_failure_of_the_good_version_marks_a_rollback_as_futile(last, event, text, fails):
    watch = apply_to_record(last, event, text).state.watch
    assert bool(watch and watch.failure and watch.rollback_is_futile) is fails


@pytest.mark.parametrize(
    ("before", "event", "lacks"),
    [
        ("no leader", SnapshotTried("r-1", ""), ""),
        ("no leader", SnapshotTried("r-1", "no bucket"), "no bucket"),
        ("no leader", Skipping("r-1", Rule.SNAPSHOT), ""),
        ("", SnapshotTried("r-1", "no bucket"), ""),
    ],
)
def test_a_snapshot_is_awaited_until_it_is_saved_or_skipped(before, event, lacks):
    found = record_after_event(build_record(lacks_snapshot=before), event, MIXED)
    skips = (Rule.SNAPSHOT,) if isinstance(event, Skipping) else ()
    assert (found.lacks_snapshot, found.skips) == (lacks, skips)


@pytest.mark.parametrize(("skips", "is_awaited"), [((), True), ((Rule.SNAPSHOT,), False)])
def test_an_outdated_snapshot_is_awaited_again_unless_it_was_skipped(skips, is_awaited):
    found = record_after_event(build_record(skips=skips), SnapshotOutdated("r-1"), MIXED)
    assert bool(found.lacks_snapshot) is is_awaited


# Unlocking, pausing and skipping rules

UNLOCK = Unlock(900.0, 2000.0, {"s0": ()}, "kim")


def test_while_nodes_are_unlocked_only_the_operator_rolls_back():
    def sent(last, event):
        known = apply_event(
            build_guard_state(record=last), Unlocked(UNLOCK), build_transition_context(MIXED)
        ).state
        return apply_event(known, event, build_transition_context(MIXED))

    held = sent(build_record(), URGENT).state.record
    assert held.status is HELD
    assert held.message.startswith(
        "it crashed. The deployment was not rolled back because kim unlocked s0"
    )
    assert not sent(rolling_back_record(), Straggling("r-1")).rolls_back
    assert sent(build_record(), Stopped("r-1")).rolls_back


def test_rollback_cannot_be_paused_and_finished_deployment_cannot_skip_a_rule():
    pause, skip = Paused("r-1", "kim"), Skipping("r-1", Rule.BAKING)
    assert [
        record_after_event(one, pause, MIXED).paused
        for one in (build_record(), rolling_back_record())
    ] == ["kim", ""]
    assert record_after_event(build_record(skips=(Rule.BAKING,)), skip, MIXED).skips == (
        Rule.BAKING,
    )
    assert record_after_event(build_held_record(), skip, MIXED).skips == (Rule.BAKING,)
    assert record_after_event(build_record(status=SUCCEEDED), skip, MIXED).skips == ()


# The end, and afterwards


def test_a_new_version_is_watched_for_half_an_hour():
    found = apply_to_record(
        build_record(final=True), Completed("r-1"), "new1 new1:stopping good0:stopping"
    )
    assert found.state.watch == Watch(
        "r-1", 2800.0, irreversible=True, voters=("s0/new1/0",), tasks_created_since=100.0
    )


ACTIVE_WATCH = Watch("r-0", 1001.0, voters=("other",))
OF_RESTART = Watch(
    "r-1", 2800.0, voters=("s0/good1/0",), tasks_created_since=100.0, rollback_is_futile=True
)
EXTENDED = Watch("r-1", 2800.0, voters=OF_RESTART.voters)
ENDINGS = {
    "a restart": (build_record("good1"), None, "good1", OF_RESTART),
    "a rollback": (rolling_back_record(), None, "good1", OF_RESTART),
    "no task has started": (rolling_back_record(), ACTIVE_WATCH, "good0", ACTIVE_WATCH),
    "during a watch": (
        build_record("good1"),
        ACTIVE_WATCH,
        "good1",
        replace(EXTENDED, voters=("s0/good1/0", "other")),
    ),
    "after a watch": (
        build_record("good1"),
        replace(ACTIVE_WATCH, until=1000.0),
        "good1",
        OF_RESTART,
    ),
    "a restart mends a failure": (
        build_record("good1"),
        replace(ACTIVE_WATCH, failure="x"),
        "good1",
        EXTENDED,
    ),
    "a rollback does not": (rolling_back_record(), FAILED_WATCH, "good1", FAILED_WATCH),
    "nor the owner's": (build_record("good1", **RESTORING), FAILED_WATCH, "good1", FAILED_WATCH),
    "a fix": (build_record(), FAILED_WATCH, "new1", replace(OF_RESTART, voters=("s0/new1/0",))),
}


@pytest.mark.parametrize(("last", "before", "text", "watch"), ENDINGS.values(), ids=ENDINGS)
def test_completion_starts_extends_or_keeps_the_watch(last, before, text, watch):
    known = build_guard_state(record=last, watch=before)
    assert apply_event(known, Completed("r-1"), build_transition_context(text)).state.watch == watch


def test_completed_deployment_of_a_pinned_revision_is_recorded_as_the_pin():
    found = apply_to_record(build_record("pin1", started_externally=True), Completed("r-1"), "pin1")
    assert found.state.pins == per_service(target, "pin1")


def test_an_event_without_a_record_changes_nothing():
    assert apply_event(
        build_guard_state(), CRASHED, build_transition_context("good0")
    ).state == build_guard_state().with_good_versions(build_transition_context("good0").services)


def test_a_failure_outlasts_the_watch():
    for watch, left in ((FAILED_WATCH, FAILED_WATCH), (Watch("r-1", 2000.0), None)):
        assert (
            apply_event(
                build_guard_state(watch=watch), WatchEnded(), build_transition_context("good0")
            ).state.watch
            == left
        )


@pytest.mark.parametrize(
    ("last", "text", "steady", "good"),
    [
        pytest.param(None, "copy1", False, "copy1", id="an identical revision without a record"),
        pytest.param(None, "new1", True, "good0", id="a new version without a record"),
        pytest.param(build_record(), "copy1", True, "good0", id="a deployment is still running"),
        pytest.param(build_held_record(), "new1", True, "new1", id="the held version is steady"),
        pytest.param(
            build_held_record(), "new1", False, "good0", id="the held version is not steady yet"
        ),
        pytest.param(
            build_held_record(), "fix2", True, "good0", id="another version than the held one"
        ),
        pytest.param(
            build_held_record(),
            MIXED,
            True,
            "good0",
            id="the held version has not reached every task",
        ),
    ],
)
def test_at_rest_a_held_version_that_runs_steadily_everywhere_becomes_good(
    last, text, steady, good
):
    event = AtRest(build_analysis(), steady=True) if steady else AtRest(build_analysis())
    assert apply_event(
        build_guard_state(record=last), event, build_transition_context(text)
    ).state.good == per_service(version, good)


def test_watch_detects_a_failed_task_while_no_deployment_runs():
    known = build_guard_state(watch=Watch("r-1", 2000.0, voters=("s0/good0/1",)))
    found = apply_event(
        known, AtRest(build_analysis()), build_transition_context("good0 good0:failed")
    )
    assert found.state.watch.failure == "a task in s0 stopped: it exited"
