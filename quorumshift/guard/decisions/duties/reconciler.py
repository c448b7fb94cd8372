"""The duties of a reconciler, which runs on each event and on the schedule.

Several may run at once. So a reconciler takes only the steps that are safe beside any other actor,
and starts an execution for the rest. Only one caller succeeds with that.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.replacement import ReplacementProgress, progress_of
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DUE, DuePlan, due_text
from quorumshift.domain.messages import notice
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.guard.decisions.availability import find_static_outage
from quorumshift.guard.decisions.change import transitions
from quorumshift.guard.decisions.drains import done_step
from quorumshift.guard.decisions.duties.reports import unlock_messages
from quorumshift.guard.decisions.duties.steps import step_action
from quorumshift.guard.decisions.identity import identity_of, why_another
from quorumshift.guard.decisions.labels import labels_of, names_of
from quorumshift.guard.decisions.outage import has_no_ready_node
from quorumshift.guard.decisions.problem_nodes import find_hung_nodes
from quorumshift.guard.decisions.requests import RESTART, SKIP_BAKE
from quorumshift.guard.model.actions import (
    Action,
    Append,
    Bootstrap,
    ClaimTurn,
    FinishReplacement,
    ForgetBootstrap,
    Machine,
    StartExecution,
)
from quorumshift.guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift.guard.model.events import AtRest
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import NodesDue
from quorumshift.guard.model.observation import Observation
from quorumshift.names import WATCH

REPAIR = "repair"
"""How the name of an execution of the repair loop begins. A ``WATCH`` keeps none from starting."""

_TASK_SECONDS = 180.0
"""How long Fargate may need to replace a task."""
_FEW_SERVICES = 5
_SECONDS_A_SERVICE = 0.3
"""An observation lists each service twice, and an account may list 20 times a second."""
_CLOCK_SECONDS = 0.2
"""The clocks of two functions differ by less."""


def remove_dead_voters(known: LoopContext) -> DutyResult | None:
    """Remove dead members at once where new nodes vote by themselves. A version that keeps crashing
    waits for no table, and for no poll."""
    return (
        DutyResult(known, steps_without_table=(StepKind.REMOVE,))
        if known.limits.votes_by_itself
        else None
    )


def leave_to_execution(known: LoopContext) -> DutyResult:
    """Take no step while an execution follows the deployment. An event then ends here."""
    if not (known.stored.has_open_deployment and known.running_deploy.running):
        return DutyResult(
            known.without(LoopContext.running_deploy)
        )  # one may start during the steps
    notes = replace(known.notes, is_followed=True, allowed_steps=())
    actions = unlock_messages(known.stored, known.now)
    if known.invocation.is_scheduled:
        return DutyResult(known.with_notes(notes), actions)
    return DutyResult(
        known.with_notes(replace(notes, done=("followed",))), actions, then=LoopControl.RETURN
    )


def share_observation(known: LoopContext) -> DutyResult | None:
    """Let one reconciler observe for a burst of events. Each of many services sends its own, and
    as many observations would exceed ECS's quotas. One waits a moment, and the others end."""
    if known.invocation.maintains or known.limits.services <= _FEW_SERVICES:
        return None
    seconds = known.limits.services * _SECONDS_A_SERVICE
    if known.notes.has_turn is None:
        claim = ClaimTurn(at=known.now + seconds, after=known.now + _CLOCK_SECONDS, may_fail=True)
        return DutyResult(known, [claim], then=LoopControl.SAME_DUTY)
    if not known.notes.has_turn:
        return DutyResult(known, then=LoopControl.RETURN)
    if known.notes.has_waited:
        return None
    return DutyResult(
        known.with_notes(replace(known.notes, has_waited=True)),
        sleep=seconds,
        then=LoopControl.NEXT_ROUND,
    )


def bootstrap(known: LoopContext) -> DutyResult | None:
    """Start the cluster if that is ours to do, and it has never run."""
    return DutyResult(known, [Bootstrap()]) if known.limits.bootstraps else None


def report_lost_members(known: LoopContext) -> DutyResult | None:
    """Have the bootstrap report it if the cluster has lost all its members."""
    if not known.limits.bootstraps or known.notes.no_cluster or known.observation.missing:
        return None
    return DutyResult(known, [Bootstrap(known.observation.facts.observation)])


def forget_emptied_cluster(known: LoopContext) -> DutyResult | None:
    """Forget a cluster that is scaled to zero, so that the next one is the guarded one."""
    if not known.is_scaled_to_zero:
        return None
    cluster = known.observation.facts.observation
    actions: list[Action] = [
        Append(Journal.EMPTIED, cluster.at),
        Append(Journal.IDENTITY, Identity()),
    ]
    if known.limits.bootstraps and not cluster.nodes:
        actions.append(ForgetBootstrap())
    return DutyResult(
        known.with_notes(replace(known.notes, done=("scaled to zero",))),
        actions,
        then=LoopControl.RETURN,
    )


def obey_older_acceptance(known: LoopContext) -> DutyResult | None:
    """Forget the guarded cluster if another one answers, which an older command has accepted."""
    is_another = why_another(known.observation.facts, known.identity or Identity())
    if not (is_another and known.older_acceptance):
        return None
    return DutyResult(
        known.without(LoopContext.observation), [Append(Journal.IDENTITY, Identity())]
    )


def update_state(known: LoopContext) -> DutyResult | None:
    """Add to the state what the observation shows: the good version, and the watch's findings."""
    observation = known.observation
    if observation.missing:
        return None
    event = AtRest(observation.facts, steady=known.invocation.is_scheduled and _is_steady(known))
    situation = known.limits.situation(observation.services, known.now)
    state = transitions.advance(observation.state, event, situation).state
    known = known.with_input(LoopContext.state, state)
    return DutyResult(known.with_input(LoopContext.observation, replace(observation, state=state)))


def _is_steady(known: LoopContext) -> bool:
    """Whether a held version runs on the same healthy voters as in the last scheduled run."""
    observation = known.observation
    if not (observation.record and observation.record.holds(observation.services)):
        return False  # The result is only used during a hold, so save the read below.
    healthy = observation.healthy_tasks
    last = known.reported_health
    is_whole = len(healthy) >= observation.facts.observation.desired_voters
    return is_whole and last is not None and {*last.healthy} == healthy


def save_state(known: LoopContext) -> DutyResult | None:
    """Save that state. If another actor was faster, the next observation will do."""
    if known.observation.missing:
        return None
    return DutyResult(known, change=Save(known.observation.state, over=known.stored))


def undo_drain(known: LoopContext) -> DutyResult | None:
    """Send ``done`` after a deployment that has ended halfway. It is tried until a node takes it,
    and then never again: the operator may switch the same thing off."""
    record = known.stored.record
    if (
        not record
        or record.is_finished
        or known.notes.is_followed
        or StepKind.DONE not in known.limits.requests
    ):
        return None
    step = done_step(known.observation.facts, "The deployment has ended.")
    ending = f"{record.id} {record.status}"
    if not step or known.done_after == ending:
        return None
    return DutyResult(known, [step_action(step, known), Append(Journal.DONE, ending)])


def start_repair_or_watch(known: LoopContext) -> DutyResult | None:
    """Start the repair loop if it has work, or else the watch after a deployment.

    The names of both follow from the last execution. If they start at once, the watch must not
    hide the repair, so it starts only while nothing runs.
    """
    if not (known.notes.no_cluster or known.stored.has_open_deployment) and needs_repair(known):
        last = known.last_repair
        if last.running and not is_watch(last.name):
            return None
        why = known.poll.waits_for
        return DutyResult(known, [StartExecution(Machine.REPAIR, last.name, REPAIR, why=why)])
    if (
        not is_watched(known.observation)
        or known.last_repair.running
        or known.running_repair.running
    ):
        return None
    why = "Monitoring the nodes for failures, because a deployment just finished."
    return DutyResult(
        known, [StartExecution(Machine.REPAIR, known.last_repair.name, WATCH, why=why)]
    )


def is_watch(execution: str) -> bool:
    """Whether the execution with this name is a watch, and no repair."""
    return execution.startswith(f"{WATCH}-")


def needs_repair(known: LoopContext) -> bool:
    """Whether the repair loop has work. An outage has no step, but is reported if it lasts."""
    if known.is_scaled_to_zero:
        return False
    observation = known.observation
    wants_tasks = any(service.desired for service in observation.tasks)
    is_down = bool(find_static_outage(observation, known.limits)) or has_no_ready_node(
        observation.facts
    )
    return known.decision.move.pending or may_leave_dead_voters(known) or (wants_tasks and is_down)


def may_leave_dead_voters(known: LoopContext) -> bool:
    """Whether a held version votes by itself. Each of its crashes then leaves a dead voter, which
    cannot wait for an event."""
    return known.limits.votes_by_itself and known.decision.poll.rule is Rule.HELD


def is_watched(observation: Observation) -> bool:
    """Whether the voters must be observed because a deployment has just ended."""
    state = observation.state
    if observation.missing or state.has_open_deployment:
        return False
    return bool(state.watch and state.watch.is_on(observation.at))


def replace_due_nodes(known: LoopContext) -> DutyResult | None:
    """Start the deployment that replaces nodes which AWS is going to stop, or say why it waits."""
    observation = known.observation
    if (
        not known.invocation.maintains
        or known.notes.no_cluster
        or observation.missing
        or observation.unlock
    ):
        return None
    plan, last = known.maintenance
    if not plan.nodes:
        return None
    actions: list[Action] = []
    if plan.rule is None:
        about = plan.description(names_of(labels_of(observation, {})))
        request = {**about, **_restart_request(plan, known)}
        actions.append(
            StartExecution(Machine.DEPLOY, last.name, DUE, request, why=about["description"])
        )
    elif (
        plan.rule is Rule.QUORUM_NEEDS_IT
        and plan.is_urgent
        and (restart := _restart_hung_node(known, last))
    ):
        actions.append(restart)
    elif cause := plan.cause_to_report():
        actions.append(NodesDue(f"{due_text(plan.nodes)} {plan.why}", once=cause))
    return DutyResult(known, [*actions, Append(Journal.DUE, plan)])


def _restart_hung_node(known: LoopContext, last: LastExecution) -> StartExecution | None:
    """Return the restart of the one node that hangs. No due node can go before it is back, and at
    their deadline AWS would stop them together. If only a reply was lost, the rules of that
    deployment still take one node at a time."""
    observation = known.observation
    nodes = find_hung_nodes(observation, known.limits)
    if len(nodes) != 1:
        return None
    task = str(nodes[0].task)
    service = next(service.name for service in observation.tasks if task in service.tasks)
    why = (
        f"An unresponsive node in {service} is blocking the replacement of nodes that AWS plans "
        "to stop for maintenance."
    )
    request = {
        "description": why,
        "initiator": "AWS",
        RESTART: service,
        DUE: {task: ReplacementReason.UNHEALTHY},
    }
    return StartExecution(Machine.DEPLOY, last.name, DUE, request, why=why)


def _restart_request(plan: DuePlan, known: LoopContext) -> dict[str, object]:
    """Return the request that replaces the first due node, and the others of its service. If AWS
    would come during the bake there is none, unless new tasks are known to be failing."""
    request: dict[str, object] = {
        RESTART: plan.first[0].service,
        DUE: {node.task: node.due for node in plan.first},
    }
    has_time = plan.has_time(known.limits.bake_seconds, _TASK_SECONDS)
    if not (has_time or known.observation.state.has_failed_late):
        request[SKIP_BAKE] = True
    return request


def store_log_position(known: LoopContext) -> DutyResult | None:
    """Store the identity of a healthy cluster, with how far its log is."""
    identity = identity_of(known.observation.facts)
    return DutyResult(known, [Append(Journal.IDENTITY, identity)]) if identity else None


def finish_replacement(known: LoopContext) -> DutyResult | None:
    """End what a ``replace`` has left, once its node has gone or it has taken too long."""
    cluster = known.observation.facts.observation
    if cluster.replacement is None:
        return None
    progress = progress_of(cluster.replacement, cluster, known.policy)
    if progress is ReplacementProgress.MOVING:
        return None
    why = "The node has left the cluster."
    if progress is ReplacementProgress.LATE:
        why = notice.replacement_given_up(cluster)
        known = known.with_news(why)
    return DutyResult(known, [FinishReplacement(cluster, node=cluster.replacement.task, why=why)])
