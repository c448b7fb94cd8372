"""The nodes of a service: their short names, and their table.

The nodes of each colour are numbered (b1, g1, x1), and keep their numbers within one report. With
rolling deployments the commands name a node after its service or its task instead, so that no name
passes to another node between two commands.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.health import health_of
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.locks import has_our_lock, is_locked, unlocked_votes
from quorumshift.domain.text import and_list, comma_list, one_line
from quorumshift.report.tables import stacked
from quorumshift.report.wrapping import WIDTH, columns_of

_LETTERS = {Colour.BLUE: "b", Colour.GREEN: "g", Colour.NONE: "x"}


class Nodes:
    """The nodes of one observation, numbered within each colour in the order of addresses.

    ``before``: the names of an earlier observation. They stay, and new nodes get the next numbers.
    A node whose task has ended keeps its name too. ``by_task``: so does a task whose colour has
    changed, as in a rolling rollback, and a later task at its address gets a number of its own.
    """

    def __init__(
        self, observation: ClusterObservation, before: Nodes | None = None, *, by_task: bool = False
    ) -> None:
        self._names: dict[str, str] = dict(before._names) if before else {}
        self._by_task: dict[str, str] = dict(before._by_task) if before else {}
        for colour, letter in _LETTERS.items():
            known = self._by_task if by_task else {}
            some = [
                n.address for n in observation.nodes if n.colour is colour and n.task not in known
            ]
            reused = set() if colour is Colour.NONE else set(known.values())
            new = [at for at in some if at in reused or not self._is_named(at, colour)]
            numbers = (int(name[1:]) for name in self._names.values() if name.startswith(letter))
            taken = max(numbers, default=0)
            for at, address in enumerate(sorted(new, key=_natural), taken + 1):
                self._names[address] = f"{letter}{at}"
        self.order = sorted(self._names, key=lambda address: _natural(self._names[address]))
        self._by_task |= {node.task: node.address for node in observation.nodes if node.task}

    def _is_named(self, address: str, colour: Colour) -> bool:
        """Whether the node's short name fits its colour. A new task may reuse an address."""
        name = self._names.get(address, "")
        return bool(name) and (colour is Colour.NONE or name.startswith(_LETTERS[colour]))

    def __getitem__(self, address: str) -> str:
        """Return the node's short name."""
        return self._names[address]

    def name_or_address(self, address: str) -> str:
        """Return the node's short name, if it was ever observed."""
        return self._names.get(address, address)

    def find(self, text: str) -> str | None:
        """The address of the node with this short name; ``None``: there is none."""
        return next((address for address, name in self._names.items() if name == text), None)

    def address(self, task: str) -> str:
        """The address of the node of a task (its ARN)."""
        return self._by_task[task]

    def group(self, addresses: Collection[str], marks: dict[str, str]) -> str:
        """The short names with their marks. Three or more neighbours with the same marks become a
        range: ``b1*-b5* b6 g1``."""
        chosen = [at for at in self.order if at in addresses]
        runs: list[list[str]] = []
        for at in chosen:
            if runs and self._follows(runs[-1][-1], at, marks):
                runs[-1].append(at)
            else:
                runs.append([at])
        return " ".join(text for run in runs for text in self._run(run, marks))

    def _run(self, run: list[str], marks: dict[str, str]) -> list[str]:
        said = [self._names[at] + marks.get(at, "") for at in run]
        return said if len(run) < 3 else [f"{said[0]}-{said[-1]}"]

    def _follows(self, one: str, other: str, marks: dict[str, str]) -> bool:
        first, second = self._names[one], self._names[other]
        together = first[0] == second[0] and int(first[1:]) + 1 == int(second[1:])
        return together and marks.get(one, "") == marks.get(other, "")


class NamedNodes(Nodes):
    """The nodes of one observation, named and ordered by ``names``: address → name."""

    def __init__(self, observation: ClusterObservation, names: Mapping[str, str]) -> None:
        super().__init__(observation)
        self._names, self.order = dict(names), list(names)

    def _follows(self, one: str, other: str, marks: dict[str, str]) -> bool:
        return False  # these names form no range


def _natural(address: str) -> list[tuple[str, int]]:
    """Return a sort key that puts 10.0.0.9 before 10.0.0.10."""
    return [(text, int(number or 0)) for text, number in re.findall(r"(\D*)(\d*)", address)]


_HEAD = ("node", "address", "zone", "revision", "raft", "task", "waits for")
_DISPENSABLE = (
    ("task", r"\d{4}-"),
    ("zone", r"^[a-z-]+-(?=\d)"),
    ("revision", r"^.*(?=:)"),
    ("task", r" until .*"),
)
"""What a narrow table leaves out, in this order: the year, the region, the family, a lock's end."""


@dataclass(frozen=True, slots=True)
class NodeRow:
    """One node, as operators see it."""

    name: str
    """Its number in this observation, such as ``b2``. In the next it may be another node's."""
    address: str
    """Its address."""
    task: str | None
    """The ARN of its task; ``None``: the task has stopped, or is stopping."""
    zone: str
    """Its task's availability zone; empty: not known."""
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
    """Whether the lock is ours."""
    why_unlocked: str
    """Why the node votes without a lock, as a clause, if it does."""
    service: str = ""
    """With rolling deployments: the ECS service of its task."""
    revision: str = ""
    """With rolling deployments: what its task runs, as ``family:number``."""
    stable_name: str = ""
    """With rolling deployments: a name that never passes to another node. The text shows it."""
    waits_for: str = ""
    """With rolling deployments: the rule that holds it, if it is due."""
    readiness: str = ""
    """Of a declared node: ``ready`` or ``not ready``. The text shows it instead of the role."""


def as_shown(rows: Sequence[NodeRow]) -> list[NodeRow]:
    """The rows with the names and in the order of the text. JSON keeps the numbers."""
    if not any(row.stable_name for row in rows):
        return list(rows)
    named = (replace(row, name=row.stable_name) for row in rows)
    return sorted(
        named, key=lambda row: (not row.service, _natural(row.service), _natural(row.address))
    )


def _one_for_each_node(rows: Sequence[NodeRow]) -> list[NodeRow]:
    """The rows as shown. A static node that does not answer is seen twice, as a task and as a
    member. Only its task is kept."""
    rows = as_shown(rows)
    twice = {row.name for row in rows if row.task} & {row.name for row in rows if not row.task}
    return [
        replace(row, readiness="unreachable") if row.name in twice else row
        for row in rows
        if row.task or row.name not in twice
    ]


def node_rows(
    seen: ClusterObservation, policy: Policy, *, deploying: bool, why_released: str = ""
) -> tuple[NodeRow, ...]:
    """All nodes, in the order of their short names. The options are those of ``unlocked_votes``."""
    names = Nodes(seen)
    health = health_of(seen, policy)
    reasons = unlocked_votes(seen, policy, deploying=deploying, why_released=why_released)
    nodes = {node.address: node for node in seen.nodes}
    return tuple(
        NodeRow(
            name=names[address],
            address=address,
            task=node.task,
            zone=node.zone,
            standing=node.role,
            leads=node is health.leader,
            ready=node.ready,
            stopping=node.stopping,
            locked_until=node.locked_until if is_locked(node, seen.at) else None,
            ours=has_our_lock(node, seen.at),
            why_unlocked=reasons.get(address, ""),
            readiness=("ready" if node in health.healthy else "not ready") * seen.declared,
        )
        for address in names.order
        for node in [nodes[address]]
    )


def count_line(
    seen: ClusterObservation, assumed: Collection[str] = (), *, all_serve: bool = False
) -> str:
    """Summarize the tasks: ``4 tasks, 3 voting (target 3)``, and the desired count if it differs.
    ``assumed``: addresses of tasks that do not exist yet. ``all_serve``: green tasks count too."""
    running = [node for node in seen.nodes if node.task and node.address not in assumed]
    serving = [node for node in running if all_serve or node.colour is Colour.BLUE]
    wanted = f" ({seen.desired} desired)" if len(serving) != seen.desired else ""
    if seen.declared:
        return f"{_tasks(running)}{wanted}"
    line = f"{_tasks(running)}{wanted}, {len(seen.voters)} voting (target {seen.desired_voters})"
    if seen.read_replicas:
        line += f"; learners outside the service (left unchanged): {and_list(seen.read_replicas)}"
    if seen.more_votes_at is None:
        return line
    at = datetime.fromtimestamp(seen.more_votes_at, UTC)
    return f"{line}; no more voters are added until {at:%H:%M}Z, because the service was scaled in"


def node_table(
    rows: Sequence[NodeRow], assumed: Collection[str] = (), width: int = WIDTH
) -> list[str]:
    """A line for each node. ``assumed``: addresses of tasks that do not exist yet.

    Cells are shortened as far as ``width`` requires. Names never are, because commands take them:
    a row that is still too long goes on in a second line.
    """
    lines = [_HEAD, *(_cells(row, row.address in assumed) for row in _one_for_each_node(rows))]
    optional = {
        "revision": (row.revision for row in rows),
        "waits for": (row.waits_for for row in rows),
    }
    shown = [name for name in _HEAD if name not in optional or any(optional[name])]
    cells = [{name: one_line(line[_HEAD.index(name)]) for name in shown} for line in lines]
    for column, pattern in _DISPENSABLE:
        if column in shown and len(aligned(cells, shown, width)) > len(cells):
            cells = [line | {column: re.sub(pattern, "", line[column])} for line in cells]
    return aligned(cells, shown, width)


def aligned(
    cells: Sequence[Mapping[str, str]], columns: Sequence[str], width: int = 0
) -> list[str]:
    """Return the lines of a table. Without ``width`` it fits the terminal, and in a pipe each row
    is one line."""
    rows = [[line[name] for name in columns] for line in cells]
    width = width or columns_of(sys.stdout) or sys.maxsize
    return [line for row in stacked(rows, width) for line in row]


def lock_remarks(rows: Sequence[NodeRow]) -> list[str]:
    """Which votes have no lock and why, and which locks are not ours, a sentence each."""
    rows = _one_for_each_node(rows)
    reasons: dict[str, list[str]] = {}
    for row in rows:
        if row.why_unlocked:
            reasons.setdefault(row.why_unlocked, []).append(row.name)
    told = [f"{_are(names)} not locked: {reason}." for reason, names in reasons.items()]
    others = [row.name for row in rows if row.locked_until is not None and not row.ours]
    return [
        *told,
        *(
            [f"{_are(others)} under scale-in protection that quorumshift did not set."]
            if others
            else []
        ),
    ]


def _are(names: Sequence[str]) -> str:
    return f"{comma_list(names)} {'is' if len(names) == 1 else 'are'}"


def _tasks(running: Sequence[Node]) -> str:
    return f"{len(running)} task{'' if len(running) == 1 else 's'}"


def _cells(row: NodeRow, assumed: bool) -> tuple[str, ...]:
    raft = "-" if row.standing is RaftRole.NON_MEMBER else row.standing.value
    raft = row.readiness or raft
    return (
        row.name,
        row.address,
        row.zone or "-",
        row.revision or "-",
        "leader" if row.leads else raft,
        "assumed" if assumed else _task(row),
        row.waits_for or "-",
    )


def _task(row: NodeRow) -> str:
    if row.stopping:
        return "stopping"
    if row.task is None:
        return "stopped"
    if row.locked_until is not None:
        until = datetime.fromtimestamp(row.locked_until, UTC)
        return f"locked until {until:%Y-%m-%d %H:%M}Z"
    return "running" if row.ready else "not ready"
