"""Compares a service's current state with the state that a scenario expects. It does no I/O."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import quorum


@dataclass(frozen=True, slots=True)
class Task:
    """A running task that ECS isn't stopping."""

    address: str
    zone: str
    locked: bool


@dataclass(frozen=True, slots=True)
class ServiceState:
    """A service's tasks and voters at one moment. Nodes are identified by their addresses.

    ``silent``: the voters that don't respond.
    ``ending``: the nodes whose tasks the scenario is going to stop.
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
class ExpectedState:
    """The state that the service must reach.

    ``tasks``: the number of running tasks. Exactly the voters among them must be locked.
    ``voters``: the number of voters, or 0 if every task must be a voter.
    ``spread``: whether the quorum must be able to survive the loss of any zone.
    """

    tasks: int
    voters: int = 0
    spread: bool = False

    def __str__(self) -> str:
        text = f"{self.tasks} running tasks, all of them locked voters"
        if self.voters:
            text = f"{self.tasks} running tasks, {self.voters} of them locked voters"
        return f"{text}, able to survive the loss of any zone" if self.spread else text

    def explain_mismatch(self, state: ServiceState, *, locks: bool = True) -> str:
        """Describe how ``state`` differs from the expected state, or return an empty string if it
        matches. With ``locks=False``, the voters don't have to be locked."""
        return "; ".join(self._list_mismatches(state, locks))

    def _list_mismatches(self, state: ServiceState, locks: bool) -> Iterator[str]:
        if len(state.tasks) != self.tasks:
            yield f"{len(state.tasks)} tasks are running instead of {self.tasks}"
        addresses = {task.address for task in state.tasks}
        if still_running := state.ending & addresses:
            yield f"{_join_sorted(still_running)} should have stopped but is still running"
        if taskless_voters := state.voters - addresses:
            yield f"{_join_sorted(taskless_voters)} is a voter but has no task"
        non_voters = addresses - state.voters
        if non_voters and not self.voters:
            yield f"{_join_sorted(non_voters)} is running but is not a voter"
        if self.voters and len(state.voters) != self.voters:
            yield f"{len(state.voters)} tasks are voters instead of {self.voters}"
        locked_non_voters = {task.address for task in state.tasks if task.locked} & non_voters
        if self.voters and locked_non_voters:
            yield f"{_join_sorted(locked_non_voters)} is locked but is not a voter"
        if silent := state.silent & addresses:
            yield f"{_join_sorted(silent)} is not responding"
        unprotected = {task.address for task in state.tasks if locks and not task.locked}
        if unlocked := unprotected & state.voters:
            yield f"{_join_sorted(unlocked)} is a voter but is not locked"
        if state.leader is None:
            yield "there is no leader"
        if self.spread and (zone := _find_critical_zone(state)):
            yield f"the cluster would lose quorum if {zone} failed"


def _find_critical_zone(state: ServiceState) -> str:
    """Return a zone whose failure would lose the quorum, or an empty string if there is none."""
    zones = Counter(task.zone for task in state.tasks if task.address in state.voters)
    tolerance = len(state.voters) - quorum(len(state.voters))
    return next((zone for zone, voters in sorted(zones.items()) if voters > tolerance), "")


def _join_sorted(addresses: set[str] | frozenset[str]) -> str:
    return ", ".join(sorted(addresses))
