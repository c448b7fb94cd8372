"""State ``SaveSnapshot``: after an unfinished deployment, the last snapshot is the one to keep."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.guard.starting import continues
from tasks.rolling.wiring import deployments
from tasks.save_snapshot import handler as save
from tasks.wiring import answers_ping


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """→ ``$.saved``. ``quorumshift recover`` calls it too, with an ``address``."""
    last = None if event.get("address") else deployments().newest()
    if last and not last.is_finished and continues(deployments(), DeployState.read(event)):
        return {"location": ""}
    return save(event, context)
