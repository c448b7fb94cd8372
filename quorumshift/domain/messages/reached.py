"""How far a deployment has come, for whoever waits for a part of it and not for its end."""

from __future__ import annotations

from quorumshift.domain.messages.findings import Document, approval, stages, table
from quorumshift.domain.rollout.approval import HANDOVER, TRAFFIC
from quorumshift.domain.rollout.poll import RolloutDecision
from quorumshift.domain.rollout.rollout import StageStatus
from quorumshift.domain.rollout.service_stages import STAGES

ASKS = {"approval": TRAFFIC, "handover-approval": HANDOVER}
POINTS = (*STAGES, *ASKS)
"""What can be waited for: that a stage has begun, or that a person can approve the deployment."""
_GOES_ON = (RolloutDecision.WAIT, RolloutDecision.SUCCEEDED)
_BEGUN = (StageStatus.RUNNING, StageStatus.DONE)


def has_reached(document: Document, point: str) -> bool:
    """Whether the deployment of an execution with this data has reached ``point`` or has passed it,
    and goes on. One that is being stopped has reached nothing, however far it came."""
    meaning = table(table(document, "observation"), "meaning")
    if "stop" in document or meaning.get("decision") not in _GOES_ON:
        return False
    begun = {stage["name"] for stage in stages(document) if stage["status"] in _BEGUN}
    if point not in ASKS:
        return not begun.isdisjoint(STAGES[STAGES.index(point) :])
    known = approval(document, ASKS[point])
    done = [stage["name"] for stage in stages(document) if stage["status"] == StageStatus.DONE]
    return known.answer.passed if known.answer else known.is_open or known.pause.stage in done
