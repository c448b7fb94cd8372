"""Resolves each open alert (``context.troubles``) once an observation shows that it's over.

A new kind of alert needs a row in ``_IS_RESOLVED``. The health and unlock alerts have none, because
``reports`` resolves them along with their other changes.
"""

from collections.abc import Callable, Iterable

from quorumshift_guard.decisions.advice import advise_operator
from quorumshift_guard.decisions.availability import is_down
from quorumshift_guard.decisions.current_deployment import find_held_record
from quorumshift_guard.decisions.duties.backups import is_snapshot_missing
from quorumshift_guard.decisions.gaps import find_guard_gaps, is_hold
from quorumshift_guard.model import alerts
from quorumshift_guard.model.actions import Action, Rewrite
from quorumshift_guard.model.alerts import AlertKind
from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import ResolveAlert


def _is_serving(context: LoopContext) -> bool:
    """Whether enough nodes are confirmed healthy. Finding no outage isn't enough, because the guard
    may be unable to see the nodes at all."""
    tolerance = context.observation.tolerance
    return (
        tolerance is not None
        and tolerance >= 0
        and not is_down(context.observation, context.settings)
    )


def _has_recovered_from_late_failure(context: LoopContext) -> bool:
    """Whether all voters are healthy, and the post-deployment failure has been cleared."""
    has_failed_late = context.observation.state.has_failed_late
    return _are_all_voters_healthy(context) and _is_serving(context) and not has_failed_late


def _are_all_voters_healthy(context: LoopContext) -> bool:
    analysis = context.observation.analysis
    return len(analysis.health.healthy) >= analysis.observation.desired_voters


def _is_guarded(context: LoopContext) -> bool:
    """Whether the quorum's protection has no gaps except for a hold, not even unconfirmed ones.
    Stopped nodes show no gaps, so the cluster must also be serving, with no node unlocked."""
    gaps = (*context.notes.gaps, *find_guard_gaps(context.observation, context.settings))
    return all(map(is_hold, gaps)) and _is_serving(context) and not context.observation.unlock


def _hold_has_ended(context: LoopContext) -> bool:
    """Whether no deployment is held. A failed restart has nothing to undo and leaves no service
    unfinished, but still counts as held until the next deployment.

    A hold that paged someone was a stuck rollback, which isn't over while a voter is missing.
    """
    has_paged = any(
        alert.event == alerts.HELD.event and alert.has_paged for alert in context.troubles
    )
    if has_paged and not _are_all_voters_healthy(context):
        return False
    observation = context.observation
    record = observation.record
    awaits_fix = (
        record and record.has_nothing_to_undo and record.is_still_held(observation.services)
    )
    return not (find_held_record(observation) or awaits_fix)


def _has_no_due_nodes(context: LoopContext) -> bool:
    """Whether the cluster is serving, and AWS doesn't plan to stop any of its nodes."""
    if not _is_serving(context):
        return False
    plan, _ = context.maintenance
    return not plan.nodes


_IS_RESOLVED: dict[AlertKind, Callable[[LoopContext], bool]] = {
    alerts.OUTAGE: _is_serving,
    alerts.FAILED_LATE: _has_recovered_from_late_failure,
    alerts.NOT_GUARDED: _is_guarded,
    alerts.HELD: _hold_has_ended,
    alerts.NO_SNAPSHOT: lambda context: not is_snapshot_missing(context),
    alerts.NODES_DUE: _has_no_due_nodes,
}


def resolve_alerts(context: LoopContext) -> DutyResult:
    """Resolve each open alert whose problem is over."""
    return DutyResult(context, _plan_resolutions(context, _IS_RESOLVED))


def report_end_of_outage(context: LoopContext) -> DutyResult | None:
    """Resolve an outage that the repair loop has seen end, without waiting for a scheduled run."""
    if context.poll.history.down_since is None or not _is_serving(context):
        return None
    return DutyResult(context, _plan_resolutions(context, [alerts.OUTAGE]))


def _plan_resolutions(context: LoopContext, kinds: Iterable[AlertKind]) -> list[Action]:
    """Return the actions that resolve those of these alerts whose problems are over.

    An alert that opened during this invocation is skipped, because it may be newer than the
    observation. Nothing is resolved while a service is missing.
    """
    observation = context.observation
    began = context.invocation.began
    opened_at = {alert.event: alert.since for alert in context.troubles if alert.since < began}
    if observation.missing_services:
        return []
    actions: list[Action] = []
    for kind in kinds:
        if kind.event in opened_at and _IS_RESOLVED[kind](context):
            if kind is alerts.OUTAGE:  # so that the next outage is reported immediately
                actions.append(Rewrite(Journal.OUTAGES, ()))
            actions.append(
                ResolveAlert(
                    kind, opened_at[kind.event], advise_operator(observation, context.settings)
                )
            )
    return actions
