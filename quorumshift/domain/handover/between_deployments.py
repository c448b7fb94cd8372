"""Decides between deployments whether a vote must move, and whether to notify the operator.

No vote has to move when every serving task votes and nobody else does. The cluster may still have a
problem then: a voter whose task runs may be unreachable, and the next loss would cost the quorum.
The operator is notified of a problem that outlasts the settle deadline, and earlier if it cannot go
away.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.locks import build_lock_step, is_locked, plan_locking_all_voters
from quorumshift.domain.handover.steps import Plan, PlanDecision, StepKind
from quorumshift.domain.text import comma_list


def decide_without_deployment(
    facts: ClusterAnalysis, found: Plan, problem_since: float | None
) -> tuple[PlanDecision, str] | None:
    """What to do and why, if there is nothing to move; ``None``: do what the plan ``found`` says.

    ``problem_since``: when the problem was first seen, in epoch seconds. *Wait* while it may still
    go away, *blocked* when the operator must know of it.
    """
    seen, policy = facts.observation, facts.policy
    problem = trouble_text(facts, found)
    if not problem:
        if not votes_in_place(seen) or found.decision is PlanDecision.STEP:
            return None
        return PlanDecision.DONE, _in_place_text(seen)
    late = problem_since is not None and seen.at - problem_since >= _deadline(seen, policy)
    return (PlanDecision.BLOCKED, problem) if late else (PlanDecision.WAIT, problem)


def votes_belong_to(deployment: str) -> str:
    """Why nothing is done while this deployment is in progress."""
    return f"Deployment {deployment} is in progress and is managing the voters."


def _deadline(seen: ClusterObservation, policy: Policy) -> float:
    """Seconds that a problem may last before the operator is notified. A quorum whose tasks have
    stopped cannot come back, so only ECS's list of tasks must be certain."""
    lost = find_lost_quorum(seen)
    if lost and not lost.may_come_back:
        return policy.stabilisation_seconds
    return policy.settle_deadline_seconds


def trouble_text(facts: ClusterAnalysis, found: Plan) -> str:
    """The problem that no step of the plan ``found`` solves; empty: there is none, or a deployment
    is in progress and takes care of the votes."""
    seen, verdict = facts.observation, facts.verdict
    if votes_in_place(seen):
        if verdict.decision is not Decision.PROCEED:
            return verdict.sentence
        complaints = facts.health.complaints
        return "; ".join(f"{address} {text}" for address, text in complaints.items())
    inconsistent = bool(seen.unknown or seen.unsupported) or facts.health.leader is None
    if found.decision is PlanDecision.WAIT and inconsistent:
        return verdict.sentence if verdict.decision is Decision.ABORT else found.sentence
    return found.sentence if found.decision is PlanDecision.BLOCKED else ""


def with_votes_locked(facts: ClusterAnalysis, found: Plan) -> Plan:
    """Return the plan ``found``, with a lock first if a present or future voter has none.

    Between deployments every voter is locked, so that a scale-in or the rebalancing of zones can
    only stop tasks that do not vote.
    """
    if found.decision is PlanDecision.BLOCKED:
        return found
    seen = facts.observation
    promoted = seen.node(found.step.address) if _promotes(found) and found.step else None
    if promoted and not is_locked(promoted, seen.at) and len(facts.locked) < seen.desired:
        lock = build_lock_step(
            StepKind.LOCK, [promoted], "The task must be locked before it becomes a voter."
        )
    elif found.step is None:
        lock = plan_locking_all_voters(seen, facts.policy, facts.health)
    else:
        return found
    if lock is None:
        return found
    return replace(found, decision=PlanDecision.STEP, step=lock, reason=lock.reason)


def votes_in_place(seen: ClusterObservation) -> bool:
    """Whether every serving task votes, and there is no other member."""
    members = {node.address: node.role for node in seen.nodes if node.raft_id}
    return members == dict.fromkeys(goal_for(seen, Colour.BLUE).voters, RaftRole.VOTER)


def _promotes(found: Plan) -> bool:
    return found.admits_voter or (found.step is not None and found.step.kind is StepKind.PROMOTE)


def _in_place_text(seen: ClusterObservation) -> str:
    """Who votes, and which votes could not be locked."""
    open_votes = [node.address for node in seen.voters if not is_locked(node, seen.at)]
    if not open_votes:
        return "No membership changes are needed, and every voter is locked."
    return f"No membership changes are needed. Unlocked voters: {comma_list(open_votes)}."
