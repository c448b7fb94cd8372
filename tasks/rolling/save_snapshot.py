"""States ``SaveSnapshot`` and ``SaveSnapshotAgain``, and the daily snapshot."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.recovery.retention import DAILY
from quorumshift.guard.backups import save_if_due
from quorumshift.guard.starting import save_snapshot
from tasks.rolling.wiring import deployments
from tasks.save_snapshot import TO_CLEAN_UP
from tasks.save_snapshot import handler as save
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """→ ``$.saved``. ``quorumshift recover`` calls it too, with an ``address``."""
    if event.get("address"):
        return save(event, context)
    seconds = context.get_remaining_time_in_millis() / 1000 - TO_CLEAN_UP
    if event.get(DAILY):
        save_if_due(deployments("schedule").executor, seconds)
        return {}
    data = DeployState.read(event)
    until = wiring().clock.now() + seconds
    return save_snapshot(deployments(data), data, until)
