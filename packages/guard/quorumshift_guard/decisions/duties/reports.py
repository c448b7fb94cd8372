"""The messages about the cluster: unlocks, late failures, outages, gaps and its health.

A *gap* is a reason why the quorum isn't protected. A *late failure* happens during the *watch*, the
30 minutes after a deployment. Ongoing problems are repeated on the schedule in ``reminders``. A
message is only recorded in its journal after it has been sent, so a failed one is retried.

During a deployment, the guard delays the ``unhealthy`` alert if the only unhealthy node is one of
the deployment's new tasks, because it will roll that task back or hold the deployment. The alert is
sent at the next scheduled check if the deployment is held, another node fails, the server raises an
alarm, or the new task is still unhealthy 30 minutes after it was created. That limit is twice
``deployment.node_minutes``, which defaults to 15.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain import reminders
from quorumshift.domain.cluster.health import describe_server_alarms
from quorumshift.domain.cluster.state import (
    SAME_PROBLEM_SECONDS,
    find_lost_quorum,
    fingerprint,
    lacks_quorum,
)
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.messages.failure import LOOK_OUTSIDE
from quorumshift.domain.reconciler.gaps import (
    MEMBERSHIP_UNKNOWN,
    QUORUM_LOST,
    ProtectionGap,
    find_first_lock_expiry,
)
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions import single_messages
from quorumshift_guard.decisions.absences import list_crashing_services
from quorumshift_guard.decisions.advice import advise_operator, next_step
from quorumshift_guard.decisions.availability import find_static_outage
from quorumshift_guard.decisions.gaps import find_guard_gaps, find_hold_gaps
from quorumshift_guard.decisions.problem_nodes import list_unreachable_despite_quorum
from quorumshift_guard.decisions.unblocking import RESTART_SECONDS, stays_unready
from quorumshift_guard.model.actions import Action, Append, Rewrite
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import (
    FailedLate,
    HealthChanged,
    NodesDown,
    NotGuarded,
    QuorumLost,
    UnlockChanged,
)
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.model.state import GuardState

_MAX_CONFIRMATION_SECONDS = 30
"""Caps the pause between two observations. The policy's time may exceed the Lambda timeout."""


def plan_unlock_messages(state: GuardState, now: float) -> list[Action]:
    """Return the message that the operator has unlocked nodes, or that the unlock has ended. The
    ``once`` keys keep each from being sent twice."""
    if not (unlock := state.unlock):
        return []
    if unlock.is_active(now):
        return [
            UnlockChanged(unlock, is_on=True, once=f"unlocked-{unlock.until:.0f}-{unlock.nodes}")
        ]
    return [UnlockChanged(unlock, is_on=False, once=f"relocked-{unlock.since:.0f}")]


def report_unlock(context: LoopContext) -> DutyResult:
    """Report that the operator has unlocked nodes, or that the unlock has ended."""
    return DutyResult(context, plan_unlock_messages(context.observation.state, context.now))


def report_late_failure(context: LoopContext) -> DutyResult | None:
    """Report a voter that has failed during the watch, unless that failure is already stored."""
    observation = context.observation
    watch = observation.state.watch
    if not (watch and watch.failure) or context.stored.has_failed_late:
        return None
    text = f"{watch.failure.rstrip('. ')}. {observation.health}"
    advice = next_step(observation, context.settings) or LOOK_OUTSIDE
    return DutyResult(
        context, [FailedLate(watch, text, advice, once=f"failed-late-{watch.deployment}")]
    )


def plan_outage_alerts(context: LoopContext) -> list[Action]:
    """Return the actions that report an outage of static nodes, if this set of nodes is new or due
    for a reminder. If there's no outage, clear the record of sent alerts."""
    observation = context.observation
    sent_alerts = context.reported_outages
    if not (outage := find_static_outage(observation, context.settings)):
        return [Rewrite(Journal.OUTAGES, ())] if sent_alerts else []
    # ``mute`` nodes are unhealthy or unreachable, and ``gone`` nodes have no task.
    cause = " ".join(sorted((*outage.mute, *outage.gone)))
    if not reminders.list_due_causes(sent_alerts, [cause], context.now):
        return []
    advice = advise_operator(observation, context.settings)
    return [
        NodesDown(f"{outage.text(observation.services)} Next: {advice}.", outage.leaderless),
        Rewrite(
            Journal.OUTAGES, reminders.record_sent(sent_alerts, [cause], context.now), may_fail=True
        ),
    ]


def report_no_ready_node(context: LoopContext) -> DutyResult | None:
    """Report a declared cluster that has had no ready node for longer than a restart takes."""
    poll = context.poll
    key = f"none ready {poll.history.none_ready_since}"
    if not stays_unready(poll.history, poll.at):
        return None
    advice = next_step(context.observation, context.settings) or poll.unblock
    text = f"No node has been ready for {RESTART_SECONDS / 60:.0f} minutes. Next: {advice}."
    return single_messages.send_once(context, key, NodesDown(text, leaderless=False))


def plan_lost_quorum_alert(context: LoopContext) -> list[Action]:
    """Return the daily message about managed members that have lost their quorum."""
    cluster = context.observation.analysis.observation
    if not (context.settings.managed and (lost := find_lost_quorum(cluster))):
        return []
    return [QuorumLost(lost, once=f"lost-quorum-{fingerprint(cluster, SAME_PROBLEM_SECONDS)}")]


def is_scaling_up_from_zero(context: LoopContext) -> bool:
    """Whether the nodes may still be starting after the cluster was scaled to zero. The allowance
    includes one reconciler interval, because the cluster may have last been seen empty that long
    before it was scaled up."""
    # Scaling to zero clears the stored members, and only a healthy cluster stores them again.
    if not context.settings.may_scale_to_zero or (context.identity and context.identity.members):
        return False
    seconds_since_empty = context.observation.at - (context.emptied_at or 0.0)
    return seconds_since_empty < RECONCILER_INTERVAL_SECONDS + context.settings.node_seconds


# On the schedule


def confirm_problems(context: LoopContext) -> DutyResult:
    """If there's a gap or an outage, pause and discard the observation so that it's read again. An
    ordinary election can look like either problem.

    Raises ``MissingResource`` while a new stack has yet to create its service.
    """
    if is_scaling_up_from_zero(context):
        return DutyResult(context, then=LoopControl.RETURN)
    observation = context.observation
    if not (observation.services or context.identity):
        raise MissingResource("the service does not exist yet")
    context = context.with_notes(replace(context.notes, first_observation=observation))
    if not (
        any(find_guard_gaps(observation, context.settings))
        or find_static_outage(observation, context.settings)
    ):
        return DutyResult(context)
    seconds = min(context.policy.stabilisation_seconds, _MAX_CONFIRMATION_SECONDS)
    return DutyResult(
        context.without_inputs(LoopContext.stored, LoopContext.state, LoopContext.observation),
        sleep=seconds,
    )


def report_gaps(context: LoopContext) -> DutyResult:
    """Report any outage or gap that both observations show, as well as a hold or a failed
    action."""
    observation = context.observation
    first_observation = context.notes.first_observation or observation
    first_codes = {gap.code for gap in find_guard_gaps(first_observation, context.settings)}
    gaps = [
        gap for gap in find_guard_gaps(observation, context.settings) if gap.code in first_codes
    ]
    gaps += find_hold_gaps(observation, context.settings)
    if context.notes.failed:
        cause = f"A guard action failed: {context.notes.failed[0].rstrip('. ')}"
        expiry = find_first_lock_expiry(observation.analysis.observation)
        gaps.append(ProtectionGap("lock-failed", cause, "run `quorumshift doctor`", expiry))
    actions, covered_codes = _plan_quorum_alerts(context, first_observation, gaps)
    actions += _plan_gap_alerts(
        context, {gap.code: gap for gap in gaps if gap.code not in covered_codes}
    )
    return DutyResult(context.with_notes(replace(context.notes, gaps=tuple(gaps))), actions)


def _plan_quorum_alerts(
    context: LoopContext, first_observation: Observation, gaps: Sequence[ProtectionGap]
) -> tuple[list[Action], set[str]]:
    """Return the alerts for an outage or a lost quorum, and the codes of the gaps that need no
    separate alert because those alerts or the bootstrap's own message cover them."""
    quorum_codes = {QUORUM_LOST, MEMBERSHIP_UNKNOWN}
    if context.notes.no_cluster_reason:
        return [], quorum_codes
    if context.settings.managed:
        is_lost = any(gap.code == QUORUM_LOST for gap in gaps)
        return plan_lost_quorum_alert(context) if is_lost else [], {QUORUM_LOST}
    if not find_static_outage(context.observation, context.settings):
        return plan_outage_alerts(context), set()  # clears any earlier outage from the journal
    if not find_static_outage(first_observation, context.settings):
        return [], set()  # only the second observation shows the outage
    return plan_outage_alerts(context), quorum_codes


def _plan_gap_alerts(context: LoopContext, gaps: Mapping[str, ProtectionGap]) -> list[Action]:
    """Return the actions that delete resolved gaps from the journal, and send an alert for gaps
    that are new or due for a reminder."""
    sent_alerts = reminders.drop_resolved(context.reported_gaps, gaps)
    actions: list[Action] = []
    if sent_alerts != context.reported_gaps:
        actions.append(Rewrite(Journal.GAPS, sent_alerts))
    if due_codes := reminders.list_due_causes(sent_alerts, gaps, context.now):
        actions.append(NotGuarded(tuple(gaps[code] for code in due_codes)))
        actions.append(
            Rewrite(
                Journal.GAPS,
                reminders.record_sent(sent_alerts, due_codes, context.now),
                may_fail=True,
            )
        )
    return actions


def report_health(context: LoopContext) -> DutyResult | None:
    """Report each change in the number of healthy voters, and send reminders until all are healthy.

    Outside a hold, a node may just be restarting, so two consecutive runs must agree. A node that
    keeps crashing counts as unhealthy even while it's up. The message only pages someone if no more
    nodes can fail, or the server has raised an alarm.
    """
    observation = context.observation
    cluster = observation.analysis.observation
    can_report = observation.analysis.is_plannable or list_unreachable_despite_quorum(
        observation, context.settings
    )
    if not can_report or cluster.unsupported or find_static_outage(observation, context.settings):
        return None  # the gap and outage alerts cover these cases
    previous = context.reported_health or ReportedHealth()
    healthy = tuple(sorted(observation.healthy_tasks))
    expected_count = max(len(cluster.voters), cluster.desired_voters)
    crashing_services = list_crashing_services(observation)
    steady_count = min(len(healthy), expected_count - len(crashing_services))
    is_well = steady_count >= expected_count and not describe_server_alarms(cluster)
    count_to_report = None if is_well else steady_count
    is_confirmed = (
        is_well or healthy == previous.healthy or observation.held_record or crashing_services
    )
    needs_reminder = not is_well and observation.at - previous.reported_at >= reminders.interval(
        previous.times
    )
    is_first_failure = (
        previous.reported_count is None
        and steady_count == expected_count - 1
        and not describe_server_alarms(cluster)
    )
    is_deferred = is_first_failure and _deployment_handles_failure(context, set(healthy))
    if is_deferred or not (
        is_confirmed and (count_to_report != previous.reported_count or needs_reminder)
    ):
        if healthy == previous.healthy:
            return DutyResult(context, [])
        return DutyResult(context, [Append(Journal.HEALTH, replace(previous, healthy=healthy))])
    text = " ".join((observation.health, *describe_server_alarms(cluster)))
    if crashing_services:
        text = f"Tasks keep failing in {and_list(crashing_services)}. {text}"
    reported = ReportedHealth(
        healthy=healthy,
        reported_count=count_to_report,
        reported_at=observation.at,
        times=previous.times + 1 if count_to_report == previous.reported_count else 1,
    )
    # The difference counts the crashing nodes that happen to be up.
    can_wait = (observation.tolerance or 0) > (
        len(healthy) - steady_count
    ) and not describe_server_alarms(cluster)
    message = HealthChanged(
        text, advise_operator(observation, context.settings), is_well, can_wait=can_wait
    )
    return DutyResult(context, [message, Append(Journal.HEALTH, reported)])


def _deployment_handles_failure(context: LoopContext, healthy: set[str]) -> bool:
    """Whether the one unhealthy node is a new task that a running execution is dealing with.

    The execution waits up to ``node_seconds`` for the task, and as long again for its rollback. It
    reports both itself. After that time, or once the deployment is held, someone must be paged.
    """
    observation = context.observation
    record = observation.record
    if not (record and record.is_open and context.notes.is_followed) or observation.unlock:
        return False
    # The unhealthy node is in the service that is short of healthy tasks.
    service = min(observation.services, key=lambda service: _count_spare_tasks(service, healthy))
    unhealthy = [task for task in service.tasks if task.arn not in healthy]
    if any(task.wanted and task.created < record.new_tasks_since for task in unhealthy):
        return False  # an old task has failed, and a rollback won't fix that
    new_tasks = record.find_suspect_tasks(service)
    ages = [observation.at - task.created for task in unhealthy if task.arn in new_tasks]
    return max(ages, default=math.inf) < 2 * context.settings.node_seconds


def _count_spare_tasks(service: ServiceState, healthy: set[str]) -> int:
    """Return the number of healthy tasks minus the desired count."""
    return sum(task.arn in healthy for task in service.tasks) - service.desired


def measure_tolerance(context: LoopContext) -> DutyResult:
    """Note how many more nodes may fail, for the tolerance metric. It's -1 without a quorum."""
    observation = context.observation
    tolerance = -1 if lacks_quorum(observation.analysis.observation) else observation.tolerance
    return DutyResult(context.with_notes(replace(context.notes, tolerance=tolerance)))
