"""State ``MakeRoom``: stops the deployment that is under way, and waits for its end."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.marks import make_room
from quorumshift.domain.request.request import Request
from quorumshift.usecases.starting import Preemption, Preemptor
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.room``: ``{"decision", "reason", "waited", "followed", "deployment", "stopped"}``.

    Raises ``DeploymentActive`` and ``RollbackFailed``.
    """
    last = from_json(Preemption, event["room"]) if "room" in event else None
    request = from_json(Request, event["request"])
    why = make_room(event["execution"]["name"], request.initiator, request.what())
    making = Preemptor(wiring().monitor, wiring().deployments)
    return dict(to_json(making.look(last, event["timing"]["pollSeconds"], why)))
