"""State ``NotifyFailed``: leaves the service in a safe state, and notifies the operator."""

import contextlib
from typing import Any

from quorumshift.domain.errors import TrafficAstray
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.outcome import may_still_be_created
from quorumshift.domain.reconciler.repair import recommend_repair
from quorumshift.domain.serialization import to_json
from quorumshift.logs import logger
from quorumshift.usecases.retries import find_deployment, send_final_notification
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring

_ERRORS_WITH_ADVICE = ("ClusterUnsafe", "ClusterUnsettled", "RollbackFailed", "TrafficAstray")


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Clean up after a failure, notify the operator, and return the outcome for ``$.outcome``. Its
    ``touched`` key says whether a deployment had been started.

    If a deployment may still appear, this waits for it first. A notification that cannot be sent
    does not fail the state; the cause then says so.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    arn, since, deployment_id = state.execution.id, state.execution.start_time, state.deployment.id
    if may_still_be_created(state):
        with contextlib.suppress(Exception):  # after_failure reports what it cannot find out
            deployment_id = (
                find_deployment(app.deployments, app.clock, arn, since, app.clock.now()) or ""
            )
    cleanup = deploying.finalizer.after_failure(arn, since, deployment_id)
    cause_describes_traffic = state.failure and state.failure.name == TrafficAstray.__name__
    status_text = (
        cleanup.standing if cause_describes_traffic else deploying.traffic_meter.complete(cleanup)
    )
    fix = _find_fix(state)
    outcome = send_final_notification(
        app.messages.failed(state, status_text, cleanup.touched, fix), app.notifier, app.clock
    )
    return {**to_json(outcome), "touched": cleanup.touched}


def _find_fix(state: DeployState) -> str:
    """Return the advice for misrouted traffic or an unhealthy cluster, if that's what failed."""
    if not state.failure or state.failure.name not in _ERRORS_WITH_ADVICE:
        return ""
    app = wiring()
    try:
        if app.deployments.active():
            return ""
        cluster = app.observer.observe(deployment=None)
        if repair := recommend_repair(cluster, app.dialect, app.policy):
            return repair
        problem = app.job(DeploymentWiring).routing_check.find_problem(cluster)
    except Exception as error:  # noqa: BLE001 # the failure must be reported even without advice
        logger.warning("Could not look for a fix: %s", error)
        return ""
    return problem.fix if problem else ""
