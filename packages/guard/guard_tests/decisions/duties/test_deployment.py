"""Tests an execution's duties in each round of polling. ``test_snapshots`` covers the snapshot.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

The execution began at second 900. This invocation began at 990, and may poll for 30 seconds. After
a failure, DynamoDB isn't read for 80 seconds, until ``read_at``.
"""

from dataclasses import replace

from guard_tests.contexts import (
    DEPLOYING,
    HELD,
    IDENTITY,
    NONE_REPLACED,
    ONE_REPLACED,
    RUNNING,
    build_done_step,
    build_poll_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
)
from guard_tests.observations import DEAD, ETCD, NOT_A_MEMBER, UNLOCKED
from guard_tests.situations import build_record, target
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import Transient
from quorumshift.domain.execution_state import SavedSnapshot
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Phase, Rule
from quorumshift_guard.decisions import pacing, verdict
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.decisions.duties import deployment
from quorumshift_guard.decisions.results import record_action_result
from quorumshift_guard.model.actions import AddEvidence, CheckNode, Deploy, RegisterUnpinned, Result
from quorumshift_guard.model.cache import AppliedChange, Cache
from quorumshift_guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift_guard.model.events import Straggling, Updated
from quorumshift_guard.model.loop_context import LoopContext, PollInputs
from quorumshift_guard.model.poll_state import Label
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState

UNPROVEN = replace(RUNNING, leftover_deployment_ids=("new0",))


def context_after_reads(
    observation=DEPLOYING, *, table=True, thorough=True, unsaved=False, **changes
):
    """Return the context of a poll that has observed a stable cluster.

    ``table``: DynamoDB was read. ``thorough``: the tasks were listed instead of taken from the
    cache. ``unsaved``: the cached record has changes that DynamoDB lacks.
    """
    context = build_poll_context(observation, **changes)
    before = decide(observation, context.poll, context.settings)
    state = before.state
    cache = Cache(state.record, IDENTITY, unsaved=unsaved)
    observation = replace(observation, state=state)
    polled = PollInputs(observation, state if table else None, state, cache, thorough)
    history = replace(before.poll.history, steady_since=900.0)
    return override_context(context, polled=polled, history=history).without_inputs(
        LoopContext.observation
    )


PAUSED = observe_sketch(NONE_REPLACED, replace(RUNNING, paused="Kim"))
SWAP = "good0 good0 good0 new1 > new1"
JOINS = observe_sketch(SWAP, build_record(), desired=3, n3=NOT_A_MEMBER)
VOTES = observe_sketch(SWAP, build_record(), desired=3, n3=UNLOCKED)
MANAGED = {"managed": True}
PROMOTES = {"managed": True, "promotes_automatically": True}
CHECK = HookResult("s2", True, "s2 is now a voter.")


def test_a_decision_is_saved_over_the_state_that_was_read():
    known = context_after_reads(observe_sketch(ONE_REPLACED, RUNNING))
    plan = deployment.decide_and_save(known)
    assert plan == DutyResult(
        plan.context, change=Save(plan.context.decision.state, known.polled.stored)
    )
    assert plan.context.poll == replace(known.poll, cache=known.polled.cache)
    assert plan.context.decision.poll.waits_for == "Running checks on s2."


@parametrize_by_id(
    "observation, keys, asks_table",
    {
        "a step on cached tasks": (DEPLOYING, {"thorough": False}, False),
        "the table is back": (PAUSED, {"thorough": False, "unsaved": True}, False),
        "a release without the table": (DEPLOYING, {"table": False}, True),
        "the last release without it": (
            observe_sketch("good0 | good0 > new1 | good0", build_record("- new1", "good0 " * 3)),
            {"table": False},
            True,
        ),
        "an admission without it": (JOINS, {"table": False, "settings": MANAGED}, True),
        "a removal where nodes join alone": (VOTES, {"table": False, "settings": PROMOTES}, True),
    },
)
def test_poll_rereads_tasks_or_dynamodb_before_acting_on_cached_data(observation, keys, asks_table):
    known = context_after_reads(replace(observation, checks=(CHECK,)), **keys)
    kept = {
        "cache": known.polled.cache,
        "checks": (CHECK,),
        "cluster": observation.analysis.observation,
    }
    again = override_context(known, poll=kept, must_list_tasks=True, must_read_table=asks_table)
    expected = DutyResult(again.without_inputs(LoopContext.polled), then=LoopControl.SAME_DUTY)
    assert deployment.decide_and_save(known) == expected


@parametrize_by_id(
    "observation, keys, kind",
    {
        "all was read": (DEPLOYING, {}, "release"),
        "it only waits": (PAUSED, {"thorough": False}, None),
        "it waits without the table": (
            PAUSED,
            {"thorough": False, "unsaved": True, "table": False},
            None,
        ),
        "the table was asked twice": (
            DEPLOYING,
            {"table": False, "must_read_table": True},
            "release",
        ),
        "a swap has begun": (VOTES, {"table": False, "settings": MANAGED}, "remove"),
        "a dead member": (
            observe_sketch(
                "good0 good0 good0:failed new1 > new1",
                build_record(),
                n2=DEAD,
                n3=NOT_A_MEMBER,
                can=replace(ETCD, automatic_promotion=True),
            ),
            {"table": False, "settings": PROMOTES},
            "remove",
        ),
        "a rollback": (
            observe_sketch(
                "good0 | good0 | new1 > good2", replace(RUNNING, status=RecordStatus.ROLLING_BACK)
            ),
            {"table": False, "poll": {"phase": Phase.ROLLING_BACK}},
            "release",
        ),
    },
)
def test_poll_does_not_read_again_if_its_inputs_suffice(observation, keys, kind):
    plan = deployment.decide_and_save(context_after_reads(observation, **keys))
    taken = plan.context.decision.move.step
    assert (plan.then, taken and taken.kind) == (LoopControl.NEXT_DUTY, kind)


def test_a_decision_is_dropped_if_another_actor_has_saved_first():
    plan = deployment.adopt_decision(build_poll_context(poll={"assessment": None}))
    assert plan == DutyResult(
        build_poll_context(next_round_seconds=pacing.SOON), then=LoopControl.LAST_DUTY
    )


@parametrize_by_id(
    "table, changes_state, unsaved, cache",
    {
        "saved": (True, False, False, {"record": HELD}),
        "the write has failed": (
            True,
            True,
            True,
            {"record": HELD, "unsaved": True, "read_at": 1080},
        ),
        "a change without the table": (False, True, True, {"record": HELD, "unsaved": True}),
        "no change without the table": (False, False, True, {}),
    },
)
def test_cache_is_marked_unsaved_if_a_change_did_not_reach_dynamodb(
    table, changes_state, unsaved, cache
):
    known = context_after_reads(
        table=table, applied=AppliedChange(GuardState(HELD), unsaved=unsaved)
    )
    polled = known.polled
    known = override_context(
        known, decision={"state": GuardState(HELD) if changes_state else polled.state}
    )
    poll = replace(known.decision.poll, cache=replace(polled.cache, **cache))
    expected = override_context(known, poll=poll, observation=polled.observation, identity=IDENTITY)
    assert deployment.adopt_decision(known) == DutyResult(expected)


BAD = verdict.build_fault("VoterCrashed", "it crashed")


def test_no_action_follows_a_decision_that_ends_the_polls():
    known = context_after_reads(applied=AppliedChange(GuardState()))
    known = override_context(known, decision={"poll": replace(known.poll, assessment=BAD)})
    assert deployment.adopt_decision(known).then is LoopControl.LAST_DUTY


def test_remaining_services_are_rolled_back_if_the_decision_requests_it():
    known = build_poll_context(decision={"starts_rollback": True})
    assert deployment.roll_back_stragglers(known) == DutyResult(known, change=Straggling("r-1"))
    assert deployment.roll_back_stragglers(build_poll_context()) is None


def test_each_unpinned_service_is_recorded_before_the_next_is_deployed():
    """``arn/app:5`` is the revision of ``pin2``, and "It waits." is the sample decision's
    reason."""
    known = build_poll_context(
        observe_sketch("good0 | pin2 | pin2", RUNNING), decision={"services_to_unpin": ("s2", "s1")}
    )
    deploy = Deploy(RegisterUnpinned("arn/app:5"), node="s2", why="It waits.")
    rest = override_context(known, decision={"services_to_unpin": ("s1",)})
    assert deployment.unpin_services(known) == DutyResult(
        rest, [deploy], then=LoopControl.SAME_DUTY
    )
    deployed = record_action_result(rest, deploy, Result(1000, target("new3")))
    updated = Updated("r-1", {"s2": target("new3")})
    assert deployment.unpin_services(deployed) == DutyResult(
        rest, change=updated, then=LoopControl.SAME_DUTY
    )
    assert deployment.unpin_services(build_poll_context()) is None


def context_with_new_voter(record=RUNNING, name="s2", **keys):
    observation = observe_sketch(ONE_REPLACED, record, **keys)
    return build_poll_context(
        observation,
        decision={"node_to_check": observation.analysis.observation.node("n2")},
        poll={"labels": {"n2": Label(name, "abc")}},
        settings={"has_checks": True},
    )


def test_a_new_node_is_checked():
    passed = HookResult("s2/abc", True, "s2 is now a voter.")
    after = override_context(
        context_with_new_voter(),
        history={"checked": ("s2/new1/0",)},
        notes={"unstored_check": passed},
        next_round_seconds=0,
    )
    check = CheckNode(
        "n2", RUNNING.to_deployment(), passed, node="s2", why="The node is now a voter."
    )
    assert deployment.check_new_node(context_with_new_voter()) == DutyResult(after, [check])


def test_check_result_of_a_declared_node_reports_ready_instead_of_voter():
    plan = deployment.check_new_node(
        context_with_new_voter(name="abc", cluster={"membership": MemberListSource.DECLARED})
    )
    assert plan.context.notes.unstored_check == HookResult("abc", True, "abc is ready.")


def test_node_is_marked_checked_without_an_action_if_checks_are_skipped_or_absent():
    skipped = context_with_new_voter(replace(RUNNING, skips=(Rule.CHECKS,)))
    for known in (
        skipped,
        override_context(context_with_new_voter(), settings={"has_checks": False}),
    ):
        plan = deployment.check_new_node(known)
        assert (plan.actions, plan.context.poll.history.checked) == ((), ("s2/new1/0",))


@parametrize_by_id(
    "changes",
    {
        "none is new": {"decision": {"node_to_check": None}},
        "no record": {"decision": {"state": GuardState()}},
        "between two steps": {"next_round_seconds": 0},
    },
)
def test_checks_do_not_run_without_a_new_node_or_record_or_between_steps(changes):
    assert deployment.check_new_node(override_context(context_with_new_voter(), **changes)) is None


@parametrize_by_id(
    "read_at, actions",
    {
        "the table answers": (1000, [AddEvidence("r-1", CHECK, may_fail=True)]),
        "it has failed": (1001, []),
    },
)
def test_a_check_is_kept_in_the_poll_and_stored_once(read_at, actions):
    known = build_poll_context(cache={"read_at": read_at})
    plan = deployment.store_check(override_context(known, notes={"unstored_check": CHECK}))
    assert plan == DutyResult(override_context(known, poll={"checks": (CHECK,)}), actions)
    assert deployment.store_check(plan.context) is None


SNAPSHOT_DUE = build_poll_context(
    poll={"rule": Rule.SNAPSHOT},
    invocation={"snapshot": SavedSnapshot(error="full")},
    next_round_seconds=1,
)
NEWS = build_poll_context(history={"outdated_count": 2}, next_round_seconds=1)
RELEASED = {"steps": (build_done_step(StepKind.RELEASE, 999),)}


@parametrize_by_id(
    "known, early",
    {
        "it has ended": (build_poll_context(poll={"assessment": BAD}), 0),
        "the time is up": (build_poll_context(now=1020), 0),
        "a snapshot is due": (SNAPSHOT_DUE, 0),
        "a node is done": (override_context(NEWS, settings=MANAGED), 1),
        "a member is locked": (
            override_context(
                NEWS, poll={"steps": (build_done_step(StepKind.LOCK, 999),)}, settings=MANAGED
            ),
            1,
        ),
        "a static node is released": (override_context(NEWS, poll=RELEASED), 1),
    },
)
def test_lambda_returns_when_finished_out_of_time_or_there_is_progress_to_report(known, early):
    """``early`` counts the invocations that returned early to report progress."""
    expected = DutyResult(override_context(known, poll={"early": early}), then=LoopControl.RETURN)
    assert deployment.poll_again_or_return(known) == expected


@parametrize_by_id(
    "known",
    {
        "only the rule is new": build_poll_context(
            poll={"rule": Rule.CHECKS}, next_round_seconds=1
        ),
        "the snapshot was due before": override_context(
            SNAPSHOT_DUE, invocation={"initial_poll": SNAPSHOT_DUE.poll}
        ),
        "a step may follow": override_context(NEWS, next_round_seconds=0),
        "a released member must be removed": override_context(
            NEWS, poll=RELEASED, settings=MANAGED
        ),
        "too many have returned early": override_context(NEWS, poll={"early": 60}),
    },
)
def test_lambda_polls_again_if_there_is_no_reason_to_return(known):
    expected = DutyResult(known, sleep=known.next_round_seconds, then=LoopControl.NEXT_ROUND)
    assert deployment.poll_again_or_return(known) == expected


def test_failed_round_does_not_count_toward_the_node_timeout():
    known = build_poll_context(now=1030, notes={"unstored_check": CHECK}, poll={"assessment": None})
    poll = {"at": 1030, "waited": 130, "aws_error": "denied"}
    expected = build_poll_context(
        now=1030, poll=poll, history={"progress_at": 930}, next_round_seconds=pacing.IDLE
    )
    assert deployment.recover_from_error(known, PermissionError("denied")) == expected


def test_only_a_transient_error_is_tolerated_in_two_consecutive_rounds():
    known = build_poll_context(poll={"aws_error": "denied"})
    assert deployment.recover_from_error(known, PermissionError("denied")) is None
    assert deployment.recover_from_error(known, Transient("down")).poll.aws_error == "down"
