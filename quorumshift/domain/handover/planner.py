"""The planner: which step of the handover is next, on the safest path to the goal.

Each turn observes anew, plans anew and does one step. The planner remembers nothing between turns:
all that matters is in the observation. So it makes no difference if a turn dies, a step is done
twice or a reply is lost. Whoever follows the plan reaches the goal, because each step makes the
rest of the best path shorter (see ``search.space``).
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.health import (
    ClusterHealth,
    foreign_nodes_text,
    health_of,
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
from quorumshift.domain.handover.choice import choose_voters
from quorumshift.domain.handover.ending_voters import urgent_step
from quorumshift.domain.handover.locks import (
    lock_step,
    our_locks,
    quorum_lock_step,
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
from quorumshift.domain.handover.path import Rows, find_path, present_row
from quorumshift.domain.handover.situation import (
    Situation,
    awaits_election,
    awaits_tasks,
    is_forward,
    keeper_choices,
    last_removal_impossible,
    missing_voters,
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


def goal_for(
    observation: ClusterObservation,
    colour: Colour,
    *,
    without: frozenset[str] = frozenset(),
    least: int = 0,
) -> Goal:
    """The goal that the tasks of one colour vote.

    If there are more tasks than there should be voters, the best of them are the goal (see
    ``choice``). ``without``: addresses to leave out. ``least``: take this many even if there should
    be fewer.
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


def plan(
    observation: ClusterObservation,
    goal: Goal,
    dialect: Capabilities,
    policy: Policy,
    refused: RefusedSteps = frozenset(),
) -> Plan:
    """The next step towards ``goal``, or what to wait for. Pure; never raises for what is observed.

    ``refused``: steps to avoid if there is another path. Else they are tried again.
    """
    reading = health_of(observation, policy)
    crossed = _is_crossed(observation, reading)
    if not goal.voters and observation.desired:
        other_clusters = foreign_nodes_text(observation.nodes)
        text = (
            f"No task can vote: {other_clusters}."
            if other_clusters
            else "No task exists yet; ECS is starting them."
        )
        return Plan(PlanDecision.WAIT, None, text, "", (), crossed)
    obstacle = goal_obstacle(observation, reading, goal, dialect, policy)
    if obstacle:
        return Plan(PlanDecision.BLOCKED, None, *obstacle, path=(), crossed=crossed)
    renewal = renewal_step(observation, goal.voters, policy)
    if renewal and not any(kind is StepKind.LOCK for kind, _ in refused):
        return Plan(PlanDecision.STEP, renewal, renewal.reason, "", (), crossed)
    doubts = membership_problems(observation, policy, dialect.limited_contract)
    if not doubts and reading.leader is None:
        doubts = (reading.doubt,)
    if doubts:
        return Plan(PlanDecision.WAIT, None, " ".join(doubts), "", (), crossed)
    situation = Situation(observation, reading, goal, dialect, policy, refused=refused)
    here = present_row(situation)
    if here.tolerance < 0:
        if step := urgent_step(situation):
            return Plan(PlanDecision.STEP, step, step.reason, "", (here,), crossed)
        reason = f"The quorum of {here.quorum} is lost{voter_complaints(situation)}."
        return Plan(PlanDecision.WAIT, None, reason, "", (here,), crossed)
    return _plan_path(situation)


def fallback_goal(
    observation: ClusterObservation,
    goal: Goal,
    dialect: Capabilities,
    policy: Policy,
    *,
    stuck: bool = True,
) -> Goal:
    """The goal to follow when something went wrong on the way to ``goal``: still that one, or blue.

    ``stuck``: the plan is blocked, or waited for too long. Else something outside asks to turn
    back.

    Until the quorum needs green the answer is blue. After that, the answer is ``goal`` as long as
    green is a healthy quorum that can go on, or blue cannot be reached; else it is blue, whose
    voters are promoted before green's leave. Once the goal is blue it stays blue, so the votes
    never go back and forth. Nothing changes while too little is known.
    """
    reading = health_of(observation, policy)
    if membership_problems(observation, policy) or reading.leader is None:
        return goal
    situation = Situation(observation, reading, goal, dialect, policy)
    if goal.voters and not is_forward(situation):
        return goal
    blue = goal_for(observation, Colour.BLUE)
    here = present_row(situation)
    blue_alone_impossible = last_removal_impossible(observation, blue)
    if here.green_may_vanish and not blue_alone_impossible:
        return blue
    onward = plan(observation, goal, dialect, policy).decision
    if blue_alone_impossible and onward is not PlanDecision.BLOCKED:
        return goal
    if here.green_may_vanish:
        return blue
    goes_on = onward in (PlanDecision.STEP, PlanDecision.DONE) or awaits_election(situation)
    if here.blue_may_vanish and (goes_on or (onward is PlanDecision.WAIT and not stuck)):
        return goal
    home = plan(observation, blue, dialect, policy).decision
    return goal if home is PlanDecision.BLOCKED else blue


def last_resort_policy(policy: Policy, *, silent: bool = True) -> Policy:
    """The policy for a way back that was stuck for too long.

    Locks are no condition any more. If voters stay ``silent``, only the quorum is kept, without any
    tolerance; the goal is then best taken without them. ``minimum_voters`` still holds: fewer
    healthy voters are what the handover is there to prevent.
    """
    tolerance = 0 if silent else policy.tolerance
    return replace(policy, tolerance=tolerance, allow_unlocked=True)


def last_resort_goal(
    observation: ClusterObservation,
    colour: Colour,
    policy: Policy,
    *,
    silent: frozenset[str],
    unhealthy: frozenset[str],
    without: frozenset[str] = frozenset(),
) -> Goal:
    """The goal for a way back that was stuck for too long: without the ``silent`` voters, if others
    can take their place.

    One voter more that may come back does less harm than too few voters. Green voters count as such
    others, except the ``unhealthy`` ones. ``without``: addresses to leave out in any case.
    """
    least = policy.minimum_voters
    others = goal_for(observation, colour, without=without | silent, least=least)
    green = sum(n.colour is Colour.GREEN and n.address not in unhealthy for n in observation.voters)
    enough = len(others.voters) + green >= min(observation.desired_voters, least)
    return others if enough else goal_for(observation, colour, without=without, least=least)


def _plan_path(situation: Situation) -> Plan:
    """The plan for the best path, without the refused steps if there is one."""
    found = _search(situation)
    if found is None and situation.refused:
        situation = replace(situation, refused=frozenset())
        found = _search(situation)
    return found or plan_without_path(situation)


def _search(situation: Situation) -> Plan | None:
    """The plan for the best path to the goal, or to the goal with some voters besides it."""
    choices = keeper_choices(situation)
    if not (choices and missing_voters(situation)):
        for variant, cover in search_variants(situation):
            path = find_path(variant, cover)
            if path is not None:
                return _first_step(variant, path, cover)
    for keepers in choices:
        for variant, cover in search_variants(replace(situation, keepers=keepers)):
            path = find_path(variant, cover)
            if path is not None:
                if len(path) > 1:
                    return _first_step(variant, path, cover)
                return plan_beside_goal(variant, path)
    return None


def _first_step(situation: Situation, path: Rows, cover: LockCover) -> Plan:
    """The first step of the path, unless it has to wait for something."""
    here = path[0]
    step = path[1].step if len(path) > 1 else None
    if step is None:
        return _plan_at_goal(situation, path)
    wait = _what_to_wait_for(situation, here, step)
    # A quorum stays locked during the wait. A path that cannot keep one locked has its own locks.
    locks = wait and cover is LockCover.QUORUM and not situation.no_locks
    lock = quorum_lock_step(situation.observation, situation.policy) if locks else None
    resting = not wait and _must_rest(situation, path)
    if resting:
        wait = "The policy requires a rest here: after the next step green may not vanish any more."
    todo = lock or (None if wait else step)
    return Plan(
        decision=PlanDecision.STEP if todo else PlanDecision.WAIT,
        step=todo,
        reason=todo.reason if todo else wait,
        advice="",
        path=path,
        crossed=not here.green_may_vanish,
        resting=resting,
        cover=cover,
    )


def _plan_at_goal(situation: Situation, path: Rows) -> Plan:
    """The plan when the goal votes: done, unless something is still missing."""
    here = path[0]
    crossed = not here.green_may_vanish
    if wait := _missing_at_goal(situation, here):
        return Plan(PlanDecision.WAIT, None, wait, "", path, crossed)
    if ours := [node for node in our_locks(situation.observation) if _leaves(node, situation)]:
        text = "Its protection is put back as it was before."
        release = lock_step(StepKind.RELEASE, ours, text)
        return Plan(PlanDecision.STEP, release, release.reason, "", path, crossed)
    locks = len(set(here.locked) & set(here.voters))
    reason = (
        f"The voters are {comma_list(here.voters)}, as planned. {here.leader} leads, "
        f"{locks} of {len(here.voters)} voters are locked."
    )
    if here.learners:
        why = (
            "the removal was refused"
            if here.leader in situation.fully_capable
            else f"{here.leader} leads and cannot remove members"
        )
        reason += f" Left over as learners: {comma_list(here.learners)}, because {why}."
    return Plan(PlanDecision.DONE, None, reason, "", path, crossed)


def _missing_at_goal(situation: Situation, here: PathRow) -> str:
    """What to wait for though the goal votes; empty: nothing."""
    if here.tolerance < situation.policy.tolerance:
        complaints = voter_complaints(situation)
        return f"The right nodes vote, but the tolerance is {here.tolerance}{complaints}."
    few = len(here.voters) < situation.policy.minimum_voters
    if awaits_tasks(situation.observation, situation.goal) and (is_forward(situation) or few):
        return missing_tasks_text(situation)
    return ""


def _leaves(node: Node, situation: Situation) -> bool:
    return node.role is RaftRole.NON_MEMBER and node.address not in situation.wanted


def _what_to_wait_for(situation: Situation, here: PathRow, step: Step) -> str:
    """What must happen before the step; empty: nothing."""
    node = situation.nodes[step.address]
    if step.kind is StepKind.RELEASE or _only_cleans_up(here, step, node):
        return ""
    if step.kind is StepKind.LOCK and set(step.tasks) <= _voting_tasks(situation.observation):
        return ""
    # On the way forward nothing begins before all of green is there. On the way back every blue
    # vote helps.
    concerned = [n for n in situation.nodes.values() if n.task in step.tasks or n is node]
    if is_forward(situation):
        concerned = [situation.nodes[at] for at in situation.goal.voters]
    unready = sorted(other.address for other in concerned if _is_unready(other))
    if unready:
        return f"Not ready yet: {comma_list(unready)}."
    if step.kind is StepKind.LOCK:
        return ""
    if is_forward(situation) and awaits_tasks(situation.observation, situation.goal):
        return missing_tasks_text(situation)
    if step.kind in (StepKind.PROMOTE, StepKind.TRANSFER) and (why := situation.why_unfit(node)):
        return f"{step.address} {why}."
    return ""


def _only_cleans_up(here: PathRow, step: Step, node: Node) -> bool:
    """Whether the step removes a learner that is left over, or an unhealthy voter."""
    return step.kind is StepKind.REMOVE and (
        node.role is not RaftRole.VOTER or node.address in here.unhealthy
    )


def _must_rest(situation: Situation, path: Rows) -> bool:
    """Whether the policy requires a rest, and green may vanish now but never again after the next
    step."""
    return (
        situation.policy.bake_before_majority
        and is_forward(situation)
        and path[0].green_may_vanish
        and not any(row.green_may_vanish for row in path[1:])
    )


def _is_crossed(observation: ClusterObservation, reading: ClusterHealth) -> bool:
    """Whether the voters that are not green are no quorum; ``False`` while that is not known."""
    staying = [node for node in reading.healthy if node.colour is not Colour.GREEN and node.task]
    return reading.leader is not None and len(staying) < quorum(len(observation.voters))


def _voting_tasks(observation: ClusterObservation) -> set[str]:
    return {node.task for node in observation.voters if node.task}


def _is_unready(node: Node) -> bool:
    return node.role is RaftRole.NON_MEMBER and not node.ready
