"""State ``CreateDeployment``: starts the deployment, or finds the one that an earlier try
started."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.approval import is_irreversible
from quorumshift.domain.request.request import Request
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.deployment``: ``{"id", "adopted", "scalingSuspended"}``.

    Raises ``DeploymentActive``, ``DeploymentRefused`` and ``Transient``. Scaling is suspended after
    the start, so that a refused start leaves nothing behind.
    """
    w = wiring()
    request = from_json(Request, event["request"])
    execution = event["execution"]
    w.preflight.wait_until_votes_rest(execution["id"], execution["startTime"])
    started = w.starter.start(
        task_definition=event["revision"]["to"],
        replaces=event["revision"]["from"],
        config=request.deployment_config,
        description=request.description,
        execution=execution["id"],
        since=execution["startTime"],
        ignore_alarms=request.ignore_alarms,
        irreversible=is_irreversible(event),
        approve=request.approval,
        was=event["revision"].get("serves", ""),
    )
    suspended = w.scaling.suspend(started.id)
    return {**to_json(started), "scalingSuspended": suspended}
