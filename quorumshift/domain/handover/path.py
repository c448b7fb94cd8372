"""Translates between nodes and the search: nodes into groups, and operations into steps."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import groupby

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import last_removal_impossible
from quorumshift.domain.handover.locks import has_external_protection, lock_step, quorum_lock_step
from quorumshift.domain.handover.search.problem import Counts, Move, NodeGroup, Operation, Problem
from quorumshift.domain.handover.search.space import search
from quorumshift.domain.handover.steps import Goal, LockCover, PathRow, RefusedSteps, Step, StepKind

Key = tuple[bool, Colour, bool, bool, bool, bool, tuple[StepKind, ...], bool]
"""What distinguishes the groups of the search: the fields of a ``NodeGroup`` but its size."""


Rows = tuple[PathRow, ...]

_WHY_LOCK = {
    LockCover.QUORUM: "A quorum of voters must be locked both before and after the next "
    "membership change.",
    LockCover.EITHER: (
        "This lock preserves the quorum even if ECS stops all unlocked blue tasks or all unlocked "
        "green tasks."
    ),
    LockCover.NONE: "Locking as many voters as possible.",
}
_WHY_LOCK_GREEN = (
    "Green tasks are locked before they become voters, so that a rollback cannot stop a voter."
)
_WHY_RELEASE = {
    LockCover.QUORUM: "A quorum of voters is still locked after this step.",
    LockCover.EITHER: (
        "Without this lock, the cluster still keeps its quorum if ECS stops all unlocked blue "
        "tasks or all unlocked green tasks."
    ),
    LockCover.NONE: (
        "ECS limits how many tasks can be locked at once. Unlocking this task makes room to lock "
        "another voter if necessary."
    ),
}
_WHY_END = (
    "This node is the leader, and the server cannot transfer leadership. Stopping the task "
    "triggers an election, and writes pause until one of the other voters wins."
)
_CHANGES = (StepKind.PROMOTE, StepKind.REMOVE, StepKind.TRANSFER, StepKind.END)
"""Steps after which others vote or lead."""


@dataclass(frozen=True)
class PlannerInput:
    """Everything that a path depends on. The assumptions let ``obstacles`` ask, for example,
    whether there would be a path if the unhealthy voters recovered."""

    facts: ClusterAnalysis
    goal: Goal
    capabilities: Capabilities
    """The capabilities in the facts, or assumed ones."""
    policy: Policy
    """The policy in the facts, or a relaxed one."""
    extra_voters: frozenset[str] = frozenset()
    """Addresses of voters that keep their vote besides the goal."""
    refused: RefusedSteps = frozenset()
    """The steps to avoid."""
    assume_recovery: bool = False
    """Count unhealthy voters as healthy if they have a task."""
    assume_fully_capable: bool = False
    """Take every node for fully capable."""
    assume_admission: bool = False
    """Expect that the Raft admits a node while a voter is unhealthy, despite its capabilities."""
    unlocked_green: bool = False
    """Let a green node vote without a lock."""

    @property
    def observation(self) -> ClusterObservation:
        """The observation that the facts come from."""
        return self.facts.observation

    @cached_property
    def wanted(self) -> frozenset[str]:
        """The addresses that should vote in the end."""
        return self.goal.voters | self.extra_voters

    @property
    def fully_capable(self) -> frozenset[str]:
        """See ``ClusterAnalysis.fully_capable``; with ``assume_fully_capable``, every node."""
        facts = self.facts
        return frozenset(facts.nodes) if self.assume_fully_capable else facts.fully_capable

    @property
    def healthy(self) -> frozenset[str]:
        """See ``ClusterAnalysis.healthy``; with ``assume_recovery``, every node that has a task."""
        return self.facts.running if self.assume_recovery else self.facts.healthy

    @cached_property
    def groups(self) -> tuple[tuple[Key, tuple[Node, ...]], ...]:
        """The relevant nodes, in groups that the search treats as interchangeable."""
        groups: dict[Key, list[Node]] = {}
        for node in self.facts.nodes.values():
            wanted = node.address in self.wanted
            if node.role is RaftRole.VOTER or node.address in self.facts.locked or wanted:
                groups.setdefault(self._key(node), []).append(node)
        return tuple((key, tuple(groups[key])) for key in sorted(groups))

    def problem(self, cover: LockCover) -> Problem:
        """The input of the search, without its start state."""
        refused = any(key[-2] for key, _ in self.groups)
        return Problem(
            groups=tuple(NodeGroup(*key, size=len(nodes)) for key, nodes in self.groups),
            budget=self._budget,
            tolerance=self.policy.tolerance,
            minimum_voters=self.policy.minimum_voters,
            learners=self.capabilities.learners_at_a_time,
            leftover=sum(
                node.role is RaftRole.LEARNER and node.address not in self.wanted
                for node in self.observation.nodes
            ),
            transfer=self.capabilities.leadership_transfer,
            removal=self.capabilities.removal,
            strict=self.capabilities.joins_need_every_voter and not self.assume_admission,
            cover=cover,
            here=tuple(counts.voters for counts in self.start()) if refused else (),
            released_tasks_stop=not is_forward(self),
            locks_green=cover is not LockCover.NONE and not self.unlocked_green,
        )

    @property
    def no_locks(self) -> bool:
        """Whether ECS has refused locks for so long that the planner counts on no further one."""
        return any(kind is StepKind.LOCK for kind, _ in self.refused)

    @property
    def _budget(self) -> int:
        desired = self.observation.desired
        return min(desired, len(self.facts.locked)) if self.no_locks else desired

    def start(self) -> list[Counts]:
        """Where the search starts: for each group, how many of it vote and are locked."""
        return [
            Counts(
                voters=len(voting := [n for n in nodes if n.role is RaftRole.VOTER]),
                locked=self._count_locked(voting),
                others=self._count_locked(n for n in nodes if n.role is not RaftRole.VOTER),
            )
            for _, nodes in self.groups
        ]

    def quorum_lock_step(self) -> Step | None:
        """Return the next step towards a locked quorum; ``None``: it is locked."""
        return quorum_lock_step(self.observation, self.policy, self.facts.health)

    def _count_locked(self, nodes: Iterable[Node]) -> int:
        return sum(node.address in self.facts.locked for node in nodes)

    def _key(self, node: Node) -> Key:
        wanted = node.address in self.wanted
        return (
            wanted,
            node.colour,
            node.address in self.healthy,
            # Any other learner is removed first, so it is never in the way.
            wanted and node.role is RaftRole.LEARNER,
            node.address == self.facts.leader.address,
            node.address in self.fully_capable,
            self._refused_for(node),
            has_external_protection(node, self.observation.at),
        )

    def _refused_for(self, node: Node) -> tuple[StepKind, ...]:
        """The steps on this node to avoid. If two admissions were refused, all would be."""
        kinds = {kind for kind, address in self.refused if address == node.address}
        if sum(kind is StepKind.ADMIT for kind, _ in self.refused) > 1:
            kinds.add(StepKind.ADMIT)
        return tuple(sorted(kinds - {StepKind.LOCK, StepKind.RELEASE}))


def is_forward(situation: PlannerInput) -> bool:
    """Whether green should vote. Else it is a reverse handover, or a change within blue."""
    return any(situation.facts.nodes[at].colour is Colour.GREEN for at in situation.goal.voters)


def awaits_election(situation: PlannerInput) -> bool:
    """Whether the leader's task is stopping, and leadership cannot be moved before."""
    return situation.facts.leader.task is None and not situation.capabilities.leadership_transfer


def missing_voters(situation: PlannerInput) -> int:
    """How many voters the goal is short of what the policy requires, because ECS has not started
    all of its tasks yet."""
    policy = situation.policy
    required = max(policy.minimum_voters, 2 * policy.tolerance + 1)
    return max(0, min(situation.observation.desired_voters, required) - len(situation.goal.voters))


def extra_voter_choices(situation: PlannerInput) -> list[frozenset[str]]:
    """Which voters could keep their vote besides the goal, in a reverse handover; the best choice
    first.

    If the goal is short of voters, others stand in for the missing ones. If nobody in the goal can
    remove the last of the others, one stays that can.
    """
    others = healthy_others(situation)
    if is_forward(situation) or not others:
        return []
    if missing := missing_voters(situation):
        return [frozenset(others[:missing])]
    if not last_removal_impossible(situation.observation, situation.goal):
        return []
    return [frozenset({address}) for address in others if address in situation.fully_capable]


def healthy_others(situation: PlannerInput) -> list[str]:
    """The healthy voters outside the goal, the best to keep first: those that can remove members,
    then the leader, then those whose tasks are locked."""
    leader = situation.facts.leader.address
    voters = {node.address for node in situation.observation.voters}
    order = [
        (at not in situation.fully_capable, at != leader, at not in situation.facts.locked, at)
        for at in (situation.healthy & voters) - situation.goal.voters
    ]
    return [address for *_, address in sorted(order)]


def find_path(situation: PlannerInput, cover: LockCover = LockCover.QUORUM) -> Rows | None:
    """The best path; its first row is the present. ``None``: there is no path."""
    operations = search(situation.problem(cover), situation.start())
    return None if operations is None else _PathWriter(situation, cover).write(operations)


def present_row(situation: PlannerInput) -> PathRow:
    """The path's first row: the cluster's current state."""
    return _PathWriter(situation).row(None)


class _PathWriter:
    """Follows the operations, chooses the node for each, and writes a row after each step."""

    def __init__(self, situation: PlannerInput, cover: LockCover = LockCover.QUORUM) -> None:
        self.situation = situation
        self.cover = cover
        nodes = situation.observation.nodes
        self.voters = {node.address for node in nodes if node.role is RaftRole.VOTER}
        self.learners = {node.address for node in nodes if node.role is RaftRole.LEARNER}
        self.locked = set(situation.facts.locked)
        self.leader = situation.facts.leader.address
        self.healthy = situation.healthy
        self.rows: list[PathRow] = []
        self._emptied: set[str] = set()

    def write(self, operations: Sequence[Operation]) -> Rows:
        """A row for each operation. Locks that follow each other share one, and so do releases."""
        self.rows.append(self.row(None))
        done = 0
        for move, some in groupby(operations, key=lambda operation: operation.move):
            same = list(some)
            self._note_next_removal(operations[done:])
            done += len(same)
            if move in (Move.LOCK, Move.RELEASE):
                self._lock_or_release(move, same)
                continue
            for operation in same:
                self._remove_leftovers()
                self._change(operation)
        self._remove_leftovers()
        return tuple(self.rows)

    def _lock_or_release(self, move: Move, operations: Sequence[Operation]) -> None:
        nodes = []
        for operation in operations:
            locked = move is Move.RELEASE
            node = self._pick(operation.group, voting=operation.voting, locked=locked)
            self.locked ^= {node.address}
            nodes.append(node)
        if move is Move.LOCK:
            green = all(node.colour is Colour.GREEN for node in nodes)
            why = _WHY_LOCK_GREEN if green else _WHY_LOCK[self.cover]
            self._add(lock_step(StepKind.LOCK, nodes, why))
        else:
            self._add(lock_step(StepKind.RELEASE, nodes, _WHY_RELEASE[self.cover]))

    def _remove_leftovers(self) -> None:
        if self.leader not in self.situation.fully_capable:
            return
        for address in sorted(self.learners - self.situation.wanted):
            if (StepKind.REMOVE, address) in self.situation.refused:
                continue
            self.learners.discard(address)
            self._step(StepKind.REMOVE, address, "This learner is no longer needed.")

    def _change(self, operation: Operation) -> None:
        if operation.move is Move.PROMOTE:
            node = self._pick(operation.group, voting=False, locked=operation.locked)
            self._admit(node.address)
            self.learners.discard(node.address)
            self.voters.add(node.address)
            self._step(
                StepKind.PROMOTE, node.address, f"The learner becomes a voter. {self._arithmetic()}"
            )
        elif operation.move is Move.JOIN:
            node = self._pick(operation.group, voting=False, locked=operation.locked)
            self.voters.add(node.address)
            why = "The node joins directly as a voter, and counts as unhealthy until it catches up."
            self._step_without(StepKind.ADMIT, node.address, why)
        elif operation.move is Move.ELECT:
            self._elect(operation.group)
        elif operation.move is Move.REMOVE:
            node = self._pick(operation.group, voting=True, locked=operation.locked)
            self.voters.discard(node.address)
            why = f"{self._why_remove(node)} {self._arithmetic()}"
            self._step(StepKind.REMOVE, node.address, why)
        else:
            capable = self.leader in self.situation.fully_capable
            why = "is leaving the cluster" if capable else "can only add and promote members"
            self.leader = self._next_leader(operation.group)
            self._step(StepKind.TRANSFER, self.leader, f"The current leader {why}.")

    def _elect(self, group: int) -> None:
        """Stop the leader, and remove it. Any of the others may win; the rows show one of them."""
        stopped, self.leader = self.leader, self._next_leader(group)
        self._step_without(StepKind.END, stopped, _WHY_END)
        self.voters.discard(stopped)
        self._step(StepKind.REMOVE, stopped, f"The member's task has stopped. {self._arithmetic()}")

    def _step_without(self, kind: StepKind, address: str, reason: str) -> None:
        """A step after which the vote of its node does not count, until the next step."""
        self.healthy -= {address}
        self._step(kind, address, f"{reason} {self._arithmetic()}")
        self.healthy = self.situation.healthy

    def _admit(self, first: str) -> None:
        """Admit ``first`` if it is no member yet, then others while the Raft takes learners: they
        catch up meanwhile."""
        slots = self.situation.capabilities.learners_at_a_time - len(self.learners)
        others = (at for at in self.situation.facts.nodes if at in self.situation.wanted)
        wanted = [
            first,
            *(at for at in others if (StepKind.ADMIT, at) not in self.situation.refused),
        ]
        for address in wanted:
            if slots > 0 and address not in self.learners | self.voters:
                self.learners.add(address)
                self._step(
                    StepKind.ADMIT,
                    address,
                    "The node joins as a learner to catch up before it becomes a voter.",
                )
                slots -= 1

    def _pick(self, group: int, *, voting: bool, locked: bool) -> Node:
        """A node of the group with this role. Members come first, then those that are ready,
        and among them the one that leaves the voters spread best over the zones: the loss of a zone
        in the middle of a handover should cost as few votes as possible."""
        zones = Counter(self.situation.facts.nodes[address].zone for address in self.voters)
        sign = -1 if voting else 1
        return min(
            self._fitting(group, voting=voting, locked=locked),
            key=lambda node: (
                node.address not in self.learners,
                not node.ready,
                sign * zones[node.zone],
                node.zone not in self._emptied,
            ),
        )

    def _fitting(self, group: int, *, voting: bool, locked: bool) -> list[Node]:
        return [
            node
            for node in self.situation.groups[group][1]
            if (node.address in self.voters) is voting and (node.address in self.locked) is locked
        ]

    def _note_next_removal(self, operations: Sequence[Operation]) -> None:
        """Note the zones that the next removal may take a vote from."""
        removal = next((one for one in operations if one.move is Move.REMOVE), None)
        self._emptied = (
            {node.zone for node in self._fitting(removal.group, voting=True, locked=removal.locked)}
            if removal
            else set()
        )

    def _next_leader(self, group: int) -> str:
        """A voter of the group, a locked one if there is any."""
        voters = [n.address for n in self.situation.groups[group][1] if n.address in self.voters]
        return next((address for address in voters if address in self.locked), voters[0])

    def _why_remove(self, node: Node) -> str:
        if node.task is None:
            return "The member's task has stopped."
        if node.address not in self.situation.healthy:
            complaint = self.situation.facts.health.complaints.get(node.address, "is not healthy")
            return f"The voter {complaint}."
        return "This voter is no longer needed."

    def _arithmetic(self) -> str:
        total = len(self.voters)
        spare = len(self.voters & self.healthy) - quorum(total)
        return f"The quorum will be {quorum(total)} of {total} voters, with {spare} to spare."

    def _step(self, kind: StepKind, address: str, reason: str) -> None:
        node = self.situation.facts.nodes[address]
        self._add(Step(kind, address, node.raft_id, node.task, reason))

    def _add(self, step: Step) -> None:
        self.rows.append(self.row(step))

    def row(self, step: Step | None) -> PathRow:
        """The cluster's state after ``step``."""
        locked = tuple(sorted(self.locked))
        learners = tuple(sorted(self.learners))
        learns = (
            self.situation.capabilities.learners_at_a_time
        )  # else new voters catch up between rows
        if step is not None and step.kind not in _CHANGES and learns:
            last = self.rows[-1]
            return replace(
                last, step=step, learners=learners, locked=locked, point_of_no_return=False
            )
        nodes = self.situation.facts.nodes
        voting = [nodes[address].colour for address in self.voters]
        healthy = self.voters & self.healthy
        fit = [nodes[address].colour for address in healthy]
        needed = quorum(len(self.voters))
        green = len(fit) - fit.count(Colour.GREEN) >= needed
        return PathRow(
            step=step,
            voters=tuple(sorted(self.voters)),
            learners=learners,
            leader=self.leader,
            locked=locked,
            unhealthy=tuple(sorted(self.voters - healthy)),
            blue=voting.count(Colour.BLUE),
            green=voting.count(Colour.GREEN),
            quorum=needed,
            tolerance=len(healthy) - needed,
            quorum_without_green=green,
            quorum_without_blue=len(fit) - fit.count(Colour.BLUE) >= needed,
            point_of_no_return=bool(self.rows) and self.rows[-1].quorum_without_green and not green,
        )
