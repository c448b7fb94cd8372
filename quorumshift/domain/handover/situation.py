"""All that the planner decides from, and the search's view of it: nodes in groups."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property

from quorumshift.domain.cluster.health import ClusterHealth, complaint, lag_of
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy, fully_capable
from quorumshift.domain.handover.locks import is_locked, is_pinned
from quorumshift.domain.handover.search.problem import Counts, NodeGroup, Problem
from quorumshift.domain.handover.steps import Goal, LockCover, RefusedSteps, StepKind

Key = tuple[bool, Colour, bool, bool, bool, bool, tuple[StepKind, ...], bool]
"""What tells the groups of the search apart: the fields of a ``Group``, but for its size."""


@dataclass(frozen=True)
class Situation:
    """All that a path depends on. What is assumed answers questions like: would there be a path if
    the unhealthy voters recovered?"""

    observation: ClusterObservation
    """What is seen."""
    reading: ClusterHealth
    """Who leads, and which voters are healthy."""
    goal: Goal
    """Who should vote."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """What the team requires."""
    keepers: frozenset[str] = frozenset()
    """Addresses of voters that keep their vote besides the goal."""
    refused: RefusedSteps = frozenset()
    """The steps to avoid."""
    assume_recovery: bool = False
    """Count unhealthy voters as healthy if they have a task."""
    assume_fully_capable: bool = False
    """Take every node for fully capable."""
    assume_admission: bool = False
    """Expect that the Raft admits a node while a voter is unhealthy, even if the dialect says that
    it does not."""
    unlocked_green: bool = False
    """Let a green node vote without a lock."""

    @property
    def leader(self) -> Node:
        """The confirmed leader."""
        if self.reading.leader is None:
            raise ValueError("a path needs a leader: " + self.reading.doubt)
        return self.reading.leader

    @cached_property
    def nodes(self) -> dict[str, Node]:
        """The nodes by address, those first that are readiest to vote."""
        ranked = sorted(self.observation.nodes, key=self._rank)
        return {node.address: node for node in ranked}

    @cached_property
    def wanted(self) -> frozenset[str]:
        """The addresses that should vote in the end."""
        return self.goal.voters | self.keepers

    @cached_property
    def fully_capable(self) -> frozenset[str]:
        """The addresses that can remove a member and hand leadership over while they lead."""
        if self.assume_fully_capable:
            return frozenset(self.nodes)
        return fully_capable(self.observation)

    @cached_property
    def locked(self) -> frozenset[str]:
        """The addresses whose tasks are protected."""
        nodes = self.observation.nodes
        return frozenset(node.address for node in nodes if is_locked(node, self.observation.at))

    @cached_property
    def healthy(self) -> frozenset[str]:
        """The addresses whose vote counts, or will count once they have one. A member without a
        task is not among them, whatever it says: it is about to fall silent."""
        answering = {node.address for node in self.reading.healthy}
        return frozenset(
            node.address
            for node in self.observation.nodes
            if node.task is not None
            and (
                node.address in answering or self.assume_recovery or node.role is not RaftRole.VOTER
            )
        )

    @cached_property
    def groups(self) -> tuple[tuple[Key, tuple[Node, ...]], ...]:
        """The nodes that matter. Nodes that are alike in everything the search asks for are in one
        group."""
        groups: dict[Key, list[Node]] = {}
        for node in self.nodes.values():
            wanted = node.address in self.wanted
            if node.role is RaftRole.VOTER or node.address in self.locked or wanted:
                groups.setdefault(self._key(node), []).append(node)
        return tuple((key, tuple(groups[key])) for key in sorted(groups))

    def problem(self, cover: LockCover) -> Problem:
        """What the search has to know, except where it starts."""
        refused = any(key[-2] for key, _ in self.groups)
        return Problem(
            groups=tuple(NodeGroup(*key, size=len(nodes)) for key, nodes in self.groups),
            budget=self._budget,
            tolerance=self.policy.tolerance,
            minimum_voters=self.policy.minimum_voters,
            learners=self.dialect.learners_at_a_time,
            leftover=sum(
                node.role is RaftRole.LEARNER and node.address not in self.wanted
                for node in self.observation.nodes
            ),
            transfer=self.dialect.leadership_transfer,
            removal=self.dialect.removal,
            strict=self.dialect.joins_need_every_voter and not self.assume_admission,
            cover=cover,
            here=tuple(counts.voters for counts in self.start()) if refused else (),
            ending=not is_forward(self),
            locks_green=cover is not LockCover.NONE and not self.unlocked_green,
        )

    @property
    def no_locks(self) -> bool:
        """Whether ECS has refused locks for so long that the planner counts on no further one."""
        return any(kind is StepKind.LOCK for kind, _ in self.refused)

    @property
    def _budget(self) -> int:
        desired = self.observation.desired
        return min(desired, len(self.locked)) if self.no_locks else desired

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

    def why_unfit(self, node: Node) -> str:
        """Why a learner must not vote yet, or a voter not lead; empty: it may."""
        return why_unfit(node, self.leader, self.policy)

    def _count_locked(self, nodes: Iterable[Node]) -> int:
        return sum(node.address in self.locked for node in nodes)

    def _key(self, node: Node) -> Key:
        wanted = node.address in self.wanted
        return (
            wanted,
            node.colour,
            node.address in self.healthy,
            # Any other learner is removed first, so it is never in the way.
            wanted and node.role is RaftRole.LEARNER,
            node.address == self.leader.address,
            node.address in self.fully_capable,
            self._refused_for(node),
            is_pinned(node, self.observation.at),
        )

    def _refused_for(self, node: Node) -> tuple[StepKind, ...]:
        """The steps on this node to avoid. If two admissions were refused, all would be."""
        kinds = {kind for kind, address in self.refused if address == node.address}
        if sum(kind is StepKind.ADMIT for kind, _ in self.refused) > 1:
            kinds.add(StepKind.ADMIT)
        return tuple(sorted(kinds - {StepKind.LOCK, StepKind.RELEASE}))

    def _rank(self, node: Node) -> tuple[bool, bool, int, str]:
        told = node.report is not None
        lag = lag_of(node, self.leader) if told else 0
        return (not node.ready, not told, lag, node.address)


def is_forward(situation: Situation) -> bool:
    """Whether green should vote. Else it is a way back, or a change within blue."""
    return any(situation.nodes[at].colour is Colour.GREEN for at in situation.goal.voters)


def awaits_election(situation: Situation) -> bool:
    """Whether the leader's task is ending, and leadership cannot be moved before."""
    return situation.leader.task is None and not situation.dialect.leadership_transfer


def awaits_tasks(observation: ClusterObservation, goal: Goal) -> bool:
    """Whether the goal has fewer tasks than the service wants, so that ECS will start more."""
    return len(goal.voters) < observation.desired_voters


def why_unfit(node: Node, leader: Node, policy: Policy) -> str:
    """Why a learner must not vote yet, or a voter not lead, as the rest of a sentence that begins
    with its address; empty: it may."""
    if node.report is None:
        learns = node.role is RaftRole.LEARNER
        return "was admitted and does not answer yet" if learns else "does not answer"
    backlog = node.report.last_index - node.report.applied_index
    if backlog > policy.trailing_entries:
        return f"has {backlog:,} entries still to apply"
    # The voters that it knows are not compared: a learner's list may be a moment old.
    without_voters = replace(node, report=replace(node.report, voters=None))
    return complaint(without_voters, leader, (), policy)


def missing_voters(situation: Situation) -> int:
    """How many voters the goal is short of what the policy requires, because ECS has not started
    all of its tasks yet."""
    policy = situation.policy
    required = max(policy.minimum_voters, 2 * policy.tolerance + 1)
    return max(0, min(situation.observation.desired_voters, required) - len(situation.goal.voters))


def keeper_choices(situation: Situation) -> list[frozenset[str]]:
    """Which voters could keep their vote besides the goal, on the way back; the best choice first.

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


def healthy_others(situation: Situation) -> list[str]:
    """The healthy voters outside the goal, the best to keep first: those that can remove members,
    then the leader, then those whose tasks are locked."""
    leader = situation.leader.address
    voters = {node.address for node in situation.observation.voters}
    order = [
        (at not in situation.fully_capable, at != leader, at not in situation.locked, at)
        for at in (situation.healthy & voters) - situation.goal.voters
    ]
    return [address for *_, address in sorted(order)]


def last_removal_impossible(observation: ClusterObservation, goal: Goal) -> bool:
    """Whether a voter outside the goal would be left that nobody can remove: no node of the goal
    can remove members, and no leader removes itself."""
    leaving = any(node.address not in goal.voters for node in observation.voters)
    return leaving and bool(goal.voters) and goal.voters.isdisjoint(fully_capable(observation))
