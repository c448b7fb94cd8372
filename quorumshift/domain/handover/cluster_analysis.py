"""Derives from one observation what every later stage of an iteration needs to know."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property

from quorumshift.domain.cluster.health import (
    ClusterHealth,
    Verdict,
    assess,
    complaint,
    fully_capable,
    health_of,
    lag_of,
    membership_problems,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.locks import locked


@dataclass(frozen=True)
class ClusterAnalysis:
    """An observation, and what follows from it whatever the goal is. Each fact is computed once."""

    observation: ClusterObservation
    capabilities: Capabilities
    policy: Policy
    health: ClusterHealth
    """Who leads, and which voters are healthy."""
    problems: tuple[str, ...]
    """Why the member list cannot be trusted, a sentence each; empty: it can."""

    @property
    def known(self) -> bool:
        """Whether the member list and the leader are known. The search needs both. Declared nodes
        need no leader."""
        return not self.problems and (self.health.leader is not None or self.observation.declared)

    @property
    def leader(self) -> Node:
        """The leader that a majority follows. Raises ``ValueError`` if there is none."""
        if self.health.leader is None:
            raise ValueError(
                "cannot plan a handover without a leader: " + self.health.why_leaderless
            )
        return self.health.leader

    @property
    def needs_green(self) -> bool:
        """Whether the healthy voters are no quorum without green; ``False`` without a leader."""
        others = [n for n in self.health.healthy if n.colour is not Colour.GREEN and n.task]
        return self.health.leader is not None and len(others) < quorum(len(self.observation.voters))

    @cached_property
    def verdict(self) -> Verdict:
        """Whether the cluster is healthy, and why."""
        return assess(self.observation, self.policy)

    @cached_property
    def nodes(self) -> dict[str, Node]:
        """The nodes by address, the best candidates for a vote first. Needs a leader."""
        return {node.address: node for node in sorted(self.observation.nodes, key=self._rank)}

    @cached_property
    def locked(self) -> frozenset[str]:
        """The addresses whose tasks are protected."""
        return frozenset(node.address for node in locked(self.observation))

    @cached_property
    def fully_capable(self) -> frozenset[str]:
        """The addresses that can remove a member and transfer leadership while they lead."""
        return fully_capable(self.observation)

    @cached_property
    def running(self) -> frozenset[str]:
        """The addresses that have a task."""
        return frozenset(node.address for node in self.observation.nodes if node.task is not None)

    @cached_property
    def healthy(self) -> frozenset[str]:
        """The addresses whose vote counts, or will count once they have one. A member without a
        task is left out even if it answers: it is about to become unreachable."""
        voters = {node.address for node in self.observation.voters}
        return self.running - (voters - {node.address for node in self.health.healthy})

    def _rank(self, node: Node) -> tuple[bool, bool, int, str]:
        answers = node.report is not None
        lag = lag_of(node, self.leader) if answers else 0
        return (not node.ready, not answers, lag, node.address)


def derive_facts(
    observation: ClusterObservation, capabilities: Capabilities, policy: Policy
) -> ClusterAnalysis:
    """Return the facts of one observation. Never raises."""
    problems = membership_problems(observation, policy, capabilities.limited_contract)
    return ClusterAnalysis(
        observation, capabilities, policy, health_of(observation, policy), problems
    )


def why_unfit(node: Node, leader: Node, policy: Policy) -> str:
    """Why a learner must not vote yet, or a voter not lead, as the rest of a sentence that begins
    with its address; empty: it may."""
    if node.report is None:
        learns = node.role is RaftRole.LEARNER
        return "was added as a learner but has not responded yet" if learns else "did not respond"
    backlog = node.report.last_index - node.report.applied_index
    if backlog > policy.trailing_entries:
        return f"has {backlog:,} log entries left to apply"
    # The voters that it knows are not compared: a learner's list may be a moment old.
    without_voters = replace(node, report=replace(node.report, voters=None))
    return complaint(without_voters, leader, (), policy)
