"""State ``PollRollback``: looks at the rollback, after the votes are back with blue."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.budgets import OF_ROLLBACK, failed_polls
from quorumshift.usecases.watching import Pace, Undone
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.rollback``: ``{"decision", "reason", "waited", "undo", "rollout", "cluster",
    "missed", "early"}``.

    Raises ``RollbackFailed`` and ``CannotRollBack``.
    """
    pace = Pace.of(event)
    last = from_json(Undone, event["rollback"]) if event.get("rollback") else None
    if last is None:  # no wait comes before the first look
        pace = replace(pace, saved=pace.poll_seconds)
    watch, missed = wiring().watch, failed_polls(event, OF_ROLLBACK)
    return dict(to_json(watch.look_at_rollback(event["deployment"]["id"], last, pace, missed)))
