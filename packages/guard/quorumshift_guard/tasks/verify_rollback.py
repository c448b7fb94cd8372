"""State ``VerifyRollback``: measures what runs after a rollback, or after a later deployment has
taken over."""

from typing import Any

from quorumshift.domain.serialization import to_json
from tasks.wiring import answers_ping, wiring

from .verify_outcome import measure_outcome


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Check what is running after the rollback, and return the rollback report for
    ``$.outcome``."""
    app = wiring()
    measurements, state, superseded_by = measure_outcome(event)
    outcome = app.messages.rolled_back(state, app.policy, superseded_by)
    return {**to_json(outcome), **measurements, "superseded": bool(superseded_by)}
