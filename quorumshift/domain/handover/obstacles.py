"""Explains why a handover can't continue: its goal is unreachable, or no path is safe.

A *path* is the sequence of steps to the goal, and its first row is the current state. A *cover* is
what the locks must protect along the path: a locked quorum (``QUORUM``), a quorum that survives if
the unlocked tasks of either colour stop (``EITHER``), or nothing (``NONE``). A *limited* node runs
software that can't remove members or transfer leadership.

The *goal* is the set of nodes that should vote in the end.
"""

from collections.abc import Iterator
from dataclasses import replace

from quorumshift.domain.cluster.health import (
    describe_foreign_nodes,
    describe_server_alarms,
    explain_missing_list,
    is_member_list_unconfirmable,
    list_limited_nodes,
)
from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import awaits_tasks
from quorumshift.domain.handover.locks import describe_external_protection
from quorumshift.domain.handover.path import (
    PlannerInput,
    Rows,
    awaits_election,
    build_current_row,
    count_missing_voters,
    find_path,
    is_towards_green,
)
from quorumshift.domain.handover.steps import Goal, LockCover, Plan, PlanDecision
from quorumshift.domain.text import and_list, comma_list, format_count

Obstacle = tuple[str, str]
"""Why the handover cannot continue, and what the operator can do."""


def find_goal_obstacle(analysis: ClusterAnalysis, goal: Goal, policy: Policy) -> Obstacle | None:
    """Return what makes the goal impossible or unsafe on any path, or ``None``."""
    observation = analysis.observation
    capabilities = analysis.capabilities
    stopped = sorted(
        address
        for address in goal.voters
        if (node := observation.node(address)) is None or node.task is None
    )
    if stopped:
        return (
            f"No task is running at {comma_list(stopped)} any more.",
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
    alarm_messages = describe_server_alarms(observation)
    # An alarm doesn't block a reverse handover, which has nothing to fall back to.
    if alarm_messages and to_green:
        return " ".join(alarm_messages), "Clear the alarm, then try again."
    if is_member_list_unconfirmable(observation, analysis.health, policy):
        return explain_missing_list(observation, capabilities.limited_contract)
    if not goal.voters:
        return (
            "The cluster would have no voters.",
            "Check that the service's desired count is not 0.",
        )
    # A goal that is too small isn't an obstacle while ECS has more tasks to start.
    return None if awaits_tasks(observation, goal) else _check_voter_count(len(goal.voters), policy)


def _check_voter_count(voter_count: int, policy: Policy) -> Obstacle | None:
    if voter_count < policy.minimum_voters:
        return (
            f"The cluster would have only {format_count(voter_count, 'voter')}, "
            "but raft.minimum_voters "
            f"is {policy.minimum_voters}.",
            "Run more tasks, or lower raft.minimum_voters.",
        )
    tolerance = voter_count - quorum(voter_count)
    if tolerance < policy.tolerance:
        return (
            f"A cluster with {format_count(voter_count, 'voter')} can tolerate "
            f"{format_count(tolerance, 'failure')}, but raft.tolerance is {policy.tolerance}.",
            "Run more tasks, or lower raft.tolerance.",
        )
    return None


def _list_lock_variants(planner_input: PlannerInput) -> Iterator[tuple[PlannerInput, LockCover]]:
    """Yield each acceptable set of locking rules, as a planner input and a cover, strictest first.

    A handover to green must keep a quorum locked, unless the policy allows less. A reverse handover
    accepts less, because staying on green would be worse: green's locks don't last long after the
    deployment stops.

    In both directions, green voters must be locked, because a rollback that stops a voter reduces
    the tolerance. That rule is only dropped if the policy requires no tolerance or allows unlocked
    voters.
    """
    policy = planner_input.policy
    reverse_covers = () if is_towards_green(planner_input) else (LockCover.EITHER,)
    for cover in (LockCover.QUORUM, *reverse_covers):
        yield planner_input, cover
    if policy.allow_unlocked or not policy.tolerance:
        weaker_covers = (
            (LockCover.EITHER, LockCover.NONE) if policy.allow_unlocked else reverse_covers
        )
        for cover in (LockCover.QUORUM, *weaker_covers):
            yield replace(planner_input, unlocked_green=True), cover


def _has_path(planner_input: PlannerInput) -> bool:
    return any(find_path(*variant) is not None for variant in _list_lock_variants(planner_input))


def list_search_variants(planner_input: PlannerInput) -> Iterator[tuple[PlannerInput, LockCover]]:
    """Yield each planner input and cover with which to search for a path, best first.

    Some servers admit no new member while a voter is disconnected. A reverse handover tries anyway
    if there is no other path, because a voter that doesn't respond to us may still be connected to
    its peers, as a frozen etcd node is. A handover to green rolls back instead.
    """
    has_unhealthy_voter = any(
        node.address not in planner_input.healthy for node in planner_input.observation.voters
    )
    needs_every_voter = planner_input.capabilities.joins_need_every_voter
    for variant, cover in _list_lock_variants(planner_input):
        yield variant, cover
        if has_unhealthy_voter and needs_every_voter and not is_towards_green(planner_input):
            yield replace(variant, assume_admission=True), cover


def plan_without_path(planner_input: PlannerInput) -> Plan:
    """Return the plan if there is no path: wait for something, or give up.

    The votes stay locked meanwhile. Only a blocked handover to green gives up at once: it is better
    to roll back, and the reverse handover takes the locks that it needs.
    """
    current_row = build_current_row(planner_input)
    needs_green = not current_row.quorum_without_green
    wait_reason = _explain_temporary_obstacle(planner_input)
    if wait_reason or not is_towards_green(planner_input):
        lock = planner_input.plan_quorum_lock()
        if lock:
            return Plan(
                PlanDecision.STEP,
                lock,
                lock.reason,
                advice="",
                path=(current_row,),
                needs_green=needs_green,
            )
    if wait_reason:
        return Plan(
            PlanDecision.WAIT,
            None,
            wait_reason,
            advice="",
            path=(current_row,),
            needs_green=needs_green,
        )
    # One observation may mistake our lock for somebody else's: ECS may show a lock's record
    # earlier or later than the lock. So wait for another observation.
    external_protection = describe_external_protection(planner_input.observation)
    decision = PlanDecision.WAIT if external_protection else PlanDecision.BLOCKED
    return Plan(
        decision,
        None,
        *_diagnose_missing_path(planner_input),
        path=(current_row,),
        needs_green=needs_green,
    )


def plan_with_extra_voters(planner_input: PlannerInput, path: Rows) -> Plan:
    """Return the plan for a reverse handover that has to keep voters outside its goal.

    It locks a quorum first. Then it waits if the extra voters stand in for missing blue tasks, and
    is blocked if no blue node is able to remove them.
    """
    lock = None
    if not planner_input.locks_refused:
        lock = planner_input.plan_quorum_lock()
    needs_green = not path[0].quorum_without_green
    if lock:
        return Plan(
            PlanDecision.STEP, lock, lock.reason, advice="", path=path, needs_green=needs_green
        )
    extra_voters = comma_list(sorted(planner_input.extra_voters))
    goal = comma_list(sorted(planner_input.goal.voters))
    if count_missing_voters(planner_input):
        verb = "remains a voter" if len(planner_input.extra_voters) == 1 else "remain voters"
        reason = (
            f"{describe_missing_tasks(planner_input)} In the meantime, "
            f"{extra_voters} {verb} alongside "
            f"{goal}."
        )
        return Plan(PlanDecision.WAIT, None, reason, advice="", path=path, needs_green=needs_green)
    reason = (
        f"{extra_voters} remains a voter alongside {goal}, because a leader cannot remove itself "
        f"and {_describe_limited_nodes(planner_input)}."
    )
    are_locked = planner_input.extra_voters <= planner_input.analysis.locked
    when = (
        f"Before the lock on {extra_voters} expires"
        if are_locked
        else f"While {extra_voters} is still running"
    )
    advice = (
        f"{when}, redeploy the version that supports member removal to finish the handover. If "
        f"{extra_voters} stops first, it stays in the member list as a failed voter."
    )
    return Plan(PlanDecision.BLOCKED, None, reason, advice, path, needs_green)


def _explain_temporary_obstacle(planner_input: PlannerInput) -> str:
    """Return a reason to wait if an election, a voter's recovery or a new task could open a path.
    Otherwise, return an empty string."""
    if awaits_election(planner_input):
        leader = planner_input.analysis.leader.address
        return f"Waiting for the leader {leader} to stop, which will trigger an election."
    if _has_path(replace(planner_input, assume_recovery=True)):
        return (
            "The handover cannot currently meet the [raft] safety "
            f"settings{format_voter_complaints(planner_input)}."
        )
    if awaits_tasks(planner_input.observation, planner_input.goal):
        return describe_missing_tasks(planner_input)
    return ""


def _diagnose_missing_path(planner_input: PlannerInput) -> Obstacle:
    """Find what blocks a path, by searching again without each constraint."""
    learners = planner_input.capabilities.learners_at_a_time or 1
    full_capabilities = replace(
        planner_input.capabilities,
        removal=True,
        leadership_transfer=True,
        learners_at_a_time=learners,
    )
    if list_limited_nodes(planner_input.observation) and _is_blocked_by_limited_nodes(
        planner_input
    ):
        return (
            f"The handover cannot continue because {_describe_limited_nodes(planner_input)}.",
            "Deploy a version of the service that supports member removal and leadership transfer.",
        )
    capable_input = replace(planner_input, capabilities=full_capabilities, unlocked_green=True)
    if planner_input.capabilities != full_capabilities and _has_path(capable_input):
        return _explain_missing_capabilities(planner_input)
    # If there's a path that needs no locks, then the locks are the obstacle.
    if find_path(planner_input, LockCover.NONE) is not None:
        external_protection = describe_external_protection(planner_input.observation)
        remedy = "Remove that protection" if external_protection else "Increase the desired count"
        return (
            "The handover cannot keep both a quorum and every green voter locked. ECS limits "
            "protected tasks to the desired count "
            f"({planner_input.observation.desired}){external_protection}.",
            f"{remedy}, or set raft.allow_unlocked to continue without these locks.",
        )
    min_tolerance = min(build_current_row(planner_input).tolerance, planner_input.policy.tolerance)
    return (
        "The handover cannot maintain a failure tolerance of "
        f"{min_tolerance}{format_voter_complaints(planner_input)}.",
        "Fix the unhealthy voters, or lower raft.tolerance.",
    )


def _explain_missing_capabilities(planner_input: PlannerInput) -> Obstacle:
    """Explain which missing server features block the handover, and how to work around them."""
    capabilities = planner_input.capabilities
    policy = planner_input.policy
    if not capabilities.removal:
        return (
            f"{capabilities.name} does not support member removal, which the handover requires.",
            "Deploy a version of the service that supports member removal.",
        )
    limitations = []
    if not capabilities.learners_at_a_time:
        limitations.append(
            "does not support learners (a new voter counts as failed until it catches up)"
        )
    if not capabilities.leadership_transfer:
        limitations.append(
            "cannot transfer leadership (the leader must be stopped while it is still a voter)"
        )
    why = f"{capabilities.name} {and_list(limitations)}"
    if external_protection := describe_external_protection(planner_input.observation):
        return f"{why}{external_protection}.", "Remove that protection, or wait until it expires."
    # Allow for one voter that briefly counts as failed. Fewer than four tasks leave no spare lock.
    required_voters = max(4, 2 * policy.tolerance + 2)
    advice = f"Run at least {required_voters} healthy voters"
    relaxed_input = replace(
        planner_input, policy=replace(policy, tolerance=max(0, policy.tolerance - 1))
    )
    if _has_path(relaxed_input):
        advice += f", or lower raft.tolerance to {relaxed_input.policy.tolerance}"
    requirement = (
        f"a failure tolerance of {policy.tolerance} while keeping a quorum of voters locked"
    )
    return (
        f"{why}. As a result, the handover cannot maintain "
        f"{requirement}{format_voter_complaints(planner_input)}.",
        f"{advice}.",
    )


def _describe_limited_nodes(planner_input: PlannerInput) -> str:
    """Return a clause that names the limited nodes and the operations that they lack."""
    limited = list_limited_nodes(planner_input.observation)
    verb = "lacks" if len(limited) == 1 else "lack"
    return (
        f"{and_list(limited)} {verb} {and_list(planner_input.capabilities.limited_contract.lacks)}"
    )


def _is_blocked_by_limited_nodes(planner_input: PlannerInput) -> bool:
    """Whether there is no path only because some nodes have limited capabilities."""
    path_if_capable = find_path(replace(planner_input, assume_fully_capable=True), LockCover.NONE)
    return path_if_capable is not None and find_path(planner_input, LockCover.NONE) is None


def describe_missing_tasks(planner_input: PlannerInput) -> str:
    """Explain why the goal has too few voters: tasks haven't started yet, or are unusable."""
    available = len(planner_input.goal.voters)
    desired = planner_input.observation.desired_voters
    colour = Colour.GREEN if is_towards_green(planner_input) else Colour.BLUE
    excluded = [
        node.address
        for node in planner_input.observation.nodes
        if node.colour is colour and node.task and node.address not in planner_input.goal.voters
    ]
    if not excluded:
        return f"Waiting for ECS to start the {colour} tasks ({available} of {desired} so far)."
    other_clusters = describe_foreign_nodes(
        node for node in planner_input.observation.nodes if node.address in excluded
    )
    if other_clusters:
        return f"Only {available} of {desired} {colour} tasks can become voters: {other_clusters}."
    task_phrase = "that task" if len(excluded) == 1 else "those tasks"
    return (
        f"Only {available} of {desired} {colour} tasks can become voters, because "
        f"{and_list(sorted(excluded))} did not respond or catch up. Stop {task_phrase} so that ECS "
        "starts replacements."
    )


def format_voter_complaints(planner_input: PlannerInput) -> str:
    """Return the unhealthy voters' problems in parentheses, or an empty string."""
    complaints = planner_input.analysis.health.complaints
    texts = "; ".join(f"{address} {text}" for address, text in complaints.items())
    return f" ({texts})" if texts else ""
