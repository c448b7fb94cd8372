"""State ``SaveSnapshot``: saves the data of the Raft cluster before anything changes.

``quorumshift recover`` calls it too, with the ``address`` of a voter that is to start again.
So does the schedule of the daily snapshot.
"""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.snapshots.retention import DAILY
from tasks.wiring import answers_ping, wiring

CLEANUP_SECONDS = 30
"""Seconds reserved for aborting an upload that did not finish in time."""


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Save a snapshot of the cluster's data, and return its location and size for ``$.saved``.

    A retry overwrites the earlier attempt's snapshot. Raises ``SnapshotFailed`` and ``Transient``.
    """
    seconds = context.get_remaining_time_in_millis() / 1000 - CLEANUP_SECONDS
    if event.get(DAILY):
        # Lambda may deliver an event after a stack update has turned daily snapshots off.
        if wiring().settings.daily_snapshot_days:
            from quorumshift.engines.blue_green.backups import DailySnapshots

            app = wiring()
            days = app.settings.daily_snapshot_days
            DailySnapshots(
                app.snapshots, app.deployments, app.backup_log, app.dialect, app.clock, days
            ).save_if_due(seconds)
        return {}
    state = DeployState.read(event)
    if state.starts_empty:  # there's nothing to save
        return {"location": "", "bytes": 0}
    execution = state.execution
    name = f"{execution.start_time[:10]}/{execution.name}.db"
    location, size = wiring().snapshots.save(name, seconds, event.get("address", ""))
    return {"location": location, "bytes": size}
