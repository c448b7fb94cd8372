"""State ``PollRollback``: looks at the rollback, after the votes are back with blue."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.budgets import OF_ROLLBACK, failed_polls
from quorumshift.usecases.watching import PollIntervals, RollbackStatus
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.rollback``: ``{"decision", "reason", "waited", "undo", "rollout", "cluster",
    "missed", "early"}``.

    Raises ``RollbackFailed`` and ``CannotRollBack``.
    """
    pace = PollIntervals.of(event)
    last = from_json(RollbackStatus, event["rollback"]) if event.get("rollback") else None
    if last is None:  # no wait comes before the first look
        pace = replace(pace, saved=pace.poll_seconds)
    watch, missed = wiring().monitor, failed_polls(event, OF_ROLLBACK)
    return dict(to_json(watch.look_at_rollback(event["deployment"]["id"], last, pace, missed)))
