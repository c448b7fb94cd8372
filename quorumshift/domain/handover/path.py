"""Translates between the cluster and the search: nodes into groups, and operations into steps.

The search only counts interchangeable nodes, in *groups*. This module picks a real node for each
operation, and builds a *path*: one row for the current state, and one for the state after each
step. The *goal* is the set of nodes that should vote in the end, and the *cover* is what the locks
must protect on the way. A *fully capable* leader can remove members and transfer leadership.
"""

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
from quorumshift.domain.handover.locks import (
    build_lock_step,
    has_external_protection,
    plan_quorum_lock,
)
from quorumshift.domain.handover.search.problem import Counts, Move, NodeGroup, Operation, Problem
from quorumshift.domain.handover.search.space import search
from quorumshift.domain.handover.steps import Goal, LockCover, PathRow, RefusedSteps, Step, StepKind

GroupKey = tuple[bool, Colour, bool, bool, bool, bool, tuple[StepKind, ...], bool]
"""The fields of a ``NodeGroup`` in order, except its size. Nodes with equal keys form a group."""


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
_VOTER_OR_LEADER_CHANGES = (StepKind.PROMOTE, StepKind.REMOVE, StepKind.TRANSFER, StepKind.END)


@dataclass(frozen=True)
class PlannerInput:
    """Everything that a path depends on. The assumptions let ``obstacles`` ask, for example,
    whether there would be a path if the unhealthy voters recovered."""

    analysis: ClusterAnalysis
    goal: Goal
    capabilities: Capabilities
    """The server's real capabilities, or assumed ones."""
    policy: Policy
    """The configured policy, or a relaxed one."""
    extra_voters: frozenset[str] = frozenset()
    """Addresses of voters that keep their vote besides the goal."""
    refused: RefusedSteps = frozenset()
    """The steps to avoid."""
    assume_recovery: bool = False
    """Count unhealthy voters as healthy if they have a task."""
    assume_fully_capable: bool = False
    """Treat every node as fully capable."""
    assume_admission: bool = False
    """Expect that the Raft admits a node while a voter is unhealthy, despite its capabilities."""
    unlocked_green: bool = False
    """Let a green node vote without a lock."""

    @property
    def observation(self) -> ClusterObservation:
        return self.analysis.observation

    @cached_property
    def wanted(self) -> frozenset[str]:
        """The addresses that should vote in the end."""
        return self.goal.voters | self.extra_voters

    @property
    def fully_capable(self) -> frozenset[str]:
        """The addresses of the nodes that are, or are assumed to be, fully capable."""
        analysis = self.analysis
        return frozenset(analysis.nodes) if self.assume_fully_capable else analysis.fully_capable

    @property
    def healthy(self) -> frozenset[str]:
        """The addresses whose votes count or would count, including any assumed to recover."""
        return self.analysis.running if self.assume_recovery else self.analysis.healthy

    @cached_property
    def groups(self) -> tuple[tuple[GroupKey, tuple[Node, ...]], ...]:
        """The relevant nodes, in groups that the search treats as interchangeable."""
        groups: dict[GroupKey, list[Node]] = {}
        for node in self.analysis.nodes.values():
            wanted = node.address in self.wanted
            if node.role is RaftRole.VOTER or node.address in self.analysis.locked or wanted:
                groups.setdefault(self._build_group_key(node), []).append(node)
        return tuple((key, tuple(groups[key])) for key in sorted(groups))

    def build_problem(self, cover: LockCover) -> Problem:
        """Build the search's input, except for its start state."""
        groups = tuple(NodeGroup(*key, size=len(nodes)) for key, nodes in self.groups)
        has_refusals = any(group.refused for group in groups)
        return Problem(
            groups=groups,
            lock_budget=self._lock_budget,
            tolerance=self.policy.tolerance,
            minimum_voters=self.policy.minimum_voters,
            learners=self.capabilities.learners_at_a_time,
            unwanted_learners=sum(
                node.role is RaftRole.LEARNER and node.address not in self.wanted
                for node in self.observation.nodes
            ),
            transfer=self.capabilities.leadership_transfer,
            removal=self.capabilities.removal,
            joins_need_every_voter=self.capabilities.joins_need_every_voter
            and not self.assume_admission,
            cover=cover,
            # Refused steps are avoided only for as long as these nodes are the voters.
            current_voters=tuple(counts.voters for counts in self.build_start_counts())
            if has_refusals
            else (),
            # In a rollback, for example, ECS stops a green task as soon as it's unlocked.
            released_tasks_stop=not is_towards_green(self),
            locks_green=cover is not LockCover.NONE and not self.unlocked_green,
            blue_admits=self.capabilities.has_own_snapshots,
        )

    @property
    def locks_refused(self) -> bool:
        """Whether ECS has refused locks for so long that the planner doesn't count on any more."""
        return any(kind is StepKind.LOCK for kind, _ in self.refused)

    @property
    def _lock_budget(self) -> int:
        """How many tasks can be locked at once: the desired count, unless ECS is refusing locks."""
        desired = self.observation.desired
        return min(desired, len(self.analysis.locked)) if self.locks_refused else desired

    def build_start_counts(self) -> list[Counts]:
        """Count each group's voters, locked voters and locked non-voters, to start the search
        from."""
        counts = []
        for _, nodes in self.groups:
            voters = [node for node in nodes if node.role is RaftRole.VOTER]
            others = [node for node in nodes if node.role is not RaftRole.VOTER]
            counts.append(
                Counts(len(voters), self._count_locked(voters), self._count_locked(others))
            )
        return counts

    def plan_quorum_lock(self) -> Step | None:
        """Return the next step that gets or keeps a quorum of voters locked, if there is one."""
        return plan_quorum_lock(self.observation, self.policy, self.analysis.health)

    def _count_locked(self, nodes: Iterable[Node]) -> int:
        return sum(node.address in self.analysis.locked for node in nodes)

    def _build_group_key(self, node: Node) -> GroupKey:
        wanted = node.address in self.wanted
        return (
            wanted,
            node.colour,
            node.address in self.healthy,
            # Any other learner is removed first, so it is never in the way.
            wanted and node.role is RaftRole.LEARNER,
            node.address == self.analysis.leader.address,
            node.address in self.fully_capable,
            self._list_refused_kinds(node),
            has_external_protection(node, self.observation.at),
        )

    def _list_refused_kinds(self, node: Node) -> tuple[StepKind, ...]:
        """Return the membership steps to avoid for this node. If the server has refused to admit
        two nodes, assume that it would refuse them all."""
        kinds = {kind for kind, address in self.refused if address == node.address}
        if sum(kind is StepKind.ADMIT for kind, _ in self.refused) > 1:
            kinds.add(StepKind.ADMIT)
        return tuple(sorted(kinds - {StepKind.LOCK, StepKind.RELEASE}))


def is_towards_green(planner_input: PlannerInput) -> bool:
    """Whether the goal is green. Otherwise, this is a reverse handover or a change within blue."""
    return any(
        planner_input.analysis.nodes[address].colour is Colour.GREEN
        for address in planner_input.goal.voters
    )


def awaits_election(planner_input: PlannerInput) -> bool:
    """Whether the leader's task is stopping, and the server can't transfer leadership first."""
    return (
        planner_input.analysis.leader.task is None
        and not planner_input.capabilities.leadership_transfer
    )


def count_missing_voters(planner_input: PlannerInput) -> int:
    """Return how many more voters the goal needs to meet the policy, up to the desired number. They
    are missing because ECS hasn't started all of the tasks yet."""
    policy = planner_input.policy
    # A majority survives n failures only if there are at least 2n + 1 voters.
    required = max(policy.minimum_voters, 2 * policy.tolerance + 1)
    return max(
        0, min(planner_input.observation.desired_voters, required) - len(planner_input.goal.voters)
    )


def list_extra_voter_choices(planner_input: PlannerInput) -> list[frozenset[str]]:
    """List the sets of voters that a reverse handover could keep besides its goal, best first.

    If the goal has too few voters, others stand in for the missing ones. If no node in the goal can
    remove the last outside voter, one fully capable voter stays.
    """
    others = rank_voters_outside_goal(planner_input)
    if is_towards_green(planner_input) or not others:
        return []
    if missing := count_missing_voters(planner_input):
        return [frozenset(others[:missing])]
    if not last_removal_impossible(planner_input.observation, planner_input.goal):
        return []
    return [frozenset({address}) for address in others if address in planner_input.fully_capable]


def rank_voters_outside_goal(planner_input: PlannerInput) -> list[str]:
    """Return the healthy voters outside the goal, the best to keep first: those that can remove
    members, then the leader, then those whose tasks are locked."""
    leader = planner_input.analysis.leader.address
    voters = {node.address for node in planner_input.observation.voters}
    sort_keys = [
        (
            address not in planner_input.fully_capable,
            address != leader,
            address not in planner_input.analysis.locked,
            address,
        )
        for address in (planner_input.healthy & voters) - planner_input.goal.voters
    ]
    return [address for *_, address in sorted(sort_keys)]


def find_path(planner_input: PlannerInput, cover: LockCover = LockCover.QUORUM) -> Rows | None:
    """Return the best path, starting with the current state, or ``None`` if there is no path."""
    operations = search(planner_input.build_problem(cover), planner_input.build_start_counts())
    return None if operations is None else _PathWriter(planner_input, cover).write(operations)


def build_current_row(planner_input: PlannerInput) -> PathRow:
    """Return the cluster's current state, as the first row of a path."""
    return _PathWriter(planner_input).build_row(step=None)


class _PathWriter:
    """Simulates the search's operations on real nodes, and records a row after each step."""

    def __init__(self, planner_input: PlannerInput, cover: LockCover = LockCover.QUORUM) -> None:
        self.planner_input = planner_input
        self.cover = cover
        nodes = planner_input.observation.nodes
        self.voters = {node.address for node in nodes if node.role is RaftRole.VOTER}
        self.learners = {node.address for node in nodes if node.role is RaftRole.LEARNER}
        self.locked = set(planner_input.analysis.locked)
        self.leader = planner_input.analysis.leader.address
        self.healthy = planner_input.healthy
        self.rows: list[PathRow] = []
        self._next_removal_zones: set[str] = set()

    def write(self, operations: Sequence[Operation]) -> Rows:
        """Build the path's rows. Consecutive locks share one row, and so do consecutive
        releases."""
        self.rows.append(self.build_row(step=None))
        position = 0
        for move, consecutive in groupby(operations, key=lambda operation: operation.move):
            batch = list(consecutive)
            self._note_next_removal(operations[position:])
            position += len(batch)
            if move in (Move.LOCK, Move.RELEASE):
                self._lock_or_release(move, batch)
                continue
            for operation in batch:
                self._remove_unwanted_learners()
                self._apply_change(operation)
        self._remove_unwanted_learners()
        return tuple(self.rows)

    def _lock_or_release(self, move: Move, operations: Sequence[Operation]) -> None:
        """Toggle the lock of one node for each operation, and record them all as one step."""
        nodes = []
        for operation in operations:
            is_locked_now = move is Move.RELEASE
            node = self._pick_node(operation.group, voting=operation.voting, locked=is_locked_now)
            self.locked ^= {node.address}
            nodes.append(node)
        if move is Move.LOCK:
            all_green = all(node.colour is Colour.GREEN for node in nodes)
            why = _WHY_LOCK_GREEN if all_green else _WHY_LOCK[self.cover]
            self._add_row(build_lock_step(StepKind.LOCK, nodes, why))
        else:
            self._add_row(build_lock_step(StepKind.RELEASE, nodes, _WHY_RELEASE[self.cover]))

    def _remove_unwanted_learners(self) -> None:
        """Add a removal for each learner outside the goal, if the leader can remove it."""
        if self.leader not in self.planner_input.fully_capable:
            return
        for address in sorted(self.learners - self.planner_input.wanted):
            if (StepKind.REMOVE, address) in self.planner_input.refused:
                continue
            self.learners.discard(address)
            self._add_step(StepKind.REMOVE, address, "This learner is no longer needed.")

    def _apply_change(self, operation: Operation) -> None:
        """Apply a membership change or a leadership transfer, and record its steps."""
        if operation.move is Move.PROMOTE:
            node = self._pick_node(operation.group, voting=False, locked=operation.locked)
            self._admit_learners(node.address)
            self.learners.discard(node.address)
            self.voters.add(node.address)
            self._add_step(
                StepKind.PROMOTE,
                node.address,
                f"The learner becomes a voter. {self._describe_quorum()}",
            )
        elif operation.move is Move.JOIN:
            node = self._pick_node(operation.group, voting=False, locked=operation.locked)
            self.voters.add(node.address)
            why = "The node joins directly as a voter, and counts as unhealthy until it catches up."
            self._add_step_with_node_down(StepKind.ADMIT, node.address, why)
        elif operation.move is Move.ELECT:
            self._elect(operation.group)
        elif operation.move is Move.REMOVE:
            node = self._pick_node(operation.group, voting=True, locked=operation.locked)
            self.voters.discard(node.address)
            why = f"{self._why_remove(node)} {self._describe_quorum()}"
            self._add_step(StepKind.REMOVE, node.address, why)
        else:  # Move.TRANSFER
            capable = self.leader in self.planner_input.fully_capable
            why = "is leaving the cluster" if capable else "can only add and promote members"
            self.leader = self._pick_leader(operation.group)
            self._add_step(StepKind.TRANSFER, self.leader, f"The current leader {why}.")

    def _elect(self, group: int) -> None:
        """Stop the leader, and remove it. Any of the others may win; the rows show one of them."""
        stopped = self.leader
        self.leader = self._pick_leader(group)
        self._add_step_with_node_down(StepKind.END, stopped, _WHY_END)
        self.voters.discard(stopped)
        self._add_step(
            StepKind.REMOVE, stopped, f"The member's task has stopped. {self._describe_quorum()}"
        )

    def _add_step_with_node_down(self, kind: StepKind, address: str, reason: str) -> None:
        """Record a step whose node counts as unhealthy in this row only."""
        self.healthy -= {address}
        self._add_step(kind, address, f"{reason} {self._describe_quorum()}")
        self.healthy = self.planner_input.healthy

    def _admit_learners(self, first: str) -> None:
        """Admit ``first`` unless it's already a member. Fill any other learner slots with future
        voters, so that they can catch up in the meantime."""
        slots = self.planner_input.capabilities.learners_at_a_time - len(self.learners)
        others = [
            address
            for address in self.planner_input.analysis.nodes
            if address in self.planner_input.wanted
            and (StepKind.ADMIT, address) not in self.planner_input.refused
        ]
        for address in (first, *others):
            if slots > 0 and address not in self.learners | self.voters:
                self.learners.add(address)
                self._add_step(
                    StepKind.ADMIT,
                    address,
                    "The node joins as a learner to catch up before it becomes a voter.",
                )
                slots -= 1

    def _pick_node(self, group: int, *, voting: bool, locked: bool) -> Node:
        """Choose one of the group's nodes that has this voting and lock state.

        Learners come first, then ready nodes, then the node that spreads the voters best across
        zones. Losing a zone during a handover should cost as few votes as possible.
        """
        voters_per_zone = Counter(
            self.planner_input.analysis.nodes[address].zone for address in self.voters
        )
        sign = -1 if voting else 1  # take voters from the fullest zone, and add to the emptiest
        return min(
            self._list_matching_nodes(group, voting=voting, locked=locked),
            key=lambda node: (
                node.address not in self.learners,
                not node.ready,
                sign * voters_per_zone[node.zone],
                node.zone not in self._next_removal_zones,
            ),
        )

    def _list_matching_nodes(self, group: int, *, voting: bool, locked: bool) -> list[Node]:
        _, nodes = self.planner_input.groups[group]
        return [
            node
            for node in nodes
            if (node.address in self.voters) is voting and (node.address in self.locked) is locked
        ]

    def _note_next_removal(self, operations: Sequence[Operation]) -> None:
        """Note which zones may lose a voter next, so that ``_pick_node`` prefers them in a tie."""
        removal = next(
            (operation for operation in operations if operation.move is Move.REMOVE), None
        )
        self._next_removal_zones = set()
        if removal:
            nodes = self._list_matching_nodes(removal.group, voting=True, locked=removal.locked)
            self._next_removal_zones = {node.zone for node in nodes}

    def _pick_leader(self, group: int) -> str:
        """Return the address of one of the group's voters, preferably a locked one."""
        _, nodes = self.planner_input.groups[group]
        voters = [node.address for node in nodes if node.address in self.voters]
        return next((address for address in voters if address in self.locked), voters[0])

    def _why_remove(self, node: Node) -> str:
        if node.task is None:
            return "The member's task has stopped."
        if node.address not in self.planner_input.healthy:
            complaint = self.planner_input.analysis.health.complaints.get(
                node.address, "is not healthy"
            )
            return f"The voter {complaint}."
        return "This voter is no longer needed."

    def _describe_quorum(self) -> str:
        total = len(self.voters)
        spare = len(self.voters & self.healthy) - quorum(total)
        return f"The quorum will be {quorum(total)} of {total} voters, with {spare} to spare."

    def _add_step(self, kind: StepKind, address: str, reason: str) -> None:
        node = self.planner_input.analysis.nodes[address]
        self._add_row(Step(kind, address, node.raft_id, node.task, reason))

    def _add_row(self, step: Step) -> None:
        self.rows.append(self.build_row(step))

    def build_row(self, step: Step | None) -> PathRow:
        """Describe the simulated cluster after ``step``, which is ``None`` for the first row."""
        locked = tuple(sorted(self.locked))
        learners = tuple(sorted(self.learners))
        # Reuse the last row's figures if the voters are unchanged. That's wrong for a server
        # without learners, where new voters catch up between rows.
        learner_slots = self.planner_input.capabilities.learners_at_a_time
        if step is not None and step.kind not in _VOTER_OR_LEADER_CHANGES and learner_slots:
            last = self.rows[-1]
            return replace(
                last, step=step, learners=learners, locked=locked, point_of_no_return=False
            )
        nodes = self.planner_input.analysis.nodes
        voter_colours = [nodes[address].colour for address in self.voters]
        healthy = self.voters & self.healthy
        healthy_colours = [nodes[address].colour for address in healthy]
        quorum_size = quorum(len(self.voters))
        quorum_without_green = (
            len(healthy_colours) - healthy_colours.count(Colour.GREEN) >= quorum_size
        )
        return PathRow(
            step=step,
            voters=tuple(sorted(self.voters)),
            learners=learners,
            leader=self.leader,
            locked=locked,
            unhealthy=tuple(sorted(self.voters - healthy)),
            blue=voter_colours.count(Colour.BLUE),
            green=voter_colours.count(Colour.GREEN),
            quorum=quorum_size,
            tolerance=len(healthy) - quorum_size,
            quorum_without_green=quorum_without_green,
            quorum_without_blue=len(healthy_colours) - healthy_colours.count(Colour.BLUE)
            >= quorum_size,
            point_of_no_return=bool(self.rows)
            and self.rows[-1].quorum_without_green
            and not quorum_without_green,
        )
