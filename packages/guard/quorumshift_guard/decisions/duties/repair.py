"""The duties of the repair loop and of the watch, which share a state machine.

The *repair loop* makes the membership match the running tasks between deployments. The *watch*
polls the voters after a deployment, because ECS sends no event when a node hangs.
"""

from dataclasses import replace

from quorumshift.domain.errors import Transient
from quorumshift_guard.decisions import pacing
from quorumshift_guard.decisions.availability import find_static_outage
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.decisions.duties.reconciler import (
    REPAIR,
    is_watched,
    may_leave_dead_voters,
    needs_repair,
)
from quorumshift_guard.decisions.duties.reports import (
    is_scaling_up_from_zero,
    plan_lost_quorum_alert,
    plan_outage_alerts,
)
from quorumshift_guard.decisions.duties.steps import store_members
from quorumshift_guard.decisions.outage import OUTAGE_SECONDS
from quorumshift_guard.decisions.watch import PAUSE_SECONDS
from quorumshift_guard.model.actions import Action, Machine, StartExecution
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.events import WatchEnded
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.state import WATCH_SECONDS

_MAX_POLLS = 1500
"""Keeps one execution of the repair loop within the Step Functions history limit."""

_SLOW_POLL_SECONDS = 60
_SLOW_DOWN_AFTER_SECONDS = 600
"""The repair loop polls slowly once it has gone this long without a step."""


def _schedule_next_poll(context: LoopContext, delay_seconds: float) -> DutyResult:
    """End this invocation, and have the state machine start the next one after a delay."""
    return DutyResult(
        context.with_notes(replace(context.notes, next_poll_seconds=int(delay_seconds))),
        then=LoopControl.RETURN,
    )


def start_successor(context: LoopContext) -> DutyResult | None:
    """Hand over to a new execution before this one's history is full."""
    if context.invocation.polls < _MAX_POLLS:
        return None
    why = "The previous execution reached its Step Functions history limit."
    start = StartExecution(Machine.REPAIR, context.invocation.execution, REPAIR, why=why)
    return DutyResult(context, [start], then=LoopControl.RETURN)


def decide_or_end(context: LoopContext) -> DutyResult:
    """Make this round's decision, and end the loop if nothing needs repair or a deployment is
    running. Before ending, clear any outage that's over and store the current members."""
    observation = context.observation
    context = replace(context, decision=decide(observation, context.poll, context.settings))
    if needs_repair(context) and not observation.state.has_open_deployment:
        return DutyResult(replace(context, poll=context.decision.poll))
    actions: list[Action] = []
    if context.poll.history.down_since and not find_static_outage(observation, context.settings):
        actions += plan_outage_alerts(context)
    if not context.is_scaled_to_zero and (store_result := store_members(context)):
        actions += store_result.actions
    return DutyResult(context, actions, then=LoopControl.RETURN)


def _seconds_without_step(context: LoopContext) -> float:
    """Return the time since the last step, or since the loop began if it hasn't taken one."""
    poll = context.poll
    return context.now - (poll.steps[-1].at if poll.steps else poll.history.began)


def _is_stuck(context: LoopContext) -> bool:
    """Whether the settle deadline has passed since the last step."""
    return _seconds_without_step(context) >= context.policy.settle_deadline_seconds


def report_lasting_outage(context: LoopContext) -> DutyResult:
    """Report a lost quorum after the settle deadline, or an outage of static nodes after
    ``OUTAGE_SECONDS``. Also track when that outage began."""
    observation = context.observation
    history = context.poll.history
    actions = plan_lost_quorum_alert(context) if _is_stuck(context) else []
    down_since = None
    if find_static_outage(observation, context.settings):
        down_since = history.down_since or observation.at
    if (
        down_since
        and observation.at - down_since >= OUTAGE_SECONDS
        and not is_scaling_up_from_zero(context)
    ):
        actions += plan_outage_alerts(context)
    return DutyResult(
        replace(
            context, poll=replace(context.poll, history=replace(history, down_since=down_since))
        ),
        actions,
    )


def repair_again_or_return(context: LoopContext) -> DutyResult:
    """Keep polling in this invocation while a step may follow soon. Otherwise return and let the
    state machine wait, which costs less."""
    if not context.has_decided:
        return _schedule_next_poll(context, pacing.IDLE)
    expects_step = context.decision.move.pending and not _is_stuck(context)
    if expects_step and context.now < context.invocation.began + context.invocation.seconds:
        return DutyResult(context, sleep=pacing.next_pause(context), then=LoopControl.NEXT_ROUND)
    context = replace(context, poll=replace(context.poll, cluster=None, verdict=None))
    if _seconds_without_step(context) >= _SLOW_DOWN_AFTER_SECONDS and not may_leave_dead_voters(
        context
    ):
        return _schedule_next_poll(context, _SLOW_POLL_SECONDS)
    return _schedule_next_poll(context, 0 if expects_step else pacing.IDLE)


def recover_from_error(context: LoopContext, error: Exception) -> LoopContext | None:
    """Continue if a transient error prevented the observation. Return ``None`` for other errors,
    which are raised so that the state machine retries them."""
    return context if isinstance(error, Transient) and not context.has_decided else None


def end_watch(context: LoopContext) -> DutyResult | None:
    """End the watch after its last observation."""
    if context.invocation.polls * PAUSE_SECONDS < WATCH_SECONDS:
        return None
    return DutyResult(context, change=WatchEnded(), then=LoopControl.RETURN)


def watch_again(context: LoopContext) -> DutyResult | None:
    """Schedule the next observation while the watch is active."""
    return _schedule_next_poll(context, PAUSE_SECONDS) if is_watched(context.observation) else None
