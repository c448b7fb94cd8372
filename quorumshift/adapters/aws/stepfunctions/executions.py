"""Executions of the state machine ``deploy``: starts, lists and stops them, and reads their
history."""

import itertools
import json
import time
from collections.abc import Iterator
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.stepfunctions.history import (
    order_by_start,
    read_event,
    read_execution,
)
from quorumshift.domain.deployment.rollback import list_handover_names
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.messages.execution import Event, EventType, Execution, Position
from quorumshift.domain.text import quote_argument

LATEST = "latest"
_VISIBILITY_SECONDS = 20
_PAGE_EVENTS = 200
_TAIL_EVENTS = 20
"""How many events at the end of a history are sure to include the last entry of a state."""


class StepFunctionsExecutions:
    """Implements ``ports.Executions`` for one state machine (its ARN)."""

    def __init__(self, stepfunctions: Any, machine: str) -> None:
        self._stepfunctions = stepfunctions
        self._machine = machine

    def start(self, name: str, request: dict[str, Any]) -> tuple[Execution, bool]:
        """Start an execution, or reuse the one with this name. Return it and whether it's new.

        Raises ``InvalidRequest`` if the name was used for another request.
        """
        if (existing := self.find(name)) is not None:
            return self._require_same_request(existing, request), False
        try:
            self._stepfunctions.start_execution(
                stateMachineArn=self._machine, name=name, input=json.dumps(request)
            )
        except ClientError as error:
            if aws_error_code(error) != "ExecutionAlreadyExists":
                raise
            return self._require_same_request(self._wait_until_visible(name), request), False
        return self._wait_until_visible(name), True

    def _wait_until_visible(self, name: str) -> Execution:
        """Describe an execution that has just started. DescribeExecution is eventually consistent
        (see its API reference), so it may not know the execution at first."""
        for _ in range(_VISIBILITY_SECONDS):
            if execution := self.find(self.arn(name)):
                return execution
            time.sleep(1)
        raise ObservationFailed(
            f"execution {name} has started, but Step Functions doesn't show it yet. To follow it, "
            f"run `quorumshift watch {quote_argument(name)}`"
        )

    def find(self, text: str) -> Execution | None:
        """Look up an execution by ARN, name or the word ``latest``. Return ``None`` if there is
        none."""
        if text == LATEST:
            return self.latest()
        arn = text if text.startswith("arn:") else self.arn(text)
        # Ignore other state machines' executions, so that the caller can't stop one.
        if not arn.startswith(self.arn("")):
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
        """Return the newest running execution, or else the newest of any status. A rejected or
        skipped execution must not hide the deployment that blocked it."""
        last = next(self.newest(1), None)
        if last is None or last.running:
            return last
        return next(
            (
                execution
                for execution in self.newest(1, statusFilter="RUNNING")
                if execution.running
            ),
            last,
        )

    def newest(self, count: int, **filters: Any) -> Iterator[Execution]:
        """Yield up to ``count`` executions by their start, newest first. ``filters`` are passed to
        ListExecutions."""
        for summary in itertools.islice(order_by_start(self._list(**filters)), count):
            yield self.describe(str(summary["executionArn"]))

    def recently_active(self, count: int) -> Iterator[Execution]:
        """Like :meth:`newest`, but order finished executions by their end."""
        for summary in itertools.islice(self._list(), count):
            yield self.describe(str(summary["executionArn"]))

    def _list(self, **filters: Any) -> Iterator[dict[str, Any]]:
        listing = self._stepfunctions.list_executions
        return paginate(listing, "executions", stateMachineArn=self._machine, **filters)

    def stop(self, arn: str, cause: str) -> None:
        """Stop the execution, but not its deployment. It's not an error if it has already ended."""
        self._stepfunctions.stop_execution(
            executionArn=arn, error="StoppedByRequest", cause=cause[:32768]
        )

    def read_position(self, arn: str) -> Position:
        """Read an execution's current state and last complete data from its history's end."""
        state = ""
        for event in self._read_events_backwards(arn, _TAIL_EVENTS):
            if event.type in (EventType.ENTERED, EventType.LEFT):
                state = state or event.state
                if event.document:
                    return Position(state, dict(event.document))
        return Position(state, {})

    def history(self, arn: str, after: int = 0) -> list[Event]:
        """The events after number ``after``, oldest first. They are read from the end, so that
        asking again is cheap, however long the history is."""
        events: list[Event] = []
        for event in self._read_events_backwards(arn, _PAGE_EVENTS if after == 0 else _TAIL_EVENTS):
            if event.number <= after:
                break
            events.append(event)
        return events[::-1]

    def arn(self, name: str) -> str:
        """The ARN of the execution with this name."""
        return self._machine.replace(":stateMachine:", ":execution:") + f":{name}"

    def _require_same_request(self, existing: Execution, request: dict[str, Any]) -> Execution:
        """Return ``existing``, or raise ``InvalidRequest`` if its request differs in anything but
        who started it (``initiator``)."""
        requested = _drop_initiator(request)
        original = _drop_initiator(existing.request)
        if requested != original:
            raise InvalidRequest(
                f"execution {existing.name} already exists with a different request "
                f"({json.dumps(original)} instead of {json.dumps(requested)}); choose another "
                "--execution-name"
            )
        return existing

    def _read_events_backwards(self, arn: str, page_size: int) -> Iterator[Event]:
        raw_events = paginate(
            self._stepfunctions.get_execution_history,
            "events",
            executionArn=arn,
            reverseOrder=True,
            maxResults=page_size,
        )
        for raw_event in raw_events:
            event = read_event(raw_event)
            if event is not None:
                yield event


def _drop_initiator(request: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in request.items() if key != "initiator"}


class HandoverHistories:
    """Reads the events of a deployment's handovers, each once."""

    def __init__(self, stepfunctions: Any, machine: str) -> None:
        self._executions = StepFunctionsExecutions(stepfunctions, machine)
        self._seen: dict[str, int] = {}
        """The number of the last event that was returned, by the execution's ARN."""

    def read_new_events(self, deployment: str) -> list[Event]:
        """Return the events of this deployment's handovers since the last call, oldest first.

        Denied access is ignored, since the deployment's own history has most of the information. If
        this raises, no event is lost: the next call returns them all.
        """
        new_events: list[Event] = []
        last_numbers: dict[str, int] = {}
        try:
            for number, name in enumerate(list_handover_names(deployment)):
                arn = self._executions.arn(name)
                events = self._read_events_after(arn, self._seen.get(arn, 0))
                if events is None and number > 0:
                    break  # reverse handovers are started in order
                if events:
                    last_numbers[arn] = events[-1].number
                    new_events += events
        except ClientError as error:
            if aws_error_code(error) != "AccessDeniedException":
                raise
        self._seen |= last_numbers
        return sorted(new_events, key=lambda event: event.at)

    def _read_events_after(self, arn: str, number: int) -> list[Event] | None:
        """Return the events after event ``number``, or ``None`` if the execution doesn't exist."""
        try:
            return self._executions.history(arn, number)
        except ClientError as error:
            if aws_error_code(error) != "ExecutionDoesNotExist":
                raise
            return None
