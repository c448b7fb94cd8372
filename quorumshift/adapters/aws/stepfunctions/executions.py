"""Executions of the state machine ``deploy``: starts, lists and stops them, and reads their
history."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.stepfunctions.history import read_event, read_execution
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.execution import Event, EventType, Execution, Position
from quorumshift.domain.recovery.rollback import names_of_handovers

LATEST = "latest"
_PAGE = 200
_TAIL = 20
"""How many events at the end of a history are sure to include the last entry of a state."""


class StepFunctionsExecutions:
    """Implements ``ports.Executions`` for one state machine (its ARN)."""

    def __init__(self, stepfunctions: Any, machine: str) -> None:
        self._stepfunctions = stepfunctions
        self._machine = machine

    def start(self, name: str, request: dict[str, Any]) -> tuple[Execution, bool]:
        """Start an execution, or adopt the one with this name. Returns whether it is new.

        Raises ``InvalidRequest`` if the name was used for another request.
        """
        if (known := self.find(name)) is not None:
            return self._adopted(known, request), False
        try:
            self._stepfunctions.start_execution(
                stateMachineArn=self._machine, name=name, input=json.dumps(request)
            )
        except ClientError as error:
            if aws_error_code(error) != "ExecutionAlreadyExists":
                raise
            return self._adopted(self.describe(self.arn(name)), request), False
        return self.describe(self.arn(name)), True

    def find(self, text: str) -> Execution | None:
        """The execution with this ARN or name, or the ``latest``. ``None``: there is no such
        one."""
        if text == LATEST:
            return self.latest()
        arn = text if text.startswith("arn:") else self.arn(text)
        if not arn.startswith(
            self.arn("")
        ):  # of another state machine, which must not be stopped here
            return None
        try:
            return self.describe(arn)
        except ClientError as error:
            if aws_error_code(error) in ("ExecutionDoesNotExist", "InvalidArn"):
                return None
            raise

    def describe(self, arn: str) -> Execution:
        """Describe one execution."""
        return read_execution(self._stepfunctions.describe_execution(executionArn=arn))

    def is_running(self, arn: str) -> bool:
        """Whether an execution that is known to have started is still running. Step Functions
        forgets an execution 90 days after its end."""
        execution = self.find(arn)
        return execution is not None and execution.running

    def latest(self) -> Execution | None:
        """The newest running execution, or else the last one. One that was refused or skipped must
        not hide the deployment that was in its way."""
        last = next(self.newest(1), None)
        if last is None or last.running:
            return last
        return next((one for one in self.newest(1, statusFilter="RUNNING") if one.running), last)

    def newest(self, count: int, **which: Any) -> Iterator[Execution]:
        """The last executions, newest first. ``which``: a filter of ListExecutions."""
        listed = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            maxResults=min(count, 99),
            **which,
        )
        for one in itertools.islice(listed, count):
            yield self.describe(str(one["executionArn"]))

    def stop(self, arn: str, cause: str) -> None:
        """Stop the execution and nothing else. One that has ended is not an error."""
        self._stepfunctions.stop_execution(
            executionArn=arn, error="StoppedByRequest", cause=cause[:32768]
        )

    def place(self, arn: str) -> Position:
        """Read an execution's current state and last complete data from its history's end."""
        state = ""
        for event in self._backwards(arn, _TAIL):
            if event.type in (EventType.ENTERED, EventType.LEFT):
                state = state or event.state
                if event.document:
                    return Position(state, dict(event.document))
        return Position(state, {})

    def history(self, arn: str, after: int = 0) -> list[Event]:
        """The events after number ``after``, oldest first. They are read from the end, so that
        asking again is cheap, however long the history is."""
        found: list[Event] = []
        for event in self._backwards(arn, _PAGE if after == 0 else _TAIL):
            if event.number <= after:
                break
            found.append(event)
        return found[::-1]

    def arn(self, name: str) -> str:
        """The ARN of the execution with this name."""
        return self._machine.replace(":stateMachine:", ":execution:") + f":{name}"

    def _adopted(self, known: Execution, request: dict[str, Any]) -> Execution:
        asked, was = _what(request), _what(known.request)
        if asked != was:
            raise InvalidRequest(
                f"execution {known.name} already exists with a different request "
                f"({json.dumps(was)} instead of {json.dumps(asked)}); choose another "
                "--execution-name"
            )
        return known

    def _backwards(self, arn: str, page: int) -> Iterator[Event]:
        found = paginate(
            self._stepfunctions.get_execution_history,
            "events",
            executionArn=arn,
            reverseOrder=True,
            maxResults=page,
        )
        for one in found:
            event = read_event(one)
            if event is not None:
                yield event


def _what(request: dict[str, Any]) -> dict[str, Any]:
    """The request without its initiator."""
    return {key: value for key, value in request.items() if key != "initiator"}


class HandoverHistories:
    """Reads the events of a deployment's handovers, each once."""

    def __init__(self, stepfunctions: Any, machine: str) -> None:
        self._executions = StepFunctionsExecutions(stepfunctions, machine)
        self._seen: dict[str, int] = {}
        """The number of the last event that was returned, by the execution's ARN."""

    def news(self, deployment: str) -> list[Event]:
        """The events of all handovers of this deployment since the last call, oldest first. Empty
        without permission to read them: the deployment's own history has most of it. After an
        error the next call returns them all."""
        found: list[Event] = []
        seen: dict[str, int] = {}
        try:
            for number, name in enumerate(names_of_handovers(deployment)):
                arn = self._executions.arn(name)
                events = self._after(arn, self._seen.get(arn, 0))
                if events is None and number > 0:
                    break  # reverse handovers are started in order
                if events:
                    seen[arn] = events[-1].number
                    found += events
        except ClientError as error:
            if aws_error_code(error) != "AccessDeniedException":
                raise
        self._seen |= seen
        return sorted(found, key=lambda event: event.at)

    def _after(self, arn: str, number: int) -> list[Event] | None:
        """An execution's events since the last call; ``None``: there is no such execution."""
        try:
            return self._executions.history(arn, number)
        except ClientError as error:
            if aws_error_code(error) != "ExecutionDoesNotExist":
                raise
            return None
