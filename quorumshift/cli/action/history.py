"""Reads the service's earlier executions, which are all that the job's role can see of it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import order_by_start, read_execution
from quorumshift.cli.action.aws_cli import (
    CallFailed,
    HistoryReader,
    call_aws,
    retry_transient_failures,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import Execution, ExecutionResult, classify_execution
from quorumshift.report.read.timeline import Timeline


@dataclass(frozen=True, slots=True)
class PastExecution:
    """An execution's result so far, and its latest data."""

    name: str
    result: ExecutionResult
    state: DeployState


class History:
    """The executions of the state machine ``machine`` (an ARN). Methods raise ``CallFailed``."""

    def __init__(self, machine: str, pause_seconds: float) -> None:
        self._machine = machine
        self._pause_seconds = pause_seconds

    @cached_property
    def statuses(self) -> dict[str, str]:
        """The status of every execution by its name, newest start first."""
        listing = self.call("list-executions", state_machine_arn=self._machine)
        executions = order_by_start(listing["executions"])
        return {execution["name"]: execution["status"] for execution in executions}

    def describe(self, name: str) -> Execution | None:
        """Return the execution with this name, or ``None`` if there is none."""
        try:
            return read_execution(self.call("describe-execution", execution_arn=self._arn(name)))
        except CallFailed as error:
            if error.code == "ExecutionDoesNotExist":
                return None
            raise

    def read(self, name: str, status: str) -> PastExecution:
        """Read an execution's result from the end of its history."""
        timeline = Timeline()
        reader = HistoryReader(self._arn(name))
        for event in retry_transient_failures(reader.read_end, self._pause_seconds):
            timeline.add_event(event)
        result = classify_execution(status, timeline.position)
        return PastExecution(name, result, timeline.data)

    def read_each(self, names: Iterable[str]) -> Iterator[PastExecution]:
        """Read these executions one at a time, so that a caller can stop early."""
        return (self.read(name, self.statuses[name]) for name in names)

    def read_after(self, name: str) -> Iterator[PastExecution]:
        """Read the executions that started after this one, newest first."""
        names = list(self.statuses)
        # The list is eventually consistent, so it may still lack the newest execution.
        return self.read_each(names[: names.index(name)] if name in names else ())

    def call(self, operation: str, **parameters: str) -> dict[str, Any]:
        """Call Step Functions, and retry transient failures."""
        attempt = partial(call_aws, operation, **parameters)
        return retry_transient_failures(attempt, self._pause_seconds)

    def _arn(self, name: str) -> str:
        return self._machine.replace(":stateMachine:", ":execution:", 1) + f":{name}"
