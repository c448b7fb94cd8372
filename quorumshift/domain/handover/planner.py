"""Plans the next step of a handover, on the safest path to the goal.

The *goal* is the set of nodes that should vote in the end. A *path* has one row for the current
state, and one for the state after each step. Its *cover* is what the locks protect along the way.

Each iteration observes the cluster, plans from scratch and performs one step. The planner keeps no
state, so it doesn't matter if a Lambda function dies, a step is repeated or a response is lost.
Following the plan reaches the goal, because each step shortens the best path (see
``search.space``).

The *bake* here is the optional pause just before the quorum needs green (``bake_before_majority``).
"""

from collections.abc import Iterable
from dataclasses import replace

from quorumshift.domain.cluster.health import (
    describe_foreign_nodes,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, analyse_cluster, why_unfit
from quorumshift.domain.handover.goal import (
    awaits_tasks,
    goal_for,
    last_removal_impossible,
)
from quorumshift.domain.handover.locks import (
    build_lock_step,
    list_nodes_with_our_lock,
    plan_lock_renewal,
)
from quorumshift.domain.handover.obstacles import (
    describe_missing_tasks,
    find_goal_obstacle,
    format_voter_complaints,
    list_search_variants,
    plan_with_extra_voters,
    plan_without_path,
)
from quorumshift.domain.handover.path import (
    PlannerInput,
    Rows,
    awaits_election,
    build_current_row,
    count_missing_voters,
    find_path,
    is_towards_green,
    list_extra_voter_choices,
)
from quorumshift.domain.handover.steps import (
    Goal,
    LockCover,
    PathRow,
    Plan,
    PlanDecision,
    RefusedSteps,
    Step,
    StepKind,
)
from quorumshift.domain.text import comma_list


def plan_handover(
    observation: ClusterObservation,
    goal: Goal,
    capabilities: Capabilities,
    policy: Policy,
    refused: RefusedSteps = frozenset(),
) -> Plan:
    """Analyse the observation, and return the next step towards ``goal`` or a reason to wait."""
    return plan_towards(analyse_cluster(observation, capabilities, policy), goal, policy, refused)


def plan_towards(
    analysis: ClusterAnalysis, goal: Goal, policy: Policy, refused: RefusedSteps = frozenset()
) -> Plan:
    """Return the next step towards ``goal``, or a reason to wait or give up. Never raises, whatever
    the observation shows.

    ``policy`` may be more relaxed than the analysis's. The ``refused`` steps are avoided if there
    is another path, and retried otherwise.
    """
    observation = analysis.observation
    needs_green = analysis.needs_green
    if not goal.voters and observation.desired:
        other_clusters = describe_foreign_nodes(observation.nodes)
        text = (
            f"No task can become a voter: {other_clusters}."
            if other_clusters
            else "Waiting for ECS to start the tasks."
        )
        return Plan(PlanDecision.WAIT, None, text, advice="", path=(), needs_green=needs_green)
    if obstacle := find_goal_obstacle(analysis, goal, policy):
        return Plan(PlanDecision.BLOCKED, None, *obstacle, path=(), needs_green=needs_green)
    # Expiring locks come first, because renewing them needs no leader.
    renewal = plan_lock_renewal(observation, goal.voters, policy)
    if renewal and not any(kind is StepKind.LOCK for kind, _ in refused):
        return Plan(
            PlanDecision.STEP, renewal, renewal.reason, advice="", path=(), needs_green=needs_green
        )
    if not analysis.is_plannable:
        reason = " ".join(analysis.problems) or analysis.health.why_leaderless
        return Plan(PlanDecision.WAIT, None, reason, advice="", path=(), needs_green=needs_green)
    planner_input = PlannerInput(analysis, goal, analysis.capabilities, policy, refused=refused)
    current_row = build_current_row(planner_input)
    # Voters that AWS is stopping count as unhealthy, but may still be able to save the quorum.
    if current_row.tolerance < 0:
        # A rollback would stop a green successor, and the only voter with it.
        successors = (
            []
            if is_towards_green(planner_input)
            else [analysis.nodes[address] for address in goal.voters]
        )
        if step := plan_urgent_step(analysis, successors):
            return Plan(
                PlanDecision.STEP,
                step,
                step.reason,
                advice="",
                path=(current_row,),
                needs_green=needs_green,
            )
        reason = (
            f"The quorum is lost{format_voter_complaints(planner_input)}. "
            f"Healthy voters required: {current_row.quorum}."
        )
        return Plan(
            PlanDecision.WAIT, None, reason, advice="", path=(current_row,), needs_green=needs_green
        )
    return _plan_path(planner_input)


def choose_fallback_goal(analysis: ClusterAnalysis, goal: Goal, *, stuck: bool = True) -> Goal:
    """Choose between keeping ``goal`` and returning to blue, after something has gone wrong.

    ``stuck`` means that the plan is blocked or has waited too long. Otherwise, a rollback was
    requested.

    Until the quorum needs green, the choice is blue, unless no blue node could remove the last
    green voter and ``goal`` isn't blocked. After that point, it's ``goal`` if green is a healthy
    quorum that can continue, or if there is no path to blue. A blue goal stays blue, so the votes
    never go back and forth. Without a member list or a leader, the goal doesn't change.
    """
    if not analysis.is_plannable:
        return goal
    planner_input = PlannerInput(analysis, goal, analysis.capabilities, analysis.policy)
    if goal.voters and not is_towards_green(planner_input):
        return goal
    blue = goal_for(analysis.observation, Colour.BLUE)
    current_row = build_current_row(planner_input)
    blue_alone_impossible = last_removal_impossible(analysis.observation, blue)
    if current_row.quorum_without_green and not blue_alone_impossible:
        return blue
    forward_decision = plan_towards(analysis, goal, analysis.policy).decision
    if blue_alone_impossible and forward_decision is not PlanDecision.BLOCKED:
        return goal
    if current_row.quorum_without_green:
        return blue
    can_continue = forward_decision in (PlanDecision.STEP, PlanDecision.DONE) or awaits_election(
        planner_input
    )
    if current_row.quorum_without_blue and (
        can_continue or (forward_decision is PlanDecision.WAIT and not stuck)
    ):
        return goal
    reverse_decision = plan_towards(analysis, blue, analysis.policy).decision
    return goal if reverse_decision is PlanDecision.BLOCKED else blue


def _plan_path(planner_input: PlannerInput) -> Plan:
    """Plan along the best path, retrying refused steps only if no path avoids them."""
    best_plan = _search_for_plan(planner_input)
    if best_plan is None and planner_input.refused:
        planner_input = replace(planner_input, refused=frozenset())
        best_plan = _search_for_plan(planner_input)
    return best_plan or plan_without_path(planner_input)


def _search_for_plan(planner_input: PlannerInput) -> Plan | None:
    """Plan along the best path to the goal, or else to the goal plus some extra voters.

    The goal alone isn't tried if it has too few voters and others can stand in. Returns ``None`` if
    there is no path.
    """
    choices = list_extra_voter_choices(planner_input)
    if not (choices and count_missing_voters(planner_input)):
        for variant, cover in list_search_variants(planner_input):
            path = find_path(variant, cover)
            if path is not None:
                return _plan_first_step(variant, path, cover)
    for extra_voters in choices:
        for variant, cover in list_search_variants(
            replace(planner_input, extra_voters=extra_voters)
        ):
            path = find_path(variant, cover)
            if path is not None:
                if len(path) > 1:  # there are steps left
                    return _plan_first_step(variant, path, cover)
                return plan_with_extra_voters(variant, path)
    return None


def _plan_first_step(planner_input: PlannerInput, path: Rows, cover: LockCover) -> Plan:
    """Plan the path's first step, or a wait if that step isn't ready or the bake is due."""
    current_row = path[0]
    step = path[1].step if len(path) > 1 else None
    if step is None:
        return _plan_at_goal(planner_input, path)
    wait_reason = _explain_wait_before_step(planner_input, current_row, step)
    # A quorum stays locked during the wait. A path that cannot keep one locked has its own locks.
    should_lock = wait_reason and cover is LockCover.QUORUM and not planner_input.locks_refused
    lock = planner_input.plan_quorum_lock() if should_lock else None
    baking = not wait_reason and _must_bake(planner_input, path)
    if baking:
        wait_reason = (
            "Pausing as configured, because blue alone will no longer have a quorum after the next "
            "step."
        )
    next_step = lock if wait_reason else step
    return Plan(
        decision=PlanDecision.STEP if next_step else PlanDecision.WAIT,
        step=next_step,
        reason=next_step.reason if next_step else wait_reason,
        advice="",
        path=path,
        needs_green=not current_row.quorum_without_green,
        baking=baking,
        cover=cover,
    )


def _plan_at_goal(planner_input: PlannerInput, path: Rows) -> Plan:
    """Finish a handover whose voters are in place: wait if necessary, release our leftover locks,
    and then report that it's done."""
    current_row = path[0]
    needs_green = not current_row.quorum_without_green
    if wait_reason := _explain_wait_at_goal(planner_input, current_row):
        return Plan(
            PlanDecision.WAIT, None, wait_reason, advice="", path=path, needs_green=needs_green
        )
    # The search never releases a task that someone else protects too, so our lock may remain.
    if to_release := [
        node
        for node in list_nodes_with_our_lock(planner_input.observation)
        if _is_unwanted_non_member(node, planner_input)
    ]:
        text = "Putting back the task's original scale-in protection setting."
        release = build_lock_step(StepKind.RELEASE, to_release, text)
        return Plan(
            PlanDecision.STEP,
            release,
            release.reason,
            advice="",
            path=path,
            needs_green=needs_green,
        )
    locked_count = len(set(current_row.locked) & set(current_row.voters))
    reason = (
        f"The voters are now {comma_list(current_row.voters)}. The leader is {current_row.leader}, "
        f"and {locked_count} of {len(current_row.voters)} voters are locked."
    )
    if current_row.learners:
        why = (
            "the server rejected the removal"
            if current_row.leader in planner_input.fully_capable
            else f"the leader {current_row.leader} cannot remove members"
        )
        reason += f" Some learners remain ({comma_list(current_row.learners)}) because {why}."
    return Plan(PlanDecision.DONE, None, reason, advice="", path=path, needs_green=needs_green)


def _explain_wait_at_goal(planner_input: PlannerInput, current_row: PathRow) -> str:
    """Return why the handover must wait even though the planned voters are in place: the failure
    tolerance is too low, or ECS has more tasks to start. Return an empty string if neither applies.
    """
    if current_row.tolerance < planner_input.policy.tolerance:
        complaints = format_voter_complaints(planner_input)
        return (
            "The planned voters are in place, but the failure tolerance is only "
            f"{current_row.tolerance}{complaints}."
        )
    # Green needs all of its tasks, but blue only needs the policy's minimum.
    has_too_few_voters = len(current_row.voters) < planner_input.policy.minimum_voters
    if awaits_tasks(planner_input.observation, planner_input.goal) and (
        is_towards_green(planner_input) or has_too_few_voters
    ):
        return describe_missing_tasks(planner_input)
    return ""


def _is_unwanted_non_member(node: Node, planner_input: PlannerInput) -> bool:
    return node.role is RaftRole.NON_MEMBER and node.address not in planner_input.wanted


def _explain_wait_before_step(planner_input: PlannerInput, current_row: PathRow, step: Step) -> str:
    """Return why the step must wait, or an empty string if it can run now.

    Releases, clean-ups and locks on existing voters never wait.
    """
    node = planner_input.analysis.nodes[step.address]
    if step.kind is StepKind.RELEASE or _only_cleans_up(current_row, step, node):
        return ""
    if step.kind is StepKind.LOCK and set(step.tasks) <= _collect_voter_tasks(
        planner_input.observation
    ):
        return ""
    # A handover to green begins only when all of green is there. In a reverse handover every
    # blue vote helps.
    required_nodes = [
        other
        for other in planner_input.analysis.nodes.values()
        if other.task in step.tasks or other is node
    ]
    if is_towards_green(planner_input):
        required_nodes = [
            planner_input.analysis.nodes[address] for address in planner_input.goal.voters
        ]
    unready = sorted(other.address for other in required_nodes if _is_unready_non_member(other))
    if unready:
        return f"Waiting for {comma_list(unready)} to become ready."
    if step.kind is StepKind.LOCK:
        return ""
    if is_towards_green(planner_input) and awaits_tasks(
        planner_input.observation, planner_input.goal
    ):
        return describe_missing_tasks(planner_input)
    if step.kind not in (StepKind.PROMOTE, StepKind.TRANSFER):
        return ""
    why = why_unfit(node, planner_input.analysis.leader, planner_input.policy)
    return f"{step.address} {why}." if why else ""


def _only_cleans_up(current_row: PathRow, step: Step, node: Node) -> bool:
    """Whether the step removes a learner that is left over, or an unhealthy voter."""
    return step.kind is StepKind.REMOVE and (
        node.role is not RaftRole.VOTER or node.address in current_row.unhealthy
    )


def _must_bake(planner_input: PlannerInput, path: Rows) -> bool:
    """Whether the policy requires a pause, and the quorum needs green from the next step on."""
    return (
        planner_input.policy.bake_before_majority
        and is_towards_green(planner_input)
        and path[0].quorum_without_green
        and not any(row.quorum_without_green for row in path[1:])
    )


def _collect_voter_tasks(observation: ClusterObservation) -> set[str]:
    return {node.task for node in observation.voters if node.task}


def _is_unready_non_member(node: Node) -> bool:
    return node.role is RaftRole.NON_MEMBER and not node.ready


def plan_urgent_step(analysis: ClusterAnalysis, successors: Iterable[Node]) -> Step | None:
    """Return a step that saves the quorum while it depends on voters that AWS is stopping.

    The step moves leadership off a stopping node, or removes a voter to shrink the quorum. If no
    voter will stay, it brings in one of the ``successors``. Returns ``None`` if the quorum isn't in
    danger, or it's too late. The cluster must have a leader.
    """
    voters = analysis.observation.voters
    leader = analysis.leader
    capabilities = analysis.capabilities
    staying = [node for node in voters if node.address in analysis.healthy]
    stopping = [node for node in voters if node.stopping and node.report is not None]
    answering = len(staying) + len(stopping)
    if not len(staying) < quorum(len(voters)) <= answering:
        return None
    if not staying:
        return _plan_first_successor(analysis, successors)
    if leader.stopping and capabilities.leadership_transfer:
        successor = min(staying, key=lambda node: node.address)
        return _build_step(
            StepKind.TRANSFER, successor, f"The leader {leader.address} is about to be stopped."
        )
    gone = [node for node in voters if node.task is None and node not in stopping]
    removable = [node for node in (*gone, *stopping) if node is not leader]
    if not removable or not capabilities.removal or leader.address not in analysis.fully_capable:
        return None
    answering_after = answering - 1 if removable[0] in stopping else answering
    if answering_after < quorum(len(voters) - 1):
        return None
    text = (
        "This voter's task is about to stop, and the cluster would lose quorum unless the voter is "
        "removed first."
    )
    return _build_step(StepKind.REMOVE, removable[0], text)


def _plan_first_successor(analysis: ClusterAnalysis, successors: Iterable[Node]) -> Step | None:
    """Return the next step that makes one new task a voter, so that the data survives, or ``None``
    to wait. The task is only locked later, because the stopping tasks may still use up ECS's limit.
    """
    why = "All current voters are about to stop, so this node is taking over."
    nodes = sorted(successors, key=lambda node: node.address)
    if learners := [node for node in nodes if node.role is RaftRole.LEARNER]:
        caught_up = (
            node for node in learners if not why_unfit(node, analysis.leader, analysis.policy)
        )
        return next((_build_step(StepKind.PROMOTE, node, why) for node in caught_up), None)
    if any(node.task for node in analysis.observation.voters):  # a successor is catching up
        return None
    ready = (node for node in nodes if node.role is RaftRole.NON_MEMBER and node.ready)
    return next((_build_step(StepKind.ADMIT, node, why) for node in ready), None)


def _build_step(kind: StepKind, node: Node, reason: str) -> Step:
    return Step(kind, node.address, node.raft_id, node.task, reason)
