"""State ``PollDeployment``: observes the deployment, and decides what happens next."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.poll import (
    DeploymentDecision,
    DeploymentObservation,
    poll_metrics,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.logs import emit_metrics, logger
from quorumshift.usecases.watching import PollIntervals
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.observation``: a ``DeploymentObservation``; ``meaning.decision`` says what is next.

    Prints the dashboard's metrics, which CloudWatch extracts from the log.
    """
    w, state = wiring(), DeployState.read(event)
    previous = state.optional(DeploymentObservation, "observation")
    degraded = state.allows_degraded
    seen = replace(w.monitor, allows_degraded=degraded).look(
        state.deployment.id, previous, PollIntervals.of(state), state.missed.count
    )
    if seen.unseen:
        logger.warning("Could not poll the deployment: %s", seen.unseen)
    else:
        emit_metrics(poll_metrics(w.settings.service, seen, previous))
        if degraded and seen.meaning and seen.meaning.decision is DeploymentDecision.WAIT:
            w.blue_repair.run(state.deployment.id)
    return dict(to_json(seen))
