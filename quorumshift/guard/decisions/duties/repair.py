"""The duties of the repair loop and of the watch, which share a state machine.

The repair loop moves the votes to where the tasks are. The watch observes the voters after a
deployment, because no event tells of a node that hangs.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.errors import Transient
from quorumshift.guard.decisions import pacing
from quorumshift.guard.decisions.availability import find_static_outage
from quorumshift.guard.decisions.decision import decide
from quorumshift.guard.decisions.duties.reconciler import (
    REPAIR,
    is_watched,
    may_leave_dead_voters,
    needs_repair,
)
from quorumshift.guard.decisions.duties.reports import (
    is_coming_back,
    lost_quorum_messages,
    outage_messages,
)
from quorumshift.guard.decisions.duties.steps import store_members
from quorumshift.guard.decisions.outage import OUTAGE_SECONDS
from quorumshift.guard.decisions.watch import PAUSE_SECONDS
from quorumshift.guard.model.actions import Action, Machine, StartExecution
from quorumshift.guard.model.duty_result import DutyResult, LoopControl
from quorumshift.guard.model.events import Unwatched
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.state import WATCH_SECONDS

_MOST_POLLS = 1500
"""Of one execution of the repair loop, whose history is limited. Then the next one goes on."""

_SLOW_SECONDS, _STUCK_SECONDS = 60, 600
"""The pause of the repair loop after so long without a step."""


def _return(known: LoopContext, next_poll: float) -> DutyResult:
    """Return the plan that ends the invocation. The next one follows in so many seconds."""
    return DutyResult(
        known.with_notes(replace(known.notes, next_poll=int(next_poll))), then=LoopControl.RETURN
    )


def start_successor(known: LoopContext) -> DutyResult | None:
    """Hand over to a new execution before this one's history is full."""
    if known.invocation.polls < _MOST_POLLS:
        return None
    why = "The previous execution reached its Step Functions history limit."
    start = StartExecution(Machine.REPAIR, known.invocation.execution, REPAIR, why=why)
    return DutyResult(known, [start], then=LoopControl.RETURN)


def decide_or_end(known: LoopContext) -> DutyResult:
    """Make this round's decision. The loop ends if nothing is left to do, or a deployment runs."""
    observation = known.observation
    known = replace(known, decision=decide(observation, known.poll, known.limits))
    if needs_repair(known) and not observation.state.has_open_deployment:
        return DutyResult(replace(known, poll=known.decision.poll))
    actions: list[Action] = []
    if known.poll.memory.down_since and not find_static_outage(observation, known.limits):
        actions += outage_messages(known)
    if not known.is_scaled_to_zero and (storing := store_members(known)):
        actions += storing.actions
    return DutyResult(known, actions, then=LoopControl.RETURN)


def _seconds_without_step(known: LoopContext) -> float:
    """Return for how long the loop has taken no step."""
    poll = known.poll
    return known.now - (poll.steps[-1].at if poll.steps else poll.memory.began)


def _is_stuck(known: LoopContext) -> bool:
    """Whether the cluster should have settled since the last step."""
    return _seconds_without_step(known) >= known.policy.settle_deadline_seconds


def report_lasting_outage(known: LoopContext) -> DutyResult:
    """Report a lost quorum, or an outage of static nodes, once it has lasted."""
    observation = known.observation
    memory = known.poll.memory
    actions = lost_quorum_messages(known) if _is_stuck(known) else []
    since = (
        (memory.down_since or observation.at)
        if find_static_outage(observation, known.limits)
        else None
    )
    if since and observation.at - since >= OUTAGE_SECONDS and not is_coming_back(known):
        actions += outage_messages(known)
    return DutyResult(
        replace(known, poll=replace(known.poll, memory=replace(memory, down_since=since))),
        actions,
    )


def repair_again_or_return(known: LoopContext) -> DutyResult:
    """Go on while a step may follow soon. Otherwise the state machine waits, which costs less."""
    if not known.has_decided:
        return _return(known, pacing.IDLE)
    expects_step = known.decision.move.pending and not _is_stuck(known)
    if expects_step and known.now < known.invocation.began + known.invocation.seconds:
        return DutyResult(known, sleep=pacing.next_pause(known), then=LoopControl.NEXT_ROUND)
    known = replace(known, poll=replace(known.poll, cluster=None, verdict=None))
    if _seconds_without_step(known) >= _STUCK_SECONDS and not may_leave_dead_voters(known):
        return _return(known, _SLOW_SECONDS)
    return _return(known, 0 if expects_step else pacing.IDLE)


def after_error(known: LoopContext, error: Exception) -> LoopContext | None:
    """Go on later if the cluster could not be observed. The state machine retries other errors."""
    return known if isinstance(error, Transient) and not known.has_decided else None


def end_watch(known: LoopContext) -> DutyResult | None:
    """End the watch after its last observation."""
    if known.invocation.polls * PAUSE_SECONDS < WATCH_SECONDS:
        return None
    return DutyResult(known, change=Unwatched(), then=LoopControl.RETURN)


def watch_again(known: LoopContext) -> DutyResult | None:
    """Ask for the next observation while the watch is on."""
    return _return(known, PAUSE_SECONDS) if is_watched(known.observation) else None
