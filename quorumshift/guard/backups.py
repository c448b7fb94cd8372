"""Saves the daily snapshot. It has its own schedule and function, so no lock waits for it."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.identity import Identity
from quorumshift.domain.snapshots.backups import (
    POSTPONED,
    Backup,
    file_name,
    is_due,
    next_backup,
    record_failed_backup,
)
from quorumshift.domain.snapshots.retention import list_expired_snapshots
from quorumshift.guard.executor import Executor
from quorumshift.guard.model.actions import Append, DeleteSnapshot, SaveSnapshot
from quorumshift.guard.model.journals import Journal


def save_if_due(executor: Executor, seconds: float) -> None:
    """If the daily snapshot is due, save it within ``seconds`` and record the result. After a
    success, delete the expired snapshots."""
    store, ports = executor.store, executor.ports
    now = executor.clock.now()
    last_backup = store.named(Journal.BACKUP).read() or Backup()
    if not is_due(last_backup, now):
        return
    # A deployment has saved its own, and may have changed settings that a restore brings back.
    if store.load().has_open_deployment:
        executor.execute(
            Append(Journal.BACKUP, replace(last_backup, error=last_backup.error or POSTPONED))
        )
        return
    identity = store.identity.read() or Identity()
    analysis = analyse_cluster(
        ports.observer.observe(deployment=None), ports.dialect, executor.settings.policy
    )
    # This only plans the snapshot, and sets ``error`` if the cluster is in no state to be saved.
    backup = next_backup(last_backup, analysis, identity)
    if not backup.error:
        file = file_name(backup)
        seconds_left = now + seconds - executor.clock.now()
        save = SaveSnapshot(file, seconds_left, why="The daily snapshot is due.", may_fail=True)
        if error := executor.execute(save).error:
            backup = record_failed_backup(last_backup, backup, str(error))
    executor.execute(Append(Journal.BACKUP, backup))
    if not backup.error:
        days = executor.settings.daily_snapshot_days
        for snapshot in list_expired_snapshots(ports.snapshots.store.newest_first(), days, now):
            executor.execute(
                DeleteSnapshot(snapshot.location, why="The snapshot has expired.", may_fail=True)
            )
