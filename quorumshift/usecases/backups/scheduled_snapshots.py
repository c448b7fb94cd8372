"""Saves and thins out the scheduled snapshots, in both modes.

They have their own schedule and Lambda function, and claim nothing that a deployment or a lock
renewal needs, so neither waits for them. The periodic reconciler sends the alert, because a
function that times out or never runs can't report that.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Protocol

from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.identity import Identity
from quorumshift.domain.snapshots import backups
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.domain.snapshots.occasions import list_own_snapshots
from quorumshift.domain.snapshots.retention import list_expired_snapshots
from quorumshift.logs import logger
from quorumshift.ports.raft import SnapshotThrottled
from quorumshift.ports.system import Clock
from quorumshift.usecases.backups.snapshots import SnapshotSaver


class BackupRecord(Protocol):
    """Stores the result of the latest attempt. Both methods raise ``Transient``."""

    def read(self) -> Backup | None:
        """Return the last value that was written, if any."""

    def write(self, value: Backup, /) -> None:
        """Replace the value."""


@dataclass(frozen=True, slots=True)
class ScheduledSnapshots:
    """``read_identity`` returns the cluster that a guard expects. An empty one accepts any."""

    snapshots: SnapshotSaver
    capabilities: Capabilities
    clock: Clock
    retention_days: int
    record: BackupRecord
    is_deploying: Callable[[], bool]
    read_identity: Callable[[], Identity | None]
    is_daily: bool = False
    logs_every_write: bool = True

    def save_if_due(self, seconds: float) -> None:
        """Save a snapshot within ``seconds`` if one is due. A failed attempt is recorded, and
        deletes nothing."""
        now, stored = self.clock.now(), self.record.read() or Backup()
        if now < stored.retry_at and not stored.may_retry_early:
            return
        try:
            last, planned = self._plan(stored, now)
        except QuorumshiftError as error:
            last, planned = replace(stored, error=str(error)), None
        if planned:
            last = self._save(last, planned, now + seconds)
        if last != stored or planned:
            self.record.write(last)
        if last.error:
            logger.warning("The scheduled snapshot was not saved: %s", last.error)
        elif planned and last.at == planned.at:
            self._delete_expired(now)

    def _plan(self, stored: Backup, now: float) -> tuple[Backup, Backup | None]:
        """Return the updated record, and the snapshot to save now, if any."""
        guarded = self.read_identity() or Identity()
        cluster = self.snapshots.observer.observe(deployment=None)
        self.snapshots.record_cut_offs(cluster)
        analysis = analyse_cluster(cluster, self.capabilities, self.snapshots.policy)
        last = backups.update_record(replace(stored, is_daily=self.is_daily), analysis, guarded)
        # A deployment takes nodes down on purpose, and has saved a snapshot first.
        is_urgent = backups.has_become_fragile(last, analysis) and not self.is_deploying()
        if not (is_urgent or (now >= last.retry_at and backups.is_due(last, now))):
            return last, None
        planned = backups.next_backup(last, analysis, guarded, now)
        if planned.error:  # the cluster is in no state to be saved
            return planned, None
        if (
            self.logs_every_write
            and backups.is_redundant(planned, last)
            and self._still_exists(last)
        ):
            return backups.record_skipped_backup(last, planned), None
        return last, planned

    def _still_exists(self, backup: Backup) -> bool:
        saved = list_own_snapshots(self.snapshots.store.newest_first())
        return any(snapshot.location.endswith(backups.file_name(backup)) for snapshot in saved)

    def _save(self, last: Backup, planned: Backup, deadline: float) -> Backup:
        """Save the planned snapshot, and return the record of the result."""
        self.record.write(backups.record_started_backup(last, planned))
        name = backups.file_name(planned)
        try:
            _, size = self.snapshots.save(name, deadline - self.clock.now(), waits_for_turn=False)
        except SnapshotThrottled:  # a deployment may be waiting for that turn
            return last
        except QuorumshiftError as error:
            return backups.record_failed_backup(last, planned, str(error), self.clock.now())
        logger.info("Saved the scheduled snapshot %s", name)
        return replace(planned, size=size)

    def _delete_expired(self, now: float) -> None:
        bucket = self.snapshots.store
        for snapshot in list_expired_snapshots(bucket.newest_first(), self.retention_days, now):
            bucket.delete(snapshot.location)
            logger.info("Deleted the expired snapshot %s", snapshot.location)
