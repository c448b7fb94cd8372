"""Tests the reconciler's housekeeping duties, and which executions it starts.

A *watch* monitors the nodes after a deployment. A node is *due* if AWS plans to stop it.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

The sample deployment is r-1, and the sample executions are named ``mine``. ``UNLOCK`` unlocks s0
from second 900 to 2000.
"""

from dataclasses import replace

from guard_tests import observations
from guard_tests.contexts import (
    ALL_NEW,
    ALL_OLD,
    DEPLOYING,
    FAILED_EXECUTION,
    HEALTHY,
    HELD,
    IDENTITY,
    NO_QUORUM,
    ONE_REPLACED,
    OUTAGE,
    RUNNING,
    RUNNING_EXECUTION,
    SERVICE_MISSING,
    UNLOCK,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DOWN
from guard_tests.situations import build_record
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan, DueVoter
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions.duties import reconciler
from quorumshift_guard.model.actions import (
    Append,
    Bootstrap,
    ClaimTurn,
    FinishReplacement,
    ForgetBootstrap,
    Machine,
    StartExecution,
)
from quorumshift_guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.notifications import UnlockChanged
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState, Watch

SCHEDULED = {"is_scheduled": True}


def test_dead_voters_are_removed_without_dynamodb_if_the_server_promotes_automatically():
    known = build_reconciler_context(settings={"promotes_automatically": True})
    assert reconciler.remove_dead_voters(known) == DutyResult(
        known, steps_without_table=(StepKind.REMOVE,)
    )
    assert reconciler.remove_dead_voters(build_reconciler_context()) is None


@parametrize_by_id(
    "invocation, result, then",
    {
        "an event ends": ({}, ("followed",), LoopControl.RETURN),
        "the schedule goes on": (SCHEDULED, (), LoopControl.NEXT_DUTY),
    },
)
def test_steps_are_left_to_an_execution_but_an_unlock_is_reported(invocation, result, then):
    unlocked = with_state(DEPLOYING, unlock=UNLOCK)
    known = build_reconciler_context(
        unlocked, running_deploy=RUNNING_EXECUTION, invocation=invocation
    )
    after = override_context(
        known, notes={"is_followed": True, "allowed_steps": (), "done": result}
    )
    message = UnlockChanged(UNLOCK, is_on=True, once="unlocked-2000-s0")
    assert reconciler.defer_to_execution(known) == DutyResult(after, [message], then=then)


def test_reconciler_continues_if_no_execution_is_running_and_does_not_cache_the_lookup():
    assert reconciler.defer_to_execution(build_reconciler_context()) == DutyResult(
        build_reconciler_context()
    )
    orphan = build_reconciler_context(DEPLOYING)
    assert reconciler.defer_to_execution(
        override_context(orphan, running_deploy=FAILED_EXECUTION)
    ) == DutyResult(orphan)


MANY = build_reconciler_context(settings={"service_count": 10})


def test_reconciler_that_claims_an_event_burst_waits_once_and_the_others_return():
    """It waits 0.3 seconds for each of the ten services, and allows 0.2 seconds of clock skew."""
    claim = ClaimTurn(at=1003, after=1000.2, may_fail=True)
    assert reconciler.share_observation(MANY) == DutyResult(
        MANY, [claim], then=LoopControl.SAME_DUTY
    )
    plan = reconciler.share_observation(override_context(MANY, notes={"has_turn": True}))
    assert (plan.sleep, plan.then) == (3, LoopControl.NEXT_ROUND)
    assert reconciler.share_observation(plan.context.next_round()) is None
    assert (
        reconciler.share_observation(override_context(MANY, notes={"has_turn": False})).then
        is LoopControl.RETURN
    )


def test_small_clusters_and_maintenance_checks_do_not_claim_event_bursts():
    assert (
        reconciler.share_observation(build_reconciler_context(settings={"service_count": 5}))
        is None
    )
    assert (
        reconciler.share_observation(
            override_context(MANY, invocation={"checks_maintenance": True})
        )
        is None
    )


BOOTSTRAPS = build_reconciler_context(settings={"bootstraps": True})


def test_the_cluster_is_bootstrapped_only_if_that_is_configured():
    assert reconciler.bootstrap(BOOTSTRAPS).actions == [Bootstrap()]
    assert reconciler.bootstrap(build_reconciler_context()) is None


def test_lost_members_are_looked_for_in_a_bootstrapped_cluster_with_all_its_services():
    assert reconciler.report_lost_members(BOOTSTRAPS).actions == [
        Bootstrap(HEALTHY.analysis.observation)
    ]
    assert reconciler.report_lost_members(build_reconciler_context()) is None
    assert (
        reconciler.report_lost_members(
            override_context(BOOTSTRAPS, notes={"no_cluster_reason": "none"})
        )
        is None
    )
    assert (
        reconciler.report_lost_members(override_context(BOOTSTRAPS, observation=SERVICE_MISSING))
        is None
    )


@parametrize_by_id(
    "text, bootstraps, more",
    {
        "no task is left": ("> good0", True, [ForgetBootstrap()]),
        "a task still runs": ("good0", True, []),
        "no bootstrap": ("> good0", False, []),
    },
)
def test_a_cluster_that_is_scaled_to_zero_is_forgotten(text, bootstraps, more):
    known = build_reconciler_context(
        observe_sketch(text, desired=0), settings={"bootstraps": bootstraps}
    )
    assert reconciler.forget_emptied_cluster(known) is None
    known = override_context(known, settings={"may_scale_to_zero": True})
    actions = [Append(Journal.EMPTIED, 1000), Append(Journal.IDENTITY, Identity()), *more]
    after = override_context(known, notes={"done": ("scaled to zero",)})
    assert reconciler.forget_emptied_cluster(known) == DutyResult(
        after, actions, then=LoopControl.RETURN
    )


NEW_TASKS = ("s0/new1/0", "s1/new1/0", "s2/new1/0")
STEADY = build_reconciler_context(
    observe_sketch(ALL_NEW, HELD), invocation=SCHEDULED, reported_health=ReportedHealth(NEW_TASKS)
)


@parametrize_by_id(
    "known, good",
    {
        "steady": (STEADY, "new1"),
        "an event": (override_context(STEADY, invocation={"is_scheduled": False}), "good0"),
        "the first run": (override_context(STEADY, reported_health=None), "good0"),
        "other tasks": (
            override_context(STEADY, reported_health=ReportedHealth(NEW_TASKS[:2])),
            "good0",
        ),
        "one stays down": (
            override_context(
                STEADY,
                observation=observe_sketch(ALL_NEW, HELD, n2=DOWN),
                reported_health=ReportedHealth(NEW_TASKS[:2]),
            ),
            "good0",
        ),
        "no deployment": (build_reconciler_context(invocation=SCHEDULED), "good0"),
        "no hold": (build_reconciler_context(DEPLOYING, invocation=SCHEDULED), "good0"),
    },
)
def test_a_held_version_is_saved_as_good_after_two_healthy_runs(known, good):
    after = reconciler.update_state(known).context
    assert after.state.good["s0"].deployment == good
    assert reconciler.save_state(after) == DutyResult(
        after, change=Save(after.state, over=known.stored)
    )


def test_the_state_stays_while_a_service_is_missing():
    assert reconciler.update_state(build_reconciler_context(SERVICE_MISSING)) is None
    assert reconciler.save_state(build_reconciler_context(SERVICE_MISSING)) is None


DRAINED = build_reconciler_context(
    observe_sketch(ONE_REPLACED, HELD), settings={"requests": {StepKind.DONE}}, done_after=None
)


def test_done_request_is_sent_before_it_is_recorded():
    request, note = reconciler.undo_drain(DRAINED).actions
    assert (request.step.kind, note) == (StepKind.DONE, Append(Journal.DONE, "r-1 held"))


@parametrize_by_id(
    "changes",
    {
        "no deployment": {"stored": GuardState()},
        "finished": {"stored": GuardState(build_record(status=RecordStatus.SUCCEEDED))},
        "followed": {"notes": {"is_followed": True}},
        "no such request": {"settings": {"requests": ()}},
        "no node answers": {"observation": observe_sketch(n0=DOWN, n1=DOWN, n2=DOWN)},
        "sent before": {"done_after": "r-1 held"},
    },
)
def test_done_request_is_not_sent_if_unnecessary_or_impossible(changes):
    assert reconciler.undo_drain(override_context(DRAINED, **changes)) is None


QUIET = build_reconciler_context(
    last_repair=FAILED_EXECUTION, running_repair=LastExecution(), poll={"waits_for": "A vote."}
)
PENDING = override_context(QUIET, move={"pending": True})
ON_HOLD = override_context(QUIET, decision={"poll": replace(QUIET.poll, rule=Rule.HELD)})
WATCH = Watch("r-1", 2000)
WATCHED = override_context(QUIET, observation=with_state(HEALTHY, watch=WATCH))


@parametrize_by_id(
    "known",
    {
        "a step may follow": PENDING,
        "beside a watch": override_context(
            PENDING, last_repair=replace(RUNNING_EXECUTION, name="watch-1")
        ),
        "an outage": override_context(QUIET, observation=OUTAGE),
        "an outage with an empty service": override_context(
            QUIET, observation=observe_sketch(f"{ALL_OLD} | > good0", **NO_QUORUM)
        ),
        "a held version votes by itself": override_context(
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


@parametrize_by_id(
    "known",
    {
        "no work": override_context(QUIET, settings={"promotes_automatically": True}),
        "a hold": ON_HOLD,
        "the loop runs": override_context(PENDING, last_repair=RUNNING_EXECUTION),
        "no cluster": override_context(PENDING, notes={"no_cluster_reason": "none"}),
        "an open deployment": override_context(PENDING, stored=GuardState(RUNNING)),
        "scaled to zero": override_context(
            PENDING, observation=observe_sketch(desired=0), settings={"may_scale_to_zero": True}
        ),
        "no task is wanted": override_context(
            QUIET, observation=observe_sketch(desired=0, **NO_QUORUM)
        ),
        "the watch runs": override_context(WATCHED, last_repair=RUNNING_EXECUTION),
        "an earlier execution runs": override_context(WATCHED, running_repair=RUNNING_EXECUTION),
        "the watch is over": override_context(
            QUIET, observation=with_state(HEALTHY, watch=Watch("r-1", 1000))
        ),
        "a service is missing": override_context(
            QUIET, observation=with_state(SERVICE_MISSING, watch=WATCH)
        ),
        "the next deployment runs": override_context(
            QUIET, observation=with_state(DEPLOYING, watch=WATCH)
        ),
    },
)
def test_repair_loop_and_watch_are_not_started_if_unneeded_or_already_running(known):
    assert reconciler.start_repair_or_watch(known) is None


RETIRING = DuePlan(1000, (DueVoter("n1", "task", "s1", ReplacementReason.RETIRING, 1480),))
MAINTAINS = build_reconciler_context(
    invocation={"checks_maintenance": True}, maintenance=(RETIRING, FAILED_EXECUTION)
)


@parametrize_by_id(
    "bake, failure, more",
    {
        "with its bake": (300, "", {}),
        "AWS would come during the bake": (301, "", {"skipBake": True}),
        "new tasks are failing": (301, "s0 hangs", {}),
    },
)
def test_a_due_node_is_restarted(bake, failure, more):
    """AWS's deadline is second 1480 (00:24). A replacement is assumed to take 180 seconds, which
    leaves 300 for the bake."""
    observation = with_state(HEALTHY, watch=replace(WATCH, failure=failure))
    known = override_context(MAINTAINS, observation=observation, settings={"bake_seconds": bake})
    why = "AWS is retiring s1, and may stop it as early as 1970-01-01 00:24 UTC."
    request = {"description": why, "initiator": "AWS", "restart": "s1", "due": {"task": "retiring"}}
    start = StartExecution(Machine.DEPLOY, "mine", "due", request | more, why=why)
    assert reconciler.replace_due_nodes(known).actions == [start, Append(Journal.DUE, RETIRING)]


@parametrize_by_id("rule, count", {"a hold": (Rule.HELD, 1), "its turn": (Rule.ONE_AT_A_TIME, 0)})
def test_a_due_node_is_reported_unless_it_only_waits_for_its_turn(rule, count):
    due = replace(RETIRING, rule=rule)
    *messages, note = reconciler.replace_due_nodes(
        override_context(MAINTAINS, maintenance=(due, FAILED_EXECUTION))
    ).actions
    assert [message.once for message in messages] == [due.build_alert_key()] * count
    assert note == Append(Journal.DUE, due)


@parametrize_by_id(
    "changes",
    {
        "none is due": {"maintenance": (DuePlan(1000, ()), FAILED_EXECUTION)},
        "another event": {"invocation": {"checks_maintenance": False}},
        "no cluster": {"notes": {"no_cluster_reason": "none"}},
        "a service is missing": {"observation": SERVICE_MISSING},
        "unlocked": {"observation": with_state(HEALTHY, unlock=UNLOCK)},
    },
)
def test_maintenance_restarts_no_node_if_none_is_due_or_a_precondition_fails(changes):
    assert reconciler.replace_due_nodes(override_context(MAINTAINS, **changes)) is None


def test_only_a_healthy_clusters_log_position_is_stored():
    assert reconciler.store_log_position(build_reconciler_context()).actions == [
        Append(Journal.IDENTITY, IDENTITY)
    ]
    assert reconciler.store_log_position(build_reconciler_context(OUTAGE)) is None


def context_replacing_task(task, at=1000.0):
    cluster = {"replacement": Replacement(task, 3, 900)}
    return build_reconciler_context(observe_sketch("good0 good0 good0", at=at, cluster=cluster))


def test_a_replacement_is_finished_when_its_node_has_left():
    """``"1"`` is the ID of n1's task, which is still a member."""
    known = context_replacing_task("gone")
    finish = FinishReplacement(
        known.observation.analysis.observation, node="gone", why="The node has left the cluster."
    )
    assert reconciler.finish_replacement(known) == DutyResult(known, [finish])
    assert reconciler.finish_replacement(context_replacing_task("1")) is None
    assert reconciler.finish_replacement(build_reconciler_context()) is None


def test_a_replacement_that_takes_too_long_is_given_up_with_a_message():
    plan = reconciler.finish_replacement(context_replacing_task("1", at=3000.0))
    assert plan.context.notes.news == (plan.actions[0].why,)


@parametrize_by_id(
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
    five = observations.build_observation(
        " | ".join(["good0"] * 5), desired=1, **dict.fromkeys(down, observations.DOWN)
    )
    known = override_context(
        MAINTAINS,
        observation=five,
        maintenance=(replace(RETIRING, rule=rule, at=at), FAILED_EXECUTION),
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
