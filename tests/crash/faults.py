"""Defines the crash matrix's faults, and parses and generates schedules of them.

A *schedule* is a line of text, so a failed run can be replayed from its report. Each fault is
written ``KIND@AT[+SECONDS][#WHICH]``:

- ``KIND`` is a call fault (``CALLS``), ``outage:`` and an API (``APIS``), an external fault
  (``DEEDS``), or a scenario option (``BUILD``, ``APPROVE``, ``EVENTS`` or ``USERS``).
- ``AT`` is the call's number for a call fault, and otherwise the seconds since the run started.
- ``SECONDS`` is how long the fault lasts.
- ``WHICH`` is an index into the current tasks, or into the healthy voters for ``freeze`` and
  ``nospace``. It defaults to 0 and wraps around. With three tasks of each colour, 0 to 2 are blue
  and 3 to 5 are green. Faults without a target ignore it.

For example, ``lost@137 outage:ecs@42.5+240 task@80#3`` loses the response to call 137, takes ECS
down at second 42.5 for 240 seconds, and stops the fourth task at second 80.
"""

import random
import re
from dataclasses import dataclass

CALLS = (
    "refused",
    "slow",
    "lost",
    "throttled",
    "twice",
    "stale",
    "strange",
    "ignored",
    "denied",
    "killed",
)
"""The faults that hit a single call:

- ``refused``: every connection attempt by the SDK fails.
- ``slow``: the call takes effect and returns late.
- ``lost``: the call takes effect, but its response is lost. The SDK retries it if that's allowed.
- ``throttled``, ``denied``: the call fails with a throttling or permission error.
- ``twice``: the call takes effect twice, and returns once.
- ``stale``: a read returns the previous response to the same request, if that is recent.
- ``strange``: a proxy responds instead of AWS.
- ``ignored``: a Raft change reports success, but has no effect.
- ``killed``: the call takes effect, and then the Lambda function dies.
"""
APIS = (
    "codedeploy",
    "ecs",
    "stepfunctions",
    "logs",
    "sns",
    "elbv2",
    "cloudwatch",
    "application-autoscaling",
    "raft",
    "lambda",
    "all",
)
"""The APIs that can have an outage. ``raft`` is the nodes, and ``all`` is all of AWS but Lambda."""
DEEDS = (
    "stop:deploy",
    "stop:handover",
    "stop:deployment",
    "second",
    "skip",
    "replace",
    "scaleIn",
    "scaleOut",
    "task",
    "freeze",
    "alarm",
    "silenced",
    "protect",
    "misled",
    "reused",
    "nospace",
    "few",
)
"""The external faults, which happen at a given time:

- ``stop:deploy``, ``stop:handover``: that state machine's executions are aborted.
- ``stop:deployment``: an operator stops the deployment, with a rollback.
- ``second``: another ``deploy`` execution starts, named after the fault.
- ``skip``, ``replace``: the same, with that value for ``whenBusy``.
- ``scaleIn``, ``scaleOut``: auto scaling removes or adds a task, unless it's suspended.
- ``task``: a task is lost to a Spot interruption.
- ``reused``: the same, and its replacement gets its address.
- ``freeze``: a voter stops responding. This is unrelated to a deployment freeze.
- ``alarm``: an alarm fires.
- ``silenced``: an alarm fires, but the deployment group's alarms are disabled.
- ``protect``: an operator protects a task.
- ``misled``: an operator routes the production listener to no task.
- ``nospace``: a voter responds, but rejects writes and reports a full disk.
- ``few``: an operator sets the desired count to ``WHICH`` modulo 3.
"""
BUILD = "build"
"""A scenario option: the first request deploys a commit, which has to be built."""
APPROVE = "approve"
"""A scenario option: the first deployment needs two approvals, which are given from ``AT`` on."""
EVENTS = "events"
"""A scenario option: events wake the execution from ``AT`` on. By default, they are all lost."""
USERS = "users"
"""A scenario option: users stay connected to blue for ``SECONDS``, and the policy waits up to five
minutes for them to drain."""
_KINDS_WITH_DURATION = ("freeze", "alarm", "silenced", "protect", "misled", "nospace", "few")
_HANDOVER_FAULTS = (
    *DEEDS,
    *("stop:deploy", "stop:deployment", "alarm", "task", "freeze", "protect"),
    *(f"outage:{api}" for api in ("ecs", "raft", "lambda", "logs", "stepfunctions")),
)
"""The faults to inject during a handover. Those that take a node down or use up a protection slot
are listed twice, to make them more likely."""
LONGEST_OUTAGE = 3 * 3600.0
_FAULT_PATTERN = re.compile(
    r"(?P<kind>[\w:-]+)@(?P<at>[\d.]+)(?:\+(?P<seconds>[\d.]+))?(?:#(?P<which>\d+))?"
)


@dataclass(frozen=True, slots=True)
class Fault:
    """One ``KIND@AT+SECONDS#WHICH`` entry of a schedule."""

    kind: str
    at: float
    seconds: float = 0.0
    which: int = 0

    def __str__(self) -> str:
        at = f"{self.kind}@{self.at:g}"
        lasts = f"+{self.seconds:g}" if self.seconds else ""
        return at + lasts + (f"#{self.which}" if self.which else "")

    @property
    def of_a_call(self) -> bool:
        """Whether the fault hits a single call, so that ``at`` is a call number."""
        return self.kind in CALLS

    @property
    def api(self) -> str:
        """The API that an outage takes down, or an empty string for other faults."""
        return self.kind.removeprefix("outage:") if self.kind.startswith("outage:") else ""


Schedule = tuple[Fault, ...]


def read(text: str, more: tuple[str, ...] = ()) -> Schedule:
    """Parse a schedule, or raise ``ValueError``. ``more`` lists additional fault kinds to
    accept."""
    return tuple(_parse_fault(entry, more) for entry in text.split())


def _parse_fault(text: str, extra_kinds: tuple[str, ...]) -> Fault:
    match = _FAULT_PATTERN.fullmatch(text)
    outages = (f"outage:{api}" for api in APIS)
    kinds = (*CALLS, *DEEDS, BUILD, APPROVE, EVENTS, USERS, *extra_kinds, *outages)
    if match is None or match["kind"] not in kinds:
        raise ValueError(f"{text} is no fault: KIND@AT[+SECONDS][#WHICH], KIND one of {kinds}")
    at, seconds = float(match["at"]), float(match["seconds"] or 0)
    return Fault(match["kind"], at, seconds, int(match["which"] or 0))


def tell(schedule: Schedule) -> str:
    """Format a schedule as text."""
    return " ".join(map(str, schedule)) or "nothing"


def shuffled(seed: int, calls: int, seconds: float) -> Schedule:
    """Return two to four random faults, given a fault-free run's call count and duration."""
    rng = random.Random(seed)
    return tuple(_draw_fault(rng, calls, seconds) for _ in range(rng.choice((2, 2, 3, 4))))


def crowded(seed: int, begin: float, end: float) -> Schedule:
    """Return two or three random faults that are seconds apart. The first one is between ``begin``
    and ``end``."""
    rng = random.Random(seed)
    at, faults = rng.uniform(begin, end), []
    for kind in rng.sample(_HANDOVER_FAULTS, rng.choice((2, 3, 3))):
        lasts = rng.choice((10.0, 40.0, 120.0, 400.0))
        timed = kind in _KINDS_WITH_DURATION or kind.startswith("outage:")
        faults.append(Fault(kind, round(at, 1), lasts if timed else 0.0, rng.randrange(6)))
        at += rng.choice((0.2, 1, 3, 8))
    return tuple(faults)


def _draw_fault(rng: random.Random, calls: int, seconds: float) -> Fault:
    roll = rng.random()
    at = round(rng.uniform(0, seconds * 1.1), 1)
    if roll < 0.5:
        return Fault(rng.choice(CALLS), rng.randrange(calls))
    if roll < 0.7:
        longest = rng.choice((60.0, 60.0, 300.0, 300.0, 1800.0, LONGEST_OUTAGE))
        return Fault(f"outage:{rng.choice(APIS)}", at, round(rng.uniform(1, longest), 1))
    lasts = round(rng.uniform(5, 300), 1)
    kind = rng.choice(DEEDS)
    return Fault(kind, at, lasts if kind in _KINDS_WITH_DURATION else 0.0, rng.randrange(3))
