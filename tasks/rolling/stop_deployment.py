"""State ``StopDeployment``: rolls back what we may roll back, and holds the rest."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.errors import DeploymentHeld
from quorumshift.domain.execution_state import DeployState
from quorumshift.guard.decisions.events import Condemned, Stuck
from quorumshift.guard.decisions.memory import Poll, last_cache
from quorumshift.guard.decisions.record import Status
from quorumshift.guard.decisions.verdict import FROZEN, HELD, LOCKS_RUN_OUT
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.stop``. Raises ``DeploymentHeld`` if nothing goes back."""
    state, kept = DeployState.read(event), last_cache(event)
    own, last = state.deployment.id, state.optional(Poll, "observation")
    if last and last.deployment.replaced_by:
        return {"wasRunning": False, "progress": "stopped"}
    meaning = last.meaning if last and not state.error else None
    why = meaning.cause if meaning else state.error.message if state.error else "no poll ran"
    error = meaning.error if meaning else ""
    verdict = Condemned(own, why, urgent=error == LOCKS_RUN_OUT)
    stuck = Stuck(own, why, frozen=error == FROZEN)
    applied = deployments().apply(stuck if error in (HELD, FROZEN) else verdict, kept)
    record = applied.state.record
    if record is None:
        raise DeploymentHeld(f"the record of {own} cannot be read")
    if record.id != own or record.status is Status.SUPERSEDED:
        return {"wasRunning": False, "progress": "stopped"}
    if record.status is Status.HELD:
        raise DeploymentHeld(f"Deployment {own} cannot go on: {record.message}")
    was_running = not (last and last.deployment.undone_by) and record.status is not Status.SUCCEEDED
    found = {"wasRunning": was_running, "progress": record.deployment().progress.value}
    return {**found, "cache": kept and to_json(replace(applied.kept_in(kept), tasks={}, counts={}))}
