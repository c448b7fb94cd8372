"""Tests when the repair loop and the watch continue or end.

The *repair loop* is an execution that fixes locks and membership outside deployments. The *watch*
monitors the nodes after a deployment.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.
"""

from dataclasses import replace

from guard_tests.contexts import (
    HEALTHY,
    IDENTITY,
    NO_QUORUM,
    NONE_REPLACED,
    OUTAGE,
    RUNNING,
    build_done_step,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import UNLOCKED
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.duties import repair
from quorumshift_guard.model.actions import Append, Machine, Rewrite, StartExecution
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.events import WatchEnded
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.notifications import NodesDown, QuorumLost
from quorumshift_guard.model.state import Watch


def test_a_successor_is_started_before_the_history_is_full():
    known = build_reconciler_context(invocation={"polls": 1500, "execution": "repair-1"})
    why = "The previous execution reached its Step Functions history limit."
    start = StartExecution(Machine.REPAIR, "repair-1", "repair", why=why)
    assert repair.start_successor(known) == DutyResult(known, [start], then=LoopControl.RETURN)
    assert repair.start_successor(override_context(known, invocation={"polls": 1499})) is None


def test_repair_loop_continues_while_a_voter_needs_a_lock():
    plan = repair.decide_or_end(build_reconciler_context(observe_sketch(n1=UNLOCKED)))
    assert (plan.then, plan.context.decision.move.step.kind) == (
        LoopControl.NEXT_DUTY,
        StepKind.LOCK,
    )
    assert plan.context.poll is plan.context.decision.poll


WAS_DOWN = {"history": {"down_since": 900}, "reported_outages": (SentAlert("s1", 950),)}


@parametrize_by_id(
    "known, actions",
    {
        "nothing is left": (build_reconciler_context(identity=IDENTITY), []),
        "new members": (
            build_reconciler_context(identity=None),
            [Append(Journal.IDENTITY, IDENTITY, may_fail=True)],
        ),
        "an outage is over": (
            build_reconciler_context(identity=IDENTITY, **WAS_DOWN),
            [Rewrite(Journal.OUTAGES, ())],
        ),
        "a deployment takes over": (
            build_reconciler_context(
                observe_sketch(NONE_REPLACED, RUNNING, **NO_QUORUM), **WAS_DOWN
            ),
            [],
        ),
        "scaled to zero": (
            build_reconciler_context(
                observe_sketch(desired=0), settings={"may_scale_to_zero": True}
            ),
            [],
        ),
    },
)
def test_repair_loop_ends_when_it_has_no_work_left(known, actions):
    plan = repair.decide_or_end(known)
    assert (plan.actions, plan.then, plan.context.notes.next_poll_seconds) == (
        actions,
        LoopControl.RETURN,
        None,
    )


COMING_BACK = {"settings": {"may_scale_to_zero": True}, "identity": None, "emptied_at": 900}


@parametrize_by_id(
    "changes, since, actions",
    {
        "it begins": ({}, 1000, []),
        "it is young": ({"history": {"down_since": 956}}, 956, []),
        "it lasts": ({"history": {"down_since": 955}}, 955, [NodesDown, Rewrite]),
        "after a scale to zero": (WAS_DOWN | COMING_BACK, 900, []),
        "it is over": (WAS_DOWN | {"observation": HEALTHY}, None, []),
        "managed and young": ({"settings": {"managed": True}, "history": {"began": 701}}, None, []),
        "managed and stuck": (
            {"settings": {"managed": True}, "history": {"began": 700}},
            None,
            [QuorumLost],
        ),
    },
)
def test_an_outage_is_reported_once_it_has_lasted(changes, since, actions):
    """The threshold is 45 seconds for static members, and the 300-second settle deadline for
    managed ones."""
    plan = repair.report_lasting_outage(
        override_context(build_reconciler_context(OUTAGE, reported_outages=()), **changes)
    )
    assert (plan.context.poll.history.down_since, [*map(type, plan.actions)]) == (since, actions)


PENDING = build_reconciler_context(
    move={"pending": True},
    poll={"cluster": HEALTHY.analysis.observation, "verdict": HEALTHY.analysis.verdict},
)
HELD_VOTES = {
    "settings": {"promotes_automatically": True},
    "decision": {"poll": replace(PENDING.poll, rule=Rule.HELD)},
}


def test_lambda_polls_again_while_another_step_may_follow():
    known = override_context(
        PENDING, history={"began": 0}, poll={"steps": (build_done_step(StepKind.LOCK, 999),)}
    )
    assert repair.repair_again_or_return(known) == DutyResult(
        known, sleep=1, then=LoopControl.NEXT_ROUND
    )


@parametrize_by_id(
    "changes, seconds",
    {
        "the time is up": ({"now": 1020}, 0),
        "no step is expected": ({"move": {"pending": False}}, 10),
        "stuck": ({"history": {"began": 401}}, 10),
        "stuck for long": ({"history": {"began": 400}}, 60),
        "a held version may crash": ({"history": {"began": 400}} | HELD_VOTES, 10),
    },
)
def test_lambda_returns_a_poll_interval_and_drops_the_observation(changes, seconds):
    """The invocation's time is up at second 1020. Polling slows down after 600 seconds."""
    known = override_context(PENDING, **changes)
    after = override_context(
        known, poll={"cluster": None, "verdict": None}, notes={"next_poll_seconds": seconds}
    )
    assert repair.repair_again_or_return(known) == DutyResult(after, then=LoopControl.RETURN)


def test_only_a_transient_error_before_the_decision_is_retried_at_the_next_poll():
    undecided = PENDING.next_round()
    assert repair.recover_from_error(undecided, Transient("down")) == undecided
    assert repair.repair_again_or_return(undecided).context.notes.next_poll_seconds == 10
    assert repair.recover_from_error(undecided, PermissionError("denied")) is None
    assert repair.recover_from_error(PENDING, Transient("down")) is None


def test_the_watch_ends_after_half_an_hour_of_observations():
    """45 polls, 40 seconds apart, take half an hour."""
    known = build_reconciler_context(invocation={"polls": 45})
    assert repair.end_watch(known) == DutyResult(
        known, change=WatchEnded(), then=LoopControl.RETURN
    )
    assert repair.end_watch(build_reconciler_context(invocation={"polls": 44})) is None


def test_active_watch_polls_again_after_40_seconds():
    known = build_reconciler_context(with_state(HEALTHY, watch=Watch("r-1", 2000)))
    assert repair.watch_again(known).context.notes.next_poll_seconds == 40
    assert repair.watch_again(build_reconciler_context()) is None
