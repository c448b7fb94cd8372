"""TODO"""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.poll import (
    DeploymentObservation,
    add_assessment,
)
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy, HookResult
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.serialization import to_json

SAYS = Messages("sample")
ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:"
SAID_NO = HookResult("AfterInstall", False, "RuntimeError: boom")


REQUEST = {
    "deploymentConfig": "CodeDeployDefault.ECSAllAtOnce",
    "image": "v12",
    "description": "new menu",
    "initiator": "run 7",
}
read = DeployState.read


def state(**more: Any) -> DeployState:
    usual = {
        "request": REQUEST,
        "execution": {"id": "arn:execution"},
        "revision": {"from": f"{ARN}11", "to": f"{ARN}12", "image": "sample@sha256:1"},
        "deployment": {"id": "d-1"},
    }
    return read(usual | more)


def observed(checks: tuple[HookResult, ...]) -> dict[str, Any]:
    rollout = Deployment(
        "d-1", DeploymentStatus.FAILED, ended_by=EndedBy.CHECK, message="hook failed"
    )
    fresh = DeploymentObservation(1.0, 15, 3600, rollout, checks=checks)
    return dict(to_json(add_assessment(fresh, None, Policy())))
