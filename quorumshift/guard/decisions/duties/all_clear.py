"""Reports each trouble as over, once an observation shows that it is.

A new trouble gets a row in ``_IS_OVER``. The health and an unlock have none, because ``reports``
sends their ends with their other changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from quorumshift.guard.decisions.advice import what_to_do
from quorumshift.guard.decisions.availability import is_down
from quorumshift.guard.decisions.current_deployment import find_held_record
from quorumshift.guard.decisions.duties.backups import is_missing
from quorumshift.guard.decisions.gaps import gaps_of, is_hold
from quorumshift.guard.model import alerts
from quorumshift.guard.model.actions import Action, Rewrite
from quorumshift.guard.model.alerts import AlertKind
from quorumshift.guard.model.duty_result import DutyResult
from quorumshift.guard.model.journals import Journal
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import ResolveAlert


def _serves(known: LoopContext) -> bool:
    """Whether enough nodes are seen healthy. To see no outage is not enough: we may see nothing."""
    tolerance = known.observation.tolerance
    return tolerance is not None and tolerance >= 0 and not is_down(known.observation, known.limits)


def _no_voter_fails(known: LoopContext) -> bool:
    """Whether the cluster is whole, and the watch has forgotten its failure."""
    facts = known.observation.facts
    is_whole = len(facts.health.healthy) >= facts.observation.desired_voters
    return is_whole and _serves(known) and not known.observation.state.has_failed_late


def _is_guarded(known: LoopContext) -> bool:
    """Whether no gap is left, not even one that only the last observation shows. Stopped nodes
    show none, so the cluster must also serve, with no node unlocked."""
    gaps = (*known.notes.gaps, *gaps_of(known.observation, known.limits))
    return all(map(is_hold, gaps)) and _serves(known) and not known.observation.unlock


def _hold_has_ended(known: LoopContext) -> bool:
    """Whether nothing is held. A hold with nothing to undo leaves no service unfinished, and lasts
    until the next deployment."""
    observation = known.observation
    record = observation.record
    awaits_fix = record and record.has_nothing_to_undo and record.holds(observation.services)
    return not (find_held_record(observation) or awaits_fix)


_IS_OVER: dict[AlertKind, Callable[[LoopContext], bool]] = {
    alerts.OUTAGE: _serves,
    alerts.FAILED_LATE: _no_voter_fails,
    alerts.NOT_GUARDED: _is_guarded,
    alerts.HELD: _hold_has_ended,
    alerts.NO_SNAPSHOT: lambda known: not is_missing(known),
    alerts.NODES_DUE: lambda known: _serves(known) and not known.maintenance[0].nodes,
}


def report_ends(known: LoopContext) -> DutyResult:
    """Send the all-clear of each trouble that is over."""
    return DutyResult(known, _all_clears(known, _IS_OVER))


def report_end_of_outage(known: LoopContext) -> DutyResult | None:
    """Send the all-clear of an outage that the repair loop has seen, ahead of the schedule."""
    if known.poll.memory.down_since is None or not _serves(known):
        return None
    return DutyResult(known, _all_clears(known, [alerts.OUTAGE]))


def _all_clears(known: LoopContext, kinds: Iterable[AlertKind]) -> list[Action]:
    """Return the messages about those of these troubles that are over. One that was reported during
    this invocation may be newer than what we have read."""
    observation = known.observation
    began = known.invocation.began
    since = {trouble.event: trouble.since for trouble in known.troubles if trouble.since < began}
    actions: list[Action] = []
    for kind in () if observation.missing else kinds:
        if kind.event in since and _IS_OVER[kind](known):
            if kind is alerts.OUTAGE:  # the next one must not wait for its reminder
                actions.append(Rewrite(Journal.OUTAGES, ()))
            actions.append(
                ResolveAlert(kind, since[kind.event], what_to_do(observation, known.limits))
            )
    return actions
