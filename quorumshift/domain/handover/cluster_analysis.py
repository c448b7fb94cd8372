"""Analyses one observation for the planners: the leader, the healthy voters and the locks."""

from dataclasses import dataclass, replace
from functools import cached_property

from quorumshift.domain.cluster.health import (
    ClusterHealth,
    Verdict,
    assess_health,
    evaluate_health,
    find_fully_capable_nodes,
    list_membership_problems,
    measure_lag,
    why_member_unhealthy,
)
from quorumshift.domain.cluster.observation import (
    REFUSED_SNAPSHOT,
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.locks import list_locked_nodes


@dataclass(frozen=True)
class ClusterAnalysis:
    """An observation, with cached conclusions that don't depend on the handover's goal."""

    observation: ClusterObservation
    capabilities: Capabilities
    policy: Policy
    health: ClusterHealth
    """Who leads, and which voters are healthy."""
    problems: tuple[str, ...]
    """A sentence for each reason not to trust the member list."""

    @property
    def is_plannable(self) -> bool:
        """Whether the member list is trusted and the leader is known, as the search requires. A
        declared server needs no leader."""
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
        """Whether the quorum depends on green voters. It's ``False`` if there is no leader."""
        non_green = [
            node for node in self.health.healthy if node.colour is not Colour.GREEN and node.task
        ]
        return self.health.leader is not None and len(non_green) < quorum(
            len(self.observation.voters)
        )

    @cached_property
    def verdict(self) -> Verdict:
        """Whether the cluster is healthy, and why."""
        return assess_health(self.observation, self.policy)

    @cached_property
    def nodes(self) -> dict[str, Node]:
        """The nodes by address, the best candidates for a vote first. Needs a leader."""
        return {
            node.address: node for node in sorted(self.observation.nodes, key=self._rank_candidate)
        }

    @cached_property
    def locked(self) -> frozenset[str]:
        """The addresses whose tasks are protected."""
        return frozenset(node.address for node in list_locked_nodes(self.observation))

    @cached_property
    def fully_capable(self) -> frozenset[str]:
        """The addresses that can remove a member and transfer leadership while they lead."""
        return find_fully_capable_nodes(self.observation)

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

    def _rank_candidate(self, node: Node) -> tuple[bool, bool, int, str]:
        """Return a sort key that prefers ready nodes, then responsive ones, then the least lag."""
        has_responded = node.report is not None
        lag = measure_lag(node, self.leader) if has_responded else 0
        return (not node.ready, not has_responded, lag, node.address)


def analyse_cluster(
    observation: ClusterObservation, capabilities: Capabilities, policy: Policy
) -> ClusterAnalysis:
    """Evaluate the member list and the voters' health in one observation. Never raises."""
    problems = list_membership_problems(observation, policy, capabilities.limited_contract)
    return ClusterAnalysis(
        observation, capabilities, policy, evaluate_health(observation, policy), problems
    )


def why_unfit(node: Node, leader: Node, policy: Policy) -> str:
    """Return why a learner can't be promoted yet or a voter can't lead, or an empty string.

    The text is worded to follow the node's address.
    """
    if node.refused_snapshot:
        return REFUSED_SNAPSHOT
    if node.report is None:
        is_learner = node.role is RaftRole.LEARNER
        return (
            "was added as a learner but has not responded yet" if is_learner else "did not respond"
        )
    backlog = node.report.last_index - node.report.applied_index
    if backlog > policy.trailing_entries:
        return f"has {backlog:,} log entries left to apply"
    # Don't compare the node's list of voters, because a learner's list may be slightly stale.
    without_voters = replace(node, report=replace(node.report, voters=None))
    return why_member_unhealthy(without_voters, leader, voters=(), policy=policy)
