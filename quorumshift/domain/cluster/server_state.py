"""What a team's own server reports about its process and its state machine.

A supervisor restarts a crashed server inside its task, so ECS never sees the crash. A server is
*full* while it refuses writes for lack of room, *halted* while it can't apply a command, and
*stuck* while it can't use the data on its disk. Full and halted servers still vote.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.serialization import OPTIONAL


class Shortage(StrEnum):
    """What a full server lacks."""

    MEMORY = "memory"
    DISK = "disk"


class Stuck(StrEnum):
    """Why a server can't use its data."""

    CRASH_LOOP = "crashLoop"
    BAD_SNAPSHOT = "badSnapshot"

    @property
    def complaint(self) -> str:
        """The problem, worded to follow the node's address."""
        if self is Stuck.BAD_SNAPSHOT:
            return "is stuck, because its own snapshot doesn't load with the right checksum"
        return "is stuck, because its server keeps crashing"


@dataclass(frozen=True, slots=True)
class Package:
    """The quorumshift package that a server is built with."""

    language: str
    """``go`` or ``rust``."""
    version: str
    """The quorumshift release that last changed the package."""


@dataclass(frozen=True, slots=True)
class ServerState:
    """The optional part of a node's status, which non-members report too."""

    package: Package | None = field(default=None, metadata=OPTIONAL)
    """Its package, unless the team wrote the endpoints or the package is from before 0.13.0."""
    restarts: int = field(default=0, metadata=OPTIONAL)
    """How many times the task's server has crashed."""
    full: Shortage | None = field(default=None, metadata=OPTIONAL)
    """What it lacks, if it would refuse writes."""
    halted_at: int | None = field(default=None, metadata=OPTIONAL)
    """The index of the log entry that it can't apply, if there is one."""
    is_halt_unacknowledged: bool = field(default=False, metadata=OPTIONAL)
    """Whether it has never applied that entry, and no voter has joined or left since."""
    stuck: Stuck | None = field(default=None, metadata=OPTIONAL)
    """Why it can't use its data, if it can't."""
    stuck_id: str = field(default="", metadata=OPTIONAL)
    """A stuck server's Raft ID, if it knows it."""
    stuck_log: tuple[int, ...] = field(default=(), metadata=OPTIONAL)
    """The term and index of a stuck server's last log entry, if it knows them."""

    def count_applied(self, applied_index: int) -> int:
        """Return the last entry in its state. A halted server's ``applied_index`` goes further."""
        return applied_index if self.halted_at is None else self.halted_at - 1
