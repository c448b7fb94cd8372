"""Starts the executions of a state machine one after the other, however many callers try."""

import hashlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.stepfunctions.history import order_by_start
from quorumshift.domain.last_execution import LastExecution


@dataclass(frozen=True, slots=True)
class StepFunctionsSequence:
    """Implements ``ports.ExecutionSequence`` for the state machine with the ARN ``machine``.
    ``steps`` is the Step Functions client. A search without a match returns an empty
    ``LastExecution``."""

    steps: Any
    machine: str

    def last(self, status: str = "") -> LastExecution:
        """Find the execution that started last, of all or of those with this status."""
        filters = {"statusFilter": status} if status else {}
        return next(map(_read_summary, order_by_start(self._list(**filters))), LastExecution())

    def last_of(self, kind: str, since: float) -> LastExecution:
        """Find the most recently active execution named ``<kind>-…``. Stop searching at the first
        execution that ended before ``since`` (epoch seconds)."""
        executions = map(_read_summary, self._list())
        recent = takewhile(lambda execution: (execution.stopped or since) >= since, executions)
        return next(
            (execution for execution in recent if execution.name.startswith(f"{kind}-")),
            LastExecution(),
        )

    def find(self, matches_arn: Callable[[str], bool]) -> LastExecution:
        """Find the execution whose ARN satisfies the predicate, among the newest hundred."""
        executions = map(_read_summary, islice(self._list(), 100))
        return next(
            (execution for execution in executions if matches_arn(execution.arn)), LastExecution()
        )

    def _list(self, **filters: Any) -> Iterator[Mapping[str, Any]]:
        listing = self.steps.list_executions
        return paginate(listing, "executions", stateMachineArn=self.machine, **filters)

    def start_after(self, last: str, kind: str, execution_input: str) -> str:
        """Start the successor of the execution named ``last``, and return its name, or an empty
        string if that name is taken. The name is derived from ``last``, so concurrent callers start
        only one execution.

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
            return ""
        return name


def _read_summary(summary: Mapping[str, Any]) -> LastExecution:
    stopped = summary["stopDate"].timestamp() if summary.get("stopDate") else None
    started = summary["startDate"].timestamp()
    return LastExecution(
        summary["executionArn"], summary["name"], summary["status"], started, stopped
    )
