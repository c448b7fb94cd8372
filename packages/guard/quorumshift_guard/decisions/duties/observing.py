"""The duties in observe-only mode, which only send messages and write to the guard's own table.

When an event or a scheduled run finds a change, it starts an execution of the repair loop's state
machine. Only that execution counts and reports, so no two functions write at once. Its stored state
is ``context.sightings``, whose ``tally`` has the statistics of any deployment in progress.
``context.troubles`` lists the open alerts.

In observe-only mode, the guard polls a three-node cluster about once a second during a deployment,
and every ten minutes otherwise. Fast polling starts with the first ECS event, and the guard
reconstructs anything earlier from ECS's timestamps.

In this mode, the guard sends a report after each deployment, and also notifies you about:

- A quorum that has been lost for 45 seconds. An ordinary election doesn't count.
- A node that has been unhealthy for five minutes. During a deployment, the guard waits for
  ``deployment.node_minutes`` instead, unless one of that node's new tasks has failed.
- Upcoming AWS retirements.
"""

from collections.abc import Collection
from dataclasses import replace

from quorumshift.domain import reminders
from quorumshift.domain.cluster.health import describe_server_alarms
from quorumshift.domain.identity import Identity
from quorumshift.domain.maintenance.plan import describe_due_voters
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import observe_only_summary
from quorumshift_guard.decisions.duties.backups import is_snapshot_missing
from quorumshift_guard.model import alerts
from quorumshift_guard.model.actions import Action, Append, Machine, StartExecution
from quorumshift_guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import (
    DeploymentSeen,
    HealthChanged,
    NodesDown,
    NodesDue,
    ResolveAlert,
)
from quorumshift_guard.model.observe_only_state import Condition, ObserveOnlyState
from quorumshift_guard.model.services import list_primary_ids
from quorumshift_guard.model.state import GuardState

_POLL_SECONDS_PER_SERVICE = 0.4
"""The polling interval during a deployment. It uses a quarter of the account's listing quota."""
_UNHEALTHY_POLL_SECONDS = 15
_MAX_POLLS = 1500
"""Keeps an execution within its history limit. Its end is an event, which starts the next one."""


def _get_previous_state(context: LoopContext) -> ObserveOnlyState:
    """Return the state to compare the next observation with.

    A stored good version means that the guard has protected the cluster since it last observed, so
    that version's deployments are the baseline. With nothing stored, the current deployments are.
    """
    state = context.sightings or ObserveOnlyState(condition=Condition.WELL, reported=Condition.WELL)
    good_ids = tuple(version.deployment for version in context.stored.good.values())
    if good_ids and all(good_ids):
        return replace(state, deployments=good_ids, outdated=0, tally=None)
    return context.sightings or replace(
        state, deployments=list_primary_ids(context.observation.services)
    )


def _send_and_store(context: LoopContext, state: ObserveOnlyState, *messages: Action) -> DutyResult:
    """Send the messages and then store the state, in that order so that a failed message is
    retried."""
    actions = [*messages, Append(Journal.SIGHTINGS, state)]
    return DutyResult(context.with_input(LoopContext.sightings, state), actions)


def forget_identity(context: LoopContext) -> DutyResult | None:
    """Clear the stored cluster identity, because the team may rebuild an unguarded cluster without
    telling quorumshift."""
    if not (context.identity and context.identity.members):
        return None
    return DutyResult(context, [Append(Journal.IDENTITY, Identity())])


def start_observing(context: LoopContext) -> DutyResult | None:
    """Start the fast-polling execution if a deployment is in progress or a health message may be
    due. The very first run stores a baseline before it checks."""
    if context.last_repair.running:
        return None
    state = _get_previous_state(context)
    if context.sightings is None:
        return replace(_send_and_store(context, state), then=LoopControl.SAME_DUTY)
    condition = observe_only_summary.build_sample(context.observation, context.settings).condition
    if observe_only_summary.update_tally(state, context.observation, context.settings):
        why = "An ECS deployment is in progress."
    elif _needs_message(state, condition, context.now):
        why = "Checking whether to send a cluster health notification."
    else:
        return None
    return DutyResult(
        context, [StartExecution(Machine.REPAIR, context.last_repair.name, "observe", why=why)]
    )


def _needs_message(state: ObserveOnlyState, condition: Condition, now: float) -> bool:
    """Whether the condition differs from the one last reported, or a reminder is due."""
    is_due = now - state.reported_at >= reminders.interval(state.times)
    return condition is not state.reported or (is_due and condition is not Condition.WELL)


def report_due_nodes(context: LoopContext) -> DutyResult | None:
    """Report the nodes that AWS is going to stop."""
    if not context.invocation.checks_maintenance or context.observation.missing_services:
        return None
    plan, _ = context.maintenance
    if not plan.nodes:
        return None
    why = (
        "The guard is in observe-only mode, so restart these nodes yourself, one at a time, "
        "before AWS stops them."
    )
    plan = replace(plan, rule=Rule.DISABLED, why=why)
    message = NodesDue(f"{describe_due_voters(plan.nodes)} {why}", once=plan.build_alert_key())
    return DutyResult(context, [message, Append(Journal.DUE, plan)])


def record_observation(context: LoopContext) -> DutyResult:
    """Add the current observation to the stored observe-only state.

    An unguarded deployment makes any stored good version obsolete. The guard's state is then reset,
    so that it can't roll back to that version once protection is turned on again.
    """
    if context.stored.has_open_deployment and context.running_deploy.running:
        # The stack is switching modes, and a guarding execution is following the deployment.
        return DutyResult(context, then=LoopControl.RETURN)
    observation = context.observation
    state = _get_previous_state(context)
    condition = observe_only_summary.build_sample(observation, context.settings).condition
    state = replace(
        state,
        deployments=list_primary_ids(observation.services),
        outdated=observe_only_summary.count_outdated(observation),
        tally=observe_only_summary.update_tally(state, observation, context.settings),
        condition=condition,
        since=state.since if condition is state.condition else observation.at,
    )
    reset = Save(GuardState(), over=context.stored) if state.tally and context.stored.good else None
    return replace(_send_and_store(context, state), change=reset)


def report_condition(context: LoopContext) -> DutyResult | None:
    """Report a lost quorum, an unhealthy node or a recovery, once it has lasted long enough. A node
    is expected to be down during a deployment, so that's only reported if the deployment is
    failing."""
    state = context.sightings
    if state is None:
        return None
    if context.observation.at - state.since < observe_only_summary.LASTING_SECONDS[state.condition]:
        return None
    is_reminder = state.condition is state.reported
    is_deploying = state.tally and not observe_only_summary.is_failing(state.tally)
    became_unhealthy = (state.reported, state.condition) == (Condition.WELL, Condition.SICK)
    is_expected = is_deploying and became_unhealthy
    if is_expected or not _needs_message(state, state.condition, context.now):
        return None
    times = state.times + 1 if is_reminder else 1
    state = replace(state, reported=state.condition, reported_at=context.now, times=times)
    return _send_and_store(context, state, *_plan_condition_messages(context))


def _plan_condition_messages(context: LoopContext) -> list[Action]:
    """Return the same health messages that the guard would send in normal mode. An unhealthy node
    is also noted in the health journal, so that its recovery is reported even if the mode changes.
    """
    analysis = context.observation.analysis
    sample = observe_only_summary.build_sample(context.observation, context.settings)
    if sample.condition is Condition.WELL:
        return _plan_resolutions(context, (alerts.OUTAGE, alerts.UNHEALTHY))
    text = observe_only_summary.describe_condition(sample, context.observation)
    advice = observe_only_summary.advice_for(sample)
    if sample.condition is Condition.OUTAGE:
        return [NodesDown(f"{text} Next: {advice}.", leaderless=sample.quorum is False)]
    # Don't page anyone while another node may fail and the server has no alarm.
    can_wait = (context.observation.tolerance or 0) > 0 and not describe_server_alarms(
        analysis.observation
    )
    return [
        *_plan_resolutions(context, (alerts.OUTAGE,)),
        HealthChanged(text, advice, is_well=False, can_wait=can_wait),
        Append(
            Journal.HEALTH,
            ReportedHealth(reported_count=len(analysis.health.healthy), reported_at=context.now),
        ),
    ]


def _plan_resolutions(context: LoopContext, kinds: Collection[alerts.AlertKind]) -> list[Action]:
    """Return the actions that resolve any open alerts of these kinds. Resetting the health journal
    keeps the guard from reporting the recovery again if the mode changes."""
    opened_at = {alert.event: alert.since for alert in context.troubles}
    actions: list[Action] = [
        ResolveAlert(kind, opened_at[kind.event]) for kind in kinds if kind.event in opened_at
    ]
    if alerts.UNHEALTHY in kinds:
        actions.append(Append(Journal.HEALTH, ReportedHealth()))
    return actions


def resolve_remaining_alerts(context: LoopContext) -> DutyResult | None:
    """Resolve the open alerts whose causes have gone. Holds and unlocks don't exist in observe-only
    mode, and this observation shows that the guard itself works, so those are always resolved."""
    if not context.troubles:
        return None
    condition = observe_only_summary.build_sample(context.observation, context.settings).condition
    resolved = [alerts.NOT_GUARDED, alerts.HELD, alerts.UNLOCKED]
    if not (condition is Condition.OUTAGE or context.observation.missing_services):
        plan, _ = context.maintenance
        if not plan.nodes:
            resolved.append(alerts.NODES_DUE)
    if not is_snapshot_missing(context):
        resolved.append(alerts.NO_SNAPSHOT)
    # A running execution reports the recovery itself.
    if condition is Condition.WELL and not context.running_repair.running:
        resolved += [alerts.OUTAGE, alerts.UNHEALTHY, alerts.FAILED_LATE]
    return DutyResult(context, _plan_resolutions(context, resolved))


def report_deployment(context: LoopContext) -> DutyResult | None:
    """Report how a deployment affected the cluster, once it's over."""
    state = context.sightings
    if not (state and state.tally and observe_only_summary.is_over(state.tally, context.settings)):
        return None
    text = observe_only_summary.format_deployment_report(
        state.tally, context.observation, context.settings
    )
    lost_quorum = observe_only_summary.has_lost_quorum(state.tally, context.observation)
    message = DeploymentSeen(text, lost_quorum, observe_only_summary.advice_for(state.tally.last))
    return _send_and_store(context, replace(state, tally=None, report=text), message)


def observe_again_or_return(context: LoopContext) -> DutyResult | None:
    """Keep polling during a deployment, and during a health problem until its first reminder.
    Otherwise return ``None``, which ends the execution and leaves the rest to the scheduled runs.
    """
    state = context.sightings
    if state is None or context.invocation.polls >= _MAX_POLLS:
        return None
    if state.tally and context.now < context.invocation.began + context.invocation.seconds:
        pause = max(1.0, context.settings.service_count * _POLL_SECONDS_PER_SERVICE)
        return DutyResult(context, sleep=pause, then=LoopControl.NEXT_ROUND)
    awaits_first_reminder = state.reported is not Condition.WELL and state.times == 1
    needs_message = _needs_message(state, state.condition, context.now)
    if not (state.tally or awaits_first_reminder or needs_message):
        return None
    next_poll = 0 if state.tally else _UNHEALTHY_POLL_SECONDS
    return DutyResult(context.with_notes(replace(context.notes, next_poll_seconds=next_poll)))
