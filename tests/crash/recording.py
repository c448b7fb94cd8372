"""Records a run's Lambda invocations, so that later runs can replay them to save time.

Until its first fault, a run is identical to the run without that fault. Handlers that end before
the fault therefore don't need to run: their recorded calls and results are replayed instead.
"""

import functools
import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from tests.crash.faults import Fault, Schedule

LATENCY = 0.03
"""The duration of each call, in seconds."""
_READS = ("describe", "list", "get", "batch", "observe")


@functools.cache
def reads(operation: str) -> bool:
    """Return whether the operation is read-only."""
    return operation.startswith(_READS)


@dataclass(slots=True)
class Call:
    """One call that a function made."""

    number: int
    """The call's index in the run, counting from 0."""
    at: float
    """Epoch seconds."""
    by: str
    """The function that made it."""
    api: str
    operation: str
    fault: str = ""
    """The kind of fault that was injected into the call, if any."""


def strikes(kind: str, call: Call) -> bool:
    """Return whether this kind of fault has any effect on the call."""
    read, raft = reads(call.operation), call.api == "raft"
    applies = {
        "twice": not read,
        "stale": read and call.api != "dynamodb",  # its reads are consistent
        "strange": read and not raft,
        "ignored": raft and not read,
    }
    return applies.get(kind, True)


@dataclass(slots=True)
class Invocation:
    """One run of one function."""

    state: str
    """The function's name."""
    began: float
    """Epoch seconds."""
    deeds: list[float | tuple[Call, Any]] = field(default_factory=list)
    """The function's actions, in order. Each is a pause in seconds, or a call and its arguments."""
    ended: float = math.inf
    """Epoch seconds, or infinity if the invocation was killed or is still running."""
    value: Any = None
    """What it returned."""
    error: Exception | None = None
    """What it raised instead."""


class Recording(NamedTuple):
    """All the calls and invocations of a finished run."""

    schedule: Schedule
    """The faults that were injected."""
    began: float
    """Epoch seconds."""
    calls: tuple[Call, ...]
    """In the order in which they were made."""
    invocations: tuple[Invocation, ...]
    """In the order in which they began."""

    def shown(self, schedule: Schedule) -> tuple[Invocation | None, ...]:
        """Return the invocations that a run with this schedule can replay, with ``None`` in place
        of each one that may differ."""
        until = min(map(self._when, set(schedule) ^ set(self.schedule)), default=math.inf)
        return tuple(
            invocation if invocation.ended < until else None for invocation in self.invocations
        )

    def _when(self, fault: Fault) -> float:
        """Return the earliest time at which the fault could affect a function in this recording."""
        begin = self.began + fault.at
        if fault.of_a_call:
            number = int(fault.at)
            hit = (call for call in self.calls[number : number + 1] if strikes(fault.kind, call))
        elif fault.api and fault.api not in ("lambda", "all"):
            hit = (
                call
                for call in self.calls
                if call.api == fault.api and begin <= call.at + LATENCY < begin + fault.seconds
            )
        else:
            return begin
        return next((call.at for call in hit), math.inf)
