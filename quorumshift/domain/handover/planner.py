"""Plans the next step of a handover, on the safest path to the goal.

Each iteration observes anew, plans anew and does one step. The planner keeps no state: all that
matters is in the observation. So it makes no difference if a function dies, a step is done twice or
a reply is lost. Following the plan reaches the goal, because each step makes the rest of the best
path shorter (see ``search.space``).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from quorumshift.domain.cluster.health import (
    foreign_nodes_text,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, derive_facts, why_unfit
from quorumshift.domain.handover.goal import (
    awaits_tasks,
    goal_for,
    last_removal_impossible,
)
from quorumshift.domain.handover.locks import (
    lock_step,
    our_locks,
    renewal_step,
)
from quorumshift.domain.handover.obstacles import (
    goal_obstacle,
    missing_tasks_text,
    plan_beside_goal,
    plan_without_path,
    search_variants,
    voter_complaints,
)
from quorumshift.domain.handover.path import (
    PlannerInput,
    Rows,
    awaits_election,
    extra_voter_choices,
    find_path,
    is_forward,
    missing_voters,
    present_row,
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


def plan(
    observation: ClusterObservation,
    goal: Goal,
    capabilities: Capabilities,
    policy: Policy,
    refused: RefusedSteps = frozenset(),
) -> Plan:
    """Like :func:`plan_towards`, for a caller that has only an observation."""
    return plan_towards(derive_facts(observation, capabilities, policy), goal, policy, refused)


def plan_towards(
    facts: ClusterAnalysis, goal: Goal, policy: Policy, refused: RefusedSteps = frozenset()
) -> Plan:
    """Return the next step towards ``goal``, or what to wait for. No observation makes it raise.

    ``policy``: that of the facts, or a relaxed one. ``refused``: steps to avoid if there is another
    path. Otherwise they are tried again.
    """
    observation, needs_green = facts.observation, facts.needs_green
    if not goal.voters and observation.desired:
        other_clusters = foreign_nodes_text(observation.nodes)
        text = (
            f"No task can become a voter: {other_clusters}."
            if other_clusters
            else "Waiting for ECS to start the tasks."
        )
        return Plan(PlanDecision.WAIT, None, text, "", (), needs_green)
    if obstacle := goal_obstacle(facts, goal, policy):
        return Plan(PlanDecision.BLOCKED, None, *obstacle, path=(), needs_green=needs_green)
    renewal = renewal_step(observation, goal.voters, policy)
    if renewal and not any(kind is StepKind.LOCK for kind, _ in refused):
        return Plan(PlanDecision.STEP, renewal, renewal.reason, "", (), needs_green)
    if not facts.known:
        reason = " ".join(facts.problems) or facts.health.why_leaderless
        return Plan(PlanDecision.WAIT, None, reason, "", (), needs_green)
    situation = PlannerInput(facts, goal, facts.capabilities, policy, refused=refused)
    here = present_row(situation)
    if here.tolerance < 0:
        # A rollback would stop a green successor, and the only voter with it.
        successors = [] if is_forward(situation) else [facts.nodes[at] for at in goal.voters]
        if step := urgent_step(facts, successors):
            return Plan(PlanDecision.STEP, step, step.reason, "", (here,), needs_green)
        reason = (
            f"The quorum is lost{voter_complaints(situation)}. "
            f"Healthy voters required: {here.quorum}."
        )
        return Plan(PlanDecision.WAIT, None, reason, "", (here,), needs_green)
    return _plan_path(situation)


def fallback_goal(facts: ClusterAnalysis, goal: Goal, *, stuck: bool = True) -> Goal:
    """Return the goal to follow after something went wrong on the way to ``goal``: the same, or
    blue.

    ``stuck``: the plan is blocked, or has waited for too long. Otherwise a rollback was requested.

    Until the quorum needs green, the answer is blue. After that it is ``goal`` if green is a
    healthy quorum that can go on, or if there is no path to blue. A blue goal stays blue, so the
    votes never go back and forth. Without a member list or a leader the goal stays as it is.
    """
    if not facts.known:
        return goal
    situation = PlannerInput(facts, goal, facts.capabilities, facts.policy)
    if goal.voters and not is_forward(situation):
        return goal
    blue = goal_for(facts.observation, Colour.BLUE)
    here = present_row(situation)
    blue_alone_impossible = last_removal_impossible(facts.observation, blue)
    if here.quorum_without_green and not blue_alone_impossible:
        return blue
    onward = plan_towards(facts, goal, facts.policy).decision
    if blue_alone_impossible and onward is not PlanDecision.BLOCKED:
        return goal
    if here.quorum_without_green:
        return blue
    goes_on = onward in (PlanDecision.STEP, PlanDecision.DONE) or awaits_election(situation)
    if here.quorum_without_blue and (goes_on or (onward is PlanDecision.WAIT and not stuck)):
        return goal
    back = plan_towards(facts, blue, facts.policy).decision
    return goal if back is PlanDecision.BLOCKED else blue


def _plan_path(situation: PlannerInput) -> Plan:
    """The plan for the best path, without the refused steps if there is one."""
    found = _search(situation)
    if found is None and situation.refused:
        situation = replace(situation, refused=frozenset())
        found = _search(situation)
    return found or plan_without_path(situation)


def _search(situation: PlannerInput) -> Plan | None:
    """The plan for the best path to the goal, or to the goal with some voters besides it."""
    choices = extra_voter_choices(situation)
    if not (choices and missing_voters(situation)):
        for variant, cover in search_variants(situation):
            path = find_path(variant, cover)
            if path is not None:
                return _first_step(variant, path, cover)
    for extra_voters in choices:
        for variant, cover in search_variants(replace(situation, extra_voters=extra_voters)):
            path = find_path(variant, cover)
            if path is not None:
                if len(path) > 1:
                    return _first_step(variant, path, cover)
                return plan_beside_goal(variant, path)
    return None


def _first_step(situation: PlannerInput, path: Rows, cover: LockCover) -> Plan:
    """The first step of the path, unless it has to wait for something."""
    here = path[0]
    step = path[1].step if len(path) > 1 else None
    if step is None:
        return _plan_at_goal(situation, path)
    wait = _what_to_wait_for(situation, here, step)
    # A quorum stays locked during the wait. A path that cannot keep one locked has its own locks.
    locks = wait and cover is LockCover.QUORUM and not situation.no_locks
    lock = situation.quorum_lock_step() if locks else None
    baking = not wait and _must_bake(situation, path)
    if baking:
        wait = (
            "Pausing as configured, because blue alone will no longer have a quorum after the next "
            "step."
        )
    todo = lock or (None if wait else step)
    return Plan(
        decision=PlanDecision.STEP if todo else PlanDecision.WAIT,
        step=todo,
        reason=todo.reason if todo else wait,
        advice="",
        path=path,
        needs_green=not here.quorum_without_green,
        baking=baking,
        cover=cover,
    )


def _plan_at_goal(situation: PlannerInput, path: Rows) -> Plan:
    """The plan when the goal votes: done, unless something is still missing."""
    here = path[0]
    needs_green = not here.quorum_without_green
    if wait := _missing_at_goal(situation, here):
        return Plan(PlanDecision.WAIT, None, wait, "", path, needs_green)
    if ours := [node for node in our_locks(situation.observation) if _leaves(node, situation)]:
        text = "Restoring the task's original scale-in protection setting."
        release = lock_step(StepKind.RELEASE, ours, text)
        return Plan(PlanDecision.STEP, release, release.reason, "", path, needs_green)
    locks = len(set(here.locked) & set(here.voters))
    reason = (
        f"The voters are now {comma_list(here.voters)}. The leader is {here.leader}, and {locks} "
        f"of {len(here.voters)} voters are locked."
    )
    if here.learners:
        why = (
            "the server rejected the removal"
            if here.leader in situation.fully_capable
            else f"the leader {here.leader} cannot remove members"
        )
        reason += f" Some learners remain ({comma_list(here.learners)}) because {why}."
    return Plan(PlanDecision.DONE, None, reason, "", path, needs_green)


def _missing_at_goal(situation: PlannerInput, here: PathRow) -> str:
    """What to wait for though the goal votes; empty: nothing."""
    if here.tolerance < situation.policy.tolerance:
        complaints = voter_complaints(situation)
        return (
            "The planned voters are in place, but the failure tolerance is only "
            f"{here.tolerance}{complaints}."
        )
    few = len(here.voters) < situation.policy.minimum_voters
    if awaits_tasks(situation.observation, situation.goal) and (is_forward(situation) or few):
        return missing_tasks_text(situation)
    return ""


def _leaves(node: Node, situation: PlannerInput) -> bool:
    return node.role is RaftRole.NON_MEMBER and node.address not in situation.wanted


def _what_to_wait_for(situation: PlannerInput, here: PathRow, step: Step) -> str:
    """What must happen before the step; empty: nothing."""
    node = situation.facts.nodes[step.address]
    if step.kind is StepKind.RELEASE or _only_cleans_up(here, step, node):
        return ""
    if step.kind is StepKind.LOCK and set(step.tasks) <= _voting_tasks(situation.observation):
        return ""
    # A handover to green begins only when all of green is there. In a reverse handover every
    # blue vote helps.
    concerned = [n for n in situation.facts.nodes.values() if n.task in step.tasks or n is node]
    if is_forward(situation):
        concerned = [situation.facts.nodes[at] for at in situation.goal.voters]
    unready = sorted(other.address for other in concerned if _is_unready(other))
    if unready:
        return f"Waiting for {comma_list(unready)} to become ready."
    if step.kind is StepKind.LOCK:
        return ""
    if is_forward(situation) and awaits_tasks(situation.observation, situation.goal):
        return missing_tasks_text(situation)
    if step.kind not in (StepKind.PROMOTE, StepKind.TRANSFER):
        return ""
    why = why_unfit(node, situation.facts.leader, situation.policy)
    return f"{step.address} {why}." if why else ""


def _only_cleans_up(here: PathRow, step: Step, node: Node) -> bool:
    """Whether the step removes a learner that is left over, or an unhealthy voter."""
    return step.kind is StepKind.REMOVE and (
        node.role is not RaftRole.VOTER or node.address in here.unhealthy
    )


def _must_bake(situation: PlannerInput, path: Rows) -> bool:
    """Whether the policy requires a pause, and the quorum needs green from the next step on."""
    return (
        situation.policy.bake_before_majority
        and is_forward(situation)
        and path[0].quorum_without_green
        and not any(row.quorum_without_green for row in path[1:])
    )


def _voting_tasks(observation: ClusterObservation) -> set[str]:
    return {node.task for node in observation.voters if node.task}


def _is_unready(node: Node) -> bool:
    return node.role is RaftRole.NON_MEMBER and not node.ready


def urgent_step(facts: ClusterAnalysis, successors: Iterable[Node]) -> Step | None:
    """Return the step that saves the quorum while AWS stops voters that still answer; ``None``: it
    is not in danger, or it is too late. ``successors``: tasks that may get a vote if no voter
    stays. Needs a leader."""
    voters, leader, can = facts.observation.voters, facts.leader, facts.capabilities
    staying = [node for node in voters if node.address in facts.healthy]
    stopping = [node for node in voters if node.stopping and node.report is not None]
    answering = len(staying) + len(stopping)
    if not len(staying) < quorum(len(voters)) <= answering:
        return None
    if not staying:
        return _first_successor(facts, successors)
    if leader.stopping and can.leadership_transfer:
        successor = min(staying, key=lambda node: node.address)
        return _step(
            StepKind.TRANSFER, successor, f"The leader {leader.address} is about to be stopped."
        )
    gone = [node for node in voters if node.task is None and node not in stopping]
    others = [node for node in (*gone, *stopping) if node is not leader]
    if not others or not can.removal or leader.address not in facts.fully_capable:
        return None
    left = answering - (others[0] in stopping)
    if left < quorum(len(voters) - 1):
        return None
    text = (
        "This voter's task is about to stop, and the cluster would lose quorum unless the voter is "
        "removed first."
    )
    return _step(StepKind.REMOVE, others[0], text)


def _first_successor(facts: ClusterAnalysis, successors: Iterable[Node]) -> Step | None:
    """Give one task a vote, so that the data has a place. It is locked afterwards: the stopping
    tasks may still take all of ECS's slots."""
    why = "All current voters are about to stop, so this node is taking over."
    nodes = sorted(successors, key=lambda node: node.address)
    if learners := [node for node in nodes if node.role is RaftRole.LEARNER]:
        fit = (node for node in learners if not why_unfit(node, facts.leader, facts.policy))
        return next((_step(StepKind.PROMOTE, node, why) for node in fit), None)
    if any(node.task for node in facts.observation.voters):  # it is catching up
        return None
    ready = (node for node in nodes if node.role is RaftRole.NON_MEMBER and node.ready)
    return next((_step(StepKind.ADMIT, node, why) for node in ready), None)


def _step(kind: StepKind, node: Node, reason: str) -> Step:
    return Step(kind, node.address, node.raft_id, node.task, reason)
