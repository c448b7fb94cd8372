"""Called by ``quorumshift recover``: plans the recovery of a lost quorum, and carries it out."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.recovery.quorum_recovery import Recovered
from quorumshift.domain.serialization import to_json
from quorumshift.logs import logger
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Plan the recovery of a lost quorum, or carry it out if the operator has agreed to the plan.

    The event's ``way`` identifies the agreed plan, and nothing changes without it. Its ``snapshot``
    optionally selects the snapshot to restore.
    """
    recovery = replace(wiring().recovery, snapshot_location=str(event.get("snapshot", "")))
    agreed_plan = event.get("way")
    seconds_left = context.get_remaining_time_in_millis() / 1000
    result = (
        recovery.recover(str(agreed_plan), seconds_left)
        if agreed_plan
        else Recovered(recovery.plan())
    )
    logger.info(result.next or result.plan.reason)
    return dict(to_json(result))
