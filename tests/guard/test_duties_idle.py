"""Tests the reconciler's housekeeping duties, and which executions it starts.

A *watch* monitors the nodes after a deployment. A node is *due* if AWS plans to stop it.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan, DueVoter
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.guard.decisions.duties import reconciler
from quorumshift.guard.model.actions import (
    Append,
    Bootstrap,
    ClaimTurn,
    FinishReplacement,
    ForgetBootstrap,
    Machine,
    StartExecution,
)
from quorumshift.guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift.guard.model.journals import Identity, Journal, ReportedHealth
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import UnlockChanged
from quorumshift.guard.model.record import RecordStatus
from quorumshift.guard.model.state import GuardState, Watch
from tests.guard import observations
from tests.guard.contexts import (
    ALL_NEW,
    DEPLOYING,
    ENDED,
    HEALTHY,
    HELD,
    IDENTITY,
    MISSING,
    NO_QUORUM,
    OLD,
    ONE_NEW,
    OUTAGE,
    RUNNING,
    RUNS,
    UNLOCK,
    changed,
    observed,
    reconciling,
    rows,
    with_state,
)
from tests.guard.observations import DOWN
from tests.guard.situations import record

SCHEDULED = {"is_scheduled": True}


def test_dead_voters_are_removed_without_dynamodb_if_the_server_promotes_automatically():
    known = reconciling(settings={"promotes_automatically": True})
    assert reconciler.remove_dead_voters(known) == DutyResult(
        known, steps_without_table=(StepKind.REMOVE,)
    )
    assert reconciler.remove_dead_voters(reconciling()) is None


@rows(
    "invocation, result, then",
    {
        "an event ends": ({}, ("followed",), LoopControl.RETURN),
        "the schedule goes on": (SCHEDULED, (), LoopControl.NEXT_DUTY),
    },
)
def test_steps_are_left_to_an_execution_but_an_unlock_is_reported(invocation, result, then):
    unlocked = with_state(DEPLOYING, unlock=UNLOCK)
    known = reconciling(unlocked, running_deploy=RUNS, invocation=invocation)
    after = changed(known, notes={"is_followed": True, "allowed_steps": (), "done": result})
    message = UnlockChanged(UNLOCK, is_on=True, once="unlocked-2000-s0")
    assert reconciler.defer_to_execution(known) == DutyResult(after, [message], then=then)


def test_reconciler_continues_if_no_execution_is_running_and_does_not_cache_the_lookup():
    assert reconciler.defer_to_execution(reconciling()) == DutyResult(reconciling())
    orphan = reconciling(DEPLOYING)
    assert reconciler.defer_to_execution(changed(orphan, running_deploy=ENDED)) == DutyResult(
        orphan
    )


MANY = reconciling(settings={"service_count": 10})


def test_reconciler_that_claims_an_event_burst_waits_once_and_the_others_return():
    claim = ClaimTurn(at=1003, after=1000.2, may_fail=True)
    assert reconciler.share_observation(MANY) == DutyResult(
        MANY, [claim], then=LoopControl.SAME_DUTY
    )
    plan = reconciler.share_observation(changed(MANY, notes={"has_turn": True}))
    assert (plan.sleep, plan.then) == (3, LoopControl.NEXT_ROUND)
    assert reconciler.share_observation(plan.context.next_round()) is None
    assert (
        reconciler.share_observation(changed(MANY, notes={"has_turn": False})).then
        is LoopControl.RETURN
    )


def test_small_clusters_and_maintenance_checks_do_not_claim_event_bursts():
    assert reconciler.share_observation(reconciling(settings={"service_count": 5})) is None
    assert (
        reconciler.share_observation(changed(MANY, invocation={"checks_maintenance": True})) is None
    )


BOOTSTRAPS = reconciling(settings={"bootstraps": True})


def test_the_cluster_is_bootstrapped_only_if_that_is_configured():
    assert reconciler.bootstrap(BOOTSTRAPS).actions == [Bootstrap()]
    assert reconciler.bootstrap(reconciling()) is None


def test_lost_members_are_looked_for_in_a_bootstrapped_cluster_with_all_its_services():
    assert reconciler.report_lost_members(BOOTSTRAPS).actions == [
        Bootstrap(HEALTHY.analysis.observation)
    ]
    assert reconciler.report_lost_members(reconciling()) is None
    assert (
        reconciler.report_lost_members(changed(BOOTSTRAPS, notes={"no_cluster_reason": "none"}))
        is None
    )
    assert reconciler.report_lost_members(changed(BOOTSTRAPS, observation=MISSING)) is None


@rows(
    "text, bootstraps, more",
    {
        "no task is left": ("> good0", True, [ForgetBootstrap()]),
        "a task still runs": ("good0", True, []),
        "no bootstrap": ("> good0", False, []),
    },
)
def test_a_cluster_that_is_scaled_to_zero_is_forgotten(text, bootstraps, more):
    known = reconciling(observed(text, desired=0), settings={"bootstraps": bootstraps})
    assert reconciler.forget_emptied_cluster(known) is None
    known = changed(known, settings={"may_scale_to_zero": True})
    actions = [Append(Journal.EMPTIED, 1000), Append(Journal.IDENTITY, Identity()), *more]
    after = changed(known, notes={"done": ("scaled to zero",)})
    assert reconciler.forget_emptied_cluster(known) == DutyResult(
        after, actions, then=LoopControl.RETURN
    )


def test_cluster_identity_is_reset_if_an_older_cli_accepted_the_new_cluster():
    known = reconciling(identity=Identity(members=("other",)), older_acceptance=True)
    forget = Append(Journal.IDENTITY, Identity())
    assert reconciler.apply_legacy_acceptance(known) == DutyResult(
        known.without_inputs(LoopContext.observation), [forget]
    )
    assert reconciler.apply_legacy_acceptance(changed(known, older_acceptance=False)) is None
    assert reconciler.apply_legacy_acceptance(reconciling(identity=None)) is None


NEW_TASKS = ("s0/new1/0", "s1/new1/0", "s2/new1/0")
STEADY = reconciling(
    observed(ALL_NEW, HELD), invocation=SCHEDULED, reported_health=ReportedHealth(NEW_TASKS)
)


@rows(
    "known, good",
    {
        "steady": (STEADY, "new1"),
        "an event": (changed(STEADY, invocation={"is_scheduled": False}), "good0"),
        "the first run": (changed(STEADY, reported_health=None), "good0"),
        "other tasks": (changed(STEADY, reported_health=ReportedHealth(NEW_TASKS[:2])), "good0"),
        "one stays down": (
            changed(
                STEADY,
                observation=observed(ALL_NEW, HELD, n2=DOWN),
                reported_health=ReportedHealth(NEW_TASKS[:2]),
            ),
            "good0",
        ),
        "no deployment": (reconciling(invocation=SCHEDULED), "good0"),
        "no hold": (reconciling(DEPLOYING, invocation=SCHEDULED), "good0"),
    },
)
def test_a_held_version_is_saved_as_good_after_two_healthy_runs(known, good):
    after = reconciler.update_state(known).context
    assert after.state.good["s0"].deployment == good
    assert reconciler.save_state(after) == DutyResult(
        after, change=Save(after.state, over=known.stored)
    )


def test_the_state_stays_while_a_service_is_missing():
    assert reconciler.update_state(reconciling(MISSING)) is None
    assert reconciler.save_state(reconciling(MISSING)) is None


DRAINED = reconciling(
    observed(ONE_NEW, HELD), settings={"requests": {StepKind.DONE}}, done_after=None
)


def test_done_request_is_sent_before_it_is_recorded():
    request, note = reconciler.undo_drain(DRAINED).actions
    assert (request.step.kind, note) == (StepKind.DONE, Append(Journal.DONE, "r-1 held"))


@rows(
    "changes",
    {
        "no deployment": {"stored": GuardState()},
        "finished": {"stored": GuardState(record(status=RecordStatus.SUCCEEDED))},
        "followed": {"notes": {"is_followed": True}},
        "no such request": {"settings": {"requests": ()}},
        "no node answers": {"observation": observed(n0=DOWN, n1=DOWN, n2=DOWN)},
        "sent before": {"done_after": "r-1 held"},
    },
)
def test_done_request_is_not_sent_if_unnecessary_or_impossible(changes):
    assert reconciler.undo_drain(changed(DRAINED, **changes)) is None


QUIET = reconciling(
    last_repair=ENDED, running_repair=LastExecution(), poll={"waits_for": "A vote."}
)
PENDING = changed(QUIET, move={"pending": True})
ON_HOLD = changed(QUIET, decision={"poll": replace(QUIET.poll, rule=Rule.HELD)})
WATCH = Watch("r-1", 2000)
WATCHED = changed(QUIET, observation=with_state(HEALTHY, watch=WATCH))


@rows(
    "known",
    {
        "a step may follow": PENDING,
        "beside a watch": changed(PENDING, last_repair=replace(RUNS, name="watch-1")),
        "an outage": changed(QUIET, observation=OUTAGE),
        "an outage with an empty service": changed(
            QUIET, observation=observed(f"{OLD} | > good0", **NO_QUORUM)
        ),
        "a held version votes by itself": changed(
            ON_HOLD, settings={"promotes_automatically": True}
        ),
    },
)
def test_repair_loop_is_started_for_pending_work_or_an_outage(known):
    start = StartExecution(Machine.REPAIR, known.last_repair.name, "repair", why="A vote.")
    assert reconciler.start_repair_or_watch(known) == DutyResult(known, [start])


def test_the_watch_is_started_after_a_deployment():
    start = StartExecution(
        Machine.REPAIR,
        "mine",
        "watch",
        why="Monitoring the nodes for failures, because a deployment just finished.",
    )
    assert reconciler.start_repair_or_watch(WATCHED) == DutyResult(WATCHED, [start])


@rows(
    "known",
    {
        "no work": changed(QUIET, settings={"promotes_automatically": True}),
        "a hold": ON_HOLD,
        "the loop runs": changed(PENDING, last_repair=RUNS),
        "no cluster": changed(PENDING, notes={"no_cluster_reason": "none"}),
        "an open deployment": changed(PENDING, stored=GuardState(RUNNING)),
        "scaled to zero": changed(
            PENDING, observation=observed(desired=0), settings={"may_scale_to_zero": True}
        ),
        "no task is wanted": changed(QUIET, observation=observed(desired=0, **NO_QUORUM)),
        "the watch runs": changed(WATCHED, last_repair=RUNS),
        "an earlier execution runs": changed(WATCHED, running_repair=RUNS),
        "the watch is over": changed(
            QUIET, observation=with_state(HEALTHY, watch=Watch("r-1", 1000))
        ),
        "a service is missing": changed(QUIET, observation=with_state(MISSING, watch=WATCH)),
        "the next deployment runs": changed(QUIET, observation=with_state(DEPLOYING, watch=WATCH)),
    },
)
def test_repair_loop_and_watch_are_not_started_if_unneeded_or_already_running(known):
    assert reconciler.start_repair_or_watch(known) is None


RETIRING = DuePlan(1000, (DueVoter("n1", "task", "s1", ReplacementReason.RETIRING, 1480),))
MAINTAINS = reconciling(invocation={"checks_maintenance": True}, maintenance=(RETIRING, ENDED))


@rows(
    "bake, failure, more",
    {
        "with its bake": (300, "", {}),
        "AWS would come during the bake": (301, "", {"skipBake": True}),
        "new tasks are failing": (301, "s0 hangs", {}),
    },
)
def test_a_due_node_is_restarted(bake, failure, more):
    observation = with_state(HEALTHY, watch=replace(WATCH, failure=failure))
    known = changed(MAINTAINS, observation=observation, settings={"bake_seconds": bake})
    why = "AWS is retiring s1, and may stop it as early as 1970-01-01 00:24 UTC."
    request = {"description": why, "initiator": "AWS", "restart": "s1", "due": {"task": "retiring"}}
    start = StartExecution(Machine.DEPLOY, "mine", "due", request | more, why=why)
    assert reconciler.replace_due_nodes(known).actions == [start, Append(Journal.DUE, RETIRING)]


@rows("rule, count", {"a hold": (Rule.HELD, 1), "its turn": (Rule.ONE_AT_A_TIME, 0)})
def test_a_due_node_is_reported_unless_it_only_waits_for_its_turn(rule, count):
    due = replace(RETIRING, rule=rule)
    *messages, note = reconciler.replace_due_nodes(
        changed(MAINTAINS, maintenance=(due, ENDED))
    ).actions
    assert [message.once for message in messages] == [due.build_alert_key()] * count
    assert note == Append(Journal.DUE, due)


@rows(
    "changes",
    {
        "none is due": {"maintenance": (DuePlan(1000, ()), ENDED)},
        "another event": {"invocation": {"checks_maintenance": False}},
        "no cluster": {"notes": {"no_cluster_reason": "none"}},
        "a service is missing": {"observation": MISSING},
        "unlocked": {"observation": with_state(HEALTHY, unlock=UNLOCK)},
    },
)
def test_maintenance_restarts_no_node_if_none_is_due_or_a_precondition_fails(changes):
    assert reconciler.replace_due_nodes(changed(MAINTAINS, **changes)) is None


def test_only_a_healthy_clusters_log_position_is_stored():
    assert reconciler.store_log_position(reconciling()).actions == [
        Append(Journal.IDENTITY, IDENTITY)
    ]
    assert reconciler.store_log_position(reconciling(OUTAGE)) is None


def replacing(task, at=1000.0):
    cluster = {"replacement": Replacement(task, 3, 900)}
    return reconciling(observed("good0 good0 good0", at=at, cluster=cluster))


def test_a_replacement_is_finished_when_its_node_has_left():
    known = replacing("gone")
    finish = FinishReplacement(
        known.observation.analysis.observation, node="gone", why="The node has left the cluster."
    )
    assert reconciler.finish_replacement(known) == DutyResult(known, [finish])
    assert reconciler.finish_replacement(replacing("1")) is None
    assert reconciler.finish_replacement(reconciling()) is None


def test_a_replacement_that_takes_too_long_is_given_up_with_a_message():
    plan = reconciler.finish_replacement(replacing("1", at=3000.0))
    assert plan.context.notes.news == (plan.actions[0].why,)


@rows(
    "down, rule, at, starts",
    {
        "one hangs": (["n2"], Rule.QUORUM_NEEDS_IT, 1000, 1),
        "two hang": (["n2", "n3"], Rule.QUORUM_NEEDS_IT, 1000, 0),
        "none hangs": ([], Rule.QUORUM_NEEDS_IT, 1000, 0),
        "there is time": (["n2"], Rule.QUORUM_NEEDS_IT, -200_000, 0),
        "the last try has failed": (["n2"], Rule.BACKOFF, 1000, 0),
    },
)
def test_a_hung_node_that_holds_up_urgent_maintenance_is_restarted_first(down, rule, at, starts):
    five = observations.observation(
        " | ".join(["good0"] * 5), desired=1, **dict.fromkeys(down, observations.DOWN)
    )
    known = changed(
        MAINTAINS, observation=five, maintenance=(replace(RETIRING, rule=rule, at=at), ENDED)
    )
    why = (
        "An unresponsive node in s2 is blocking the replacement of nodes that AWS plans to stop "
        "for maintenance."
    )
    request = {
        "description": why,
        "initiator": "AWS",
        "restart": "s2",
        "due": {"s2/good0/0": "unhealthy"},
    }
    started = [
        one
        for one in reconciler.replace_due_nodes(known).actions
        if isinstance(one, StartExecution)
    ]
    assert started == [StartExecution(Machine.DEPLOY, "mine", "due", request, why=why)] * starts
