"""State ``VerifyRollback``: measures what runs after a rollback, or after a later deployment has
taken over."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import to_json
from tasks.rolling.verify_outcome import measured
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.outcome``."""
    w, (found, state, another) = wiring(), measured(event)
    outcome = w.messages.rolled_back(state, w.policy, another)
    return {**to_json(outcome), **found, "superseded": bool(another)}
