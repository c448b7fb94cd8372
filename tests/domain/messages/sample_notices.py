"""Provides sample notifications for each stage and outcome of a blue/green deployment."""

import json
from collections.abc import Callable
from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import (
    Notification,
    build_handover_resumed_notice,
)
from quorumshift.domain.messages.outcome import Outcome
from tests.domain.messages.samples import (
    FAILED_HOOK_RESULT,
    MESSAGE_BUILDER,
    build_deploy_state,
    build_failed_poll,
)

EXECUTION = "arn:aws:states:eu-west-1:123456789012:execution:sample-deploy:one"
CAUGHT_ERROR = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "1 of 3 is down"})}
VERIFIED = {"reasons": ["3 of 3 voters are healthy"]}


def build_verified_state(**overrides: Any) -> DeployState:
    """Build the state of an execution that has a full ARN and has verified the cluster's health."""
    return build_deploy_state(execution={"id": EXECUTION}, verification=VERIFIED, **overrides)


ROLLED_BACK_STATE = build_verified_state(
    observation=build_failed_poll((FAILED_HOOK_RESULT,)), stop={"wasRunning": False}
)
MESSAGES: dict[str, Callable[[], Notification | Outcome]] = {
    "started": lambda: MESSAGE_BUILDER.started(build_verified_state()),
    "rolling back": lambda: MESSAGE_BUILDER.rolling_back(ROLLED_BACK_STATE, Policy()),
    "rolled back": lambda: MESSAGE_BUILDER.rolled_back(ROLLED_BACK_STATE, Policy()),
    "deployed": lambda: MESSAGE_BUILDER.deployed(build_verified_state()),
    "failed": lambda: MESSAGE_BUILDER.failed(
        build_verified_state(failure=CAUGHT_ERROR), "It stands so", touched=True
    ),
    "refused": lambda: MESSAGE_BUILDER.failed(
        build_verified_state(failure=CAUGHT_ERROR), "Nothing was touched", touched=False
    ),
    "resumed": lambda: build_handover_resumed_notice("sample", "d-1", EXECUTION),
}
