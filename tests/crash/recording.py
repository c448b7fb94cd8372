"""What the functions of one run did, so that a later run need not compute it again.

Until its first fault a run equals the run without that fault. So the functions that end before it
are not called: what they did to the world is done again, and they return what they returned.
"""

from __future__ import annotations

import functools
import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from tests.crash.faults import Fault, Schedule

LATENCY = 0.03
"""Of each call, in seconds."""
_READS = ("describe", "list", "get", "batch", "observe")


@functools.cache
def reads(operation: str) -> bool:
    """Whether such a call changes nothing."""
    return operation.startswith(_READS)


@dataclass(slots=True)
class Call:
    """One call that a function made."""

    number: int
    """Which of the run, counting from 0."""
    at: float
    """Epoch seconds."""
    by: str
    """The function that made it."""
    api: str
    operation: str
    fault: str = ""
    """What was done to it, if anything."""


def strikes(kind: str, call: Call) -> bool:
    """Whether such a fault makes a difference to this call."""
    read, raft = reads(call.operation), call.api == "raft"
    only = {
        "twice": not read,
        "stale": read and call.api != "dynamodb",  # its reads are consistent
        "strange": read and not raft,
        "ignored": raft and not read,
    }
    return only.get(kind, True)


@dataclass(slots=True)
class Invocation:
    """One run of one function."""

    state: str
    """Its name."""
    began: float
    """Epoch seconds."""
    deeds: list[float | tuple[Call, Any]] = field(default_factory=list)
    """In their order: a pause in seconds, or a call and its arguments."""
    ended: float = math.inf
    """Epoch seconds; infinite if it was killed, or runs."""
    value: Any = None
    """What it returned."""
    error: Exception | None = None
    """What it raised instead."""


class Recording(NamedTuple):
    """A whole run."""

    schedule: Schedule
    """What went wrong in it."""
    began: float
    """Epoch seconds."""
    calls: tuple[Call, ...]
    """In their order."""
    invocations: tuple[Invocation, ...]
    """In the order in which they began."""

    def shown(self, schedule: Schedule) -> tuple[Invocation | None, ...]:
        """The invocations of a run with this schedule: those that are the same, else ``None``."""
        until = min(map(self._when, set(schedule) ^ set(self.schedule)), default=math.inf)
        return tuple(one if one.ended < until else None for one in self.invocations)

    def _when(self, fault: Fault) -> float:
        """When it would have made a difference to a function of this run."""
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
