"""Polls that failed, as the state machine counts them."""

from __future__ import annotations

import json
import re

from quorumshift.domain.deployment.budgets import (
    MOST_FAILED,
    no_failed_polls,
)
from quorumshift.domain.execution_state import CaughtError, DeployState
from workflows.rendered import machine


def test_the_counts_are_where_the_rendered_state_machine_looks_for_them() -> None:
    counts = re.findall(r"\$\.(\w+)\.looks", json.dumps(machine("deploy")))
    assert set(counts) == set(no_failed_polls())


def test_too_many_end_the_rollout_also_if_the_last_error_is_not_known() -> None:
    assert DeployState.read({"missed": {"looks": MOST_FAILED - 1}}).error is None
    assert DeployState.read({"missed": {"looks": MOST_FAILED}}).error == CaughtError()
