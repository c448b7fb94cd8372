"""Predicts the steps of a rolling deployment.

The simulation calls the same planner as a real deployment, and assumes that all goes well: ECS
stops an outdated task as soon as it's unlocked, and a new task is ready and caught up at once.

Outdated tasks are coloured blue here, and current ones green. The *path* has one row for the
present and one for each step. A *gate* is a rule that blocks all nodes, such as the bake.
``managed`` means managed membership, and ``declared`` a declared server.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, analyse_cluster
from quorumshift.domain.handover.locks import has_external_protection, is_locked
from quorumshift.domain.handover.steps import PathRow, Plan, PlanDecision, Step, StepKind
from quorumshift.domain.rules import Gate, Rule
from quorumshift.report.model.forecast import (
    NodeTurn,
    PlanPreview,
    PredictedOutcome,
    TaskLoss,
    TaskLosses,
)
from quorumshift_guard.decisions.nodes import can_canary_lead, next_move
from quorumshift_guard.model.services import ServiceTasks

_MAX_MOVES_PER_NODE = 20
"""More than any replacement needs. The limit ends a simulation that makes no progress."""
_WAITING_FOR_TASK = "ECS starts a new task first."


def simulate_deployment(
    services: Sequence[ServiceTasks], deployed_names: Collection[str]
) -> list[ServiceTasks]:
    """Return the services with every task of the named ones marked as outdated and replaceable."""
    return [
        replace(service, outdated=service.tasks, may_retire=True)
        if service.name in deployed_names
        else service
        for service in services
    ]


def preview_rolling_deployment(
    observation: ClusterObservation,
    services: Sequence[ServiceTasks],
    dialect: Capabilities,
    policy: Policy,
    *,
    managed: bool,
    under_way: bool = False,
    bake_seconds: int = 0,
) -> PlanPreview:
    """Simulate the replacement of all outdated tasks, and return the result as a preview.

    ``services`` must include every task in ``observation``. ``under_way`` means that a running
    deployment started the current tasks, so any that aren't healthy yet are assumed to become so.
    ``bake_seconds`` is the remaining bake time of the first new voter.
    """
    simulation = _Simulation(observation, services, dialect, policy, managed)
    present = simulation.observation
    first_move = next_move(simulation.analysis, services, gate=None, managed=managed)
    blocked_reason = simulation.run(under_way, bakes=bool(bake_seconds))
    step = first_move.step
    if blocked_reason:
        decision, reason, step = PlanDecision.BLOCKED, blocked_reason, None
    elif step:
        decision, reason = PlanDecision.STEP, first_move.reason
    elif len(simulation.path) > 1 or simulation.order:
        decision, reason = PlanDecision.WAIT, first_move.reason if under_way else _WAITING_FOR_TASK
    else:
        decision, reason = PlanDecision.DONE, "All voters are up to date."
    path = () if observation.declared else tuple(simulation.path)  # quorum unknown if declared
    needs_green = not observation.declared and analyse_cluster(present, dialect, policy).needs_green
    assumed_nodes = (replace(node, role=RaftRole.NON_MEMBER) for node in simulation.assumed_nodes)
    task_addresses = [
        node.address for node in (*present.nodes, *simulation.assumed_nodes) if node.task
    ]
    return PlanPreview(
        goal=Colour.GREEN,
        safe=not blocked_reason,
        imagined=tuple(node.address for node in simulation.assumed_nodes),
        plan=Plan(decision, step, reason, advice="", path=path, needs_green=needs_green),
        outlook=PredictedOutcome.WAITS if blocked_reason else PredictedOutcome.GOES_ON,
        forecast=tuple(_predict_losses(row, task_addresses) for row in path),
        ending=None,
        observation=replace(present, nodes=(*present.nodes, *assumed_nodes)),
        dialect=dialect,
        policy=policy,
        order=tuple(simulation.order),
        bake_seconds=bake_seconds if simulation.order else 0,
        due=first_move.due,
    )


def _predict_losses(row: PathRow, addresses: Sequence[str]) -> TaskLosses:
    """Predict the effect of losing each of ``addresses`` at one row of the path.

    No replacement starts while a member is missing, so losing any member makes the deployment wait.
    """
    roles = dict.fromkeys(row.voters, RaftRole.VOTER) | dict.fromkeys(
        row.learners, RaftRole.LEARNER
    )
    losses = []
    for address in addresses:
        tolerance = row.without(frozenset({address}))
        outlook = PredictedOutcome.WAITS if address in roles else PredictedOutcome.GOES_ON
        if tolerance < 0:
            outlook = PredictedOutcome.QUORUM_LOST
        role = roles.get(address, RaftRole.NON_MEMBER)
        losses.append(TaskLoss(address, role, tolerance, address == row.leader, outlook))
    return tuple(losses)


class _Simulation:
    """A model of the cluster and its services, which the guard's steps and ECS's actions change.

    ``run`` fills in ``path``, ``order`` (the replaced nodes) and ``assumed_nodes`` (new tasks).
    """

    def __init__(
        self,
        observation: ClusterObservation,
        services: Sequence[ServiceTasks],
        dialect: Capabilities,
        policy: Policy,
        managed: bool,
    ) -> None:
        self._dialect = dialect
        self._policy = policy
        self._managed = managed
        self._services = {service.name: service for service in services}
        outdated = {task for service in services for task in service.outdated}
        coloured = (
            replace(node, colour=Colour.BLUE if node.task in outdated else Colour.GREEN)
            if node.task
            else node
            for node in observation.nodes
        )
        self.observation = replace(observation, nodes=tuple(coloured))
        # A stopping task leaves the observation incomplete. Assume that it finishes stopping.
        if observation.declared and self.analysis.health.healthy:
            self.observation = replace(self.observation, incomplete=())
        self.path: list[PathRow] = []
        self.order: list[NodeTurn] = []
        self.assumed_nodes: list[Node] = []
        self._finished_starting: set[str] = set()
        # The canary's candidates: the new tasks of services that are still being deployed.
        self._new_addresses = {
            node.address
            for service in services
            for node in observation.nodes
            if node.task in service.current and service.outdated
        }
        health = evaluate_health(observation, policy)
        self._leader = health.leader.address if health.leader else ""
        self._report_template = next(
            (node.report for node in (health.leader, *health.healthy) if node), None
        )
        self._unhealthy = {
            node.address for node in observation.voters if node not in health.healthy
        }

    @property
    def analysis(self) -> ClusterAnalysis:
        return analyse_cluster(self.observation, self._dialect, self._policy)

    def run(self, under_way: bool, *, bakes: bool) -> str:
        """Simulate until the deployment ends. Return why it would be blocked, or an empty string.

        Each round applies the planner's step. Without a step, it ends the bake once all voters are
        healthy (``move.is_fully_healthy``), lets a starting task become healthy, or lets ECS act.
        """
        if self.analysis.is_plannable:  # the member list and any required leader are known
            self._add_row(None)
        for _ in range(_MAX_MOVES_PER_NODE * (len(self.observation.nodes) + 1)):
            analysis = self.analysis
            services = list(self._services.values())
            gate = self._find_bake_gate(analysis) if bakes else None
            move = next_move(analysis, services, gate, managed=self._managed)
            if not analysis.is_plannable:
                return " ".join(analysis.problems) or analysis.health.why_leaderless
            if move.step:
                self._apply_step(move.step)
                self._add_row(move.step)
            elif gate and move.is_fully_healthy:
                bakes = False
            elif not (under_way and self._finish_one_startup()) and not self._simulate_ecs_action():
                done = move.is_fully_healthy and not any(service.outdated for service in services)
                return "" if done else move.reason
        return "The plan repeats the same steps without making progress."

    def _find_bake_gate(self, analysis: ClusterAnalysis) -> Gate | None:
        """Return the bake gate once a new node is a healthy voter, or ``None`` before that.

        The gate asks for that node to lead during the bake, if the server allows it.
        """
        new_voters = (
            node for node in analysis.health.healthy if node.address in self._new_addresses
        )
        if (canary := next(new_voters, None)) is None:
            return None
        return Gate(Rule.BAKING, why="", leader=canary.address if can_canary_lead(analysis) else "")

    def _apply_step(self, step: Step) -> None:
        """Apply a step to the nodes, and stop any task that it ends or frees for ECS to stop."""
        if step.kind is StepKind.TRANSFER:
            self._leader = step.address
        for node in self.observation.nodes:
            if node.task in step.tasks or node.address == step.address:
                self._replace_node(node, self._apply_to_node(step.kind, node))
        for node in self.observation.nodes:
            released = step.kind is StepKind.RELEASE and node.task in step.tasks
            ended = step.kind is StepKind.END and node.address == step.address
            if ended or (released and self._can_ecs_stop(node)):
                self._stop_task(node)
        self._refresh_reports()

    def _apply_to_node(self, kind: StepKind, node: Node) -> Node | None:
        """Return the node after a step, or ``None`` if the step removes a member that has no task.

        A release keeps any protection that someone else set (``foreign_until``).
        """
        match kind:
            case StepKind.LOCK:
                return replace(
                    node, locked_until=self.observation.at + self._policy.lock_minutes * 60
                )
            case StepKind.RELEASE:
                return replace(node, locked_until=node.foreign_until)
            case StepKind.ADMIT:  # the real Raft ID isn't known yet, so use a placeholder
                role = RaftRole.LEARNER if self._dialect.learners_at_a_time else RaftRole.VOTER
                return replace(node, role=role, raft_id=f"?{node.address}")
            case StepKind.PROMOTE:
                return replace(node, role=RaftRole.VOTER)
            case StepKind.DRAIN:  # moves away the data that only this node has
                return replace(node, report=node.report and replace(node.report, sole_copies=()))
            case StepKind.REMOVE:
                non_member = replace(node, role=RaftRole.NON_MEMBER, raft_id=None, report=None)
                return non_member if node.task else None
        return node

    def _simulate_ecs_action(self) -> bool:
        """Start a task if ECS would, or else stop an outdated one. Return whether ECS acted."""
        for service in self._services.values():
            # A service `surges` if ECS may start a task before it stops one.
            has_room = service.surges or len(service.tasks) < service.desired
            if has_room and len(service.tasks - service.outdated) < service.desired:
                self._start_task(service)
                self._refresh_reports()
                return True
        for node in self.observation.nodes:
            if self._can_ecs_stop(node):
                self._stop_task(node)
                self._refresh_reports()
                return True
        return False

    def _finish_one_startup(self) -> bool:
        """Make one starting task ready and healthy. Return whether there was one."""
        for node in self.observation.nodes:
            is_catching_up = node.role is RaftRole.LEARNER
            has_not_rejoined = not self._managed and node.role is RaftRole.NON_MEMBER
            is_starting = (
                not node.ready
                or node.address in self._unhealthy
                or is_catching_up
                or has_not_rejoined
            )
            if (
                node.colour is Colour.GREEN
                and is_starting
                and node.address not in self._finished_starting
            ):
                self._finished_starting.add(node.address)
                self._unhealthy.discard(node.address)
                # Add the node again, so that it can take the place of a voter that has no task.
                self._replace_node(node, None)
                self._add_node(replace(node, ready=True))
                self._refresh_reports()
                return True
        return False

    def _can_ecs_stop(self, node: Node) -> bool:
        now = self.observation.at
        protected = is_locked(node, now) or has_external_protection(node, now)
        return node.task is not None and node.colour is Colour.BLUE and not protected

    def _start_task(self, service: ServiceTasks) -> None:
        """Add a ready placeholder task (``new-1``, ``new-2``, …) to the service."""
        name = f"new-{len(self.assumed_nodes) + 1}"
        node = Node(name, Colour.GREEN, RaftRole.NON_MEMBER, name, ready=True)
        self.assumed_nodes.append(node)
        self._new_addresses.add(name)
        self._services[service.name] = replace(service, tasks=service.tasks | {name})
        self._add_node(node)

    def _add_node(self, node: Node) -> None:
        """Add a node to the observation.

        With static membership, it takes the place of a voter that has no task. A declared server's
        node counts as a voter at once.
        """
        vacant_member = next((voter for voter in self.observation.voters if not voter.task), None)
        if self.observation.declared:
            node = replace(node, role=RaftRole.VOTER, raft_id=node.address)
        if vacant_member and not self._managed and node.role is RaftRole.NON_MEMBER:
            self._replace_node(
                vacant_member, replace(node, role=vacant_member.role, raft_id=vacant_member.raft_id)
            )
        else:
            self.observation = replace(self.observation, nodes=(*self.observation.nodes, node))

    def _stop_task(self, node: Node) -> None:
        """Stop a node's task, and record the node in the replacement order.

        A member stays listed without a task, except for a declared server, which has no member
        list. If the node was the leader, a healthy voter takes over, preferably a current one.
        """
        service = next(service for service in self._services.values() if node.task in service.tasks)
        self._services[service.name] = replace(
            service, tasks=service.tasks - {node.task}, outdated=service.outdated - {node.task}
        )
        is_member = node.role is not RaftRole.NON_MEMBER
        leads = node.address == self._leader
        restarts = is_member
        if is_member and self.observation.declared:
            # A declared node only counts as restarting if its replacement hasn't started yet.
            restarts = len(self._services[service.name].tasks) < service.desired
        self.order.append(NodeTurn(node.address, service.name, restarts, leads))
        self._unhealthy.add(node.address)
        dead = Node(node.address, Colour.NONE, node.role, raft_id=node.raft_id)
        self._replace_node(node, dead if is_member and not self.observation.declared else None)
        if leads:
            healthy = (
                voter for voter in self.observation.voters if voter.address not in self._unhealthy
            )
            winner = max(healthy, key=lambda voter: voter.colour is Colour.GREEN, default=node)
            self._leader = winner.address

    def _replace_node(self, old: Node, new: Node | None) -> None:
        """Replace ``old`` in the observation, or remove it if ``new`` is ``None``."""
        nodes = (new if node.address == old.address else node for node in self.observation.nodes)
        self.observation = replace(self.observation, nodes=tuple(filter(None, nodes)))

    def _refresh_reports(self) -> None:
        """Update the reports so that every healthy member is caught up and follows the leader.

        Each member keeps its own obstacles to leaving: ``sole_copies`` and ``cannot_leave``.
        """
        leader = self.observation.node(self._leader)
        template = self._report_template
        if template is None or not (leader or self.observation.declared):
            return

        def build_report(node: Node) -> MemberStatus | None:
            if node.raft_id is None or node.address in self._unhealthy:
                return node.report and replace(node.report, leader=None, voters=None)
            sole_copies = node.report.sole_copies if node.report else ()
            leader_id = leader.raft_id if leader else None
            healthy_report = replace(template, leader=leader_id, voters=None, unhealthy_reason="")
            cannot_leave = bool(node.report and node.report.cannot_leave)
            return replace(
                healthy_report,
                raft_id=node.raft_id,
                sole_copies=sole_copies,
                needed="",  # the server no longer objects to stopping this node
                cannot_leave=cannot_leave,
            )

        nodes = (replace(node, report=build_report(node)) for node in self.observation.nodes)
        self.observation = replace(self.observation, nodes=tuple(nodes))

    def _add_row(self, step: Step | None) -> None:
        """Append the simulated state after ``step`` to the path. Pass ``None`` for row 0."""
        observation = self.observation
        voters = self.observation.voters
        healthy = [node for node in voters if node.address not in self._unhealthy]
        quorum_size = quorum(len(voters))

        def addresses(nodes: Sequence[Node]) -> tuple[str, ...]:
            return tuple(sorted(node.address for node in nodes))

        def has_quorum_without(colour: Colour) -> bool:
            return sum(node.colour is not colour for node in healthy) >= quorum_size

        had_quorum_without_green = not self.path or self.path[-1].quorum_without_green
        self.path.append(
            PathRow(
                step=step,
                voters=addresses(voters),
                learners=addresses(
                    [node for node in observation.nodes if node.role is RaftRole.LEARNER]
                ),
                leader=self._leader,
                locked=addresses(
                    [node for node in observation.nodes if is_locked(node, observation.at)]
                ),
                unhealthy=addresses([node for node in voters if node not in healthy]),
                blue=sum(node.colour is Colour.BLUE for node in voters),
                green=sum(node.colour is Colour.GREEN for node in voters),
                quorum=quorum_size,
                tolerance=len(healthy) - quorum_size,
                quorum_without_green=has_quorum_without(Colour.GREEN),
                quorum_without_blue=has_quorum_without(Colour.BLUE),
                point_of_no_return=bool(step)
                and had_quorum_without_green
                and not has_quorum_without(Colour.GREEN),
            )
        )
