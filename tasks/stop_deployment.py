"""State ``StopDeployment``: stops the deployment if it still runs, and has it rolled back."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import from_json
from quorumshift.domain.deployment.poll import DeploymentObservation
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.stop``: ``{"wasRunning", "progress"}``, with the progress after the stop, and
    ``"unstoppable"`` if the engine has refused it. ``PollRollback`` brings green's votes back to
    blue. Raises ``CannotRollBack``."""
    polled = event.get("observation")
    last = from_json(DeploymentObservation, polled) if polled else None
    was_running, rollout = wiring().monitor.stop(event["deployment"]["id"], last)
    refused = {"unstoppable": True} if rollout.unstoppable else {}
    return {"wasRunning": was_running, "progress": rollout.progress.value, **refused}
