"""The rows of the node table, and the nodes' short names.

Nodes are numbered by colour (b1 is blue, g1 is green, and x1 is neither), and keep their numbers
within one report. Rolling deployments name a node after its service or task instead. Such a *stable
name* never passes to another node between two commands.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.server_state import Package
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.serialization import OPTIONAL

_LETTERS = {Colour.BLUE: "b", Colour.GREEN: "g", Colour.NONE: "x"}


class NodeNames:
    """Maps addresses to short names, numbered within each colour in address order.

    Names from ``before``, an earlier observation, are kept even if the node's task has ended, and
    new nodes get the next numbers. With ``by_task``, a task also keeps its name when its colour
    changes, as in a rolling rollback, and a later task at the same address gets a new number.
    """

    def __init__(
        self,
        observation: ClusterObservation,
        before: NodeNames | None = None,
        *,
        by_task: bool = False,
    ) -> None:
        self._names: dict[str, str] = dict(before._names) if before else {}
        self._address_by_task: dict[str, str] = dict(before._address_by_task) if before else {}
        for colour, letter in _LETTERS.items():
            named_tasks = self._address_by_task if by_task else {}
            addresses = [
                node.address
                for node in observation.nodes
                if node.colour is colour and node.task not in named_tasks
            ]
            # A new task at a named task's address needs a new name. A node without a task doesn't.
            used_addresses = set() if colour is Colour.NONE else set(named_tasks.values())
            unnamed = [
                address
                for address in addresses
                if address in used_addresses or not self._has_valid_name(address, colour)
            ]
            numbers = (int(name[1:]) for name in self._names.values() if name.startswith(letter))
            last_number = max(numbers, default=0)
            unnamed.sort(key=_natural_sort_key)
            for number, address in enumerate(unnamed, last_number + 1):
                self._names[address] = f"{letter}{number}"
        self.order = sorted(
            self._names, key=lambda address: _natural_sort_key(self._names[address])
        )
        self._address_by_task |= {
            node.task: node.address for node in observation.nodes if node.task
        }

    def _has_valid_name(self, address: str, colour: Colour) -> bool:
        """Whether the address already has a name that fits ``colour``. A new task of another colour
        may have reused the address, but a node that has lost its task keeps any name."""
        name = self._names.get(address, "")
        return bool(name) and (colour is Colour.NONE or name.startswith(_LETTERS[colour]))

    def __getitem__(self, address: str) -> str:
        """Return the node's short name."""
        return self._names[address]

    def find_address(self, short_name: str) -> str | None:
        return next((address for address, name in self._names.items() if name == short_name), None)

    def get_task_address(self, task_arn: str) -> str:
        return self._address_by_task[task_arn]

    def format_group(self, addresses: Collection[str], suffixes: dict[str, str]) -> str:
        """List the nodes' short names, each with its entry in ``suffixes`` (keyed by address).

        Three or more consecutive names with the same suffix become a range: ``b1*-b5* b6 g1``.
        """
        ordered = [address for address in self.order if address in addresses]
        runs: list[list[str]] = []
        for address in ordered:
            if runs and self._continues_run(runs[-1][-1], address, suffixes):
                runs[-1].append(address)
            else:
                runs.append([address])
        return " ".join(text for run in runs for text in self._format_run(run, suffixes))

    def format_step(self, step: Step | None) -> str:
        """Format a step like ``promote g1`` or ``lock b1 b2``. A path's first row has none, and is
        ``now``."""
        if step is None:
            return "now"
        if step.kind in (StepKind.LOCK, StepKind.RELEASE):
            addresses = [self.get_task_address(task) for task in step.tasks]
            return f"{step.kind} {self.format_group(addresses, {})}"
        return f"{step.kind} {self[step.address]}"

    def _format_run(self, run: list[str], suffixes: dict[str, str]) -> list[str]:
        """Return the labels of consecutive nodes, or one range if there are three or more."""
        labels = [self._names[address] + suffixes.get(address, "") for address in run]
        return labels if len(run) < 3 else [f"{labels[0]}-{labels[-1]}"]

    def _continues_run(self, previous: str, address: str, suffixes: dict[str, str]) -> bool:
        """Whether two nodes have consecutive names, such as b1 and b2, and the same suffix."""
        first, second = self._names[previous], self._names[address]
        is_consecutive = first[0] == second[0] and int(first[1:]) + 1 == int(second[1:])
        return is_consecutive and suffixes.get(previous, "") == suffixes.get(address, "")


class StableNodeNames(NodeNames):
    """Uses the names and order of ``names``, which is keyed by address, in place of numbers."""

    def __init__(self, observation: ClusterObservation, names: Mapping[str, str]) -> None:
        super().__init__(observation)
        self._names = dict(names)
        self.order = list(names)

    def _continues_run(self, previous: str, address: str, suffixes: dict[str, str]) -> bool:
        return False  # these names form no range


def _natural_sort_key(address: str) -> list[tuple[str, int]]:
    """Return a sort key that puts 10.0.0.9 before 10.0.0.10."""
    return [(text, int(number or 0)) for text, number in re.findall(r"(\D*)(\d*)", address)]


@dataclass(frozen=True, slots=True)
class NodeRow:
    """One node, as operators see it."""

    name: str
    """Its short name, such as ``b2``. A later observation may give that name to another node."""
    address: str
    """Its address."""
    task: str | None
    """The ARN of its task, or ``None`` if the task has stopped or is stopping."""
    zone: str
    """Its task's availability zone, or empty if unknown."""
    standing: RaftRole
    """Its role in the Raft cluster."""
    leads: bool
    """Whether a majority follows it."""
    ready: bool
    """Whether its task runs and passes its health check."""
    stopping: bool
    """Whether AWS is stopping its task."""
    locked_until: float | None
    """When its lock ends, in epoch seconds; ``None``: it is not locked."""
    ours: bool
    """Whether quorumshift set the lock."""
    why_unlocked: str
    """Why the node votes without a lock, as a clause, if it does."""
    service: str = ""
    """With rolling deployments: the ECS service of its task."""
    revision: str = ""
    """With rolling deployments: what its task runs, as ``family:number``."""
    stable_name: str = ""
    """With rolling deployments: a name that never passes to another node. The text shows it."""
    waits_for: str = ""
    """With rolling deployments: the rule that blocks its replacement, if one is due."""
    readiness: str = ""
    """For a declared server: ``ready`` or ``not ready``. The text shows it instead of the role."""
    package: Package | None = field(default=None, metadata=OPTIONAL)
    """Only if its server reports one: the quorumshift package that it's built with."""


def get_stable_names(rows: Sequence[NodeRow]) -> dict[str, str]:
    """Return the stable names by address. Blue/green nodes have none."""
    return {row.address: row.stable_name for row in rows if row.stable_name}


def apply_stable_names(rows: Sequence[NodeRow]) -> list[NodeRow]:
    """Switch to stable names, if the rows have any, and sort by service and address.

    This is only for text output. JSON keeps the numbered names.
    """
    if not any(row.stable_name for row in rows):
        return list(rows)
    named = (replace(row, name=row.stable_name) for row in rows)
    return sorted(
        named,
        key=lambda row: (
            not row.service,
            _natural_sort_key(row.service),
            _natural_sort_key(row.address),
        ),
    )
