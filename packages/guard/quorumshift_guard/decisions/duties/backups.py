"""Monitors the scheduled snapshots, which another Lambda function saves."""

from quorumshift.domain.snapshots.backups import (
    is_overdue,
    next_alert,
    why_overdue,
)
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift_guard.model.actions import Rewrite
from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import SnapshotMissing


def is_snapshot_missing(context: LoopContext) -> bool:
    """Whether scheduled snapshots are enabled, and the next one is overdue."""
    return context.settings.saves_daily and is_overdue(context.backup, context.now)


def report_missing_snapshot(context: LoopContext) -> DutyResult | None:
    """Alert on a snapshot that's still missing after more attempts. Once a snapshot exists, clear
    the record of sent alerts."""
    sent_alerts = context.reported_backups if context.settings.saves_daily else ()
    if not is_snapshot_missing(context):
        return DutyResult(context, [Rewrite(Journal.NO_BACKUP, ())]) if sent_alerts else None
    if (alert := next_alert(sent_alerts, DAILY, context.now)) is None:
        return None
    store_alert = Rewrite(Journal.NO_BACKUP, (alert,))
    if not alert.times:  # first noticed now, so allow time for more attempts
        return DutyResult(context, [store_alert])
    return DutyResult(context, [SnapshotMissing(why_overdue(context.backup)), store_alert])
