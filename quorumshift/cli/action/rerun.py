"""Decides whether GitHub's "Re-run job" starts a new execution or reattaches to an earlier one."""

from __future__ import annotations

from functools import partial

from quorumshift.cli.action.aws_cli import (
    CallFailed,
    HistoryReader,
    call_aws,
    retry_transient_failures,
)
from quorumshift.cli.action.request import Asked
from quorumshift.domain.messages.execution import ExecutionResult, classify_execution
from quorumshift.report.timeline import Timeline

RETRYABLE_RESULTS = (ExecutionResult.REFUSED, ExecutionResult.SKIPPED)
"""The endings of executions that created no deployment, for example because another was running."""


def choose_attempt_to_follow(inputs: Asked, current: int, pause_seconds: float) -> int:
    """Return the number of the workflow attempt whose execution the job starts or follows.

    That's the latest attempt that started an execution, or ``current`` if that execution ended
    without a deployment. It's 1 if no attempt has started one. Raises ``CallFailed``.
    """
    for attempt in range(current - 1, 0, -1):
        if result := _fetch_result(inputs.for_attempt(attempt).execution, pause_seconds):
            return current if result in RETRYABLE_RESULTS else attempt
    return 1


def _fetch_result(execution: str, pause_seconds: float) -> ExecutionResult | None:
    """Return an execution's result so far, or ``None`` if the execution doesn't exist."""
    try:
        response = retry_transient_failures(
            partial(call_aws, "describe-execution", execution_arn=execution), pause_seconds
        )
    except CallFailed as error:
        if error.code == "ExecutionDoesNotExist":
            return None
        raise
    timeline = Timeline()
    for event in retry_transient_failures(HistoryReader(execution).read, pause_seconds):
        timeline.add_event(event)
    return classify_execution(response["status"], timeline.position)
