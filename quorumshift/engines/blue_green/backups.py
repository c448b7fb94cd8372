"""Records a blue/green service's scheduled snapshots in the evidence log, and alerts on them."""

from dataclasses import dataclass

from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import build_snapshot_failure_notice
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.snapshots import backups
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.domain.snapshots.retention import (
    DAY_SECONDS,
    format_snapshot_timestamp,
)
from quorumshift.ports.system import Clock, Notifier, Storage

_HISTORY_SECONDS = 3 * DAY_SECONDS
"""How far back to read the log, in which each quiet hour may cost a request. After a longer gap,
a new series begins, which only retains one more snapshot."""


@dataclass(frozen=True, slots=True)
class BackupLog:
    """The record of the attempts and alerts. All methods raise ``Transient``."""

    storage: Storage
    clock: Clock

    def read(self) -> Backup:
        """Return the last snapshot, with the error of any attempt that has failed since."""
        attempts = self.storage.journal(Backup, backups.ATTEMPTS_JOURNAL, most=1)
        return next(attempts.newest_first(self.clock.now() - _HISTORY_SECONDS), Backup())

    def write(self, backup: Backup) -> None:
        """Record the result of an attempt."""
        self.storage.journal(Backup, backups.ATTEMPTS_JOURNAL, most=1).write(backup)

    def describe_failure(self) -> str:
        """Return why the scheduled snapshot has failed, or an empty string if it hasn't."""
        last_backup = self.read()
        if any(alert.times for alert in self._read_alerts(last_backup)):
            return backups.why_overdue(last_backup)
        # The schedule first fires while a new service is still starting.
        if not last_backup.at and last_backup.error == backups.NO_LEADER:
            return ""
        return backups.why_missing(last_backup, self.clock.now())

    def alert_if_missing(self, service: Sender, notifier: Notifier) -> None:
        """Notify the operator if the snapshot is still missing after more attempts."""
        last_backup, now = self.read(), self.clock.now()
        if not backups.is_overdue(last_backup, now):
            return
        if alert := backups.next_alert(
            self._read_alerts(last_backup), _name_cause(last_backup), now
        ):
            # The first entry has ``times=0``, and only starts the wait for more attempts.
            if alert.times:
                notifier.notify(
                    build_snapshot_failure_notice(service, backups.why_overdue(last_backup))
                )
            self.storage.journal(SentAlert, backups.ALERTS_JOURNAL, most=1).write(alert)

    def _read_alerts(self, last_backup: Backup) -> list[SentAlert]:
        """Return the latest alert, unless a snapshot has succeeded since."""
        alerts = self.storage.journal(SentAlert, backups.ALERTS_JOURNAL, most=1)
        latest = next(alerts.newest_first(self.clock.now() - _HISTORY_SECONDS), None)
        return [latest] if latest and latest.cause == _name_cause(last_backup) else []


def _name_cause(last_backup: Backup) -> str:
    """Identify an alert by the time of the last success before it."""
    return format_snapshot_timestamp(last_backup.current_at or last_backup.at)
