"""State ``PollDeployment``: observes the deployment, and decides what happens next."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.deployment.poll import (
    DeploymentDecision,
    DeploymentObservation,
    build_poll_metrics,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.logs import emit_metrics, logger
from quorumshift.usecases.deployment.poll_deployment import PollIntervals
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Poll the deployment, and return the observation and the next decision for ``$.observation``.

    This also logs the dashboard's metrics and, with ``allowDegraded``, replaces crashed blue
    voters.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    previous = state.read_optional_section(DeploymentObservation, "observation")
    allows_degraded = state.allows_degraded
    observation = replace(deploying.monitor, allows_degraded=allows_degraded).poll(
        state.deployment.id, previous, PollIntervals.from_state(state), state.missed.count
    )
    if observation.aws_error:
        logger.warning("Could not poll the deployment: %s", observation.aws_error)
    else:
        emit_metrics(build_poll_metrics(app.settings.service, observation, previous))
        if (
            allows_degraded
            and observation.assessment
            and observation.assessment.decision is DeploymentDecision.WAIT
        ):
            deploying.blue_repair.run(state.deployment.id)
    return dict(to_json(observation))
