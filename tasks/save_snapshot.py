"""State ``SaveSnapshot``: saves the data of the Raft cluster before anything changes.

The snapshot schedule calls it too, and so does the CLI, which may pass a voter's ``address``.
"""

from collections.abc import Callable
from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.identity import Identity
from quorumshift.domain.snapshots.occasions import FINAL_FOLDER, build_snapshot_key
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.usecases.backups.scheduled_snapshots import BackupRecord, ScheduledSnapshots
from quorumshift.wiring.backups import BackupWiring
from tasks.wiring import answers_ping, wiring

CLEANUP_SECONDS = 30
"""Seconds reserved for aborting an upload that did not finish in time."""


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Save a snapshot of the cluster's data, and return its location and size for ``$.saved``.

    A retry saves another snapshot. Raises ``SnapshotFailed`` and ``Transient``.
    """
    app = wiring()
    backups = app.job(BackupWiring)
    seconds = context.get_remaining_time_in_millis() / 1000 - CLEANUP_SECONDS
    if event.get(DAILY):
        save_if_due(seconds, backups.backup_log, lambda: bool(app.deployments.active()))
        return {}
    state = DeployState.read(event)
    if state.starts_empty:  # there's nothing to save
        return {"location": "", "bytes": 0}
    name = build_snapshot_key(state.execution.name, app.clock.now())
    if event.get(FINAL_FOLDER):
        name = f"{FINAL_FOLDER}/{name}"
    location, size = backups.snapshots.save(name, seconds, event.get("address", ""))
    return {"location": location, "bytes": size}


def save_if_due(
    seconds: float,
    record: BackupRecord,
    is_deploying: Callable[[], bool],
    read_identity: Callable[[], Identity | None] = Identity,
) -> None:
    """Handle the schedule's event. See ``ScheduledSnapshots`` for the arguments."""
    app = wiring()
    # Lambda may deliver an event after a stack update has turned the schedule off.
    if days := app.settings.daily_snapshot_days:
        is_daily = app.server_kind.snapshots_leave_files and not app.settings.launcher
        ScheduledSnapshots(
            app.job(BackupWiring).snapshots,
            app.dialect,
            app.clock,
            days,
            record,
            is_deploying,
            read_identity,
            is_daily,
            app.server_kind.logs_every_write,
        ).save_if_due(seconds)
