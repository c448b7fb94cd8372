"""An execution of ``deploy``: its status, how it ended, and the events of its history."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.states import CREATE_DEPLOYMENT, ROLLED_BACK, SKIPPED, SUPERSEDED


@dataclass(frozen=True, slots=True)
class Execution:
    """One execution.

    ``id``: its ARN.
    ``name``: the last part of the ARN.
    ``status``: as Step Functions calls it, such as ``RUNNING``.
    ``started``, ``stopped``: epoch seconds; ``stopped`` is ``None`` while it runs.
    ``request``: its input.
    ``error``, ``cause``: why it did not succeed.
    """

    id: str
    name: str
    status: str
    started: float
    stopped: float | None
    request: dict[str, Any]
    error: str
    cause: str

    @property
    def running(self) -> bool:
        """Whether the execution has not ended."""
        return self.status in ("RUNNING", "PENDING_REDRIVE")

    @property
    def since(self) -> str:
        """The execution's start time, as CodeDeploy takes it: ISO 8601 without fractions."""
        return datetime.fromtimestamp(int(self.started), UTC).isoformat()


@dataclass(frozen=True, slots=True)
class Position:
    """Where an execution is, or ended: the last state that it entered, and the state's input."""

    state: str
    document: dict[str, Any]


class ExecutionResult(StrEnum):
    """How an execution ended, or that it still runs.

    ``REFUSED``: it ended before there was a deployment. Nothing was touched.
    ``SKIPPED``: another deployment was in progress, or a freeze was in effect, and the request
    asked to be skipped in that case.
    ``FAILED``, ``STOPPED``, ``TIMED_OUT``: there is a deployment, or may be one, and the execution
    ended without seeing how the deployment ended.
    """

    RUNNING = "running"
    DEPLOYED = "deployed"
    ROLLED_BACK = "rolledBack"
    REFUSED = "refused"
    SKIPPED = "skipped"
    FAILED = "failed"
    STOPPED = "stopped"
    TIMED_OUT = "timedOut"


_UNFINISHED = {"ABORTED": ExecutionResult.STOPPED, "TIMED_OUT": ExecutionResult.TIMED_OUT}


def classify_execution(status: str, position: Position) -> ExecutionResult:
    """Classify an execution by its ``status`` in Step Functions and the last state that it
    entered."""
    if status in ("RUNNING", "PENDING_REDRIVE"):
        return ExecutionResult.RUNNING
    if status == "SUCCEEDED":
        return ExecutionResult.SKIPPED if position.state == SKIPPED else ExecutionResult.DEPLOYED
    # A rolling deployment that a later one took over has no result of its own.
    if status == "FAILED" and position.state in (ROLLED_BACK, SUPERSEDED):
        return ExecutionResult.ROLLED_BACK
    if not may_have_deployment(position):
        return ExecutionResult.REFUSED
    return _UNFINISHED.get(status, ExecutionResult.FAILED)


def may_have_deployment(position: Position) -> bool:
    """Whether a deployment exists, or may exist because it is being created."""
    if position.state == CREATE_DEPLOYMENT:
        return True
    state = DeployState.read(position.document)
    # ``touched`` means that a deployment was started.
    return bool(state.deployment.id or state.outcome.touched)


class EventType(StrEnum):
    """What happened. ``FAILED``: an attempt of a state failed; others may follow. ``REDRIVEN``: an
    execution that had ended continues."""

    STARTED = "started"
    ENTERED = "entered"
    LEFT = "left"
    FAILED = "failed"
    ENDED = "ended"
    REDRIVEN = "redriven"


@dataclass(frozen=True, slots=True)
class Event:
    """One event of the history.

    ``number``: its id.
    ``at``: epoch seconds.
    ``type``: what happened.
    ``state``: where it happened.
    ``document``: the execution's data after the state.
    ``error``, ``cause``: of a failure.
    ``count``: how often the execution has been redriven.
    """

    number: int
    at: float
    type: EventType
    state: str = ""
    document: Mapping[str, Any] = field(default_factory=dict)
    error: str = ""
    cause: str = ""
    count: int = 0
