"""State ``NotifyFailed``: leaves the service in a safe state, and notifies the operator."""

from __future__ import annotations

import contextlib
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.errors import TrafficAstray
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.outcome import may_still_be_created
from quorumshift.domain.recovery.repair import recommend_repair
from quorumshift.logs import logger
from quorumshift.usecases.retries import deliver, find_deployment
from tasks.wiring import answers_ping, wiring

_FIXABLE = ("ClusterUnsafe", "ClusterUnsettled", "RollbackFailed", "TrafficAstray")


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.outcome``: an ``Outcome``, and ``"touched"``: whether a deployment had been started.

    If a deployment may still appear, this waits for it first. A notification that cannot be sent
    does not fail the state; the cause then says so.
    """
    w, state = wiring(), DeployState.read(event)
    arn, since, known = state.execution.id, state.execution.start_time, state.deployment.id
    if may_still_be_created(state):
        with contextlib.suppress(Exception):  # after_failure reports what it cannot find out
            known = find_deployment(w.deployments, w.clock, arn, since, w.clock.now()) or ""
    result = w.finalizer.after_failure(arn, since, known)
    measured = state.failure and state.failure.name == TrafficAstray.__name__  # in its cause
    now = result.standing if measured else w.traffic_meter.complete(result)
    fix = _find_fix(state)
    outcome = deliver(w.messages.failed(state, now, result.touched, fix), w.notifier, w.clock)
    return {**to_json(outcome), "touched": result.touched}


def _find_fix(state: DeployState) -> str:
    """Return the advice for misrouted traffic or an unhealthy cluster, if that's what failed."""
    if not state.failure or state.failure.name not in _FIXABLE:
        return ""
    ports = wiring()
    try:
        if ports.deployments.active():
            return ""
        cluster = ports.observer.observe(None)
        if repair := recommend_repair(cluster, ports.dialect, ports.policy):
            return repair
        problem = ports.routing_check.find_problem(cluster)
    except Exception as error:  # noqa: BLE001 # the failure must be reported even without advice
        logger.warning("Could not look for a fix: %s", error)
        return ""
    return problem.fix if problem else ""
