"""Provides sample notifications for each stage and outcome of a blue/green deployment."""

from __future__ import annotations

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
from tests.domain.messages.samples import SAID_NO, SAYS, observed, state

EXECUTION = "arn:aws:states:eu-west-1:123456789012:execution:sample-deploy:one"
CAUGHT = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "1 of 3 is down"})}
VERIFIED = {"reasons": ["3 of 3 voters are healthy"]}


def told(**overrides: Any) -> DeployState:
    """Build the state of an execution that has a full ARN and has verified the cluster's health."""
    return state(execution={"id": EXECUTION}, verification=VERIFIED, **overrides)


UNDONE = told(observation=observed((SAID_NO,)), stop={"wasRunning": False})
MESSAGES: dict[str, Callable[[], Notification | Outcome]] = {
    "started": lambda: SAYS.started(told()),
    "rolling back": lambda: SAYS.rolling_back(UNDONE, Policy()),
    "rolled back": lambda: SAYS.rolled_back(UNDONE, Policy()),
    "deployed": lambda: SAYS.deployed(told()),
    "failed": lambda: SAYS.failed(told(failure=CAUGHT), "It stands so", touched=True),
    "refused": lambda: SAYS.failed(told(failure=CAUGHT), "Nothing was touched", touched=False),
    "resumed": lambda: build_handover_resumed_notice("sample", "d-1", EXECUTION),
}
