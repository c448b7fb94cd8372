"""Tests the record that a request creates, and when a request is refused.

An *own* request asks quorumshift to deploy. A *follow* request tracks an external deployment, here
while the ``5xx`` alarm is firing. It comes from the reconciler, or with ``automatic=False`` from an
operator who resumes. A record *restores* if it undoes an unfinished deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. ``known`` is the guard's stored state.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.record import RecordStatus, derive_record_id
from tests.guard.sample_requests import ARN, MIXED, begun, followed, held, requested
from tests.guard.sample_states import FAILED, state
from tests.guard.situations import each, record, situation, target, version

ASKS = ("before-traffic",)


def test_initial_record_stores_the_good_version_and_the_requests_metadata():
    due = {"task": ReplacementReason.DRAINING}
    event = requested(approval=ASKS, irreversible=True)
    event = replace(
        event, irreversible=True, unguardable_reason="why", due=due, firing_alarms=("5xx",)
    )
    known = state("good1", "older0", record=record(status=RecordStatus.SUCCEEDED))
    mark = build_metadata(ARN, "arn/app:2", "arn/app:1", irreversible=True, approve=ASKS)
    expected = record(
        "",
        "good1",
        id=derive_record_id(ARN),
        metadata=replace(mark, previous_digest="sha256:good"),
        due=due,
    )
    expected = replace(expected, unguardable_reason="why", irreversible=True, after="r-1")
    assert begun(event, "good1", known) == expected
    plain = begun(requested())
    assert (plain.metadata.irreversible, plain.unguardable_reason, plain.after) == (False, "", "")


@pytest.mark.parametrize(
    ("keys", "flags"),
    [
        ({}, "irreversible"),
        ({"override_freeze": "a hotfix"}, "irreversible ignores_freeze"),
        ({"as_served": True}, ""),
        ({"task_definition": "previous"}, "ignores_freeze"),
        ({"ignore_alarms": True}, "ignores_alarms_and_freeze ignores_freeze"),
    ],
)
def test_rollback_request_is_never_marked_irreversible(keys, flags):
    found = begun(requested(irreversible=True, **keys))
    names = ("irreversible", "ignores_alarms_and_freeze", "ignores_freeze")
    assert {name: getattr(found, name) for name in names} == {n: n in flags.split() for n in names}


def test_follow_and_restart_requests_record_the_first_services_current_revision():
    """Revision 1 is the ``good`` version, and revision 2 is ``new``."""

    def marked(event, text):
        return begun(event, text, state("good0 good0")).metadata.revision

    assert marked(followed("fix"), "good0 > new1 | good0 > fix2") == 2
    assert marked(requested("fix", restart="s1"), "good0 | copy1") == 1
    assert begun(requested(restart="s0")).restarted_service == "s0"
    assert begun(requested()).restarted_service == ""


def test_own_request_clears_the_pins_but_follow_request_keeps_them():
    known = state("pin1", pins="pin1")
    assert apply_event(known, requested(), situation("pin1")).state.pins == {}
    assert apply_event(known, followed("pin"), situation("pin1 > pin2")).state.pins == known.pins


@pytest.mark.parametrize(
    ("known", "event", "text", "why"),
    [
        (state(record=record()), followed(), MIXED, "deployment r-1 is in progress"),
        (state(), requested(), "good0 | good0 > new1 | good0 > new1", "deploying s1 and s2"),
        (state(), requested(when_busy="replace"), MIXED, ""),
        (held(), requested(), MIXED, ""),
        (held(), requested(restart="s0"), MIXED, "ECS is already deploying s0"),
        (held(), requested(), "good0 new1 > fix2", "ECS is already deploying s0"),
        (held(), requested(as_served=True), MIXED, ""),
        (held(converted="s0"), requested(), MIXED, ""),
        (
            held(converted="s0"),
            requested(as_served=True),
            MIXED,
            "Next: this upgrade cannot be rolled back",
        ),
        (held(converted="s0"), requested(task_definition="previous"), MIXED, "volume used by s0"),
        (held(converted="s0"), requested(as_served=True), "fix2", ""),
    ],
)
def test_request_is_refused_during_another_deployment_or_if_rollback_is_impossible(
    known, event, text, why
):
    found = apply_event(known, event, situation(text))
    assert why in found.refusal
    assert (
        bool(found.refusal)
        == bool(why)
        != (getattr(found.state.record, "id", "") == derive_record_id(ARN))
    )


def test_a_refusal_names_the_services_in_order():
    at = situation("good0 > new1 | good0 > new1")
    found = apply_event(state(), requested(), replace(at, services=at.services[::-1]))
    assert "s0 and s1" in found.refusal


def test_follow_request_targets_only_the_changed_services():
    found = begun(followed(approval=ASKS), f"good0 | {MIXED}", state("good0 good0"))
    assert (found.targets, found.target_versions) == (
        each(target, "- new1"),
        each(version, "- new1"),
    )
    assert (found.status, found.started_externally) == (RecordStatus.RUNNING, True)
    assert (found.restores, found.metadata.approve, found.ignored_alarms_and_tasks) == (
        False,
        ASKS,
        (),
    )
    assert begun(requested(when_busy="replace"), MIXED).targets == {}


@pytest.mark.parametrize(
    ("known", "text", "more"),
    [
        (held(), "good0 new1 > good2", {}),
        (held(), "good0 > good2", {}),
        (state(), "good0 new1 > good2", {}),
        (state(), "good0 copy1 > good2", {"given_up": ["copy1"]}),
        (state(), "good2", {"revision": "new"}),  # ECS is done with its rollback already
    ],
)
def test_external_rollback_needs_no_approval_or_snapshot_and_is_not_irreversible(known, text, more):
    event = {"irreversible": True, "lacks_snapshot": "no leader"}
    keys = {"approval": ASKS, "irreversible": True, "event": event}
    found = begun(followed(more.pop("revision", "good"), **keys), text, known, **more)
    assert (found.restores, found.status) == (True, RecordStatus.RUNNING)
    assert not any(
        (
            found.lacks_snapshot,
            found.irreversible,
            found.metadata.irreversible,
            found.metadata.approve,
        )
    )


@pytest.mark.parametrize(
    ("known", "text"),
    [
        (state(), "good0 > good2"),  # it is only deployed again
        (state(), "new1:failed good0 > good2"),
        (held(failed_deployment_ids=()), "good0 > good2"),
        (held(), MIXED),  # it has no target
        (held(), "good0 new1 > fix2"),
        (state(), "good0 moved1 > good2"),  # its tag has moved
        (held(target_versions="moved1"), "good0 > good2"),
        (state(), "good0 new1 > good2 | good0 > fix2"),
        (replace(held(), pins=each(target, "pin1")), "new1 > pin2 | good0 > good2"),
    ],
)
def test_external_deployment_that_undoes_no_unfinished_change_is_not_a_rollback(known, text):
    revision = text.partition("|")[0].split()[-1][:-1]
    found = begun(followed(revision), text, known)
    assert not found.restores


def test_own_request_starts_as_an_ordinary_running_deployment():
    found = begun(requested("fix"), "good0")
    assert (found.ignores_alarms_and_freeze, found.status) == (False, RecordStatus.RUNNING)


def test_deployment_replaced_before_its_execution_starts_is_superseded():
    found = begun(followed("new"), "good0 > fix2")
    assert (found.status, found.message) == (RecordStatus.SUPERSEDED, "a later deployment")
    unpinning = begun(followed("good"), "pin1 > pin2 | good0", state("pin1 good0", pins="pin1"))
    assert unpinning.status is RecordStatus.RUNNING
    unpinning = begun(followed("fix"), "pin1 > pin2 | good0", state("pin1 good0", pins="pin1"))
    assert unpinning.status is RecordStatus.RUNNING


def test_a_downgrade_is_a_deployment_like_any_other():
    event, text = followed("older", event={"irreversible": True}), "good1 > older2"
    assert begun(event, text, state("good1", "older0")) == begun(event, text, state("good1"))


def test_the_request_may_skip_the_bake_also_after_a_hold():
    assert begun(requested(skip_bake=True)).skips == (Rule.BAKING,)
    assert begun(requested(skip_bake=True), MIXED, held()).skips == (Rule.BAKING,)


@pytest.mark.parametrize(
    ("primary", "restores"), [("good0", True), ("good2", True), ("good3", False)]
)
def test_after_a_failed_restart_the_next_forced_deployment_is_its_fix(primary, restores):
    known = held("good1", ended_by=EndedBy.CHECK, rollback_deployments="good2")
    assert begun(followed("good"), f"good0 good1 > {primary}", known).restores is restores


@pytest.mark.parametrize(
    ("known", "text", "excused"),
    [
        (held(), "good0 new1 > fix2", True),
        (held(failed_deployment_ids=(), ended_by=EndedBy.CHECK), "good0 new1 > fix2", True),
        (
            held(failed_deployment_ids=(), ignored_alarms_and_tasks=("4xx",)),
            "good0 new1 > fix2",
            True,
        ),
        (held(failed_deployment_ids=()), "good0 new1 > fix2", False),
        (held(frozen=True), "good0 new1 > fix2", False),
        (held(status=RecordStatus.ROLLED_BACK), "good0 > fix2", False),
        (state(watch=FAILED), "good0 > fix2", True),
        (state("good1"), "good1 > good2", False),
    ],
)
def test_a_fix_is_not_blamed_for_the_alarms_of_its_predecessor(known, text, excused):
    found = begun(followed(text.split()[-1][:-1]), text, known)
    assert found.ignored_alarms_and_tasks == ("5xx",) * excused


def test_tasks_are_marked_unproven_after_a_failed_watch():
    failed = replace(FAILED, since=50.0)
    assert begun(requested(), known=state(watch=failed)).unproven_since == 50.0
    assert begun(requested(), known=state(watch=replace(failed, failure=""))).unproven_since is None


def test_automatic_follow_request_keeps_a_failed_deployment_marked_as_failed():
    last = {
        "failed_deployment_ids": ("new1", "new2"),
        "rollback_deployments": "- good0",
        "converted": "s0",
        "leftover_deployment_ids": ("older0",),
    }
    known = replace(held("new1 new2", **last), good=each(version, "good0 good0"))
    found = begun(followed("new"), "good0 new1 new1:failed > new1 | new2", known)
    assert (found.failed_deployment_ids, found.targets) == (("new1",), each(target, "- new2"))
    assert (found.resumed, found.ignored_alarms_and_tasks, found.leftover_deployment_ids) == (
        False,
        ("5xx",),
        ("new1", "new2"),
    )
    assert (found.rollback_deployments, found.converted) == (each(target, "- good0"), "s0")
    assert found.target_versions == each(version, "new1 new2")


@pytest.mark.parametrize(("bad", "excused"), [(("new1",), True), ((), False)])
def test_fix_of_a_failed_deployment_ignores_earlier_task_failures_in_other_services(bad, excused):
    known = replace(held("new1 new2", failed_deployment_ids=bad), good=each(version, "good0 good0"))
    found = begun(followed("fix"), "good0 > fix3 | new2 new2:failed", known)
    assert ("s1/new2/1" in found.ignored_alarms_and_tasks) is excused


def test_operator_request_clears_the_failed_deployments_of_a_hold():
    text = "good0 new1 new1:failed > new1"
    found = begun(followed(automatic=False), text, held())
    assert (found.failed_deployment_ids, found.targets, found.resumed) == (
        (),
        each(target, "new1"),
        True,
    )
    assert found.ignored_alarms_and_tasks == ("5xx", "s0/new1/2")
    found = begun(requested("fix"), text, held())
    assert (found.failed_deployment_ids, found.resumed, found.ignored_alarms_and_tasks) == (
        (),
        True,
        (),
    )


def test_converted_volume_is_not_inherited_once_ecs_runs_the_good_version():
    assert not begun(requested(), "good0", held(converted="s0", primaries_when_held=())).converted


def test_a_skipped_rule_stays_skipped_only_if_the_operator_resumes_that_deployment():
    known = held(skips=(Rule.BAKING,))
    assert begun(followed(automatic=False), MIXED, known).skips == (Rule.BAKING,)
    assert begun(followed(), MIXED, known).skips == begun(requested(), MIXED, known).skips == ()


def test_an_alarm_counts_unless_it_fired_before_ecs_began_to_deploy():
    since = {"firing_since": {"old": 99.0, "new": 100.0, "later": 150.0}}
    assert begun(followed("fix", event=since), "good0 new1 > fix2").ignored_alarms_and_tasks == (
        "old",
    )
    assert (
        begun(
            followed("fix", event=since), "good0 new1 > fix2", held(failed_deployment_ids=())
        ).ignored_alarms_and_tasks
        == ()
    )
    assert begun(requested(event=since, when_busy="replace"), MIXED).ignored_alarms_and_tasks == ()
    assert (
        begun(followed("good", event={"firing_since": {"old": 0.0}})).ignored_alarms_and_tasks == ()
    )
