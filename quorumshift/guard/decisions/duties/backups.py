"""Watches over the daily snapshot, which another function saves."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.recovery.retention import DAILY
from quorumshift.guard.decisions.backups import has_ended, is_overdue, next_alert, why_overdue
from quorumshift.guard.model.actions import Append, Rewrite
from quorumshift.guard.model.duty_result import DutyResult
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import SnapshotMissing


def end_series(known: LoopContext) -> DutyResult | None:
    """Store that the cluster was emptied or restored. Once its log has grown, nobody can tell."""
    if not (known.limits.saves_daily and (last := known.backup).series):
        return None
    may_be_newer = last.at >= known.invocation.began  # than our observation
    if may_be_newer or not has_ended(last, known.observation.facts, known.identity or Identity()):
        return None
    return DutyResult(known, [Append(Journal.BACKUP, replace(last, series=""), may_fail=True)])


def is_missing(known: LoopContext) -> bool:
    """Whether this cluster should have a snapshot of the last day, and has none."""
    return known.limits.saves_daily and is_overdue(known.backup, known.now)


def report_missing(known: LoopContext) -> DutyResult | None:
    """Report a snapshot that is still missing after another try."""
    told = known.reported_backups if known.limits.saves_daily else ()
    if not is_missing(known):
        return DutyResult(known, [Rewrite(Journal.NO_BACKUP, ())]) if told else None
    if (alert := next_alert(told, DAILY, known.now)) is None:
        return None
    store = Rewrite(Journal.NO_BACKUP, (alert,))
    if not alert.times:
        return DutyResult(known, [store])
    return DutyResult(known, [SnapshotMissing(why_overdue(known.backup)), store])
