"""Tests the record that a request creates, and when a request is refused.

An *own* request asks quorumshift to deploy. A *follow* request tracks an external deployment, here
while the ``5xx`` alarm is firing. It comes from the reconciler, or with ``automatic=False`` from an
operator who resumes. A record *reverts* if it undoes an unfinished deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. ``known`` is the guard's stored state.

``as_served`` and ``task_definition="previous"`` request a rollback, and ``when_busy="replace"``
replaces a running deployment. ``good`` is revision ``arn/app:1``, and ``new`` is ``arn/app:2``.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.change.sample_requests import (
    ARN,
    MIXED,
    begin_deployment,
    build_follow_request,
    build_held_state,
    build_own_request,
)
from guard_tests.decisions.change.sample_states import FAILED_WATCH, build_guard_state
from guard_tests.situations import (
    build_record,
    build_transition_context,
    per_service,
    target,
    version,
)
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.record import RecordStatus, derive_record_id

APPROVALS = ("before-traffic",)


def test_initial_record_stores_the_good_version_and_the_requests_metadata():
    due = {"task": ReplacementReason.DRAINING}
    event = build_own_request(approval=APPROVALS, irreversible=True)
    event = replace(
        event, irreversible=True, unguardable_reason="why", due=due, firing_alarms=("5xx",)
    )
    known = build_guard_state("good1", "older0", record=build_record(status=RecordStatus.SUCCEEDED))
    mark = build_metadata(ARN, "arn/app:2", "arn/app:1", irreversible=True, approve=APPROVALS)
    expected = build_record(
        "",
        "good1",
        id=derive_record_id(ARN),
        metadata=replace(mark, previous_digest="sha256:good"),
        due=due,
    )
    expected = replace(expected, unguardable_reason="why", irreversible=True, after="r-1")
    assert begin_deployment(event, "good1", known) == expected
    plain = begin_deployment(build_own_request())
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
    found = begin_deployment(build_own_request(irreversible=True, **keys))
    names = ("irreversible", "ignores_alarms_and_freeze", "ignores_freeze")
    assert {name: getattr(found, name) for name in names} == {n: n in flags.split() for n in names}


def test_follow_and_restart_requests_record_the_first_services_current_revision():
    """Revision 1 is the ``good`` version, and revision 2 is ``new``."""

    def marked(event, text):
        return begin_deployment(event, text, build_guard_state("good0 good0")).metadata.revision

    assert marked(build_follow_request("fix"), "good0 > new1 | good0 > fix2") == 2
    assert marked(build_own_request("fix", restart="s1"), "good0 | copy1") == 1
    assert begin_deployment(build_own_request(restart="s0")).restarted_service == "s0"
    assert begin_deployment(build_own_request()).restarted_service == ""


def test_own_request_clears_the_pins_but_follow_request_keeps_them():
    known = build_guard_state("pin1", pins="pin1")
    assert (
        apply_event(known, build_own_request(), build_transition_context("pin1")).state.pins == {}
    )
    assert (
        apply_event(
            known, build_follow_request("pin"), build_transition_context("pin1 > pin2")
        ).state.pins
        == known.pins
    )


@pytest.mark.parametrize(
    ("known", "event", "text", "why"),
    [
        pytest.param(
            build_guard_state(record=build_record()),
            build_follow_request(),
            MIXED,
            "deployment r-1 is in progress",
            id="our own deployment is running",
        ),
        pytest.param(
            build_guard_state(record=build_record(started_externally=True)),
            build_own_request(),
            MIXED,
            "deployment r-1 is in progress (started outside quorumshift).",
            id="an external deployment is running",
        ),
        pytest.param(
            build_guard_state(),
            build_own_request(),
            "good0 | good0 > new1 | good0 > new1",
            "deploying s1 and s2",
            id="ECS is deploying two services",
        ),
        pytest.param(
            build_guard_state(),
            build_own_request(when_busy="replace"),
            MIXED,
            "",
            id="the request replaces ECS's deployment",
        ),
        pytest.param(
            build_held_state(), build_own_request(), MIXED, "", id="a new deployment during a hold"
        ),
        pytest.param(
            build_held_state(),
            build_own_request(restart="s0"),
            MIXED,
            "ECS is already deploying s0",
            id="a restart during a hold",
        ),
        pytest.param(
            build_held_state(),
            build_own_request(),
            "good0 new1 > fix2",
            "ECS is already deploying s0",
            id="ECS is deploying a fix during a hold",
        ),
        pytest.param(
            build_held_state(),
            build_own_request(as_served=True),
            MIXED,
            "",
            id="a return to the serving version during a hold",
        ),
        pytest.param(
            build_held_state(converted="s0"),
            build_own_request(),
            MIXED,
            "",
            id="a new deployment after a volume was converted",
        ),
        pytest.param(
            build_held_state(converted="s0"),
            build_own_request(as_served=True),
            MIXED,
            "Next: this upgrade cannot be rolled back",
            id="a return to the serving version after a volume was converted",
        ),
        pytest.param(
            build_held_state(converted="s0"),
            build_own_request(task_definition="previous"),
            MIXED,
            "volume used by s0",
            id="the previous revision after a volume was converted",
        ),
        pytest.param(
            build_held_state(converted="s0"),
            build_own_request(as_served=True),
            "fix2",
            "",
            id="a fix is serving after a volume was converted",
        ),
    ],
)
def test_request_is_refused_during_another_deployment_or_if_rollback_is_impossible(
    known, event, text, why
):
    found = apply_event(known, event, build_transition_context(text))
    assert why in found.refusal
    assert (
        bool(found.refusal)
        == bool(why)
        != (getattr(found.state.record, "id", "") == derive_record_id(ARN))
    )


def test_a_refusal_names_the_services_in_order():
    at = build_transition_context("good0 > new1 | good0 > new1")
    found = apply_event(
        build_guard_state(), build_own_request(), replace(at, services=at.services[::-1])
    )
    assert "s0 and s1" in found.refusal


def test_follow_request_targets_only_the_changed_services():
    found = begin_deployment(
        build_follow_request(approval=APPROVALS),
        f"good0 | {MIXED}",
        build_guard_state("good0 good0"),
    )
    assert (found.targets, found.target_versions) == (
        per_service(target, "- new1"),
        per_service(version, "- new1"),
    )
    assert (found.status, found.started_externally) == (RecordStatus.RUNNING, True)
    assert (found.reverts, found.metadata.approve, found.ignored_alarms_and_tasks) == (
        False,
        APPROVALS,
        (),
    )
    assert begin_deployment(build_own_request(when_busy="replace"), MIXED).targets == {}


@pytest.mark.parametrize(
    ("known", "text", "more"),
    [
        pytest.param(
            build_held_state(), "good0 new1 > good2", {}, id="held with a new task running"
        ),
        pytest.param(build_held_state(), "good0 > good2", {}, id="held before any new task ran"),
        pytest.param(
            build_guard_state(), "good0 new1 > good2", {}, id="an unfinished change has no record"
        ),
        pytest.param(
            build_guard_state(),
            "good0 copy1 > good2",
            {"given_up": ["copy1"]},
            id="ECS gave up on an identical revision",
        ),
        pytest.param(
            build_guard_state(),
            "good2",
            {"revision": "new"},
            id="ECS has already finished its rollback",
        ),
    ],
)
def test_external_rollback_needs_no_approval_or_snapshot_and_is_not_irreversible(known, text, more):
    event = {"irreversible": True, "lacks_snapshot": "no leader"}
    keys = {"approval": APPROVALS, "irreversible": True, "event": event}
    found = begin_deployment(
        build_follow_request(more.pop("revision", "good"), **keys), text, known, **more
    )
    assert (found.reverts, found.status) == (True, RecordStatus.RUNNING)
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
        pytest.param(
            build_guard_state(), "good0 > good2", id="the good version is only deployed again"
        ),
        pytest.param(
            build_guard_state(), "new1:failed good0 > good2", id="the only new task has failed"
        ),
        pytest.param(
            build_held_state(failed_deployment_ids=()),
            "good0 > good2",
            id="the held version had not failed",
        ),
        pytest.param(build_held_state(), MIXED, id="there is no target"),
        pytest.param(build_held_state(), "good0 new1 > fix2", id="a fix during a hold"),
        pytest.param(build_guard_state(), "good0 moved1 > good2", id="the good tag has moved"),
        pytest.param(
            build_held_state(target_versions="moved1"),
            "good0 > good2",
            id="the held version has the good version's tag",
        ),
        pytest.param(
            build_guard_state(),
            "good0 new1 > good2 | good0 > fix2",
            id="another service gets a fix",
        ),
        pytest.param(
            replace(build_held_state(), pins=per_service(target, "pin1")),
            "new1 > pin2 | good0 > good2",
            id="the pinned revision is deployed again",
        ),
    ],
)
def test_external_deployment_that_undoes_no_unfinished_change_is_not_a_rollback(known, text):
    revision = text.partition("|")[0].split()[-1][:-1]
    found = begin_deployment(build_follow_request(revision), text, known)
    assert not found.reverts


def test_own_request_starts_as_an_ordinary_running_deployment():
    found = begin_deployment(build_own_request("fix"), "good0")
    assert (found.ignores_alarms_and_freeze, found.status) == (False, RecordStatus.RUNNING)


def test_deployment_replaced_before_its_execution_starts_is_superseded():
    found = begin_deployment(build_follow_request("new"), "good0 > fix2")
    assert (found.status, found.message) == (RecordStatus.SUPERSEDED, "a later deployment")
    unpinning = begin_deployment(
        build_follow_request("good"),
        "pin1 > pin2 | good0",
        build_guard_state("pin1 good0", pins="pin1"),
    )
    assert unpinning.status is RecordStatus.RUNNING
    unpinning = begin_deployment(
        build_follow_request("fix"),
        "pin1 > pin2 | good0",
        build_guard_state("pin1 good0", pins="pin1"),
    )
    assert unpinning.status is RecordStatus.RUNNING


def test_a_downgrade_is_a_deployment_like_any_other():
    event, text = build_follow_request("older", event={"irreversible": True}), "good1 > older2"
    assert begin_deployment(event, text, build_guard_state("good1", "older0")) == begin_deployment(
        event, text, build_guard_state("good1")
    )


def test_the_request_may_skip_the_bake_also_after_a_hold():
    assert begin_deployment(build_own_request(skip_bake=True)).skips == (Rule.BAKING,)
    assert begin_deployment(build_own_request(skip_bake=True), MIXED, build_held_state()).skips == (
        Rule.BAKING,
    )


@pytest.mark.parametrize(
    ("primary", "reverts"),
    [
        pytest.param("good0", True, id="the original deployment"),
        pytest.param("good2", True, id="the recorded rollback"),
        pytest.param("good3", False, id="a later forced deployment"),
    ],
)
def test_after_a_failed_restart_the_next_forced_deployment_is_its_fix(primary, reverts):
    known = build_held_state("good1", ended_by=EndedBy.CHECK, rollback_deployments="good2")
    assert (
        begin_deployment(build_follow_request("good"), f"good0 good1 > {primary}", known).reverts
        is reverts
    )


@pytest.mark.parametrize(
    ("known", "text", "excused"),
    [
        pytest.param(
            build_held_state(), "good0 new1 > fix2", True, id="held with a failed deployment"
        ),
        pytest.param(
            build_held_state(failed_deployment_ids=(), ended_by=EndedBy.CHECK),
            "good0 new1 > fix2",
            True,
            id="held by a check",
        ),
        pytest.param(
            build_held_state(failed_deployment_ids=(), ignored_alarms_and_tasks=("4xx",)),
            "good0 new1 > fix2",
            True,
            id="held with alarms already ignored",
        ),
        pytest.param(
            build_held_state(failed_deployment_ids=()),
            "good0 new1 > fix2",
            False,
            id="held without a failure",
        ),
        pytest.param(
            build_held_state(frozen=True), "good0 new1 > fix2", False, id="held by a freeze"
        ),
        pytest.param(
            build_held_state(status=RecordStatus.ROLLED_BACK),
            "good0 > fix2",
            False,
            id="already rolled back",
        ),
        pytest.param(
            build_guard_state(watch=FAILED_WATCH),
            "good0 > fix2",
            True,
            id="a failure after the last deployment",
        ),
        pytest.param(
            build_guard_state("good1"), "good1 > good2", False, id="a restart of a healthy cluster"
        ),
    ],
)
def test_a_fix_is_not_blamed_for_the_alarms_of_its_predecessor(known, text, excused):
    found = begin_deployment(build_follow_request(text.split()[-1][:-1]), text, known)
    assert found.ignored_alarms_and_tasks == ("5xx",) * excused


def test_tasks_are_marked_unproven_after_a_failed_watch():
    failed = replace(FAILED_WATCH, tasks_created_since=50.0)
    assert (
        begin_deployment(build_own_request(), known=build_guard_state(watch=failed)).unproven_since
        == 50.0
    )
    assert (
        begin_deployment(
            build_own_request(), known=build_guard_state(watch=replace(failed, failure=""))
        ).unproven_since
        is None
    )


def test_automatic_follow_request_keeps_a_failed_deployment_marked_as_failed():
    last = {
        "failed_deployment_ids": ("new1", "new2"),
        "rollback_deployments": "- good0",
        "converted": "s0",
        "leftover_deployment_ids": ("older0",),
    }
    known = replace(build_held_state("new1 new2", **last), good=per_service(version, "good0 good0"))
    found = begin_deployment(
        build_follow_request("new"), "good0 new1 new1:failed > new1 | new2", known
    )
    assert (found.failed_deployment_ids, found.targets) == (
        ("new1",),
        per_service(target, "- new2"),
    )
    assert (found.resumed, found.ignored_alarms_and_tasks, found.leftover_deployment_ids) == (
        False,
        ("5xx",),
        ("new1", "new2"),
    )
    assert (found.rollback_deployments, found.converted) == (per_service(target, "- good0"), "s0")
    assert found.target_versions == per_service(version, "new1 new2")


@pytest.mark.parametrize(("bad", "excused"), [(("new1",), True), ((), False)])
def test_fix_of_a_failed_deployment_ignores_earlier_task_failures_in_other_services(bad, excused):
    known = replace(
        build_held_state("new1 new2", failed_deployment_ids=bad),
        good=per_service(version, "good0 good0"),
    )
    found = begin_deployment(build_follow_request("fix"), "good0 > fix3 | new2 new2:failed", known)
    assert ("s1/new2/1" in found.ignored_alarms_and_tasks) is excused


def test_operator_request_clears_the_failed_deployments_of_a_hold():
    text = "good0 new1 new1:failed > new1"
    found = begin_deployment(build_follow_request(automatic=False), text, build_held_state())
    assert (found.failed_deployment_ids, found.targets, found.resumed) == (
        (),
        per_service(target, "new1"),
        True,
    )
    assert found.ignored_alarms_and_tasks == ("5xx", "s0/new1/2")
    found = begin_deployment(build_own_request("fix"), text, build_held_state())
    assert (found.failed_deployment_ids, found.resumed, found.ignored_alarms_and_tasks) == (
        (),
        True,
        (),
    )


def test_converted_volume_is_not_inherited_once_ecs_runs_the_good_version():
    assert not begin_deployment(
        build_own_request(), "good0", build_held_state(converted="s0", primaries_when_held=())
    ).converted


def test_a_skipped_rule_stays_skipped_only_if_the_operator_resumes_that_deployment():
    known = build_held_state(skips=(Rule.BAKING,))
    assert begin_deployment(build_follow_request(automatic=False), MIXED, known).skips == (
        Rule.BAKING,
    )
    assert (
        begin_deployment(build_follow_request(), MIXED, known).skips
        == begin_deployment(build_own_request(), MIXED, known).skips
        == ()
    )


def test_an_alarm_counts_unless_it_fired_before_ecs_began_to_deploy():
    """ECS created ``new1`` at second 100."""
    since = {"firing_since": {"old": 99.0, "new": 100.0, "later": 150.0}}
    assert begin_deployment(
        build_follow_request("fix", event=since), "good0 new1 > fix2"
    ).ignored_alarms_and_tasks == ("old",)
    assert (
        begin_deployment(
            build_follow_request("fix", event=since),
            "good0 new1 > fix2",
            build_held_state(failed_deployment_ids=()),
        ).ignored_alarms_and_tasks
        == ()
    )
    assert (
        begin_deployment(
            build_own_request(event=since, when_busy="replace"), MIXED
        ).ignored_alarms_and_tasks
        == ()
    )
    assert (
        begin_deployment(
            build_follow_request("good", event={"firing_since": {"old": 0.0}})
        ).ignored_alarms_and_tasks
        == ()
    )
