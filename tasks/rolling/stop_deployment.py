"""State ``StopDeployment``: rolls back what we may roll back, and holds the rest."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.errors import DeploymentHeld
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.rolling.cache import Cache
from quorumshift.domain.rolling.memory import Poll
from quorumshift.domain.rolling.record import Status
from quorumshift.domain.rolling.version import FROZEN, HELD, LOCKS_RUN_OUT
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.stop``. Raises ``DeploymentHeld`` if nothing goes back."""
    state, records = DeployState.read(event), deployments()
    last = state.optional(Poll, "observation")
    record, newest = records.find(state.deployment.id), records.newest()
    if record is None and last and last.cache:  # the log does not show it yet
        record = newest = last.cache.record
    if record is None or newest is None:
        raise DeploymentHeld(f"the record of {state.deployment.id} cannot be read")
    if newest.id != record.id or (last and last.deployment.replaced_by):
        return {"wasRunning": False, "progress": "stopped"}
    if record.status is Status.SUCCEEDED:
        return {"wasRunning": False, "progress": "succeeded"}
    was_running = record.status is Status.RUNNING
    if last:  # the log may not show the poll's last lines yet
        targets = {**record.targets, **last.memory.targets}
        record = replace(record, targets=targets, ended_by=last.deployment.ended_by)
    meaning = last.meaning if last and not state.error else None
    why = meaning.cause if meaning else state.error.message if state.error else "no poll ran"
    error = meaning.error if meaning else ""
    turned = bool(last and last.deployment.undone_by) or record.status is Status.ROLLING_BACK
    if turned and record.foreign and not records.settings.roll_back_others:
        record = records.save(record.rolling_back())
    elif error in (HELD, FROZEN):
        record = records.save(record.held(records.fleet.services(), why, frozen=error == FROZEN))
    else:
        record = records.abandon(record, why, urgent=error == LOCKS_RUN_OUT)
    if record.status is Status.HELD:
        raise DeploymentHeld(f"Deployment {record.id} cannot go on: {why}")
    found = {"wasRunning": was_running, "progress": record.deployment().progress.value}
    cache = last and last.cache and Cache(record, last.cache.identity, records.clock.now())
    return {**found, "cache": to_json(cache)}
