"""State ``CreateDeployment``: starts the deployment, or adopts that of an earlier attempt."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.marks import mark_for
from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.deployment``: ``{"id", "adopted", "scalingSuspended"}``.

    Raises ``DeploymentActive``, ``DeploymentRefused``, ``StoppedForAnother`` and ``Transient``.
    Scaling is suspended after the start, so that a refused start leaves nothing behind.
    """
    w, state = wiring(), DeployState.read(event)
    request, execution = state.request, state.execution
    w.preflight.wait_until_votes_rest(
        execution.id, execution.start_time, supersedes=state.supersedes_handover
    )
    revision = state.revision
    mark = mark_for(
        execution.id,
        revision.new,
        revision.old,
        irreversible=state.irreversible,
        approve=request.approval,
        was=revision.serves,
        ignored_alarms=state.ignored_alarms,
        allows_degraded=state.allows_degraded,
    )
    w.ownership.begin_creation(state)
    started = w.starter.start(
        revision.new,
        request.deployment_config,
        request.description,
        mark,
        execution.start_time,
        ignore_alarms=request.ignore_alarms,
    )
    suspended = w.scaling.suspend(started.id)
    w.ownership.end_creation(state)
    return {**to_json(started), "scalingSuspended": suspended}
