"""Tests how each event changes a deployment's record. ``test_transitions`` has the main sequences.

``last`` is the record before the event, which by default deploys ``new1`` over ``good0``. Its
*targets* are the ECS deployments that it tracks. A volume is *converted* once an irreversible
upgrade has opened it. A *watch* monitors the nodes after a deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import (
    AtRest,
    Completed,
    Observed,
    Orphaned,
    Paused,
    Skipping,
    SnapshotTried,
    Stopped,
    Straggling,
    Stuck,
    Unlocked,
    Updated,
    WatchEnded,
)
from quorumshift.guard.model.state import Watch
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.guard.model.versions import MINOR, IrreversibleUpgrades
from tests.guard.sample_analyses import facts
from tests.guard.sample_events import (
    CRASHED,
    HELD,
    MIXED,
    OBSERVED,
    RESTORING,
    ROLLING_BACK,
    RUNNING,
    SUCCEEDED,
    SUPERSEDED,
    after,
    outcome,
    turned,
    two,
)
from tests.guard.sample_states import FAILED, state
from tests.guard.situations import each, record, situation, target, version

URGENT = replace(CRASHED, urgent=True)
AT_START = {
    "static": True,
    "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=True),
}
AT_END = {
    "static": True,
    "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False),
}


def on_hold(text="new1", **fields):
    return record(text, status=HELD, primaries_when_held=tuple(text.split()), **fields)


# Recording targets and versions


def test_updated_event_records_targets_and_rollback_deployments():
    found = after(two("new1"), Updated("r-1", each(target, "- new2")), "good0 | good0")
    assert (found.targets, found.rollback_deployments) == (each(target, "new1 new2"), {})
    back = Updated("r-1", each(target, "- pin3"), back=True)
    found = after(two(rollback_deployments="good0"), back, "good0 | good0")
    assert (found.targets, found.rollback_deployments) == (
        each(target, "new1 new1"),
        each(target, "good0 pin3"),
    )
    assert found.before == {"s0": "arn/app:1", "s1": "arn/app:5"}


@pytest.mark.parametrize(("known", "sent"), [("", "pin3"), ("pin2", "pin3"), ("pin3", "pin2")])
def test_newest_rollback_to_a_pinned_revision_is_recorded_as_the_pin(known, sent):
    back = Updated("r-1", each(target, sent), back=True)
    assert outcome(turned(), back, "pin4", pins=known).state.pins == each(target, "pin3")


@pytest.mark.parametrize(
    ("last", "text", "tried"),
    [
        (record(), "good0 > new1", version("new1", pulled=False)),
        (record(target_versions="new1"), "good0 > new1", version("new1")),
        (record(target_versions="new0"), "good0 > new1", version("new1", pulled=False)),
        (
            replace(record(), target_versions={"s0": version("new1", pulled=False)}),
            MIXED,
            version("new1"),
        ),
        (record(), "good0", None),
        (record(""), MIXED, None),
        (record(**RESTORING), MIXED, None),
        (record(status=SUCCEEDED), MIXED, None),
    ],
)
def test_record_stores_the_version_that_its_target_has_pulled(last, text, tried):
    assert after(last, WatchEnded(), text).target_versions.get("s0") == tried


def test_a_record_remembers_pulled_images_after_an_untargeted_service_and_for_a_late_target():
    assert after(two("- new1"), WatchEnded(), f"good0 | {MIXED}").target_versions == each(
        version, "- new1"
    )
    assert after(two(), OBSERVED, f"{MIXED} | {MIXED}").target_versions == each(
        version, "new1 new1"
    )
    assert after(two("new1"), OBSERVED, f"{MIXED} | {MIXED}").target_versions == each(
        version, "new1 new1"
    )


@pytest.mark.parametrize(
    ("last", "text", "keys", "final", "converted"),
    [
        (record(), MIXED, {"static": True}, False, ""),
        (record(), MIXED, AT_END, True, ""),
        (record(), MIXED, AT_START, True, "s0"),
        (record(), MIXED, AT_START | {"static": False}, True, ""),
        (record(), "good0 new1:pending > new1", AT_START, True, ""),
        (record(), "new1:pending new1:failed > new1", AT_START, True, "s0"),
        (record(converted="s1"), MIXED, AT_START, True, "s1"),
        (record("tuned1"), "tuned1", AT_START, False, ""),
        (record(irreversible=True), MIXED, {"static": True}, True, "s0"),
        (record(irreversible=True), MIXED, {}, True, ""),
        (record("copy1", irreversible=True), "copy1", {"static": True}, False, ""),
    ],
)
def test_a_record_remembers_whether_its_upgrade_is_irreversible(last, text, keys, final, converted):
    found = after(last, WatchEnded(), text, **keys)
    assert (found.metadata.irreversible, found.converted) == (final, converted)


def test_ephemeral_volume_is_not_marked_as_converted():
    at = situation("good0 > new1", **AT_START)
    (service,) = at.services
    service = replace(service, tasks=(), planned=replace(service.planned, keeps_data=False))
    found = apply_event(
        state(record=record(irreversible=True)), CRASHED, replace(at, services=[service])
    )
    assert found.state.record.converted == ""


# What ECS and others do meanwhile


def test_service_updated_late_becomes_a_target_unless_its_deployment_failed():
    text = "good0 > new1 | good0 > new2"
    assert after(two("new1"), OBSERVED, text).targets == each(target, "new1 new2")
    assert after(two("new1", started_externally=True), OBSERVED, text).status is RUNNING
    assert after(two("new1", failed_deployment_ids=("new2",)), OBSERVED, text).targets == each(
        target, "new1"
    )
    assert after(two(""), OBSERVED, text).targets == each(target, "new1 new2")


@pytest.mark.parametrize(
    ("last", "text", "by"),
    [
        (two("", started_externally=True), "good0 > new1 | good0 > new2", "new1"),
        (two("", started_externally=True), "good0 | good0", ""),
        (
            two("good1", restarted_service="s0"),
            "good0 > good1 | good0 > new2 | good0 > fix3",
            "new2",
        ),
        (two("good1", restarted_service="s0"), "good0 > good1 | good0", ""),
        (two(), "good0 > new1 | good0 > fix2", "fix2"),
        (two("- new1"), "good0 | good0 > fix2", "fix2"),
        (record("good1"), "good0 > good2", "good2"),
        (record("copy1", target_versions="copy1"), "good0 > good2", "good2"),
        (record(), "good0 > fix1", ""),  # ECS may not show ours yet
        (on_hold(), "good0 > fix2", ""),
    ],
)
def test_unrelated_ecs_deployment_supersedes_the_record(last, text, by):
    found = after(last, OBSERVED, text)
    assert (found.status, found.message) == (
        (SUPERSEDED, f"ecs-svc-{by}") if by else (last.status, "")
    )


@pytest.mark.parametrize(
    ("last", "event", "text", "keys", "why"),
    [
        (record(), OBSERVED, "good0", {"now": 1059.0}, ""),
        (record(), OBSERVED, "good0", {"now": 1060.0}, "requested by ECS or a user"),
        (record(began=0.0), OBSERVED, "good0", {"now": 159.0}, ""),
        (
            record(),
            Observed("r-1", each(target, "new1")),
            "good0",
            {},
            "requested by ECS or a user",
        ),
        (record("fix2"), OBSERVED, "new1 fix2 > new1", {}, "requested by ECS or a user"),
        (record(), OBSERVED, "good0 > good2", {}, "requested by ECS or a user"),
        (
            record("moved1", target_versions="moved1"),
            OBSERVED,
            "good2",
            {},
            "requested by ECS or a user",
        ),
        (
            record("copy1", target_versions="copy1"),
            OBSERVED,
            "copy1 > good2",
            {"given_up": ["copy1"]},
            "it broke",
        ),
    ],
)
def test_rollback_by_ecs_or_a_user_is_detected(last, event, text, keys, why):
    found = after(last, event, text, **keys)
    expected = (ROLLING_BACK, EndedBy.ENGINE, f"service s0 was rolled back: {why}")
    running = (RUNNING, EndedBy.NOTHING, "")
    assert (found.status, found.ended_by, found.message) == (expected if why else running)


def test_fix_supersedes_even_if_ecs_failed_the_target_or_created_both_in_one_second():
    assert after(record(), OBSERVED, "new1 > fix2", given_up=["new1"]).status is SUPERSEDED
    assert after(record(), OBSERVED, "new1 > fix1").status is SUPERSEDED


@pytest.mark.parametrize(
    ("last", "text", "supersedes"),
    [
        (turned(), "good0 > fix2", True),
        (turned(""), "good0 > fix2", False),
        (turned(), "good0 > fix1", False),
        (turned(failed_deployment_ids=("fix2",)), "good0 > fix2", False),
        (turned(), "new1 > good2", False),
        (turned(rollback_deployments="good0"), "new1 > copy2", False),
        (turned(rollback_deployments="fix2", before={"s0": "arn/app:3"}), "good0 > fix2", False),
        (
            turned(rollback_deployments="fix2"),
            "good0 > fix2",
            True,
        ),  # it had only looked like the good one
        (turned(target_versions="moved1"), "good0 > good2", False),  # its tag may name either
        (turned(), "good0 > new2", False),  # the tool has come to this service
        (turned(rollback_deployments="good2"), "good2 new3 > new3", False),
        (
            turned(rollback_deployments="good2"),
            "good2 newer3 > newer3",
            True,
        ),  # a fix under the same tag
        (turned(rollback_deployments="good2", target_versions=""), "good2 new3 > new3", True),
        (turned(rollback_deployments="good2"), "good2 newer2 > newer2", False),
    ],
)
def test_only_another_version_supersedes_a_rollback(last, text, supersedes):
    assert after(last, OBSERVED, text).status is (SUPERSEDED if supersedes else ROLLING_BACK)


def test_deploying_the_tag_of_the_pinned_revision_supersedes_a_rollback():
    assert after(turned(), OBSERVED, "pin2 > pin3", pins="pin2").message == "ecs-svc-pin3"


def test_rollback_records_the_services_that_returned_to_the_good_version():
    last = two(status=ROLLING_BACK, rollback_deployments="- good2", failed_deployment_ids=("new1",))
    found = after(last, OBSERVED, f"new1 > good0 | {MIXED}")
    assert found.rollback_deployments == each(target, "good0 good2")


# Roll back, or hold


@pytest.mark.parametrize(
    ("last", "event", "text", "others", "status"),
    [
        (record(), CRASHED, MIXED, False, ROLLING_BACK),
        (record(started_externally=True), CRASHED, MIXED, None, HELD),
        (record(started_externally=True), URGENT, MIXED, None, ROLLING_BACK),
        (record(started_externally=True), URGENT, MIXED, False, HELD),
        (record(ignores_alarms_and_freeze=True), CRASHED, MIXED, True, ROLLING_BACK),
        (record(ignores_alarms_and_freeze=True), URGENT, MIXED, True, ROLLING_BACK),
        (record("good2", **RESTORING), URGENT, "new1 > good2", True, HELD),
        (turned(ignores_alarms_and_freeze=True), CRASHED, MIXED, False, ROLLING_BACK),
        (turned(started_externally=True), CRASHED, MIXED, True, ROLLING_BACK),
        (on_hold(), CRASHED, MIXED, True, HELD),
        (on_hold(), URGENT, "good0 > fix2", True, HELD),
        (record(), CRASHED, "good0 > fix2", True, SUPERSEDED),
    ],
)
def test_a_bad_version_is_rolled_back_if_that_is_allowed_and_helps(
    last, event, text, others, status
):
    found = outcome(last, event, text, roll_back_others=others)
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
    assert after(two("good2", **RESTORING), CRASHED, text, **keys).status is status


def test_record_stores_who_ended_the_deployment_and_why():
    def cause(found):
        return found.ended_by, found.message

    assert cause(after(record(), CRASHED, MIXED)) == (EndedBy.CHECK, "it crashed.")
    assert cause(after(record(), Stopped("r-1"), MIXED)) == (
        EndedBy.REQUEST,
        "a stop was requested",
    )
    assert after(turned(ended_by=EndedBy.REQUEST), CRASHED, MIXED).ended_by is EndedBy.REQUEST


def test_users_own_rollback_is_adopted_instead_of_redeployed():
    last = two(
        status=ROLLING_BACK,
        started_externally=True,
        failed_deployment_ids=("new1",),
        target_versions="moved1",
        rollback_deployments="- - good0",
    )
    found = outcome(last, CRASHED, f"moved1 > good2 | {MIXED} | good0")
    assert (found.state.record.rollback_deployments, found.rolls_back) == (
        each(target, "good2 - good0"),
        False,
    )
    assert after(last, CRASHED, MIXED, image_gone="it is gone").status is HELD


def test_stop_marks_the_deployments_of_other_versions_as_failed():
    last = two(
        "new1 good2",
        target_versions="new1",
        rollback_deployments="good0 good2",
        failed_deployment_ids=("new0",),
        image_gone=True,
    )
    found = outcome(last, Straggling("r-1"), "good0 > new1 | good2")
    assert not found.rolls_back
    found = outcome(last, Stopped("r-1"), "good0 > new1 | good2 | pin1 > newpin3", pins="- - pin1")
    assert found.state.record.failed_deployment_ids == ("new0", "new1", "newpin3")
    assert (found.state.record.rollback_deployments, found.state.pins) == (
        each(target, "- good2"),
        {},
    )
    assert not found.state.record.image_gone


def test_redeployed_good_version_is_marked_failed_only_if_nothing_else_changed():
    assert after(record("good1"), CRASHED, "good0 good1 > good1").failed_deployment_ids == (
        "good1",
    )
    assert after(
        two("new1 good1"), CRASHED, f"{MIXED} | good0 good1 > good1"
    ).failed_deployment_ids == ("new1",)


@pytest.mark.parametrize(
    ("text", "converted"),
    [
        ("good0 > new1", ""),
        ("good0:stopping > new1", "s0"),
        ("good0 good0:stopping > new1", ""),
        ("good0 new1:pending > new1", "s0"),
        ("new1:unpulled new1:pending > new1", ""),
    ],
)
def test_deployment_is_held_if_a_node_is_about_to_convert_its_volume(text, converted):
    found = after(two("new1"), CRASHED, f"{text} | good0", **AT_START)
    assert (found.converted, found.status) == (converted, HELD if converted else ROLLING_BACK)
    assert not found.image_gone


def test_hold_message_explains_why_a_rollback_is_impossible():
    found = after(record(), CRASHED, MIXED, image_gone="the image is gone")
    assert (
        found.message == "it crashed. The deployment was not rolled back because the image is gone"
    )
    assert found.image_gone
    assert "the last old node has left" in after(record(final=True), CRASHED, "new1").message


def test_a_stop_for_another_deployment_is_never_refused():
    found = outcome(record(), Stopped("r-1", preempted=True), MIXED, image_gone="it is gone")
    assert (found.refusal, found.state.record.status) == ("", HELD)


@pytest.mark.parametrize(
    ("last", "text", "frozen", "bad"),
    [
        (two(), "good0 > new1 | good0 > fix2", False, ("fix2", "new1")),
        (two(), "good0 > new1 | good0 > fix2", True, ()),
        (two(failed_deployment_ids=("new1",)), "good0 > new1 | good0 > fix2", True, ("new1",)),
        (two("good1 new2"), "good0 good1 > good1 | new2", False, ("good1",)),
        (two("good1", **RESTORING), "new0 > good1 | good0", False, ()),
    ],
)
def test_a_hold_marks_the_unfinished_deployments_as_bad(last, text, frozen, bad):
    found = after(last, Stuck("r-1", "why", frozen=frozen), text)
    assert (found.status, found.message, found.frozen, found.failed_deployment_ids) == (
        HELD,
        "why",
        frozen,
        bad,
    )
    assert not after(record(), Stuck("r-1", "why"), MIXED).frozen
    assert not after(record(started_externally=True), CRASHED, MIXED).frozen


def test_bad_deployments_are_sorted_so_that_equal_holds_are_stored_identically():
    names = [f"new{n}" for n in range(1, 10)]
    text = " | ".join(f"good0 > {one}" for one in names)
    assert after(record(), Stuck("r-1", "why"), text).failed_deployment_ids == tuple(names)


@pytest.mark.parametrize("event", [Completed("r-1"), Stuck("r-1", "why"), Orphaned("r-1")])
def test_held_record_ignores_completed_stuck_and_orphaned_events(event):
    last = on_hold(target_versions="new1", edits=("image",))
    assert after(last, event, MIXED) == last


@pytest.mark.parametrize(
    ("last", "keys", "text", "status"),
    [
        (record(), {"succeeded": True}, "new1", SUCCEEDED),
        (record(), {}, "new1", SUPERSEDED),
        (record(), {}, "good0", SUPERSEDED),
        (record(), {"succeeded": True}, MIXED, SUPERSEDED),
        (two(), {"succeeded": True}, "new1 | fix2", SUPERSEDED),
        (record(), {}, "new1 > fix2", SUPERSEDED),
        (record("new1 new1"), {}, MIXED, SUPERSEDED),  # a service has gone
        (record(), {"preempted": True}, MIXED, HELD),
        (record(), {"preempted": True}, "new1", SUPERSEDED),
        (turned(), {"succeeded": True}, "new1", SUPERSEDED),
        (turned(), {}, MIXED, SUPERSEDED),
        (turned(), {}, "new1 > good2", SUPERSEDED),
        (turned(primaries_when_held=("new1",)), {}, "good0", SUPERSEDED),
        (two(status=ROLLING_BACK), {}, "good0 | new1", SUPERSEDED),
    ],
)
def test_orphaned_deployment_is_closed_according_to_the_state_of_its_services(
    last, keys, text, status
):
    assert after(last, Orphaned("r-1", **keys), text).status is status


def test_orphaned_deployment_that_ecs_is_rolling_back_is_superseded():
    assert after(record(), Orphaned("r-1"), "new1 > good0").status is SUPERSEDED


@pytest.mark.parametrize(
    "event", [Stuck("r-1", "why", overdue=True), Orphaned("r-1", needs_new_tasks=True)]
)
def test_a_hold_without_evidence_advises_to_resume(event):
    found = after(record(), event, MIXED)
    assert (found.status, found.suggest_hold_command()) == (HELD, "quorumshift resume")
    assert found.explain_hold_options().startswith("run `quorumshift resume`")


def test_deadline_does_not_hold_a_deployment_that_just_began_rolling_back():
    assert after(turned(), Stuck("r-1", "why", overdue=True), MIXED).status is ROLLING_BACK


@pytest.mark.parametrize(
    ("watch", "of_cluster", "status"),
    [
        (FAILED, True, HELD),
        (FAILED, False, ROLLING_BACK),
        (replace(FAILED, failure=""), True, ROLLING_BACK),
        (replace(FAILED, rollback_is_futile=True), True, ROLLING_BACK),
    ],
)
def test_an_alarm_does_not_bring_a_failing_version_back(watch, of_cluster, status):
    known, event = state(record=record(), watch=watch), replace(CRASHED, of_cluster=of_cluster)
    assert apply_event(known, event, situation(MIXED)).state.record.status is status


@pytest.mark.parametrize(
    ("last", "event", "text", "fails"),
    [
        (record("good1", started_externally=True), CRASHED, "good0 good1:failed > good1", True),
        (
            record("good1", started_externally=True, unguardable_reason="twins"),
            CRASHED,
            "good0 good1 > good1",
            False,
        ),
        (record(started_externally=True), CRASHED, MIXED, False),
        (turned(), Stuck("r-1", "why"), "good2:failed", True),
        (turned(), Stuck("r-1", "why"), MIXED, False),
        (record("good1"), Stuck("r-1", "why"), "good1", False),
    ],
)
def test_failure_of_the_good_version_marks_a_rollback_as_futile(last, event, text, fails):
    watch = outcome(last, event, text).state.watch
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
    found = after(record(lacks_snapshot=before), event, MIXED)
    assert (found.lacks_snapshot, found.skips) == (lacks, ())


# Unlocking, pausing and skipping rules

UNLOCK = Unlock(900.0, 2000.0, {"s0": ()}, "kim")


def test_while_nodes_are_unlocked_only_the_operator_rolls_back():
    def sent(last, event):
        known = apply_event(state(record=last), Unlocked(UNLOCK), situation(MIXED)).state
        return apply_event(known, event, situation(MIXED))

    held = sent(record(), URGENT).state.record
    assert held.status is HELD
    assert held.message.startswith(
        "it crashed. The deployment was not rolled back because kim unlocked s0"
    )
    assert not sent(turned(), Straggling("r-1")).rolls_back
    assert sent(record(), Stopped("r-1")).rolls_back


def test_rollback_cannot_be_paused_and_finished_deployment_cannot_skip_a_rule():
    pause, skip = Paused("r-1", "kim"), Skipping("r-1", Rule.BAKING)
    assert [after(one, pause, MIXED).paused for one in (record(), turned())] == ["kim", ""]
    assert after(record(skips=(Rule.BAKING,)), skip, MIXED).skips == (Rule.BAKING,)
    assert after(on_hold(), skip, MIXED).skips == (Rule.BAKING,)
    assert after(record(status=SUCCEEDED), skip, MIXED).skips == ()


# The end, and afterwards


def test_a_new_version_is_watched_for_half_an_hour():
    found = outcome(record(final=True), Completed("r-1"), "new1 new1:stopping good0:stopping")
    assert found.state.watch == Watch(
        "r-1", 2800.0, irreversible=True, voters=("s0/new1/0",), since=100.0
    )


ON = Watch("r-0", 1001.0, voters=("other",))
OF_RESTART = Watch("r-1", 2800.0, voters=("s0/good1/0",), since=100.0, rollback_is_futile=True)
EXTENDED = Watch("r-1", 2800.0, voters=OF_RESTART.voters)
ENDINGS = {
    "a restart": (record("good1"), None, "good1", OF_RESTART),
    "a rollback": (turned(), None, "good1", OF_RESTART),
    "no task has started": (turned(), ON, "good0", ON),
    "during a watch": (
        record("good1"),
        ON,
        "good1",
        replace(EXTENDED, voters=("s0/good1/0", "other")),
    ),
    "after a watch": (record("good1"), replace(ON, until=1000.0), "good1", OF_RESTART),
    "a restart mends a failure": (record("good1"), replace(ON, failure="x"), "good1", EXTENDED),
    "a rollback does not": (turned(), FAILED, "good1", FAILED),
    "nor the owner's": (record("good1", **RESTORING), FAILED, "good1", FAILED),
    "a fix": (record(), FAILED, "new1", replace(OF_RESTART, voters=("s0/new1/0",))),
}


@pytest.mark.parametrize(("last", "before", "text", "watch"), ENDINGS.values(), ids=ENDINGS)
def test_completion_starts_extends_or_keeps_the_watch(last, before, text, watch):
    known = state(record=last, watch=before)
    assert apply_event(known, Completed("r-1"), situation(text)).state.watch == watch


def test_completed_deployment_of_a_pinned_revision_is_recorded_as_the_pin():
    found = outcome(record("pin1", started_externally=True), Completed("r-1"), "pin1")
    assert found.state.pins == each(target, "pin1")


def test_an_event_without_a_record_changes_nothing():
    assert apply_event(state(), CRASHED, situation("good0")).state == state().with_good_versions(
        situation("good0").services
    )


def test_a_failure_outlasts_the_watch():
    for watch, left in ((FAILED, FAILED), (Watch("r-1", 2000.0), None)):
        assert apply_event(state(watch=watch), WatchEnded(), situation("good0")).state.watch == left


@pytest.mark.parametrize(
    ("last", "text", "steady", "good"),
    [
        (None, "copy1", False, "copy1"),
        (None, "new1", True, "good0"),
        (record(), "copy1", True, "good0"),
        (on_hold(), "new1", True, "new1"),
        (on_hold(), "new1", False, "good0"),
        (on_hold(), "fix2", True, "good0"),
        (on_hold(), MIXED, True, "good0"),
    ],
)
def test_at_rest_a_held_version_that_runs_steadily_everywhere_becomes_good(
    last, text, steady, good
):
    event = AtRest(facts(), steady=True) if steady else AtRest(facts())
    assert apply_event(state(record=last), event, situation(text)).state.good == each(version, good)


def test_watch_detects_a_failed_task_while_no_deployment_runs():
    known = state(watch=Watch("r-1", 2000.0, voters=("s0/good0/1",)))
    found = apply_event(known, AtRest(facts()), situation("good0 good0:failed"))
    assert found.state.watch.failure == "a task in s0 stopped: it exited"
