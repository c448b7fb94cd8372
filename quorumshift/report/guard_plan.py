"""Predicts the steps of a rolling deployment, and writes the page of ``quorumshift plan`` for it.

The prediction asks ``next_move``, as the deployment does, and assumes that all goes well: ECS stops
an outdated task as soon as it has no lock, and a new task is ready and catches up at once.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import health_of
from quorumshift.domain.cluster.naming import replace_addresses_with_names, stable_names
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, derive_facts
from quorumshift.domain.handover.locks import has_external_protection, is_locked
from quorumshift.domain.handover.steps import PathRow, Plan, PlanDecision, Step, StepKind
from quorumshift.domain.rules import Gate, Rule
from quorumshift.domain.text import and_list, counted
from quorumshift.guard.decisions.nodes import may_lead_first, next_move
from quorumshift.guard.decisions.rules import GATES
from quorumshift.guard.model.services import ServiceTasks
from quorumshift.report.execution_data import Document, last_poll, ruled
from quorumshift.report.forecast import (
    NodeTurn,
    PlanPreview,
    PredictedOutcome,
    TaskLoss,
    TaskLosses,
)
from quorumshift.report.nodes import NamedNodes, NodeRow, Nodes, as_shown, node_rows, node_table
from quorumshift.report.plan import (
    HEADS,
    LEGEND,
    MEANINGS,
    columns,
    grid,
    labelled,
    row_cells,
    step_text,
)
from quorumshift.report.wrapping import wrap_with_prefix

RELEASED = "the task is being replaced, or has only just become a voter"
"""Why a healthy vote has no lock during a deployment."""
_MOVES_A_NODE = 20
"""More than a node needs. It ends a prediction that makes no progress."""
_STARTS = "ECS starts a new task first."
_LOSSES = "If a node fails at a given step: how many more can fail, and what the deployment does"
_MEANINGS = MEANINGS | {
    "wait": "waits up to deployment.node_minutes for ECS to replace the node",
    ".": "not a member at that step",
}
_COLUMNS = ("#", "step", "voters", "learners", "leader", "quorum", "tolerance")


def outdating(services: Sequence[ServiceTasks], names: Collection[str]) -> list[ServiceTasks]:
    """Return the services once those with these names have a new deployment."""
    return [
        replace(one, outdated=one.tasks, may_retire=True) if one.name in names else one
        for one in services
    ]


def preview_nodes(
    seen: ClusterObservation,
    services: Sequence[ServiceTasks],
    dialect: Capabilities,
    policy: Policy,
    *,
    managed: bool,
    under_way: bool = False,
    bake_seconds: int = 0,
) -> PlanPreview:
    """Plan the replacement of all outdated tasks. ``services`` must have every task of ``seen``.
    ``under_way``: the current tasks are a deployment's, so one that is not up yet will be.
    ``bake_seconds``: for how long the first new voter has still to prove itself."""
    future = _Future(seen, services, dialect, policy, managed)
    present = future.seen
    first = next_move(future.facts, services, None, managed=managed)
    stuck = future.run(under_way, bakes=bool(bake_seconds))
    step = first.step
    if stuck:
        decision, reason, step = PlanDecision.BLOCKED, stuck, None
    elif step:
        decision, reason = PlanDecision.STEP, first.reason
    elif len(future.path) > 1 or future.order:
        decision, reason = PlanDecision.WAIT, first.reason if under_way else _STARTS
    else:
        decision, reason = PlanDecision.DONE, "All voters are up to date."
    path = () if seen.declared else tuple(future.path)  # each row claims a quorum
    needs_green = not seen.declared and derive_facts(present, dialect, policy).needs_green
    imagined = (replace(node, role=RaftRole.NON_MEMBER) for node in future.imagined)
    everybody = [node.address for node in (*present.nodes, *future.imagined) if node.task]
    return PlanPreview(
        goal=Colour.GREEN,
        safe=not stuck,
        imagined=tuple(node.address for node in future.imagined),
        plan=Plan(decision, step, reason, "", path, needs_green),
        outlook=PredictedOutcome.WAITS if stuck else PredictedOutcome.GOES_ON,
        forecast=tuple(_losses(row, everybody) for row in path),
        ending=None,
        observation=replace(present, nodes=(*present.nodes, *imagined)),
        dialect=dialect,
        policy=policy,
        order=tuple(future.order),
        bake_seconds=bake_seconds if future.order else 0,
        due=first.due,
    )


def held_back(prospect: PlanPreview, document: Document) -> PlanPreview:
    """Return the plan with the rule that holds all nodes now. Only the execution knows of a bake,
    a snapshot, an approval or a freeze. ``document``: its data."""
    poll = last_poll(document)
    gates = [rule for rule, row in GATES.items() if row.is_slow]
    if not prospect.safe or poll.get("rule") not in gates:
        return prospect
    waiting = replace(prospect.plan, decision=PlanDecision.WAIT, step=None, reason=ruled(poll))
    due = tuple(replace(one, rule=Rule(poll["rule"])) for one in prospect.due)
    return replace(prospect, plan=waiting, due=due)


def _losses(row: PathRow, addresses: Sequence[str]) -> TaskLosses:
    """No node begins while a member is missing, so the loss of any member is waited out."""
    roles = dict.fromkeys(row.voters, RaftRole.VOTER) | dict.fromkeys(
        row.learners, RaftRole.LEARNER
    )
    found = []
    for address in addresses:
        left = row.without(frozenset({address}))
        outlook = PredictedOutcome.WAITS if address in roles else PredictedOutcome.GOES_ON
        outlook = PredictedOutcome.QUORUM_LOST if left < 0 else outlook
        role = roles.get(address, RaftRole.NON_MEMBER)
        found.append(TaskLoss(address, role, left, address == row.leader, outlook))
    return tuple(found)


class _Future:
    """The cluster and its services, as the steps and ECS change them."""

    def __init__(
        self,
        seen: ClusterObservation,
        services: Sequence[ServiceTasks],
        dialect: Capabilities,
        policy: Policy,
        managed: bool,
    ) -> None:
        self._dialect, self._policy, self._managed = dialect, policy, managed
        self._services = {one.name: one for one in services}
        outdated = {task for one in services for task in one.outdated}
        coloured = (
            replace(node, colour=Colour.BLUE if node.task in outdated else Colour.GREEN)
            if node.task
            else node
            for node in seen.nodes
        )
        self.seen = replace(seen, nodes=tuple(coloured))
        if seen.declared and self.facts.health.healthy:  # a task that is stopping will stop
            self.seen = replace(self.seen, incomplete=())
        self.path: list[PathRow] = []
        self.order: list[NodeTurn] = []
        self.imagined: list[Node] = []
        self._come: set[str] = set()
        self._new = {
            n.address
            for one in services
            for n in seen.nodes
            if n.task in one.current and one.outdated
        }
        health = health_of(seen, policy)
        self._leader = health.leader.address if health.leader else ""
        self._pattern = next((one.report for one in (health.leader, *health.healthy) if one), None)
        self._unhealthy = {node.address for node in seen.voters if node not in health.healthy}

    @property
    def facts(self) -> ClusterAnalysis:
        return derive_facts(self.seen, self._dialect, self._policy)

    def run(self, under_way: bool, *, bakes: bool) -> str:
        """Go to the end. Returns what would be awaited for ever, or empty."""
        if self.facts.known:
            self._add_row(None)
        for _ in range(_MOVES_A_NODE * (len(self.seen.nodes) + 1)):
            facts, services = self.facts, list(self._services.values())
            gate = self._bake(facts) if bakes else None
            move = next_move(facts, services, gate, managed=self._managed)
            if not facts.known:
                return " ".join(facts.problems) or facts.health.why_leaderless
            if move.step:
                self._apply(move.step)
                self._add_row(move.step)
            elif gate and move.whole:
                bakes = False
            elif not (under_way and self._come_up()) and not self._schedule():
                done = move.whole and not any(one.outdated for one in services)
                return "" if done else move.reason
        return "The plan repeats the same steps without making progress."

    def _bake(self, facts: ClusterAnalysis) -> Gate | None:
        """The gate that holds once a new node votes."""
        new = (node for node in facts.health.healthy if node.address in self._new)
        if (first := next(new, None)) is None:
            return None
        return Gate(Rule.BAKING, "", first.address if may_lead_first(facts) else "")

    def _apply(self, step: Step) -> None:
        if step.kind is StepKind.TRANSFER:
            self._leader = step.address
        for node in self.seen.nodes:
            if node.task in step.tasks or node.address == step.address:
                self._put(node, self._after(step.kind, node))
        for node in self.seen.nodes:
            released = step.kind is StepKind.RELEASE and node.task in step.tasks
            ended = step.kind is StepKind.END and node.address == step.address
            if ended or (released and self._may_stop(node)):
                self._stop(node)
        self._refresh_reports()

    def _after(self, kind: StepKind, node: Node) -> Node | None:
        match kind:
            case StepKind.LOCK:
                return replace(node, locked_until=self.seen.at + self._policy.lock_minutes * 60)
            case StepKind.RELEASE:
                return replace(node, locked_until=node.foreign_until)
            case StepKind.ADMIT:
                role = RaftRole.LEARNER if self._dialect.learners_at_a_time else RaftRole.VOTER
                return replace(node, role=role, raft_id=f"?{node.address}")
            case StepKind.PROMOTE:
                return replace(node, role=RaftRole.VOTER)
            case StepKind.DRAIN:
                return replace(node, report=node.report and replace(node.report, sole_copies=()))
            case StepKind.REMOVE:
                left = replace(node, role=RaftRole.NON_MEMBER, raft_id=None, report=None)
                return left if node.task else None
        return node

    def _schedule(self) -> bool:
        """Do what ECS would do next: start a task, or else stop one. Returns whether it would."""
        for service in self._services.values():
            room = service.surges or len(service.tasks) < service.desired
            if room and len(service.tasks - service.outdated) < service.desired:
                self._start(service)
                self._refresh_reports()
                return True
        for node in self.seen.nodes:
            if self._may_stop(node):
                self._stop(node)
                self._refresh_reports()
                return True
        return False

    def _come_up(self) -> bool:
        """Let a current task become ready and healthy. Returns whether one was not."""
        for node in self.seen.nodes:
            lags = node.role is RaftRole.LEARNER
            absent = not self._managed and node.role is RaftRole.NON_MEMBER
            down = not node.ready or node.address in self._unhealthy or lags or absent
            if node.colour is Colour.GREEN and down and node.address not in self._come:
                self._come.add(node.address)
                self._unhealthy.discard(node.address)
                self._put(node, None)
                self._add(replace(node, ready=True))
                self._refresh_reports()
                return True
        return False

    def _may_stop(self, node: Node) -> bool:
        at = self.seen.at
        protected = is_locked(node, at) or has_external_protection(node, at)
        return node.task is not None and node.colour is Colour.BLUE and not protected

    def _start(self, service: ServiceTasks) -> None:
        name = f"new-{len(self.imagined) + 1}"
        node = Node(name, Colour.GREEN, RaftRole.NON_MEMBER, name, ready=True)
        self.imagined.append(node)
        self._new.add(name)
        self._services[service.name] = replace(service, tasks=service.tasks | {name})
        self._add(node)

    def _add(self, node: Node) -> None:
        """With static membership a new task comes back as the member that lacks one."""
        gone = next((one for one in self.seen.voters if not one.task), None)
        if self.seen.declared:
            node = replace(node, role=RaftRole.VOTER, raft_id=node.address)
        if gone and not self._managed and node.role is RaftRole.NON_MEMBER:
            self._put(gone, replace(node, role=gone.role, raft_id=gone.raft_id))
        else:
            self.seen = replace(self.seen, nodes=(*self.seen.nodes, node))

    def _stop(self, node: Node) -> None:
        service = next(one for one in self._services.values() if node.task in one.tasks)
        self._services[service.name] = replace(
            service, tasks=service.tasks - {node.task}, outdated=service.outdated - {node.task}
        )
        is_member, leads = node.role is not RaftRole.NON_MEMBER, node.address == self._leader
        restarts = is_member and len(self._services[service.name].tasks) < service.desired
        restarts = restarts if self.seen.declared else is_member
        self.order.append(NodeTurn(node.address, service.name, restarts, leads))
        self._unhealthy.add(node.address)
        dead = Node(node.address, Colour.NONE, node.role, raft_id=node.raft_id)
        self._put(node, dead if is_member and not self.seen.declared else None)
        if leads:
            healthy = (one for one in self.seen.voters if one.address not in self._unhealthy)
            winner = max(healthy, key=lambda one: one.colour is Colour.GREEN, default=node)
            self._leader = winner.address

    def _put(self, old: Node, new: Node | None) -> None:
        nodes = (new if node.address == old.address else node for node in self.seen.nodes)
        self.seen = replace(self.seen, nodes=tuple(filter(None, nodes)))

    def _refresh_reports(self) -> None:
        """Every member that was not unhealthy has caught up, and follows the leader."""
        leader, pattern = self.seen.node(self._leader), self._pattern
        if pattern is None or not (leader or self.seen.declared):
            return

        def report(node: Node) -> MemberStatus | None:
            if node.raft_id is None or node.address in self._unhealthy:
                return node.report and replace(node.report, leader=None, voters=None)
            own = node.report.sole_copies if node.report else ()
            leader_id = leader.raft_id if leader else None
            follows = replace(pattern, leader=leader_id, voters=None, unhealthy_reason="")
            goes_last = bool(node.report and node.report.cannot_leave)
            return replace(
                follows, raft_id=node.raft_id, sole_copies=own, needed="", cannot_leave=goes_last
            )

        nodes = (replace(node, report=report(node)) for node in self.seen.nodes)
        self.seen = replace(self.seen, nodes=tuple(nodes))

    def _add_row(self, step: Step | None) -> None:
        seen, voters = self.seen, self.seen.voters
        healthy = [node for node in voters if node.address not in self._unhealthy]
        needed = quorum(len(voters))

        def addresses(nodes: Sequence[Node]) -> tuple[str, ...]:
            return tuple(sorted(node.address for node in nodes))

        def stands_without(colour: Colour) -> bool:
            return sum(node.colour is not colour for node in healthy) >= needed

        stood = not self.path or self.path[-1].quorum_without_green
        self.path.append(
            PathRow(
                step=step,
                voters=addresses(voters),
                learners=addresses([n for n in seen.nodes if n.role is RaftRole.LEARNER]),
                leader=self._leader,
                locked=addresses([n for n in seen.nodes if is_locked(n, seen.at)]),
                unhealthy=addresses([n for n in voters if n not in healthy]),
                blue=sum(node.colour is Colour.BLUE for node in voters),
                green=sum(node.colour is Colour.GREEN for node in voters),
                quorum=needed,
                tolerance=len(healthy) - needed,
                quorum_without_green=stands_without(Colour.GREEN),
                quorum_without_blue=stands_without(Colour.BLUE),
                point_of_no_return=bool(step) and stood and not stands_without(Colour.GREEN),
            )
        )


def summary(prospect: PlanPreview) -> str:
    """Say in which order the nodes are replaced, and how safe that is."""
    if not prospect.safe or not prospect.order:
        return ""
    services = [turn.service for turn in prospect.order]
    several = len({*services}) == len(services) > 1
    ids = stable_names({node.address: node.task for node in prospect.observation.nodes}, {})
    names = [turn.service if several else ids[turn.address] for turn in prospect.order]
    if prospect.observation.declared:
        return f"{', then '.join(names)}; each node restarts only when all the others are ready"
    lowest = min(row.tolerance for row in prospect.plan.path)
    text = f"{', then '.join(names)}; minimum fault tolerance {lowest}"
    if lowest < 1:
        text += ", so one more failure at that point would lose the quorum"
    if any(turn.leads for turn in prospect.order):
        text += "; leadership cannot be transferred, so writes pause for an election"
    return text


def as_text(
    prospect: PlanPreview, about: str, rows: Sequence[NodeRow], width: int, takes: str = ""
) -> str:
    """Render the page. ``about``: which deployment is planned. ``rows``: see :func:`rows_of`.
    ``takes``: how long it takes."""
    found = prospect.plan
    names = {row.address: row.name for row in as_shown(rows)}
    nodes = NamedNodes(prospect.observation, names)
    what = f"{step_text(found.step, nodes)}. " if found.step else ""
    head = [
        about,
        f"{HEADS[found.decision]}: {what}{replace_addresses_with_names(found.sentence, names)}",
    ]
    if not prospect.safe:
        head.append("No more nodes will be unlocked until this is resolved.")
    if prospect.irreversible:
        head.append("This deployment cannot be rolled back once the last old voter is removed.")
    restarted = [nodes[turn.address] for turn in prospect.order if turn.restarts]
    facts = {
        "order": summary(prospect),
        "baking": f"the first new node must stay healthy for {prospect.bake_seconds} s before the "
        "next is replaced"
        if prospect.bake_seconds
        else "",
        "takes": takes,
        "waits": ", ".join(
            f"{nodes[one.address]} ({one.rule})" for one in prospect.due if one.rule
        ),
        "restart": f"{and_list(restarted)}: each is down while ECS replaces its task"
        if restarted
        else "",
        "assumes": counted(len(prospect.imagined), "new task") if prospect.imagined else "",
    }
    parts = [
        [line for text in head for line in wrap_with_prefix("", text, width)],
        [line for name, text in facts.items() for line in labelled(name, text, width)],
        [
            line
            for problem, fix in prospect.observation.warnings.items()
            for line in labelled("warning", f"{problem}; {fix}", width)
        ],
        node_table(rows, prospect.imagined, width),
    ]
    if len(found.path) > 1:
        losses = grid(found.path, prospect.forecast, nodes, width, _LOSSES, _MEANINGS)
        parts += [_table(found.path, nodes, width), losses]
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def guarded_text(bake_seconds: int, *, rolls_back: bool) -> str:
    """Say what the guard does in a deployment, whatever the cluster."""
    bake = (
        f" The first new node must stay healthy for {bake_seconds} s before the next is replaced."
    )
    return (
        "Every voter is locked, so ECS cannot stop it. The guard unlocks one node at a time, "
        f"when all the others are healthy.{bake if bake_seconds else ''} A bad version is "
        f"{'rolled back' if rolls_back else 'held'}."
    )


def uninstalled_page(found: Document, width: int) -> str:
    """Render the page for services that have no guard yet."""
    rows = [
        ("today", found["unguarded"]),
        ("guarded", found["guarded"]),
        ("takes", found["takes"]),
        *(("first", f"{fix}.") for fix in found["fixes"]),
        ("next", "run `quorumshift install`"),
    ]
    head = "No guard is installed. This is what the next deployment would do."
    lines = (line for name, text in rows for line in labelled(name, text, width))
    return "\n".join([*wrap_with_prefix("", head, width), "", *lines])


def rows_of(prospect: PlanPreview) -> tuple[NodeRow, ...]:
    """Return the nodes of a plan, with those that it assumes."""
    return node_rows(prospect.observation, prospect.policy, deploying=True, why_released=RELEASED)


def _table(path: Sequence[PathRow], nodes: Nodes, width: int) -> list[str]:
    """A row for each step. The lists of members are left out as far as ``width`` requires."""
    rows = [_COLUMNS, *(row_cells(at, row, nodes) for at, row in enumerate(path))]
    for left_out in ((), ("learners",), ("learners", "voters")):
        shown = [at for at, name in enumerate(_COLUMNS) if name not in left_out]
        lines = columns([[row[at] for at in shown] for row in rows], 2)
        if max(map(len, lines)) <= width:
            break
    marks = [f"{mark} {says}" for mark, says in LEGEND.items() if any(mark in t for t in lines)]
    return lines + ["   ".join(marks)] * bool(marks)
