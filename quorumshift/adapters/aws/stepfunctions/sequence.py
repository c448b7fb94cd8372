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
    """Implements ``ports.ExecutionSequence``. ``machine``: its ARN."""

    steps: Any
    machine: str

    def last(self, status: str = "") -> LastExecution:
        """The newest execution, or the newest with this status."""
        which = {"statusFilter": status} if status else {}
        return next(self._newest_first(maxResults=1, **which), LastExecution())

    def last_of(self, kind: str, since: float) -> LastExecution:
        """See ``ports.ExecutionSequence``."""
        recent = takewhile(lambda one: (one.stopped or since) >= since, self._newest_first())
        return next((one for one in recent if one.name.startswith(f"{kind}-")), LastExecution())

    def find(self, is_it: Callable[[str], bool]) -> LastExecution:
        """See ``ports.ExecutionSequence``."""
        return next(
            (one for one in islice(self._newest_first(), 100) if is_it(one.arn)), LastExecution()
        )

    def _newest_first(self, **which: Any) -> Iterator[LastExecution]:
        listing = self.steps.list_executions
        for one in paginate(listing, "executions", stateMachineArn=self.machine, **which):
            stopped = one["stopDate"].timestamp() if one.get("stopDate") else None
            started = one["startDate"].timestamp()
            yield LastExecution(one["executionArn"], one["name"], one["status"], started, stopped)

    def start_after(self, last: str, kind: str, given: str) -> str:
        """The name is made from that of the execution before, so only one caller succeeds."""
        name = f"{kind}-{hashlib.sha256(str(last or None).encode()).hexdigest()[:16]}"
        try:
            self.steps.start_execution(stateMachineArn=self.machine, name=name, input=given)
        except ClientError as error:
            if aws_error_code(error) != "ExecutionAlreadyExists":
                raise
        return name
