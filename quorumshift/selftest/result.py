"""The result of a self-test, as ``--output json`` prints it."""

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.probe.questions import LeftoverResource


class Grade(StrEnum):
    """A step's grade. ``OK``: AWS behaved as expected. ``WARN``: quorumshift works, with a
    limitation. ``FAIL``: it doesn't work. ``UNKNOWN``: the step was inconclusive."""

    OK = "ok"
    WARN = "warn"
    FAIL = "fail"
    UNKNOWN = "unknown"


class SelftestVerdict(StrEnum):
    """Whether the whole test passed, failed or couldn't finish."""

    HOLDS = "holds"
    DOES_NOT_HOLD = "doesNotHold"
    COULD_NOT_RUN = "couldNotRun"


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one step.

    ``name``: the step's name.
    ``grade``: how the observed behaviour compares with what quorumshift needs.
    ``observed``: what ECS did.
    ``follows``: the consequences for a cluster and any advice, or empty.
    """

    name: str
    grade: Grade
    observed: str
    follows: str = ""


@dataclass(frozen=True, slots=True)
class TaskTimes:
    """ECS's timestamps for one task, in seconds since the first task started.

    ``node``: the number of the task's service, starting at 1.
    ``version``: the version of the test program that it ran.
    ``started``: ECS's ``startedAt``.
    ``stopping``: when the task began to stop.
    ``exited``: when its essential container exited.
    ``stop_code``: ECS's ``stopCode``.
    ``created``: ECS's ``createdAt``.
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
    """The result of a whole self-test.

    ``verdict``: whether the test passed, failed or couldn't finish.
    ``quick``: whether it ran with ``--quick``.
    ``release``: the version of quorumshift.
    ``region``: the AWS region in which it ran.
    ``own_endpoint``: whether it used an ECS endpoint outside AWS, as in the playground.
    ``seconds``: how long it took.
    ``steps``: the steps that ran, in order.
    ``error``: the error that ended the test early, or empty.
    ``interrupted``: whether a signal interrupted the test or its cleanup.
    ``tasks``: the task timestamps on which the grades are based.
    ``not_tested``: what the test doesn't cover.
    ``stays``: what AWS may keep after the cleanup.
    ``left``: the resources that could not be deleted.
    ``engine``: the blue/green engine that was tested, or empty for rolling deployments.
    ``causes``: the likely reasons why the test didn't pass.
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
    """The result of ``--clean``.

    ``found``: the names of the self-tests that it found.
    ``left``: the resources that could not be deleted.
    """

    found: tuple[str, ...]
    left: tuple[LeftoverResource, ...]
