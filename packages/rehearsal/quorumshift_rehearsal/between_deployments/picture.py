"""How a service stands between deployments, and what its expected end still lacks. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import quorum


@dataclass(frozen=True, slots=True)
class Task:
    """A task that ECS wants to run, and that runs."""

    address: str
    zone: str
    locked: bool


@dataclass(frozen=True, slots=True)
class Picture:
    """Nodes are identified by their addresses.

    ``silent``: voters that do not answer.
    ``ending``: those whose task AWS ends, whatever anybody does.
    """

    tasks: tuple[Task, ...]
    voters: frozenset[str]
    silent: frozenset[str] = frozenset()
    leader: str | None = None
    ending: frozenset[str] = frozenset()

    @property
    def locked(self) -> int:
        """How many tasks are protected."""
        return sum(task.locked for task in self.tasks)


@dataclass(frozen=True, slots=True)
class End:
    """What must be seen in the end.

    ``tasks``: how many run. The voters among them are locked, and no others.
    ``voters``: how many vote; 0: all of them.
    ``spread``: whether no zone may hold so many voters that its loss costs the quorum.
    """

    tasks: int
    voters: int = 0
    spread: bool = False

    def __str__(self) -> str:
        text = f"{self.tasks} running tasks, all of them locked voters"
        if self.voters:
            text = f"{self.tasks} running tasks, {self.voters} of them locked voters"
        return f"{text}, able to survive the loss of any zone" if self.spread else text

    def lacks(self, seen: Picture, *, locks: bool = True) -> str:
        """What is not so yet, for the operator; empty: the end is reached. ``locks``: somebody
        locks the votes."""
        return "; ".join(self._lacks(seen, locks))

    def _lacks(self, seen: Picture, locks: bool) -> Iterator[str]:
        if len(seen.tasks) != self.tasks:
            yield f"{len(seen.tasks)} tasks are running instead of {self.tasks}"
        addresses = {task.address for task in seen.tasks}
        if left := seen.ending & addresses:
            yield f"{_listed(left)} should have stopped but is still running"
        if gone := seen.voters - addresses:
            yield f"{_listed(gone)} is a voter but has no task"
        outside = addresses - seen.voters
        if outside and not self.voters:
            yield f"{_listed(outside)} is running but is not a voter"
        if self.voters and len(seen.voters) != self.voters:
            yield f"{len(seen.voters)} tasks are voters instead of {self.voters}"
        idle = {task.address for task in seen.tasks if task.locked} & outside
        if self.voters and idle:
            yield f"{_listed(idle)} is locked but is not a voter"
        if silent := seen.silent & addresses:
            yield f"{_listed(silent)} is not responding"
        if (
            unlocked := {task.address for task in seen.tasks if locks and not task.locked}
            & seen.voters
        ):
            yield f"{_listed(unlocked)} is a voter but is not locked"
        if seen.leader is None:
            yield "there is no leader"
        if self.spread and (crowded := _crowded(seen)):
            yield f"the cluster would lose quorum if {crowded} failed"


def _crowded(seen: Picture) -> str:
    """The zone without which too few voters are left; empty: none."""
    zones = Counter(task.zone for task in seen.tasks if task.address in seen.voters)
    most = len(seen.voters) - quorum(len(seen.voters))
    return next((zone for zone, voters in sorted(zones.items()) if voters > most), "")


def _listed(addresses: set[str] | frozenset[str]) -> str:
    return ", ".join(sorted(addresses))
