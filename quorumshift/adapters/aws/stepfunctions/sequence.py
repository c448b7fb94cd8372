"""Starts the executions of a state machine one after the other, however many callers try."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.last_execution import LastExecution


@dataclass(frozen=True, slots=True)
class StepFunctionsSequence:
    """Implements ``ports.ExecutionSequence`` for the state machine with the ARN ``machine``.
    ``steps`` is the Step Functions client. A search without a match returns an empty
    ``LastExecution``."""

    steps: Any
    machine: str

    def last(self, status: str = "") -> LastExecution:
        """The newest execution, or the newest with this status."""
        filters = {"statusFilter": status} if status else {}
        return next(self._newest_first(maxResults=1, **filters), LastExecution())

    def last_of(self, kind: str, since: float) -> LastExecution:
        """Find the newest execution named ``<kind>-…``. Stop searching at the first execution that
        ended before ``since`` (epoch seconds)."""
        recent = takewhile(
            lambda execution: (execution.stopped or since) >= since, self._newest_first()
        )
        return next(
            (execution for execution in recent if execution.name.startswith(f"{kind}-")),
            LastExecution(),
        )

    def find(self, matches_arn: Callable[[str], bool]) -> LastExecution:
        """Find the execution whose ARN satisfies the predicate, among the newest hundred."""
        return next(
            (
                execution
                for execution in islice(self._newest_first(), 100)
                if matches_arn(execution.arn)
            ),
            LastExecution(),
        )

    def _newest_first(self, **filters: Any) -> Iterator[LastExecution]:
        listing = self.steps.list_executions
        for execution in paginate(listing, "executions", stateMachineArn=self.machine, **filters):
            stopped = execution["stopDate"].timestamp() if execution.get("stopDate") else None
            started = execution["startDate"].timestamp()
            yield LastExecution(
                execution["executionArn"], execution["name"], execution["status"], started, stopped
            )

    def start_after(self, last: str, kind: str, execution_input: str) -> str:
        """Start the successor of the execution named ``last``, and return its name. The name is
        derived from ``last``, so concurrent callers start only one execution.

        ``kind`` is the name's prefix, and ``last`` is empty if there has been no execution.
        """
        name = f"{kind}-{hashlib.sha256(str(last or None).encode()).hexdigest()[:16]}"
        try:
            self.steps.start_execution(
                stateMachineArn=self.machine, name=name, input=execution_input
            )
        except ClientError as error:
            if aws_error_code(error) != "ExecutionAlreadyExists":
                raise
        return name
