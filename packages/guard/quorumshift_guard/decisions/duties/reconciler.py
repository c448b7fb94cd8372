"""The duties of the reconciler, which runs on each event and on the schedule.

``notes.no_cluster_reason`` is set if the bootstrap found no cluster. ``notes.done`` lists what the
run reports as its result. The stored *identity* is the cluster's ID, members and log position.

Several reconcilers may run at once, so they only take steps that are safe alongside any other
actor. For other work they start an execution, which only one caller can do: a deployment, the
*repair loop* (which makes the membership match the tasks), or the *watch* (which monitors the
voters after a deployment). A node is *due* if AWS plans to stop it for maintenance.
"""

from dataclasses import replace

from quorumshift.domain.cluster.replacement import ReplacementProgress, assess_replacement
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DUE, DuePlan, describe_due_voters
from quorumshift.domain.messages import notice
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.names import WATCH
from quorumshift_guard.decisions.availability import find_static_outage
from quorumshift_guard.decisions.change import transitions
from quorumshift_guard.decisions.drains import build_done_step
from quorumshift_guard.decisions.duties.reports import plan_unlock_messages
from quorumshift_guard.decisions.duties.steps import build_step_action
from quorumshift_guard.decisions.identity import identity_of
from quorumshift_guard.decisions.labels import build_labels, names_of
from quorumshift_guard.decisions.outage import has_no_ready_node
from quorumshift_guard.decisions.problem_nodes import find_hung_nodes
from quorumshift_guard.decisions.requests import RESTART, SKIP_BAKE
from quorumshift_guard.model.actions import (
    Action,
    Append,
    Bootstrap,
    ClaimTurn,
    FinishReplacement,
    ForgetBootstrap,
    Machine,
    StartExecution,
)
from quorumshift_guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift_guard.model.events import AtRest
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import NodesDue
from quorumshift_guard.model.observation import Observation

REPAIR = "repair"
"""The name prefix of repair loop executions. A running watch doesn't keep one from starting."""

_TASK_REPLACEMENT_SECONDS = 180.0
"""How long Fargate may need to replace a task."""
_MAX_SERVICES_WITHOUT_SHARING = 5
_WAIT_SECONDS_PER_SERVICE = 0.3
"""An observation lists each service twice, and an account may list 20 times a second."""
_MAX_CLOCK_SKEW_SECONDS = 0.2


def remove_dead_voters(context: LoopContext) -> DutyResult | None:
    """Remove dead members immediately if the server promotes new nodes itself. Each crash of a bad
    version then leaves another dead voter, so this can't wait for DynamoDB or the next poll."""
    if not context.settings.promotes_automatically:
        return None
    return DutyResult(context, steps_without_table=(StepKind.REMOVE,))


def defer_to_execution(context: LoopContext) -> DutyResult:
    """Forbid all steps while an execution is following the deployment. A run that an event
    triggered then only reports any unlock and ends, while a scheduled run continues with its
    checks."""
    if not (context.stored.has_open_deployment and context.running_deploy.running):
        # An execution may start during the steps, so later duties must check again.
        return DutyResult(context.without_inputs(LoopContext.running_deploy))
    notes = replace(context.notes, is_followed=True, allowed_steps=())
    actions = plan_unlock_messages(context.stored, context.now)
    if context.invocation.is_scheduled:
        return DutyResult(context.with_notes(notes), actions)
    return DutyResult(
        context.with_notes(replace(notes, done=("followed",))), actions, then=LoopControl.RETURN
    )


def share_observation(context: LoopContext) -> DutyResult | None:
    """Let a single reconciler observe the cluster for a whole burst of events.

    Each service sends its own events, and in a large cluster one observation per event would exceed
    ECS's quotas. The reconciler that claims the turn waits briefly for the burst to end, and the
    others return. A run that checks for maintenance never yields, because the one with the turn may
    not check.
    """
    if (
        context.invocation.checks_maintenance
        or context.settings.service_count <= _MAX_SERVICES_WITHOUT_SHARING
    ):
        return None
    seconds = context.settings.service_count * _WAIT_SECONDS_PER_SERVICE
    if context.notes.has_turn is None:
        claim = ClaimTurn(
            at=context.now + seconds, after=context.now + _MAX_CLOCK_SKEW_SECONDS, may_fail=True
        )
        return DutyResult(context, [claim], then=LoopControl.SAME_DUTY)
    if not context.notes.has_turn:
        return DutyResult(context, then=LoopControl.RETURN)
    if context.notes.has_waited:
        return None
    return DutyResult(
        context.with_notes(replace(context.notes, has_waited=True)),
        sleep=seconds,
        then=LoopControl.NEXT_ROUND,
    )


def bootstrap(context: LoopContext) -> DutyResult | None:
    """Start a cluster that has never run, if the guard is configured to bootstrap it."""
    return DutyResult(context, [Bootstrap()]) if context.settings.bootstraps else None


def report_lost_members(context: LoopContext) -> DutyResult | None:
    """Pass the observation to the bootstrapper, which alerts if the cluster has lost all
    members."""
    if (
        not context.settings.bootstraps
        or context.notes.no_cluster_reason
        or context.observation.missing_services
    ):
        return None
    return DutyResult(context, [Bootstrap(context.observation.analysis.observation)])


def forget_emptied_cluster(context: LoopContext) -> DutyResult | None:
    """If the cluster is scaled to zero, clear its identity so that the next cluster is accepted,
    and end the run. Once its last node has gone, also allow a new bootstrap."""
    if not context.is_scaled_to_zero:
        return None
    cluster = context.observation.analysis.observation
    actions: list[Action] = [
        Append(Journal.EMPTIED, cluster.at),
        Append(Journal.IDENTITY, Identity()),
    ]
    if context.settings.bootstraps and not cluster.nodes:
        actions.append(ForgetBootstrap())
    return DutyResult(
        context.with_notes(replace(context.notes, done=("scaled to zero",))),
        actions,
        then=LoopControl.RETURN,
    )


def update_state(context: LoopContext) -> DutyResult | None:
    """Update the good version and the watch from the observation. ``save_state`` stores the
    result."""
    observation = context.observation
    if observation.missing_services:
        return None
    event = AtRest(
        observation.analysis, steady=context.invocation.is_scheduled and _is_steady(context)
    )
    transition_context = context.settings.build_transition_context(
        observation.services, context.now
    )
    state = transitions.apply_event(observation.state, event, transition_context).state
    context = context.with_input(LoopContext.state, state)
    return DutyResult(
        context.with_input(LoopContext.observation, replace(observation, state=state))
    )


def _is_steady(context: LoopContext) -> bool:
    """Whether a held version runs on the same healthy voters as in the last scheduled run."""
    observation = context.observation
    if not (observation.record and observation.record.is_still_held(observation.services)):
        return False  # The result is only used during a hold, so save the read below.
    healthy = observation.healthy_tasks
    previous = context.reported_health
    all_healthy = len(healthy) >= observation.analysis.observation.desired_voters
    return all_healthy and previous is not None and {*previous.healthy} == healthy


def save_state(context: LoopContext) -> DutyResult | None:
    """Save the result of ``update_state``. If another actor saved first, the next run catches
    up."""
    if context.observation.missing_services:
        return None
    return DutyResult(context, change=Save(context.observation.state, over=context.stored))


def undo_drain(context: LoopContext) -> DutyResult | None:
    """Send the server's ``done`` request, which undoes a drain, after a deployment has ended
    partway.

    The request is retried until a node accepts it, and is then never repeated, because it could
    undo a setting that the operator has since changed on purpose.
    """
    record = context.stored.record
    if (
        not record
        or record.is_finished
        or context.notes.is_followed
        or StepKind.DONE not in context.settings.requests
    ):
        return None
    step = build_done_step(context.observation.analysis, "The deployment has ended.")
    # ``done_after`` is the last ending for which the request was sent.
    ending = f"{record.id} {record.status}"
    if not step or context.done_after == ending:
        return None
    return DutyResult(context, [build_step_action(step, context), Append(Journal.DONE, ending)])


def start_repair_or_watch(context: LoopContext) -> DutyResult | None:
    """Start the repair loop if it has work, or else the watch after a deployment.

    Both executions are named after the previous one. A watch that started alongside a repair could
    hide it as the latest execution, so a watch only starts while nothing is running.
    """
    may_repair = not (context.notes.no_cluster_reason or context.stored.has_open_deployment)
    if may_repair and needs_repair(context):
        last_execution = context.last_repair
        if last_execution.running and not is_watch(last_execution.name):
            return None
        why = context.poll.waits_for
        return DutyResult(
            context, [StartExecution(Machine.REPAIR, last_execution.name, REPAIR, why=why)]
        )
    if (
        not is_watched(context.observation)
        or context.last_repair.running
        or context.running_repair.running
    ):
        return None
    why = "Monitoring the nodes for failures, because a deployment just finished."
    return DutyResult(
        context, [StartExecution(Machine.REPAIR, context.last_repair.name, WATCH, why=why)]
    )


def is_watch(execution: str) -> bool:
    """Whether the execution with this name is a watch rather than a repair."""
    return execution.startswith(f"{WATCH}-")


def needs_repair(context: LoopContext) -> bool:
    """Whether the repair loop has work: a step may follow, dead voters may appear, or the cluster
    is down. The loop can't fix an outage, but reports one that lasts."""
    if context.is_scaled_to_zero:
        return False
    observation = context.observation
    wants_tasks = any(service.desired for service in observation.tasks)
    outage = find_static_outage(observation, context.settings)
    is_down = bool(outage) or has_no_ready_node(observation.analysis)
    return (
        context.decision.move.pending or may_leave_dead_voters(context) or (wants_tasks and is_down)
    )


def may_leave_dead_voters(context: LoopContext) -> bool:
    """Whether a deployment is held on a server that promotes new nodes itself. Each crash of the
    held version then leaves a dead voter, whose removal can't wait for an event."""
    return context.settings.promotes_automatically and context.decision.poll.rule is Rule.HELD


def is_watched(observation: Observation) -> bool:
    """Whether the voters must be observed because a deployment has just ended."""
    state = observation.state
    if observation.missing_services or state.has_open_deployment:
        return False
    return bool(state.watch and state.watch.is_active(observation.at))


def replace_due_nodes(context: LoopContext) -> DutyResult | None:
    """Start a deployment to replace the nodes that AWS is going to stop, or report the rule that
    blocks it. If a hung node blocks an urgent replacement, restart that node first."""
    observation = context.observation
    if (
        not context.invocation.checks_maintenance
        or context.notes.no_cluster_reason
        or observation.missing_services
        or observation.unlock
    ):
        return None
    plan, last_execution = context.maintenance
    if not plan.nodes:
        return None
    actions: list[Action] = []
    # ``plan.rule`` is the rule that blocks the replacement, if any.
    if plan.rule is None:
        request_metadata = plan.build_request_fields(names_of(build_labels(observation, {})))
        request = {**request_metadata, **_build_restart_request(plan, context)}
        actions.append(
            StartExecution(
                Machine.DEPLOY,
                last_execution.name,
                DUE,
                request,
                why=request_metadata["description"],
            )
        )
    elif (
        plan.rule is Rule.QUORUM_NEEDS_IT
        and plan.is_urgent
        and (restart := _plan_hung_node_restart(context, last_execution))
    ):
        actions.append(restart)
    elif cause := plan.build_alert_key():
        actions.append(NodesDue(f"{describe_due_voters(plan.nodes)} {plan.why}", once=cause))
    return DutyResult(context, [*actions, Append(Journal.DUE, plan)])


def _plan_hung_node_restart(
    context: LoopContext, last_execution: LastExecution
) -> StartExecution | None:
    """Return the action that restarts a hung node, if there is exactly one.

    No due node can be replaced until it recovers, and at their deadline AWS would stop them all
    together. If the node only missed a reply, the restart still replaces one node at a time.
    """
    observation = context.observation
    nodes = find_hung_nodes(observation, context.settings)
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
    return StartExecution(Machine.DEPLOY, last_execution.name, DUE, request, why=why)


def _build_restart_request(plan: DuePlan, context: LoopContext) -> dict[str, object]:
    """Build the request that restarts the first due node's service. It skips the bake if AWS would
    stop nodes before the bake ended, unless new tasks are known to be failing."""
    request: dict[str, object] = {
        RESTART: plan.next_nodes[0].service,
        DUE: {node.task: node.due for node in plan.next_nodes},
    }
    has_time = plan.has_time(context.settings.bake_seconds, _TASK_REPLACEMENT_SECONDS)
    if not (has_time or context.observation.state.has_failed_late):
        request[SKIP_BAKE] = True
    return request


def store_log_position(context: LoopContext) -> DutyResult | None:
    """Store a healthy cluster's identity, which includes its current log position."""
    identity = identity_of(context.observation.analysis)
    return DutyResult(context, [Append(Journal.IDENTITY, identity)]) if identity else None


def finish_replacement(context: LoopContext) -> DutyResult | None:
    """Clean up after ``quorumshift replace``, once its node has left or it has timed out."""
    cluster = context.observation.analysis.observation
    if cluster.replacement is None:
        return None
    progress = assess_replacement(cluster.replacement, cluster, context.policy)
    if progress is ReplacementProgress.MOVING:
        return None
    why = "The node has left the cluster."
    if progress is ReplacementProgress.LATE:
        why = notice.describe_replacement_timeout(cluster)
        context = context.with_news(why)
    return DutyResult(context, [FinishReplacement(cluster, node=cluster.replacement.task, why=why)])
