"""The result of a self-test, as ``--output json`` prints it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.probe.questions import LeftoverResource


class Grade(StrEnum):
    """``OK``: as the guard expects. ``WARN``: the guard works, with a limit. ``FAIL``: it does not.
    ``UNKNOWN``: the step has shown nothing."""

    OK = "ok"
    WARN = "warn"
    FAIL = "fail"
    UNKNOWN = "unknown"


class SelftestVerdict(StrEnum):
    """What the whole test has shown."""

    HOLDS = "holds"
    DOES_NOT_HOLD = "doesNotHold"
    COULD_NOT_RUN = "couldNotRun"


@dataclass(frozen=True, slots=True)
class StepResult:
    """What one step has shown.

    ``name``: of the step.
    ``grade``: how that compares with what the guard needs.
    ``observed``: what ECS did.
    ``follows``: what that means for a guarded cluster; empty: nothing to add.
    """

    name: str
    grade: Grade
    observed: str
    follows: str = ""


@dataclass(frozen=True, slots=True)
class TaskTimes:
    """ECS's timestamps of one task, in seconds since the first one started.

    ``node``: the number of its service.
    ``version``: what it ran.
    ``started``: ``startedAt``.
    ``stopping``: when it began to stop.
    ``exited``: when its container had ended.
    ``stop_code``: ECS's ``stopCode``.
    ``created``: ``createdAt``.
    """

    node: int
    version: str
    started: float | None
    stopping: float | None
    exited: float | None
    stop_code: str
    created: float | None = None


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One line of a diagnostic log.

    ``seconds``: when it first appeared, counted from the start of the test.
    ``text``: the line itself.
    ``count``: how many times it appeared.
    """

    seconds: int
    text: str
    count: int


@dataclass(frozen=True, slots=True)
class DiagnosticLog:
    """A log that was saved before cleanup.

    ``source``: where it came from.
    ``entries``: its lines, oldest first.
    ``error``: why it couldn't be read completely, or empty.
    """

    source: str
    entries: tuple[LogEntry, ...]
    error: str


class CauseKind(StrEnum):
    """A denied call, missing capacity, an image that can't be pulled, or a bug in quorumshift."""

    DENIED = "denied"
    CAPACITY = "capacity"
    IMAGE = "image"
    BUG = "bug"


@dataclass(frozen=True, slots=True)
class Cause:
    """A likely reason why the test didn't pass.

    ``kind``: its category.
    ``evidence``: the error or log line that points to it.
    """

    kind: CauseKind
    evidence: str


@dataclass(frozen=True, slots=True)
class SelftestResult:
    """A whole self-test.

    ``verdict``: what it has shown.
    ``quick``: it ran with ``--quick``.
    ``release``: of quorumshift.
    ``region``: where it ran.
    ``own_endpoint``: ECS was not called at an address of AWS, as in the playground.
    ``seconds``: how long it took.
    ``steps``: those that ran, in their order.
    ``error``: why it ended early; empty: no error.
    ``interrupted``: a signal has ended it.
    ``tasks``: the evidence.
    ``not_tested``: what it leaves out.
    ``stays``: what AWS keeps after the removal.
    ``left``: what could not be removed.
    ``engine``: the blue/green engine that was tested, or empty for rolling deployments.
    ``causes``: the likely reasons why it didn't pass.
    ``diagnostics``: the logs that were saved before cleanup.
    """

    verdict: SelftestVerdict
    quick: bool
    release: str
    region: str
    own_endpoint: bool
    seconds: int
    steps: tuple[StepResult, ...]
    error: str
    interrupted: bool
    tasks: tuple[TaskTimes, ...]
    not_tested: tuple[str, ...]
    stays: tuple[str, ...]
    left: tuple[LeftoverResource, ...]
    engine: str = ""
    causes: tuple[Cause, ...] = ()
    diagnostics: tuple[DiagnosticLog, ...] = ()


@dataclass(frozen=True, slots=True)
class SelftestCleaning:
    """What ``--clean`` has done.

    ``found``: the names of the self-tests.
    ``left``: what could not be removed.
    """

    found: tuple[str, ...]
    left: tuple[LeftoverResource, ...]
