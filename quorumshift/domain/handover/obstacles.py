"""Explains why a handover cannot go on: its goal cannot be reached, or no path is safe."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from quorumshift.domain.cluster.health import (
    alarms,
    explain_missing_list,
    foreign_nodes_text,
    limited_nodes,
    never_confirmable,
)
from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import awaits_tasks
from quorumshift.domain.handover.locks import protected_by_others
from quorumshift.domain.handover.path import (
    PlannerInput,
    Rows,
    awaits_election,
    find_path,
    is_forward,
    missing_voters,
    present_row,
)
from quorumshift.domain.handover.steps import Goal, LockCover, Plan, PlanDecision
from quorumshift.domain.text import and_list, comma_list, counted

Obstacle = tuple[str, str]
"""Why the handover cannot continue, and what the operator can do."""


def goal_obstacle(facts: ClusterAnalysis, goal: Goal, policy: Policy) -> Obstacle | None:
    """What makes the goal impossible or unsafe, whatever the path; ``None``: nothing does."""
    observation, capabilities = facts.observation, facts.capabilities
    lost = sorted(
        address
        for address in goal.voters
        if (node := observation.node(address)) is None or node.task is None
    )
    if lost:
        return (
            f"No task is running at {comma_list(lost)} any more.",
            "Create a new plan for the running tasks.",
        )
    if not capabilities.membership_list:
        return (
            f"{capabilities.name} does not provide a member list, so membership changes cannot be "
            "verified.",
            "First deploy a version of the service that provides a member list.",
        )
    to_green = any(n.colour is Colour.GREEN for n in observation.nodes if n.address in goal.voters)
    if capabilities.automatic_promotion and to_green:
        return (
            f"{capabilities.name} promotes new nodes automatically, so the green tasks would "
            "become voters before they are locked.",
            "Use a rolling deployment to replace the tasks one at a time.",
        )
    if observation.unsupported:
        return " ".join(observation.unsupported), "Then try again."
    reported = alarms(observation)
    if reported and to_green:
        return " ".join(reported), "Clear the alarm, then try again."
    if never_confirmable(observation, facts.health, policy):
        return explain_missing_list(observation, capabilities.limited_contract)
    if not goal.voters:
        return (
            "The cluster would have no voters.",
            "Check that the service's desired count is not 0.",
        )
    return None if awaits_tasks(observation, goal) else _too_few_voters(len(goal.voters), policy)


def _too_few_voters(size: int, policy: Policy) -> Obstacle | None:
    if size < policy.minimum_voters:
        return (
            f"The cluster would have only {counted(size, 'voter')}, but raft.minimum_voters is "
            f"{policy.minimum_voters}.",
            "Run more tasks, or lower raft.minimum_voters.",
        )
    spare = size - quorum(size)
    if spare < policy.tolerance:
        return (
            f"A cluster with {counted(size, 'voter')} can tolerate {counted(spare, 'failure')}, "
            f"but raft.tolerance is {policy.tolerance}.",
            "Run more tasks, or lower raft.tolerance.",
        )
    return None


def _lock_variants(situation: PlannerInput) -> Iterator[tuple[PlannerInput, LockCover]]:
    """What the locks should protect along the path, the best first.

    In a handover to green a quorum must be locked, unless the policy allows less. In a reverse
    handover less is accepted, because it would be worse to stay: green's locks outlive a stop, but
    not for long.

    Either way green votes only while it is locked. A rollback that stops a voter spends tolerance,
    so only a policy that requires none, or allows unlocked votes, goes on without that.
    """
    policy = situation.policy
    back = () if is_forward(situation) else (LockCover.EITHER,)
    for cover in (LockCover.QUORUM, *back):
        yield situation, cover
    if policy.allow_unlocked or not policy.tolerance:
        less = (LockCover.EITHER, LockCover.NONE) if policy.allow_unlocked else back
        for cover in (LockCover.QUORUM, *less):
            yield replace(situation, unlocked_green=True), cover


def _has_path(situation: PlannerInput) -> bool:
    return any(find_path(*variant) is not None for variant in _lock_variants(situation))


def search_variants(situation: PlannerInput) -> Iterator[tuple[PlannerInput, LockCover]]:
    """Yield the variants in which to search for a path, the best first.

    Some Rafts admit nobody while a voter is disconnected. A reverse handover tries all the same if
    there is no other path: a voter that does not answer us may be connected to the others, as a
    frozen node is to etcd. A handover to green rolls back instead.
    """
    unreachable = any(
        node.address not in situation.healthy for node in situation.observation.voters
    )
    strict = situation.capabilities.joins_need_every_voter
    for variant, cover in _lock_variants(situation):
        yield variant, cover
        if unreachable and strict and not is_forward(situation):
            yield replace(variant, assume_admission=True), cover


def plan_without_path(situation: PlannerInput) -> Plan:
    """Return the plan if there is no path: wait for something, or give up.

    The votes stay locked meanwhile. Only a blocked handover to green gives up at once: it is better
    to roll back, and the reverse handover takes the locks that it needs.
    """
    here = present_row(situation)
    needs_green = not here.quorum_without_green
    wait = _what_may_come(situation)
    if wait or not is_forward(situation):
        lock = situation.quorum_lock_step()
        if lock:
            return Plan(PlanDecision.STEP, lock, lock.reason, "", (here,), needs_green)
    if wait:
        return Plan(PlanDecision.WAIT, None, wait, "", (here,), needs_green)
    # One observation may mistake our lock for somebody else's: ECS may show a lock's record
    # earlier or later than the lock. So it waits for another observation.
    theirs = protected_by_others(situation.observation)
    decision = PlanDecision.WAIT if theirs else PlanDecision.BLOCKED
    return Plan(decision, None, *_blocked(situation), path=(here,), needs_green=needs_green)


def plan_beside_goal(situation: PlannerInput, path: Rows) -> Plan:
    """What to do at the end of a reverse handover on which other voters stay besides the goal."""
    lock = None
    if not situation.no_locks:
        lock = situation.quorum_lock_step()
    needs_green = not path[0].quorum_without_green
    if lock:
        return Plan(PlanDecision.STEP, lock, lock.reason, "", path, needs_green)
    extra_voters = comma_list(sorted(situation.extra_voters))
    goal = comma_list(sorted(situation.goal.voters))
    if missing_voters(situation):
        verb = "remains a voter" if len(situation.extra_voters) == 1 else "remain voters"
        reason = (
            f"{missing_tasks_text(situation)} In the meantime, {extra_voters} {verb} alongside "
            f"{goal}."
        )
        return Plan(PlanDecision.WAIT, None, reason, "", path, needs_green)
    reason = (
        f"{extra_voters} remains a voter alongside {goal}, because a leader cannot remove itself "
        f"and {_missing_calls(situation)}."
    )
    held = situation.extra_voters <= situation.facts.locked
    when = (
        f"Before the lock on {extra_voters} expires"
        if held
        else f"While {extra_voters} is still running"
    )
    advice = (
        f"{when}, redeploy the version that supports member removal to finish the handover. If "
        f"{extra_voters} stops first, it stays in the member list as a failed voter."
    )
    return Plan(PlanDecision.BLOCKED, None, reason, advice, path, needs_green)


def _what_may_come(situation: PlannerInput) -> str:
    """What could open a path without our help; empty: nothing."""
    if awaits_election(situation):
        leader = situation.facts.leader.address
        return f"Waiting for the leader {leader} to stop, which will trigger an election."
    if _has_path(replace(situation, assume_recovery=True)):
        return (
            "The handover cannot currently meet the [raft] safety "
            f"settings{voter_complaints(situation)}."
        )
    if awaits_tasks(situation.observation, situation.goal):
        return missing_tasks_text(situation)
    return ""


def _blocked(situation: PlannerInput) -> Obstacle:
    """Find what blocks a path, by searching again without each constraint."""
    learners = situation.capabilities.learners_at_a_time or 1
    able = replace(
        situation.capabilities, removal=True, leadership_transfer=True, learners_at_a_time=learners
    )
    if limited_nodes(situation.observation) and _only_capabilities_lack(situation):
        return (
            f"The handover cannot continue because {_missing_calls(situation)}.",
            "Deploy a version of the service that supports member removal and leadership transfer.",
        )
    with_all_calls = replace(situation, capabilities=able, unlocked_green=True)
    if situation.capabilities != able and _has_path(with_all_calls):
        return _what_the_raft_lacks(situation)
    if find_path(situation, LockCover.NONE) is not None:
        others = protected_by_others(situation.observation)
        remedy = "Remove that protection" if others else "Increase the desired count"
        return (
            "The handover cannot keep both a quorum and every green voter locked. ECS limits "
            f"protected tasks to the desired count ({situation.observation.desired}){others}.",
            f"{remedy}, or set raft.allow_unlocked to continue without these locks.",
        )
    floor = min(present_row(situation).tolerance, situation.policy.tolerance)
    return (
        "The handover cannot maintain a failure tolerance of "
        f"{floor}{voter_complaints(situation)}.",
        "Restore the unhealthy voters, or lower raft.tolerance.",
    )


def _what_the_raft_lacks(situation: PlannerInput) -> Obstacle:
    """Why there is no path, though a Raft with all calls would have one."""
    capabilities, policy = situation.capabilities, situation.policy
    if not capabilities.removal:
        return (
            f"{capabilities.name} does not support member removal, which the handover requires.",
            "Deploy a version of the service that supports member removal.",
        )
    lacks = []
    if not capabilities.learners_at_a_time:
        lacks.append("does not support learners (a new voter counts as failed until it catches up)")
    if not capabilities.leadership_transfer:
        lacks.append(
            "cannot transfer leadership (the leader must be stopped while it is still a voter)"
        )
    why = f"{capabilities.name} {and_list(lacks)}"
    if others := protected_by_others(situation.observation):
        return f"{why}{others}.", "Remove that protection, or wait until it expires."
    # With one vote that does not count; and fewer than four tasks leave no lock to spare.
    enough = max(4, 2 * policy.tolerance + 2)
    advice = f"Run at least {enough} healthy voters"
    lower = replace(situation, policy=replace(policy, tolerance=max(0, policy.tolerance - 1)))
    if _has_path(lower):
        advice += f", or lower raft.tolerance to {lower.policy.tolerance}"
    kept = f"a failure tolerance of {policy.tolerance} while keeping a quorum of voters locked"
    return (
        f"{why}. As a result, the handover cannot maintain {kept}{voter_complaints(situation)}.",
        f"{advice}.",
    )


def _missing_calls(situation: PlannerInput) -> str:
    limited = limited_nodes(situation.observation)
    lack = "lacks" if len(limited) == 1 else "lack"
    return f"{and_list(limited)} {lack} {and_list(situation.capabilities.limited_contract.lacks)}"


def _only_capabilities_lack(situation: PlannerInput) -> bool:
    """Whether there is no path only because some nodes have limited capabilities."""
    capable = find_path(replace(situation, assume_fully_capable=True), LockCover.NONE)
    return capable is not None and find_path(situation, LockCover.NONE) is None


def missing_tasks_text(situation: PlannerInput) -> str:
    """Which tasks are still missing, and why."""
    have, want = len(situation.goal.voters), situation.observation.desired_voters
    colour = Colour.GREEN if is_forward(situation) else Colour.BLUE
    tried = [
        node.address
        for node in situation.observation.nodes
        if node.colour is colour and node.task and node.address not in situation.goal.voters
    ]
    if not tried:
        return f"Waiting for ECS to start the {colour} tasks ({have} of {want} so far)."
    other_clusters = foreign_nodes_text(
        node for node in situation.observation.nodes if node.address in tried
    )
    if other_clusters:
        return f"Only {have} of {want} {colour} tasks can become voters: {other_clusters}."
    them = "that task" if len(tried) == 1 else "those tasks"
    return (
        f"Only {have} of {want} {colour} tasks can become voters, because "
        f"{and_list(sorted(tried))} did not respond or catch up. Stop {them} so that ECS starts "
        "replacements."
    )


def voter_complaints(situation: PlannerInput) -> str:
    """What is wrong with the unhealthy voters, in brackets; empty: nothing."""
    complaints = situation.facts.health.complaints
    texts = "; ".join(f"{address} {text}" for address, text in complaints.items())
    return f" ({texts})" if texts else ""
