"""Chooses the goal of an iteration: the colour, and the nodes of it, that should vote.

When only some of the tasks can be voters, quorumshift chooses which ones vote. It prefers reachable
tasks, then on-demand tasks, then the current leader, and then the zone with the fewest voters.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import find_fully_capable_nodes
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import WAS_STOPPED
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import (
    is_locked,
)
from quorumshift.domain.handover.memory import (
    Iteration,
    IterationDecision,
    Memory,
    find_excluded_nodes,
)
from quorumshift.domain.handover.steps import (
    Goal,
    RefusedSteps,
    StepKind,
)

_VOTES, _LEARNS, _READY, _UNREACHABLE, _NOT_READY = range(5)


@dataclass(frozen=True, slots=True)
class Course:
    """The colour that a handover heads for, and which of its rules have been relaxed."""

    colour: Colour
    rollback_reason: str = ""
    """Why the handover no longer heads for the requested colour; empty: it still does."""
    baked: bool = False
    """Whether the pause of ``bake_before_majority`` is over."""
    last_resort: bool = False
    """Whether a stuck reverse handover may do without locks, and replace unreachable voters."""
    committed: bool = False
    """Whether the handover to green is stuck, and there is no path back to blue."""

    def goal(
        self, facts: ClusterAnalysis, memory: Memory, unfit: frozenset[str] = frozenset()
    ) -> Goal:
        """Return the nodes that should vote. ``unfit``: further addresses to leave out."""
        seen, policy = facts.observation, facts.policy
        without = find_excluded_nodes(seen, memory, self.colour) | unfit
        if self.colour is Colour.GREEN or not self.last_resort:
            return goal_for(seen, self.colour, without=without)
        unreachable = memory.find_long_unhealthy_voters(policy)
        unhealthy = frozenset(one.address for one in memory.unhealthy)
        return last_resort_goal(
            seen, self.colour, policy, unreachable=unreachable, unhealthy=unhealthy, without=without
        )

    def relaxed(self, policy: Policy, memory: Memory) -> Policy:
        """Return the policy to search with."""
        if self.baked:
            policy = replace(policy, bake_before_majority=False)
        if self.colour is Colour.BLUE and self.last_resort:
            return last_resort_policy(
                policy, unreachable=bool(memory.find_long_unhealthy_voters(policy))
            )
        return policy

    def steps_to_avoid(self, policy: Policy, memory: Memory) -> RefusedSteps:
        """Return the refused steps that the search should go around.

        A reverse handover avoids every step that was refused for long. A handover to green avoids
        none, because a rollback is safer; once it is ``committed``, it avoids all but lock steps.
        """
        lasting = memory.find_persistent_refusals(policy)
        if self.colour is Colour.BLUE:
            return lasting
        changes = (one for one in lasting if one[0] not in (StepKind.LOCK, StepKind.RELEASE))
        return frozenset(changes) if self.committed else frozenset()


def current_course(asked: Colour, last: Iteration | None, *, stopped: bool) -> Course:
    """Return the course of the last iteration, or to ``asked``; to blue if the deployment
    stopped."""
    course = (
        Course(last.goal, last.rollback_reason, last.baked, last.last_resort)
        if last
        else Course(asked)
    )
    if not stopped or course.colour is not Colour.GREEN:
        return course
    reason = WAS_STOPPED
    if last and (last.stuck_since is not None or last.decision is IterationDecision.WAIT):
        reason += f" while the handover was waiting: {last.reason}"
    return replace(course, colour=Colour.BLUE, rollback_reason=reason)


def goal_for(
    observation: ClusterObservation,
    colour: Colour,
    *,
    without: frozenset[str] = frozenset(),
    least: int = 0,
) -> Goal:
    """Return the goal in which the tasks of one colour vote.

    If there are more tasks than desired voters, :func:`choose_voters` picks among them.
    ``without``: addresses to leave out. ``least``: take this many even if fewer are desired.
    """
    nodes = [
        node
        for node in observation.nodes
        if node.colour is colour
        and node.task
        and not node.other_cluster
        and not node.leaving
        and node.address not in without
    ]
    size = max(observation.desired_voters, least) if observation.desired else len(nodes)
    return Goal(frozenset(choose_voters(nodes, size, observation.at)))


def choose_voters(nodes: Iterable[Node], size: int, at: float) -> list[str]:
    """The addresses of the ``size`` nodes that should vote, the most wanted first.

    One node after another is chosen. Nodes that answer, or are ready to be asked, come first. Among
    them come those that do not run on Fargate Spot, whose capacity AWS takes back; then the leader,
    because a move of leadership stops the writes for a moment; then a node of the instance, and of
    the zone, with the fewest voters so far, so that its loss costs few votes; then one that votes.
    So the choice stays the same from iteration to iteration until something happens to the nodes.

    ``at``: the time of the observation, in epoch seconds.
    """
    left = sorted(nodes, key=lambda node: node.address)
    zones: Counter[str] = Counter()
    chosen = []
    while left and len(chosen) < size:
        best = min(left, key=lambda node: _order(node, zones, at))
        zones.update((best.zone, *filter(None, [best.instance])))
        chosen.append(best.address)
        left.remove(best)
    return chosen


def _order(
    node: Node, zones: Mapping[str, int], at: float
) -> tuple[int, bool, bool, tuple[int, int], int, bool]:
    rank = _rank(node)
    leads = node.report is not None and node.report.leader == node.raft_id
    usable = _VOTES if rank <= _READY else rank
    crowd = zones.get(node.instance, 0) if node.instance else 0, zones.get(node.zone, 0)
    return usable, node.spot, not leads, crowd, rank, not is_locked(node, at)


def _rank(node: Node) -> int:
    if node.role is RaftRole.NON_MEMBER:
        return _READY if node.ready else _NOT_READY
    if node.role is RaftRole.LEARNER and node.ready:
        return _LEARNS  # even if unreachable: a node that was just admitted is still starting
    if node.report is None:
        return _UNREACHABLE
    return _VOTES if node.role is RaftRole.VOTER else _LEARNS


def last_resort_policy(policy: Policy, *, unreachable: bool = True) -> Policy:
    """Return the policy for a reverse handover that was stuck for too long.

    Locks are no longer required. If voters stay ``unreachable``, only the quorum is kept, without
    any tolerance. ``minimum_voters`` still holds: fewer healthy voters are what the handover is
    there to prevent.
    """
    tolerance = 0 if unreachable else policy.tolerance
    return replace(policy, tolerance=tolerance, allow_unlocked=True)


def last_resort_goal(
    observation: ClusterObservation,
    colour: Colour,
    policy: Policy,
    *,
    unreachable: frozenset[str],
    unhealthy: frozenset[str],
    without: frozenset[str] = frozenset(),
) -> Goal:
    """Return the goal for a reverse handover that was stuck for too long: without the
    ``unreachable`` voters, if others can replace them.

    One more voter that may come back does less harm than too few voters. Green voters count as
    replacements, except the ``unhealthy`` ones. ``without``: addresses to leave out in any case.
    """
    least = policy.minimum_voters
    others = goal_for(observation, colour, without=without | unreachable, least=least)
    green = sum(n.colour is Colour.GREEN and n.address not in unhealthy for n in observation.voters)
    enough = len(others.voters) + green >= min(observation.desired_voters, least)
    return others if enough else goal_for(observation, colour, without=without, least=least)


def awaits_tasks(observation: ClusterObservation, goal: Goal) -> bool:
    """Whether the goal has fewer tasks than the service wants, so that ECS will start more."""
    return len(goal.voters) < observation.desired_voters


def last_removal_impossible(observation: ClusterObservation, goal: Goal) -> bool:
    """Whether a voter outside the goal would be left that nobody can remove: no node of the goal
    can remove members, and no leader removes itself."""
    leaving = any(node.address not in goal.voters for node in observation.voters)
    return (
        leaving
        and bool(goal.voters)
        and goal.voters.isdisjoint(find_fully_capable_nodes(observation))
    )
