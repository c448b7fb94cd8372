"""Simulates a handover: its path, and the predicted outcome if one task stopped at any step.

The *path* has one row for the present (without a step) and one for each planned step. A row lists
which nodes vote, lead and are locked. To predict a failure, we simulate the observation at a row,
remove one task, and ask the planner what it would do. Future rows assume that all went well until
then: tasks are ready, and new members have caught up.

A node's ``report`` is the Raft status that it returned. An ``END`` step stops the leader's task,
for a server that can't transfer leadership. A *limited* node can't remove members or transfer
leadership.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import (
    assess_termination,
    evaluate_health,
    find_fully_capable_nodes,
    list_membership_problems,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    Node,
    NodeCapabilities,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import (
    awaits_tasks,
    goal_for,
    last_removal_impossible,
    last_resort_policy,
)
from quorumshift.domain.handover.locks import has_external_protection, is_locked, list_locked_nodes
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_handover
from quorumshift.domain.handover.steps import Goal, PathRow, Plan, PlanDecision, StepKind
from quorumshift.report.model.forecast import PlanPreview, PredictedOutcome, TaskLoss, TaskLosses


@dataclass(frozen=True, slots=True)
class Objective:
    """The goal of a handover, and its rules."""

    goal: Colour
    """The colour that should vote."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """The team's policy for the cluster."""
    min_voters: int = 0
    """The minimum number of voters of that colour, even if the service wants fewer tasks."""

    def plan(self, observation: ClusterObservation) -> Plan:
        """Plan the handover, looking past any lock or release steps that aren't part of the path.

        The planner may first ask for lock upkeep, such as a renewal, which reveals nothing about
        the handover. Simulate each such step, and plan again.
        """
        for _ in range(len(observation.nodes) + 1):
            next_plan = plan_handover(
                observation, self.choose_goal(observation), self.dialect, self.policy
            )
            step = next_plan.step
            if step is None or step.kind not in (StepKind.LOCK, StepKind.RELEASE):
                return next_plan
            if len(next_plan.path) > 1 and next_plan.path[1].step == step:
                return next_plan
            locked_until = (
                observation.at + self.policy.lock_minutes * 60
                if step.kind is StepKind.LOCK
                else None
            )
            observation = _simulate_locks(observation, step.tasks, locked_until)
        return next_plan

    def choose_goal(self, observation: ClusterObservation) -> Goal:
        """Choose the nodes that should be voters when the handover ends."""
        return goal_for(observation, self.goal, least=self.min_voters)

    def reverse(self) -> Objective:
        """Return the objective of the reverse handover: blue voters, under the same policy."""
        return Objective(Colour.BLUE, self.dialect, self.policy)


def predict_task_losses(
    observation: ClusterObservation, path: Sequence[PathRow], objective: Objective
) -> tuple[TaskLosses, ...]:
    """Predict the effect of losing each task at each row of ``path``, in node order."""
    return tuple(
        _predict_losses_at_row(
            simulate_observation(observation, assume_caught_up(row), objective), row, objective
        )
        for row in path
    )


def assume_caught_up(row: PathRow) -> PathRow:
    """If the row's step admits a member, return the row with that member counted as healthy."""
    if row.step is None or row.step.kind is not StepKind.ADMIT:
        return row
    return replace(
        row, unhealthy=tuple(address for address in row.unhealthy if address != row.step.address)
    )


def simulate_observation(
    observation: ClusterObservation, row: PathRow, objective: Objective
) -> ClusterObservation:
    """Simulate what would be observed once the handover has reached ``row``.

    Raises ``ValueError`` for a future row if the cluster has no leader, because the simulated
    members' status reports are copied from the leader's.
    """
    if row.step is None:
        return observation
    health = evaluate_health(observation, objective.policy)
    if health.leader is None or health.leader.report is None:
        raise ValueError("cannot plan a handover without a leader: " + health.why_leaderless)
    leader = observation.node(row.leader)
    healthy_report = replace(
        health.leader.report, leader=_get_raft_id(leader) if leader else None, voters=None
    )
    capable = find_fully_capable_nodes(observation)
    planned_voters = objective.choose_goal(observation).voters
    locked_until = observation.at + objective.policy.lock_minutes * 60
    stopped_address = row.step.address if row.step.kind is StepKind.END else None

    def simulate_node(node: Node) -> Node:
        node = replace(node, report=None) if node.address == stopped_address else node
        role = _get_role(node.address, row)
        is_member = role is not RaftRole.NON_MEMBER
        is_ready = node.ready or is_member or node.address in planned_voters
        report = None
        if node.address in row.unhealthy:
            report = _build_unhealthy_report(node, healthy_report)
        elif is_member:
            is_limited = node.address not in capable
            report = _build_healthy_report(node, healthy_report, limited=is_limited)
        return replace(
            node,
            role=role,
            ready=node.task is not None and is_ready,
            locked_until=locked_until if node.address in row.locked else None,
            raft_id=_get_raft_id(node) if is_member else None,
            report=report,
        )

    return replace(observation, nodes=tuple(simulate_node(node) for node in observation.nodes))


def predict_outcome(observation: ClusterObservation, objective: Objective) -> PredictedOutcome:
    """Predict how a handover would continue from this observation."""
    next_plan = objective.plan(observation)
    if _can_proceed(next_plan):
        return PredictedOutcome.GOES_ON
    # Nothing can be planned without a reliable member list and a leader.
    if (
        list_membership_problems(observation, objective.policy)
        or evaluate_health(observation, objective.policy).leader is None
    ):
        return PredictedOutcome.WAITS
    if next_plan.path and next_plan.path[0].tolerance < 0:
        return PredictedOutcome.QUORUM_LOST
    waits = next_plan.decision is PlanDecision.WAIT
    # The wait ends without help if the remaining steps are known, or more tasks are coming.
    if waits and (len(next_plan.path) > 1 or expects_more_tasks(observation, objective)):
        return PredictedOutcome.WAITS
    return _predict_reversal(observation, objective)


def expects_more_tasks(observation: ClusterObservation, objective: Objective) -> bool:
    """Whether ECS has yet to start some tasks of the colour that should vote."""
    return awaits_tasks(observation, objective.choose_goal(observation))


def _predict_losses_at_row(
    observation: ClusterObservation, row: PathRow, objective: Objective
) -> TaskLosses:
    """Predict the effect of losing each task, given the observation simulated for ``row``."""
    planned_voters = objective.choose_goal(observation).voters
    outcome_cache: dict[object, PredictedOutcome] = {}
    losses = []
    for node in observation.nodes:
        if node.task is None:
            continue
        tolerance = row.without(frozenset({node.address}))  # negative if the quorum is lost
        leads = node.address == row.leader
        # Nodes that the planner cannot tell apart have the same predicted outcome.
        cache_key = (
            _build_planner_key(node, observation.at),
            leads,
            node.address in planned_voters,
            tolerance,
        )
        if cache_key not in outcome_cache:
            outcome_cache[cache_key] = (
                PredictedOutcome.QUORUM_LOST
                if tolerance < 0
                else _predict_after_loss(observation, node, leads, objective)
            )
        losses.append(TaskLoss(node.address, node.role, tolerance, leads, outcome_cache[cache_key]))
    return tuple(losses)


def _predict_after_loss(
    observation: ClusterObservation, node: Node, leads: bool, objective: Objective
) -> PredictedOutcome:
    """Predict the outcome if the node's task stops. If it leads, assume the worst election."""
    after_loss = _simulate_task_loss(observation, node)
    scenarios = (
        list(_simulate_elections(after_loss, observation, objective)) if leads else [after_loss]
    )
    best_to_worst = list(PredictedOutcome)
    return max(
        (_predict_with_replacement(scenario, node, objective) for scenario in scenarios),
        key=best_to_worst.index,
    )


def _predict_with_replacement(
    observation: ClusterObservation, lost_node: Node, objective: Objective
) -> PredictedOutcome:
    """Predict the outcome for an observation in which the task of ``lost_node`` has stopped.

    If the handover would wait, simulate the replacement task from ECS, under a placeholder address
    that ends in ``+``. The outcome is ``WAITS`` if that task lets the handover continue.
    """
    if objective.plan(observation).decision is PlanDecision.WAIT or expects_more_tasks(
        observation, objective
    ):
        replacement = Node(
            f"{lost_node.address}+",
            lost_node.colour,
            RaftRole.NON_MEMBER,
            f"{lost_node.task}+",
            ready=True,
        )
        with_replacement = replace(observation, nodes=(*observation.nodes, replacement))
        if _can_proceed(objective.plan(with_replacement)):
            return PredictedOutcome.WAITS
        return predict_outcome(with_replacement, objective)
    return predict_outcome(observation, objective)


def _predict_reversal(observation: ClusterObservation, objective: Objective) -> PredictedOutcome:
    """Predict whether a blocked handover can move the votes back to blue, or is stuck.

    Try the normal policy, then the relaxed *last resort* policy for a reverse handover that has
    been stuck too long. If the goal is already blue, success counts as ``GOES_ON``.
    """
    reverse = objective.reverse()
    goal = objective.choose_goal(observation)
    fallback = choose_fallback_goal(
        analyse_cluster(observation, objective.dialect, objective.policy), goal
    )
    # The planner would keep the blocked goal instead of returning to blue.
    if fallback == goal and objective.goal is not Colour.BLUE:
        return PredictedOutcome.STUCK
    # No blue node could remove the last of the other voters.
    if last_removal_impossible(observation, reverse.choose_goal(observation)):
        return PredictedOutcome.STUCK
    min_voters = reverse.policy.minimum_voters
    unhealthy_voters = evaluate_health(observation, reverse.policy).complaints
    unreachable = any(node.task and node.address in unhealthy_voters for node in observation.voters)
    last_resort = replace(
        reverse,
        policy=last_resort_policy(reverse.policy, unreachable=unreachable),
        min_voters=min_voters,
    )
    if any(_can_proceed(attempt.plan(observation)) for attempt in (reverse, last_resort)):
        return (
            PredictedOutcome.GOES_ON
            if objective.goal is Colour.BLUE
            else PredictedOutcome.TURNS_BACK
        )
    return PredictedOutcome.STUCK


def _can_proceed(next_plan: Plan) -> bool:
    """Whether the plan has a step, is complete, or waits only for the pause that
    ``raft.bake_before_majority`` requires (``baking``, which isn't the guard's bake)."""
    return next_plan.decision in (PlanDecision.STEP, PlanDecision.DONE) or next_plan.baking


def _simulate_elections(
    after_loss: ClusterObservation, before_loss: ClusterObservation, objective: Objective
) -> Iterator[ClusterObservation]:
    """Yield the observation after each possible election that follows the loss of the leader.

    One winner is simulated for each combination of colour and capabilities. Healthy nodes stay
    healthy even if the winner's log is shorter, because they adopt that log.
    """
    health = evaluate_health(before_loss, objective.policy)
    healthy = {node.address for node in health.healthy}
    simulated_kinds = set()
    for node in health.healthy:
        winner = after_loss.node(node.address)
        if winner is None or winner.report is None:
            continue
        kind = (winner.colour, winner.report.capabilities)
        if kind not in simulated_kinds:
            simulated_kinds.add(kind)
            last_indexes = dict.fromkeys(healthy, winner.report.last_index)
            yield replace(
                after_loss,
                nodes=tuple(
                    _follow_new_leader(member, winner, health.term, last_indexes)
                    for member in after_loss.nodes
                ),
            )


def _follow_new_leader(
    node: Node, winner: Node, term: int | None, last_indexes: Mapping[str, int]
) -> Node:
    """Return the node following ``winner`` in the next term, or unchanged if it isn't in ``term``.

    ``last_indexes`` holds the new last log index of each address that adopts the winner's log.
    """
    report = node.report
    if report is None or term is None or report.term != term:
        return node
    last_index = last_indexes.get(node.address, report.last_index)
    return replace(
        node, report=replace(report, term=term + 1, leader=winner.raft_id, last_index=last_index)
    )


def _simulate_task_loss(observation: ClusterObservation, lost_node: Node) -> ClusterObservation:
    """Return the observation after the node's task has stopped. Only a member stays listed."""
    dead = replace(
        lost_node, colour=Colour.NONE, task=None, ready=False, locked_until=None, report=None
    )
    nodes = tuple(dead if node is lost_node else node for node in observation.nodes)
    return replace(
        observation,
        nodes=tuple(
            node for node in nodes if node is not dead or node.role is not RaftRole.NON_MEMBER
        ),
    )


def _simulate_locks(
    observation: ClusterObservation, tasks: Sequence[str], until: float | None
) -> ClusterObservation:
    """Return the observation with ``tasks`` locked until ``until``, or unlocked for ``None``."""
    nodes = (
        replace(node, locked_until=until) if node.task in tasks else node
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def _get_role(address: str, row: PathRow) -> RaftRole:
    if address in row.voters:
        return RaftRole.VOTER
    return RaftRole.LEARNER if address in row.learners else RaftRole.NON_MEMBER


def _get_raft_id(node: Node) -> str:
    """Return the node's Raft id, or a placeholder while it is not a member."""
    return node.raft_id or f"?{node.address}"


def _build_healthy_report(node: Node, template: MemberStatus, *, limited: bool) -> MemberStatus:
    """Build a healthy member's status report from ``template``, which holds the shared values."""
    capabilities = NodeCapabilities.LIMITED if limited else NodeCapabilities.FULL
    return replace(template, raft_id=_get_raft_id(node), capabilities=capabilities)


def _build_unhealthy_report(node: Node, template: MemberStatus) -> MemberStatus | None:
    """Return an unhealthy member's current status report, so that it stays unhealthy. If it follows
    a leader in the current term, substitute the simulated leader from ``template``."""
    if node.report is None or node.report.term != template.term:
        return node.report
    return replace(node.report, leader=template.leader if node.report.leader else None)


def _build_planner_key(node: Node, at: float) -> object:
    """Build a cache key from every node property that the planner reads, except its address."""
    report = node.report
    return (
        node.colour,
        node.role,
        node.ready,
        is_locked(node, at),
        has_external_protection(node, at),
        report and (report.term, report.leader, report.last_index, report.applied_index),
        report and (report.voters, report.capabilities),
    )


def preview_handover(
    observation: ClusterObservation, colour: Colour, dialect: Capabilities, policy: Policy
) -> PlanPreview:
    """Plan the handover to ``colour``, and predict the effect of a failure at each step.

    This is a pure function, and no observed state makes it raise.
    """
    cluster, assumed = assume_green_tasks(observation, colour)
    objective = Objective(colour, dialect, policy)
    next_plan = plan_handover(cluster, goal_for(cluster, colour), dialect, policy)
    if next_plan.decision is PlanDecision.STEP and not next_plan.path:
        # The next step only maintains locks, so show the path that follows it.
        next_plan = replace(
            next_plan, path=_apply_current_locks(objective.plan(cluster).path, cluster)
        )
    rows = next_plan.path
    reaches_goal = len(rows) > 1 or next_plan.decision is PlanDecision.DONE
    other_colour = Colour.BLUE if colour is Colour.GREEN else Colour.GREEN
    return PlanPreview(
        goal=colour,
        safe=is_safe(next_plan, cluster, objective),
        imagined=assumed,
        plan=next_plan,
        outlook=predict_outcome(cluster, objective),
        forecast=predict_task_losses(cluster, rows, objective),
        ending=assess_termination(
            simulate_observation(cluster, assume_caught_up(rows[-1]), objective),
            other_colour,
            policy,
        )
        if reaches_goal
        else None,
        observation=cluster,
        dialect=dialect,
        policy=policy,
    )


def _apply_current_locks(
    path: tuple[PathRow, ...], observation: ClusterObservation
) -> tuple[PathRow, ...]:
    """Show the real locks in the first row of a path that was planned with simulated locks."""
    locked_addresses = tuple(sorted(node.address for node in list_locked_nodes(observation)))
    return tuple(replace(row, locked=locked_addresses) if row.step is None else row for row in path)


def assume_green_tasks(
    observation: ClusterObservation, goal: Colour
) -> tuple[ClusterObservation, tuple[str, ...]]:
    """Add the desired number of ready placeholder tasks if green should vote but has no tasks yet.

    Returns the observation and the addresses that were added.
    """
    if goal is not Colour.GREEN or any(node.colour is Colour.GREEN for node in observation.nodes):
        return observation, ()
    names = tuple(f"green-{number}" for number in range(1, observation.desired + 1))
    green_nodes = tuple(
        Node(name, Colour.GREEN, RaftRole.NON_MEMBER, name, ready=True) for name in names
    )
    return replace(observation, nodes=(*observation.nodes, *green_nodes)), names


def is_safe(next_plan: Plan, observation: ClusterObservation, objective: Objective) -> bool:
    """Whether the plan has a step to take, is complete, or has a wait that will end without help.

    A wait qualifies if the quorum is intact, and either the remaining steps are known or ECS is
    still starting the tasks that should vote.
    """
    if next_plan.decision is not PlanDecision.WAIT:
        return next_plan.decision is not PlanDecision.BLOCKED
    if next_plan.path and next_plan.path[0].tolerance < 0:
        return False
    # An empty path leaves the quorum unknown, which is accepted only while the goal has no tasks.
    can_wait_for_tasks = bool(next_plan.path) or not objective.choose_goal(observation).voters
    return len(next_plan.path) > 1 or (
        can_wait_for_tasks and expects_more_tasks(observation, objective)
    )
