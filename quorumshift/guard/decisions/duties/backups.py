"""Monitors the daily snapshot, which another Lambda function saves.

A *series* is a run of daily snapshots of the same cluster data, used for retention.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.identity import Identity
from quorumshift.domain.snapshots.backups import (
    has_series_ended,
    is_overdue,
    next_alert,
    why_overdue,
)
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.guard.model.actions import Append, Rewrite
from quorumshift.guard.model.duty_result import DutyResult
from quorumshift.guard.model.journals import Journal
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import SnapshotMissing


def end_series(context: LoopContext) -> DutyResult | None:
    """End the snapshot series if the cluster was emptied or restored. That must be stored now,
    because it can't be detected once the cluster's log has grown again."""
    if not (context.settings.saves_daily and context.backup.series):
        return None
    backup = context.backup
    # Compared with a newer snapshot, the observed log would wrongly seem to have shrunk.
    may_postdate_observation = backup.at >= context.invocation.began
    if may_postdate_observation or not has_series_ended(
        backup, context.observation.analysis, context.identity or Identity()
    ):
        return None
    return DutyResult(context, [Append(Journal.BACKUP, replace(backup, series=""), may_fail=True)])


def is_snapshot_missing(context: LoopContext) -> bool:
    """Whether daily snapshots are enabled, and the next one is overdue."""
    return context.settings.saves_daily and is_overdue(context.backup, context.now)


def report_missing_snapshot(context: LoopContext) -> DutyResult | None:
    """Alert on a snapshot that's still missing after another attempt. Once a snapshot exists, clear
    the record of sent alerts."""
    sent_alerts = context.reported_backups if context.settings.saves_daily else ()
    if not is_snapshot_missing(context):
        return DutyResult(context, [Rewrite(Journal.NO_BACKUP, ())]) if sent_alerts else None
    if (alert := next_alert(sent_alerts, DAILY, context.now)) is None:
        return None
    store_alert = Rewrite(Journal.NO_BACKUP, (alert,))
    if not alert.times:  # first noticed now, so allow time for another attempt
        return DutyResult(context, [store_alert])
    return DutyResult(context, [SnapshotMissing(why_overdue(context.backup)), store_alert])
