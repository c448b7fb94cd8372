"""Previews a handover for ``quorumshift plan``: its path, the predicted outcome if one task stopped
at any step, and the calls that a deployment makes.

Each row of the path says who votes, leads and is locked. It is turned into the observation of that
moment, one task is removed, and the planner decides on that. Future rows assume that all went well
until then: tasks are ready, and new members have caught up.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Protocol

from quorumshift.domain.cluster.health import (
    Verdict,
    fully_capable,
    health_of,
    membership_problems,
    termination_guard,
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
from quorumshift.domain.handover.cluster_analysis import derive_facts
from quorumshift.domain.handover.goal import (
    awaits_tasks,
    goal_for,
    last_removal_impossible,
    last_resort_policy,
)
from quorumshift.domain.handover.locks import has_external_protection, is_locked, locked
from quorumshift.domain.handover.planner import fallback_goal, plan
from quorumshift.domain.handover.steps import OF_ECS, Goal, PathRow, Plan, PlanDecision, StepKind
from quorumshift.domain.rules import DueNode
from quorumshift.domain.serialization import also_written_as, stored_as


class PredictedOutcome(StrEnum):
    """How a handover would continue, the best first.

    ``WAITS``: until ECS has replaced a task, or what is missing is there; after the settle deadline
    it reverses if that is safe.
    ``TURNS_BACK``: the votes go back to blue.
    ``STUCK``: no step is safe until the operator acts.
    ``QUORUM_LOST``: the cluster takes no writes.
    """

    GOES_ON = "goesOn"
    WAITS = "waits"
    TURNS_BACK = "turnsBack"
    STUCK = "stuck"
    QUORUM_LOST = "quorumLost"


@dataclass(frozen=True, slots=True)
class TaskLoss:
    """What would happen if one task stopped at one row of the path."""

    address: str
    """The task's address."""
    role: RaftRole = field(metadata=stored_as("standing"))
    """Its node's role in the cluster at that row."""
    tolerance: int
    """How many more voters could fail then; negative: the quorum is lost."""
    election: bool
    """Whether the node leads, so that another leader must be elected first."""
    outlook: PredictedOutcome = field(metadata=also_written_as("fate"))
    """How the handover would continue."""


TaskLosses = tuple[TaskLoss, ...]


@dataclass(frozen=True, slots=True)
class Objective:
    """The goal of a handover, and its rules."""

    goal: Colour
    """The colour that should vote."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """The team's policy for the cluster."""
    least: int = 0
    """The least number of voters of that colour, even if the service wants fewer tasks."""

    def plan(self, seen: ClusterObservation) -> Plan:
        """The next step. If that only takes or renews locks, the step after them."""
        for _ in range(len(seen.nodes) + 1):
            found = plan(seen, self.voters(seen), self.dialect, self.policy)
            step = found.step
            if step is None or step.kind not in (StepKind.LOCK, StepKind.RELEASE):
                return found
            if len(found.path) > 1 and found.path[1].step == step:
                return found
            until = seen.at + self.policy.lock_minutes * 60 if step.kind is StepKind.LOCK else None
            seen = _with_locks(seen, step.tasks, until)
        return found

    def voters(self, seen: ClusterObservation) -> Goal:
        """Which nodes should vote."""
        return goal_for(seen, self.goal, least=self.least)

    def back(self) -> Objective:
        """The same rules for the reverse handover."""
        return Objective(Colour.BLUE, self.dialect, self.policy)


def forecast(
    observation: ClusterObservation, path: Sequence[PathRow], objective: Objective
) -> tuple[TaskLosses, ...]:
    """Predict, for each row of ``path``, the loss of each task, in the observation's order."""
    return tuple(
        _losses(reached(observation, caught_up(row), objective), row, objective) for row in path
    )


def caught_up(row: PathRow) -> PathRow:
    """Return the row as it is once the voter that its step admitted is healthy."""
    if row.step is None or row.step.kind is not StepKind.ADMIT:
        return row
    return replace(row, unhealthy=tuple(at for at in row.unhealthy if at != row.step.address))


def reached(
    observation: ClusterObservation, row: PathRow, objective: Objective
) -> ClusterObservation:
    """Build the observation at ``row``. For the present that is ``observation`` itself."""
    if row.step is None:
        return observation
    health = health_of(observation, objective.policy)
    if health.leader is None or health.leader.report is None:
        raise ValueError("cannot plan a handover without a leader: " + health.why_leaderless)
    leader = observation.node(row.leader)
    healthy_report = replace(
        health.leader.report, leader=_raft_id(leader) if leader else None, voters=None
    )
    capable = fully_capable(observation)
    wanted = objective.voters(observation).voters
    until = observation.at + objective.policy.lock_minutes * 60
    ended = row.step.address if row.step.kind is StepKind.END else None

    def then(node: Node) -> Node:
        node = replace(node, report=None) if node.address == ended else node
        role = _standing(node.address, row)
        member = role is not RaftRole.NON_MEMBER
        unhealthy = node.address in row.unhealthy
        return replace(
            node,
            role=role,
            ready=node.task is not None and (node.ready or member or node.address in wanted),
            locked_until=until if node.address in row.locked else None,
            raft_id=_raft_id(node) if member else None,
            report=_unhealthy_report(node, healthy_report)
            if unhealthy
            else _healthy_report(node, healthy_report, limited=node.address not in capable)
            if member
            else None,
        )

    return replace(observation, nodes=tuple(then(node) for node in observation.nodes))


def outlook(seen: ClusterObservation, objective: Objective) -> PredictedOutcome:
    """Predict how a handover would continue from this observation."""
    onward = objective.plan(seen)
    if _goes_on(onward):
        return PredictedOutcome.GOES_ON
    if (
        membership_problems(seen, objective.policy)
        or health_of(seen, objective.policy).leader is None
    ):
        return PredictedOutcome.WAITS
    if onward.path and onward.path[0].tolerance < 0:
        return PredictedOutcome.QUORUM_LOST
    waits = onward.decision is PlanDecision.WAIT
    if waits and (len(onward.path) > 1 or lacks_tasks(seen, objective)):
        return PredictedOutcome.WAITS
    return _outlook_back(seen, objective)


def lacks_tasks(seen: ClusterObservation, objective: Objective) -> bool:
    """Whether ECS will start more tasks of the goal."""
    return awaits_tasks(seen, objective.voters(seen))


def _losses(seen: ClusterObservation, row: PathRow, objective: Objective) -> TaskLosses:
    wanted = objective.voters(seen).voters
    known: dict[object, PredictedOutcome] = {}
    found = []
    for node in seen.nodes:
        if node.task is None:
            continue
        left = row.without(frozenset({node.address}))
        leads = node.address == row.leader
        # Nodes that the planner cannot tell apart have the same predicted outcome.
        alike = (_what_a_plan_sees(node, seen.at), leads, node.address in wanted, left)
        if alike not in known:
            known[alike] = (
                PredictedOutcome.QUORUM_LOST
                if left < 0
                else _outlook_without(seen, node, leads, objective)
            )
        found.append(TaskLoss(node.address, node.role, left, leads, known[alike]))
    return tuple(found)


def _outlook_without(
    seen: ClusterObservation, node: Node, leads: bool, objective: Objective
) -> PredictedOutcome:
    """Predict the outcome once the node's task has stopped; for a leader, the worst of all
    elections."""
    after = _without(seen, node)
    outcomes = list(_elections(after, seen, objective)) if leads else [after]
    order = list(PredictedOutcome)
    return max((_with_replacement(one, node, objective) for one in outcomes), key=order.index)


def _with_replacement(
    seen: ClusterObservation, node: Node, objective: Objective
) -> PredictedOutcome:
    """Predict the outcome without ``node``: ``WAITS`` if the handover can continue once ECS has
    replaced its task."""
    if objective.plan(seen).decision is PlanDecision.WAIT or lacks_tasks(seen, objective):
        replacement = Node(
            f"{node.address}+", node.colour, RaftRole.NON_MEMBER, f"{node.task}+", ready=True
        )
        replaced = replace(seen, nodes=(*seen.nodes, replacement))
        if _goes_on(objective.plan(replaced)):
            return PredictedOutcome.WAITS
        return outlook(replaced, objective)
    return outlook(seen, objective)


def _outlook_back(seen: ClusterObservation, objective: Objective) -> PredictedOutcome:
    """Predict whether the votes of a blocked handover can go back to blue, if need be by the last
    resort."""
    reverse = objective.back()
    goal = objective.voters(seen)
    fallback = fallback_goal(derive_facts(seen, objective.dialect, objective.policy), goal)
    if fallback == goal and objective.goal is not Colour.BLUE:
        return PredictedOutcome.STUCK
    if last_removal_impossible(seen, reverse.voters(seen)):
        return PredictedOutcome.STUCK
    least = reverse.policy.minimum_voters
    complaints = health_of(seen, reverse.policy).complaints
    unreachable = any(node.task and node.address in complaints for node in seen.voters)
    last_resort = replace(
        reverse, policy=last_resort_policy(reverse.policy, unreachable=unreachable), least=least
    )
    if any(_goes_on(way.plan(seen)) for way in (reverse, last_resort)):
        return (
            PredictedOutcome.GOES_ON
            if objective.goal is Colour.BLUE
            else PredictedOutcome.TURNS_BACK
        )
    return PredictedOutcome.STUCK


def _goes_on(found: Plan) -> bool:
    return found.decision in (PlanDecision.STEP, PlanDecision.DONE) or found.baking


def _elections(
    after: ClusterObservation, before: ClusterObservation, objective: Objective
) -> Iterator[ClusterObservation]:
    """What would be observed after an election, for each kind of node that may win it.

    The nodes that were healthy stay healthy, even if the winner's log is shorter: the others adopt
    it.
    """
    health = health_of(before, objective.policy)
    healthy = {node.address for node in health.healthy}
    kinds = set()
    for node in health.healthy:
        winner = after.node(node.address)
        if winner is None or winner.report is None:
            continue
        kind = (winner.colour, winner.report.capabilities)
        if kind not in kinds:
            kinds.add(kind)
            logs = dict.fromkeys(healthy, winner.report.last_index)
            yield replace(
                after,
                nodes=tuple(_after_election(n, winner, health.term, logs) for n in after.nodes),
            )


def _after_election(node: Node, winner: Node, term: int | None, logs: Mapping[str, int]) -> Node:
    """The node in the next term. ``logs``: the last index of the nodes that adopt the winner's
    log."""
    report = node.report
    if report is None or term is None or report.term != term:
        return node
    last = logs.get(node.address, report.last_index)
    return replace(
        node, report=replace(report, term=term + 1, leader=winner.raft_id, last_index=last)
    )


def _without(seen: ClusterObservation, gone: Node) -> ClusterObservation:
    """The observation after the node's task has stopped. A member stays in the list."""
    dead = replace(gone, colour=Colour.NONE, task=None, ready=False, locked_until=None, report=None)
    nodes = tuple(dead if node is gone else node for node in seen.nodes)
    return replace(
        seen, nodes=tuple(n for n in nodes if n is not dead or n.role is not RaftRole.NON_MEMBER)
    )


def _with_locks(
    seen: ClusterObservation, tasks: Sequence[str], until: float | None
) -> ClusterObservation:
    """The observation with these tasks locked until the given time; ``None``: unlocked."""
    nodes = (
        replace(node, locked_until=until) if node.task in tasks else node for node in seen.nodes
    )
    return replace(seen, nodes=tuple(nodes))


def _standing(address: str, row: PathRow) -> RaftRole:
    if address in row.voters:
        return RaftRole.VOTER
    return RaftRole.LEARNER if address in row.learners else RaftRole.NON_MEMBER


def _raft_id(node: Node) -> str:
    """Return the node's Raft id, or a placeholder while it is not a member."""
    return node.raft_id or f"?{node.address}"


def _healthy_report(node: Node, pattern: MemberStatus, *, limited: bool) -> MemberStatus:
    """Build a healthy member's report. ``pattern``: what all their reports share."""
    capabilities = NodeCapabilities.LIMITED if limited else NodeCapabilities.FULL
    return replace(pattern, raft_id=_raft_id(node), capabilities=capabilities)


def _unhealthy_report(node: Node, pattern: MemberStatus) -> MemberStatus | None:
    """Build an unhealthy member's report: the same as now, except for the leader."""
    if node.report is None or node.report.term != pattern.term:
        return node.report
    return replace(node.report, leader=pattern.leader if node.report.leader else None)


def _what_a_plan_sees(node: Node, at: float) -> object:
    """Return the node's properties that the planner reads, except its address."""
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


COMMIT, NEW_IMAGE, SCALES = (
    "a commit is deployed",
    "the image is new",
    "the service uses auto scaling",
)
"""The conditions of actions that ``quorumshift plan`` cannot evaluate in advance."""


@dataclass(frozen=True, slots=True)
class Change:
    """One action of a deployment.

    ``does``: its description.
    ``calls``: IAM actions, and ``raft:admit`` and the like for calls to the nodes.
    ``only_if``: its condition; empty: always.
    """

    does: str
    calls: tuple[str, ...]
    only_if: str = ""


class EngineCalls(Protocol):
    """The properties of an engine on which ``changes`` depends; see ``engines.blue_green``."""

    title: str
    start_calls: tuple[str, ...]
    has_async_hooks: bool


_CLAIM = Change("keeps other executions out", ("dynamodb:PutItem",))
_BUILD = Change("builds the image", ("codebuild:StartBuild",), COMMIT)
_REGISTER = Change("registers a revision", ("ecs:RegisterTaskDefinition",), NEW_IMAGE)
_SNAPSHOT = Change("saves a snapshot", ("s3:PutObject",))
_SCALING = Change(
    "suspends auto scaling during the deployment",
    (
        "application-autoscaling:RegisterScalableTarget",
        "application-autoscaling:TagResource",
        "application-autoscaling:UntagResource",
    ),
    SCALES,
)
_ASK = Change("invokes your Lambda checks", ("lambda:InvokeFunction",))
_RUN_COMMANDS = Change(
    "runs your pre-deploy commands", ("ecs:RegisterTaskDefinition", "ecs:RunTask")
)
_LOCKS = Change(
    "locks and unlocks tasks", ("ecs:UpdateTaskProtection", "ecs:TagResource", "ecs:UntagResource")
)
_END = Change("stops the old leader's task", ("ecs:StopTask",))
_WAKE = ("sqs:ReceiveMessage", "states:SendTaskSuccess")
_TELL = Change(
    "writes logs and sends notifications",
    ("logs:CreateLogStream", "logs:PutLogEvents", "sns:Publish"),
)


def changes(
    path: tuple[PathRow, ...],
    engine: EngineCalls,
    *,
    builds: bool,
    saves: bool,
    asks: bool,
    runs_commands: bool = False,
) -> tuple[Change, ...]:
    """List every mutating call of a successful deployment whose votes take this path. Tests compare
    the list with a rehearsal's calls, with both engines.

    The flags say whether the service has a build project, saves snapshots, has checks that are
    functions, and has pre-deploy commands.
    """
    kinds = dict.fromkeys(row.step.kind for row in path if row.step)
    raft = (f"raft:{kind}" for kind in kinds if kind not in OF_ECS)
    return (
        _CLAIM,
        *[_BUILD] * builds,
        _REGISTER,
        *[_SNAPSHOT] * saves,
        *([_RUN_COMMANDS] if runs_commands else []),
        _SCALING,
        Change(
            f"uses {engine.title} to start green, shift traffic and stop blue", engine.start_calls
        ),
        *[_ASK] * asks,
        _LOCKS,
        Change("moves the votes", ("states:StartExecution", *raft)),
        *[_END] * (StepKind.END in kinds),
        Change(
            "resumes the execution when an event arrives",
            (*["lambda:InvokeFunction"] * engine.has_async_hooks, *_WAKE),
        ),
        _TELL,
    )


@dataclass(frozen=True, slots=True)
class NodeTurn:
    """One node that a rolling deployment replaces."""

    address: str
    """Its address."""
    service: str
    """The ECS service of its task."""
    restarts: bool
    """Whether its task stops while it is a member, before its successor has its vote."""
    leads: bool
    """Whether it still leads then, so that an election follows."""


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """The result of ``quorumshift plan``: the next step, the path, the effect of losing each task,
    and how the handover ends."""

    goal: Colour
    """The colour that should vote."""
    safe: bool
    """Whether there is something safe to do, or nothing left to do."""
    imagined: tuple[str, ...]
    """Addresses of tasks that do not exist yet."""
    plan: Plan
    """The next step and the path. If locks must be renewed first, the path that follows."""
    outlook: PredictedOutcome
    """How a running handover would continue."""
    forecast: tuple[TaskLosses, ...]
    """For each row of the path, the effect of losing each task. Empty for a rolling deployment."""
    ending: Verdict | None
    """Whether the other colour may stop after the last step; ``None``: no path reaches the goal."""
    observation: ClusterObservation
    """The observation that the preview is based on, including the assumed tasks."""
    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """The team's policy for the cluster."""
    deployment: str | None = None
    """The deployment that was asked about."""
    stopped: bool = False
    """Whether that deployment has stopped."""
    irreversible: bool = False
    """Whether the deployment cannot be undone once the last old voter has left."""
    bake_minutes: int = 0
    """With ECS: how long blue stays after its votes have moved, unless the deployment is
    irreversible."""
    busy: str = ""
    """The running deployment, if the plan was not requested for one."""
    changes: tuple[Change, ...] = ()
    """What the next deployment will change; empty while one is running, or if none is safe."""
    order: tuple[NodeTurn, ...] = ()
    """The nodes that a rolling deployment replaces, in their order. There, blue tasks are outdated,
    and green ones are current."""
    bake_seconds: int = 0
    """For how long its first new node votes before the next one begins."""
    due: tuple[DueNode, ...] = ()
    """Why each node is due, and the rule that holds it now."""
    minutes: int = 0
    """About how long the next rolling deployment takes; 0: there is no estimate."""


def preview_handover(
    observation: ClusterObservation, colour: Colour, dialect: Capabilities, policy: Policy
) -> PlanPreview:
    """Plan the handover to ``colour``. Pure; never raises for what is observed."""
    seen, imagined = imagine_green(observation, colour)
    objective = Objective(colour, dialect, policy)
    found = plan(seen, goal_for(seen, colour), dialect, policy)
    if found.decision is PlanDecision.STEP and not found.path:
        found = replace(found, path=_from_now(objective.plan(seen).path, seen))
    rows = found.path
    arrives = len(rows) > 1 or found.decision is PlanDecision.DONE
    other = Colour.BLUE if colour is Colour.GREEN else Colour.GREEN
    return PlanPreview(
        goal=colour,
        safe=is_safe(found, seen, objective),
        imagined=imagined,
        plan=found,
        outlook=outlook(seen, objective),
        forecast=forecast(seen, rows, objective),
        ending=termination_guard(reached(seen, caught_up(rows[-1]), objective), other, policy)
        if arrives
        else None,
        observation=seen,
        dialect=dialect,
        policy=policy,
    )


def _from_now(path: tuple[PathRow, ...], seen: ClusterObservation) -> tuple[PathRow, ...]:
    """Put the current locks into the first row of a path that was planned with more locks."""
    held = tuple(sorted(node.address for node in locked(seen)))
    return tuple(replace(row, locked=held) if row.step is None else row for row in path)


def imagine_green(
    observation: ClusterObservation, goal: Colour
) -> tuple[ClusterObservation, tuple[str, ...]]:
    """Return the observation with the desired number of ready green tasks, and their addresses, if
    green should vote but has no task yet."""
    if goal is not Colour.GREEN or any(node.colour is Colour.GREEN for node in observation.nodes):
        return observation, ()
    names = tuple(f"green-{at}" for at in range(1, observation.desired + 1))
    new = tuple(Node(name, Colour.GREEN, RaftRole.NON_MEMBER, name, ready=True) for name in names)
    return replace(observation, nodes=(*observation.nodes, *new)), names


def is_safe(found: Plan, seen: ClusterObservation, objective: Objective) -> bool:
    """Whether there is a step to do, nothing left to do, or a wait that ends by itself: on a path
    that is known, or for tasks that ECS starts."""
    if found.decision is not PlanDecision.WAIT:
        return found.decision is not PlanDecision.BLOCKED
    if found.path and found.path[0].tolerance < 0:
        return False
    known = bool(found.path) or not objective.voters(seen).voters
    return len(found.path) > 1 or (known and lacks_tasks(seen, objective))
