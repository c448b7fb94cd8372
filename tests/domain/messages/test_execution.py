"""How an execution ended, from its status and the last state that it entered."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.domain.messages.execution import (
    Execution,
    ExecutionResult,
    Position,
    ending,
)

TOUCHED = {"deployment": {"id": "d-1"}}


@pytest.mark.parametrize(
    ("status", "last", "document", "expected"),
    [
        ("RUNNING", "PollDeployment", TOUCHED, ExecutionResult.RUNNING),
        ("SUCCEEDED", "Deployed", TOUCHED, ExecutionResult.DEPLOYED),
        ("SUCCEEDED", "Skipped", {}, ExecutionResult.SKIPPED),
        ("FAILED", "RolledBack", TOUCHED, ExecutionResult.ROLLED_BACK),
        ("FAILED", "Failed", {}, ExecutionResult.REFUSED),
        ("PENDING_REDRIVE", "Observe", TOUCHED, ExecutionResult.RUNNING),
        ("FAILED", "Failed", TOUCHED, ExecutionResult.FAILED),
        ("FAILED", "Failed", {"outcome": {"touched": True}}, ExecutionResult.FAILED),
        ("FAILED", "Failed", {"outcome": "another version's"}, ExecutionResult.REFUSED),
        ("ABORTED", "VerifyRaft", {}, ExecutionResult.REFUSED),
        ("ABORTED", "CreateDeployment", {}, ExecutionResult.STOPPED),
        ("ABORTED", "WaitForDeployment", TOUCHED, ExecutionResult.STOPPED),
        ("ABORTED", "RolledBack", TOUCHED, ExecutionResult.STOPPED),
        ("TIMED_OUT", "PollRollback", TOUCHED, ExecutionResult.TIMED_OUT),
        ("TIMED_OUT", "VerifyRaft", {}, ExecutionResult.REFUSED),
    ],
)
def test_the_ending(
    status: str, last: str, document: dict[str, Any], expected: ExecutionResult
) -> None:
    assert ending(status, Position(last, document)) is expected


@pytest.mark.parametrize(
    ("status", "running"),
    [
        ("RUNNING", True),
        ("PENDING_REDRIVE", True),
        ("SUCCEEDED", False),
        ("FAILED", False),
        ("ABORTED", False),
        ("TIMED_OUT", False),
    ],
)
def test_whether_it_runs_and_since_when(status: str, running: bool) -> None:
    found = Execution("arn:e", "e", status, 1_790_000_000.75, None, {}, "", "")
    assert found.running is running
    assert found.since == "2026-09-21T14:13:20+00:00"
