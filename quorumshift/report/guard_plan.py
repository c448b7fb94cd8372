"""Predicts the steps of a rolling deployment, and formats them for ``quorumshift plan``.

The simulation calls the same planner as a real deployment, and assumes that all goes well: ECS
stops an outdated task as soon as it's unlocked, and a new task is ready and caught up at once.

Outdated tasks are coloured blue here, and current ones green. The *path* has one row for the
present and one for each step. A *gate* is a rule that blocks all nodes, such as the bake.
``managed`` means managed membership, and ``declared`` a declared server.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.naming import build_node_names, replace_addresses_with_names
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
from quorumshift.domain.text import and_list, format_count
from quorumshift.guard.decisions.nodes import can_canary_lead, next_move
from quorumshift.guard.decisions.rules import GATES
from quorumshift.guard.model.services import ServiceTasks
from quorumshift.report.forecast import (
    NodeTurn,
    PlanPreview,
    PredictedOutcome,
    TaskLoss,
    TaskLosses,
)
from quorumshift.report.model.forecast import RollingPlan, UnguardedPlan
from quorumshift.report.model.phrases import format_wait
from quorumshift.report.model.progress import Progress
from quorumshift.report.nodes import (
    NodeNames,
    NodeRow,
    StableNodeNames,
    apply_stable_names,
    build_node_rows,
    format_node_table,
)
from quorumshift.report.plan import (
    DECISION_HEADINGS,
    LOSS_LEGEND,
    NODE_LEGEND,
    align_columns,
    format_loss_grid,
    format_path_cells,
    format_step,
    wrap_with_label,
)
from quorumshift.report.wrapping import wrap_with_prefix

RELEASED_REASON = "the task is being replaced, or has only just become a voter"
"""Why a healthy voter has no lock during a deployment."""
_MAX_MOVES_PER_NODE = 20
"""More than any replacement needs. The limit ends a simulation that makes no progress."""
_WAITING_FOR_TASK = "ECS starts a new task first."
_LOSS_GRID_TITLE = (
    "If a node fails at a given step: how many more can fail, and what the deployment does"
)
_ROLLING_LOSS_LEGEND = LOSS_LEGEND | {
    "wait": "waits up to deployment.node_minutes for ECS to replace the node",
    ".": "not a member at that step",
}
_COLUMNS = ("#", "step", "voters", "learners", "leader", "quorum", "tolerance")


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


def apply_active_gate(preview: PlanPreview, progress: Progress) -> PlanPreview:
    """Change a safe preview to "wait" if the execution's latest poll was blocked by a slow gate.

    A *slow* gate lasts minutes or more: a bake, a pause, an approval, a freeze or a snapshot. The
    simulation can't see those waits, so they come from the execution's ``progress``. An unsafe
    preview is blocked already, and keeps its own reason.
    """
    slow_gates = [rule for rule, gate in GATES.items() if gate.is_slow]
    if not preview.safe or progress.rule not in slow_gates:
        return preview
    reason = format_wait(progress.waits_for, progress.rule)
    waiting = replace(preview.plan, decision=PlanDecision.WAIT, step=None, reason=reason)
    # A gate blocks all nodes, so show it as the rule for every node that is due.
    due = tuple(replace(node, rule=progress.rule) for node in preview.due)
    return replace(preview, plan=waiting, due=due)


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


def summarize_replacement_order(preview: PlanPreview) -> str:
    """Describe the replacement order and its risks. Empty for a blocked or empty plan."""
    if not preview.safe or not preview.order:
        return ""
    services = [turn.service for turn in preview.order]
    has_service_per_node = len({*services}) == len(services) > 1
    task_names = build_node_names(
        {node.address: node.task for node in preview.observation.nodes}, services={}
    )
    names = [
        turn.service if has_service_per_node else task_names[turn.address] for turn in preview.order
    ]
    if preview.observation.declared:
        return f"{', then '.join(names)}; each node restarts only when all the others are ready"
    min_tolerance = min(row.tolerance for row in preview.plan.path)
    text = f"{', then '.join(names)}; minimum fault tolerance {min_tolerance}"
    if min_tolerance < 1:
        text += ", so one more failure at that point would lose the quorum"
    if any(turn.leads for turn in preview.order):
        text += "; leadership cannot be transferred, so writes pause for an election"
    return text


def _introduce_plan(rolling: RollingPlan) -> str:
    deployment = rolling.preview.deployment
    if rolling.is_held:
        return f"Deployment {deployment} is held. This is what `quorumshift resume` would do."
    if deployment:
        phase = "being rolled back" if rolling.preview.stopped else "in progress"
        return f"Deployment {deployment} is {phase}."
    return "No deployment is in progress, so this plan is for the next one."


def format_rolling_plan(rolling: RollingPlan, width: int) -> str:
    """Format the output of ``quorumshift plan`` for a rolling deployment."""
    preview, rows = rolling.preview, rolling.nodes
    plan = preview.plan
    names = {row.address: row.name for row in apply_stable_names(rows)}
    nodes = StableNodeNames(preview.observation, names)
    step_prefix = f"{format_step(plan.step, nodes)}. " if plan.step else ""
    reason = replace_addresses_with_names(plan.sentence, names)
    intro = [_introduce_plan(rolling), f"{DECISION_HEADINGS[plan.decision]}: {step_prefix}{reason}"]
    if not preview.safe:
        intro.append("No more nodes will be unlocked until this is resolved.")
    if preview.irreversible:
        intro.append("This deployment cannot be rolled back once the last old voter is removed.")
    restarted = [nodes[turn.address] for turn in preview.order if turn.restarts]
    bake_text = (
        f"the first new node must stay healthy for {preview.bake_seconds} s before the "
        "next is replaced"
    )
    details = {
        "order": summarize_replacement_order(preview),
        "baking": bake_text if preview.bake_seconds else "",
        "takes": rolling.duration,
        "waits": ", ".join(
            f"{nodes[node.address]} ({node.rule})" for node in preview.due if node.rule
        ),
        "restart": f"{and_list(restarted)}: each is down while ECS replaces its task"
        if restarted
        else "",
        "assumes": format_count(len(preview.imagined), "new task") if preview.imagined else "",
    }
    parts = [
        [line for text in intro for line in wrap_with_prefix("", text, width)],
        [line for name, text in details.items() for line in wrap_with_label(name, text, width)],
        [
            line
            for problem, fix in preview.observation.warnings.items()
            for line in wrap_with_label("warning", f"{problem}; {fix}", width)
        ],
        format_node_table(rows, preview.imagined, width),
    ]
    if len(plan.path) > 1:
        losses = format_loss_grid(
            plan.path, preview.forecast, nodes, width, _LOSS_GRID_TITLE, _ROLLING_LOSS_LEGEND
        )
        parts += [_format_steps_table(plan.path, nodes, width), losses]
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def describe_guard_behaviour(bake_seconds: int, *, rolls_back: bool) -> str:
    """Describe in general terms what the guard does during a deployment."""
    bake = (
        f" The first new node must stay healthy for {bake_seconds} s before the next is replaced."
    )
    return (
        "Every voter is locked, so ECS cannot stop it. The guard unlocks one node at a time, "
        f"when all the others are healthy.{bake if bake_seconds else ''} A bad version is "
        f"{'rolled back' if rolls_back else 'held'}."
    )


def format_unguarded_plan(plan: UnguardedPlan, width: int) -> str:
    """Format the plan for services that have no guard yet, showing what a guard would change."""
    rows = [
        ("today", plan.unguarded),
        ("guarded", plan.guarded),
        ("takes", plan.duration),
        *(("first", f"{fix}.") for fix in plan.fixes),
        ("next", "run `quorumshift install`"),
    ]
    heading = "No guard is installed. This is what the next deployment would do."
    lines = (line for name, text in rows for line in wrap_with_label(name, text, width))
    return "\n".join([*wrap_with_prefix("", heading, width), "", *lines])


def build_plan_node_rows(preview: PlanPreview) -> tuple[NodeRow, ...]:
    """Build the node table's rows for a plan, including the assumed new tasks."""
    return build_node_rows(
        preview.observation, preview.policy, deploying=True, why_released=RELEASED_REASON
    )


def _format_steps_table(path: Sequence[PathRow], nodes: NodeNames, width: int) -> list[str]:
    """Format a row for each step, dropping the learners and then the voters to fit ``width``."""
    rows = [_COLUMNS, *(format_path_cells(index, row, nodes) for index, row in enumerate(path))]
    for omitted in ((), ("learners",), ("learners", "voters")):
        column_indexes = [index for index, name in enumerate(_COLUMNS) if name not in omitted]
        lines = align_columns([[row[index] for index in column_indexes] for row in rows], gap=2)
        if max(map(len, lines)) <= width:
            break
    legend = [
        f"{symbol} {meaning}"
        for symbol, meaning in NODE_LEGEND.items()
        if any(symbol in line for line in lines)
    ]
    return [*lines, "   ".join(legend)] if legend else lines
