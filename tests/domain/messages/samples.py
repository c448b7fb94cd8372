"""Provides sample execution states for the tests of notification messages."""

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

MESSAGE_BUILDER = Messages("sample")
ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:"
FAILED_HOOK_RESULT = HookResult("AfterInstall", False, "RuntimeError: boom")


REQUEST = {
    "deploymentConfig": "CodeDeployDefault.ECSAllAtOnce",
    "image": "v12",
    "description": "new menu",
    "initiator": "run 7",
}
read = DeployState.read


def build_deploy_state(**overrides: Any) -> DeployState:
    """Build the state of an execution whose deployment d-1 replaces sample:11 with sample:12."""
    defaults = {
        "request": REQUEST,
        "execution": {"id": "arn:execution"},
        "revision": {"from": f"{ARN}11", "to": f"{ARN}12", "image": "sample@sha256:1"},
        "deployment": {"id": "d-1"},
    }
    return read(defaults | overrides)


def build_failed_poll(checks: tuple[HookResult, ...]) -> dict[str, Any]:
    """Return, as JSON, an assessed poll of a deployment that a hook has failed."""
    deployment = Deployment(
        "d-1", DeploymentStatus.FAILED, ended_by=EndedBy.CHECK, message="hook failed"
    )
    poll = DeploymentObservation(1.0, 15, 3600, deployment, checks=checks)
    return dict(to_json(add_assessment(poll, None, Policy())))
