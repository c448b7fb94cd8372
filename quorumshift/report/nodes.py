"""Gives nodes their short names, and formats the node table.

Nodes are numbered by colour (b1 is blue, g1 is green, and x1 is neither), and keep their numbers
within one report. Rolling deployments name a node after its service or task instead. Such a *stable
name* never passes to another node between two commands.
"""

import re
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.locks import explain_unlocked_voters, has_our_lock, is_locked
from quorumshift.domain.text import and_list, comma_list, format_count, one_line
from quorumshift.report.tables import lay_out_rows
from quorumshift.report.wrapping import DEFAULT_WIDTH, get_terminal_columns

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


_HEADER = ("node", "address", "zone", "revision", "raft", "task", "waits for")
_ABBREVIATIONS = (
    ("task", r"\d{4}-"),
    ("zone", r"^[a-z-]+-(?=\d)"),
    ("revision", r"^.*(?=:)"),
    ("task", r" until .*"),
)
"""The (column, pattern) pairs to delete, in order, until the table fits: the year, the region, the
task definition family, and the lock's expiry."""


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


def _merge_duplicate_rows(rows: Sequence[NodeRow]) -> list[NodeRow]:
    """Apply stable names, and return one row for each node.

    With static membership, an unresponsive node is observed twice, as a task and as a member. Keep
    the task's row, and mark it unreachable.
    """
    rows = apply_stable_names(rows)
    duplicate_names = {row.name for row in rows if row.task} & {
        row.name for row in rows if not row.task
    }
    return [
        replace(row, readiness="unreachable") if row.name in duplicate_names else row
        for row in rows
        if row.task or row.name not in duplicate_names
    ]


def build_node_rows(
    observation: ClusterObservation, policy: Policy, *, deploying: bool, why_released: str = ""
) -> tuple[NodeRow, ...]:
    """Build a row for each node, ordered by short name.

    The options only affect the explanation for an unlocked voter. ``why_released`` is the reason to
    give for a healthy voter while ``deploying``.
    """
    names = NodeNames(observation)
    health = evaluate_health(observation, policy)
    reasons = explain_unlocked_voters(
        observation, policy, deploying=deploying, why_released=why_released
    )
    by_address = {node.address: node for node in observation.nodes}
    ordered = {address: by_address[address] for address in names.order}

    def describe_readiness(node: Node) -> str:
        return "ready" if node in health.healthy else "not ready"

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
            locked_until=node.locked_until if is_locked(node, observation.at) else None,
            ours=has_our_lock(node, observation.at),
            why_unlocked=reasons.get(address, ""),
            readiness=describe_readiness(node) if observation.declared else "",
        )
        for address, node in ordered.items()
    )


def format_task_counts(
    observation: ClusterObservation, assumed: Collection[str] = (), *, all_serve: bool = False
) -> str:
    """Summarize the tasks, as in ``4 tasks, 3 voting (target 3)``.

    The desired count is added if it differs from the number of blue tasks, or of all tasks with
    ``all_serve``. Addresses in ``assumed`` are ignored, because their tasks don't exist yet.
    """
    running = [node for node in observation.nodes if node.task and node.address not in assumed]
    serving = [node for node in running if all_serve or node.colour is Colour.BLUE]
    desired_note = (
        f" ({observation.desired} desired)" if len(serving) != observation.desired else ""
    )
    line = f"{_format_task_count(running)}{desired_note}"
    if observation.declared:
        return line
    silent = sum(voter.report is None for voter in observation.voters)
    line += f", {len(observation.voters) - silent} voting (target {observation.desired_voters})"
    if silent:
        line += f"; {format_count(silent, 'voter')} stopped or unreachable"
    if replicas := observation.read_replicas:
        line += f"; learners outside the service (left unchanged): {and_list(replicas)}"
    if observation.more_votes_at is None:
        return line
    resume_time = datetime.fromtimestamp(observation.more_votes_at, UTC)
    return (
        f"{line}; no more voters are added until {resume_time:%H:%M}Z, "
        "because the service was scaled in"
    )


def format_node_table(
    rows: Sequence[NodeRow], assumed: Collection[str] = (), width: int = DEFAULT_WIDTH
) -> list[str]:
    """Format the node table. ``assumed`` holds the addresses of tasks that don't exist yet.

    Cells are abbreviated until every row fits on one line of ``width``. Names never are, because
    commands take them as arguments, so a row that's still too long continues on another line.
    """
    lines = [
        _HEADER,
        *(_format_cells(row, row.address in assumed) for row in _merge_duplicate_rows(rows)),
    ]
    optional = {
        "revision": (row.revision for row in rows),
        "waits for": (row.waits_for for row in rows),
    }
    columns = [name for name in _HEADER if name not in optional or any(optional[name])]
    cells = [{name: one_line(line[_HEADER.index(name)]) for name in columns} for line in lines]
    for column, pattern in _ABBREVIATIONS:
        if column in columns and len(format_table(cells, columns, width)) > len(cells):
            cells = [line | {column: re.sub(pattern, "", line[column])} for line in cells]
    return format_table(cells, columns, width)


def format_table(
    cells: Sequence[Mapping[str, str]], columns: Sequence[str], width: int = 0
) -> list[str]:
    """Format the given ``columns`` of a table, where ``cells`` holds one mapping for each row.

    ``width`` defaults to the terminal's. In a pipe, the default is one line for each row.
    """
    rows = [[line[name] for name in columns] for line in cells]
    width = width or get_terminal_columns(sys.stdout) or sys.maxsize
    return [line for row in lay_out_rows(rows, width) for line in row]


def describe_unusual_locks(rows: Sequence[NodeRow]) -> list[str]:
    """Report which voters are unlocked and why, and which tasks someone else protected."""
    rows = _merge_duplicate_rows(rows)
    names_by_reason: dict[str, list[str]] = {}
    for row in rows:
        if row.why_unlocked:
            names_by_reason.setdefault(row.why_unlocked, []).append(row.name)
    sentences = [
        f"{_join_with_verb(names)} not locked: {reason}."
        for reason, names in names_by_reason.items()
    ]
    externally_protected = [
        row.name for row in rows if row.locked_until is not None and not row.ours
    ]
    if externally_protected:
        subject = _join_with_verb(externally_protected)
        sentences.append(f"{subject} under scale-in protection that quorumshift did not set.")
    return sentences


def _join_with_verb(names: Sequence[str]) -> str:
    return f"{comma_list(names)} {'is' if len(names) == 1 else 'are'}"


def _format_task_count(running: Sequence[Node]) -> str:
    return f"{len(running)} task{'' if len(running) == 1 else 's'}"


def _format_cells(row: NodeRow, assumed: bool) -> tuple[str, ...]:
    """Format a node's cells in the order of ``_HEADER``."""
    role = "-" if row.standing is RaftRole.NON_MEMBER else row.standing.value
    role = row.readiness or role
    return (
        row.name,
        row.address,
        row.zone or "-",
        row.revision or "-",
        "leader" if row.leads else role,
        "assumed" if assumed else _describe_task_state(row),
        row.waits_for or "-",
    )


def _describe_task_state(row: NodeRow) -> str:
    if row.stopping:
        return "stopping"
    if row.task is None:
        return "stopped"
    if row.locked_until is not None:
        until = datetime.fromtimestamp(row.locked_until, UTC)
        return f"locked until {until:%Y-%m-%d %H:%M}Z"
    return "running" if row.ready else "not ready"
