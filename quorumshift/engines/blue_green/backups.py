"""Saves a blue/green service's daily snapshot, by the same rules as the guard.

An hourly schedule invokes ``SaveSnapshot``, which records each attempt in the evidence log. It
claims nothing that a deployment or a lock renewal needs, so neither waits for it. The periodic
reconciler sends the alert, because a function that times out or never runs can't report that.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.identity import Identity
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import build_snapshot_failure_notice
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.snapshots import backups
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.domain.snapshots.retention import (
    DAY_SECONDS,
    format_snapshot_timestamp,
    list_expired_snapshots,
)
from quorumshift.logs import logger
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.system import Clock, Notifier, Storage
from quorumshift.usecases.snapshots import SnapshotSaver

_HISTORY_SECONDS = 3 * DAY_SECONDS
"""How far back to read the log, in which each quiet hour may cost a request. After a longer gap,
a new series begins, which only retains one more snapshot."""
_ANY_CLUSTER = Identity()
"""Unlike the guard, blue/green doesn't store which cluster it expects."""


@dataclass(frozen=True, slots=True)
class BackupLog:
    """The record of the daily snapshot's attempts and alerts. All methods raise ``Transient``."""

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
        """Return why the daily snapshot has failed, or an empty string if it hasn't."""
        last_backup = self.read()
        # The schedule first fires while a new service is still starting.
        is_starting = not last_backup.at and last_backup.error in (
            "",
            backups.POSTPONED,
            backups.NO_LEADER,
        )
        # So report no failure until an alert has actually been sent.
        if is_starting and not any(alert.times for alert in self._read_alerts(last_backup)):
            return ""
        return backups.why_missing(last_backup, self.clock.now())

    def alert_if_missing(self, service: Sender, notifier: Notifier) -> None:
        """Notify the operator if the snapshot is still missing after another attempt."""
        last_backup, now = self.read(), self.clock.now()
        if not backups.is_overdue(last_backup, now):
            return
        if alert := backups.next_alert(
            self._read_alerts(last_backup), format_snapshot_timestamp(last_backup.at), now
        ):
            # The first entry has ``times=0``, and only starts the wait for another attempt.
            if alert.times:
                notifier.notify(
                    build_snapshot_failure_notice(service, backups.why_overdue(last_backup))
                )
            self.storage.journal(SentAlert, backups.ALERTS_JOURNAL, most=1).write(alert)

    def _read_alerts(self, last_backup: Backup) -> list[SentAlert]:
        """Return the latest alert, unless a snapshot has succeeded since. An alert's ``cause`` is
        the timestamp of the last successful snapshot before it."""
        alerts = self.storage.journal(SentAlert, backups.ALERTS_JOURNAL, most=1)
        latest = next(alerts.newest_first(self.clock.now() - _HISTORY_SECONDS), None)
        return (
            [latest] if latest and latest.cause == format_snapshot_timestamp(last_backup.at) else []
        )


@dataclass(frozen=True, slots=True)
class DailySnapshots:
    """Saves the daily snapshot, and deletes those that are older than ``retention_days``."""

    snapshots: SnapshotSaver
    deployments: Deployments
    log: BackupLog
    capabilities: Capabilities
    clock: Clock
    retention_days: int

    def save_if_due(self, seconds: float) -> None:
        """Save a snapshot within ``seconds`` if the last one is a day old, or if the cluster has
        been wiped or restored since. A failed attempt is recorded, and deletes nothing."""
        now, last_backup = self.clock.now(), self.log.read()
        is_due = backups.is_due(last_backup, now)
        if self.deployments.active():  # a deployment saves its own, and may move the leader
            if is_due:
                self.log.write(replace(last_backup, error=last_backup.error or backups.POSTPONED))
            return
        cluster = self.snapshots.observer.observe(deployment=None)
        analysis = analyse_cluster(cluster, self.capabilities, self.snapshots.policy)
        if not (is_due or backups.has_series_ended(last_backup, analysis, _ANY_CLUSTER)):
            return
        backup = backups.next_backup(last_backup, analysis, _ANY_CLUSTER)
        # An error at this point means that the cluster is in no state to be saved.
        if not backup.error:
            try:
                self.snapshots.save(backups.file_name(backup), now + seconds - self.clock.now())
            except QuorumshiftError as error:
                backup = backups.record_failed_backup(last_backup, backup, str(error))
        self.log.write(backup)
        if backup.error:
            logger.warning("The daily snapshot was not saved: %s", backup.error)
            return
        logger.info("Saved the daily snapshot %s", backups.file_name(backup))
        bucket = self.snapshots.store
        for snapshot in list_expired_snapshots(bucket.newest_first(), self.retention_days, now):
            bucket.delete(snapshot.location)
            logger.info("Deleted the expired snapshot %s", snapshot.location)
