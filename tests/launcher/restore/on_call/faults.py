"""Describes one run: the operation, and what fails at which point in it."""

from dataclasses import dataclass
from enum import StrEnum


class Operation(StrEnum):
    """What the operator has started. ``BAD_RESTORE`` has a snapshot that no task can load."""

    RESTORE = "restore"
    BAD_RESTORE = "bad-restore"
    LOST_QUORUM = "lost-quorum"
    TOTAL_LOSS = "total-loss"


class Fault(StrEnum):
    """What happens to a task.

    ``KILL``: it's lost with its disk. ``HANG``: its etcd never responds again, but its launcher
    does. ``FREEZE``: neither responds until the operator has finished. ``PAUSE``: neither responds
    until the first command has ended and the reconciler has run.
    """

    KILL = "kill"
    HANG = "hang"
    FREEZE = "freeze"
    PAUSE = "pause"


@dataclass(frozen=True)
class Run:
    """The fault hits just before the ``occurrence``-th use of the port method ``call``.

    ``victim``: the task's position, from 0. The leader or the surviving voters come first, and the
    others follow in the order of their addresses. So the target of a restore is task 1.
    ``kills_function``: whether the Lambda function dies at the same moment.
    """

    operation: Operation
    size: int
    fault: Fault
    victim: int
    call: str
    occurrence: int = 1
    kills_function: bool = False

    def __str__(self):
        function = "function-dies" if self.kills_function else "function-lives"
        parts = (self.operation, self.size, self.fault, self.victim, self.call, self.occurrence)
        return ":".join(map(str, (*parts, function)))

    @classmethod
    def parse(cls, text):
        """Parse a name such as ``restore:3:kill:0:fence:1:function-dies``."""
        operation, size, fault, victim, call, occurrence, function = text.split(":")
        dies = {"function-dies": True, "function-lives": False}[function]
        return cls(
            Operation(operation), int(size), Fault(fault), int(victim), call, int(occurrence), dies
        )
