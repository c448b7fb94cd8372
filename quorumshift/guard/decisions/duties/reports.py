"""The messages about the cluster: unlocks, late failures, outages, gaps and its health.

A lasting trouble is repeated as ``reminders`` says. It counts as reported only after the message
has gone, so one that fails is sent again.

During a deployment, the guard delays the ``unhealthy`` alert if the only unhealthy node is one of
the deployment's new tasks, because it will roll that task back or hold the deployment. The alert is
sent at the next scheduled check if the deployment is held, another node fails, the server raises an
alarm, or the new task is still unhealthy 30 minutes after it was created. That limit is twice
``deployment.node_minutes``, which defaults to 15.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import alarms
from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS, find_lost_quorum, fingerprint
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.messages.failure import LOOK_OUTSIDE
from quorumshift.domain.recovery.gaps import (
    MEMBERSHIP_UNKNOWN,
    QUORUM_LOST,
    ProtectionGap,
    first_expiry,
)
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions import reminders
from quorumshift.guard.decisions.absences import crashing
from quorumshift.guard.decisions.advice import next_step, what_to_do
from quorumshift.guard.decisions.availability import find_static_outage
from quorumshift.guard.decisions.gaps import gaps_of, gaps_of_hold
from quorumshift.guard.decisions.outage import lacks_quorum
from quorumshift.guard.decisions.problem_nodes import unreachable_despite_quorum
from quorumshift.guard.decisions.unblocking import RESTART_SECONDS, stays_unready
from quorumshift.guard.model.actions import Action, Append, Rewrite
from quorumshift.guard.model.duty_result import DutyResult, LoopControl
from quorumshift.guard.model.journals import Journal, Reported
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import (
    FailedLate,
    HealthChanged,
    NodesDown,
    NotGuarded,
    QuorumLost,
    UnlockChanged,
)
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.services import ServiceState
from quorumshift.guard.model.state import GuardState

_LONGEST_CONFIRMATION = 30
"""Seconds between two observations. The policy's time may be longer than the function may run."""


def unlock_messages(state: GuardState, now: float) -> list[Action]:
    """Return the message about the operator's unlock, or about its end."""
    if not (unlock := state.unlock):
        return []
    if unlock.is_on(now):
        return [
            UnlockChanged(unlock, is_on=True, once=f"unlocked-{unlock.until:.0f}-{unlock.nodes}")
        ]
    return [UnlockChanged(unlock, is_on=False, once=f"relocked-{unlock.since:.0f}")]


def report_unlock(known: LoopContext) -> DutyResult:
    """Report an unlock, and its end."""
    return DutyResult(known, unlock_messages(known.observation.state, known.now))


def report_late_failure(known: LoopContext) -> DutyResult | None:
    """Report a voter that has failed during the watch."""
    observation = known.observation
    watch = observation.state.watch
    if not (watch and watch.failure) or known.stored.has_failed_late:
        return None
    text = f"{watch.failure.rstrip('. ')}. {observation.health}"
    advice = next_step(observation, known.limits) or LOOK_OUTSIDE
    return DutyResult(
        known, [FailedLate(watch, text, advice, once=f"failed-late-{watch.deployment}")]
    )


def outage_messages(known: LoopContext) -> list[Action]:
    """Return what reports an outage of static nodes, or forgets one that is over."""
    observation = known.observation
    told = known.reported_outages
    if not (outage := find_static_outage(observation, known.limits)):
        return [Rewrite(Journal.OUTAGES, ())] if told else []
    cause = " ".join(sorted((*outage.mute, *outage.gone)))
    if not reminders.due(told, [cause], known.now):
        return []
    advice = what_to_do(observation, known.limits)
    return [
        NodesDown(f"{outage.text(observation.services)} Next: {advice}.", outage.leaderless),
        Rewrite(Journal.OUTAGES, reminders.record_sent(told, [cause], known.now), may_fail=True),
    ]


def report_no_ready_node(known: LoopContext) -> DutyResult | None:
    """Report a declared cluster that has had no ready node for longer than a restart takes."""
    poll = known.poll
    key = f"none ready {poll.memory.none_ready_since}"
    if not stays_unready(poll.memory, poll.at):
        return None
    advice = next_step(known.observation, known.limits) or poll.unblock
    text = f"No node has been ready for {RESTART_SECONDS / 60:.0f} minutes. Next: {advice}."
    return reminders.send_once(known, key, NodesDown(text, leaderless=False))


def lost_quorum_messages(known: LoopContext) -> list[Action]:
    """Return the daily message about managed members that have lost their quorum."""
    cluster = known.observation.facts.observation
    if not (known.limits.managed and (lost := find_lost_quorum(cluster))):
        return []
    return [QuorumLost(lost, once=f"lost-quorum-{fingerprint(cluster, SAME_PROBLEM_SECONDS)}")]


def is_coming_back(known: LoopContext) -> bool:
    """Whether the nodes may still be starting after the cluster was scaled to zero. The last run
    may have come ten minutes before the desired count was raised."""
    if not known.limits.may_scale_to_zero or (known.identity and known.identity.members):
        return False
    seconds = known.observation.at - (known.emptied_at or 0.0)
    return seconds < EVERY_SECONDS + known.limits.node_seconds


# On the schedule


def confirm_troubles(known: LoopContext) -> DutyResult:
    """Observe again after a pause if there is a gap or an outage. An election looks like one.
    Raises ``MissingResource`` while a new stack has yet to create its service."""
    if is_coming_back(known):
        return DutyResult(known, then=LoopControl.RETURN)
    observation = known.observation
    if not (observation.services or known.identity):
        raise MissingResource("the service does not exist yet")
    known = known.with_notes(replace(known.notes, first_observation=observation))
    if not (
        any(gaps_of(observation, known.limits)) or find_static_outage(observation, known.limits)
    ):
        return DutyResult(known)
    seconds = min(known.policy.stabilisation_seconds, _LONGEST_CONFIRMATION)
    return DutyResult(
        known.without(LoopContext.stored, LoopContext.state, LoopContext.observation), sleep=seconds
    )


def report_gaps(known: LoopContext) -> DutyResult:
    """Report the outage and the gaps that both observations show, a hold, and a failed step."""
    observation = known.observation
    first = known.notes.first_observation or observation
    codes = {gap.code for gap in gaps_of(first, known.limits)}
    gaps = [gap for gap in gaps_of(observation, known.limits) if gap.code in codes]
    gaps += gaps_of_hold(observation, known.limits)
    if known.notes.failed:
        cause = f"A guard action failed: {known.notes.failed[0].rstrip('. ')}"
        expiry = first_expiry(observation.facts.observation)
        gaps.append(ProtectionGap("lock-failed", cause, "run `quorumshift doctor`", expiry))
    actions, covered = _messages_about_quorum(known, first, gaps)
    actions += _gap_messages(known, {gap.code: gap for gap in gaps if gap.code not in covered})
    return DutyResult(known.with_notes(replace(known.notes, gaps=tuple(gaps))), actions)


def _messages_about_quorum(
    known: LoopContext, first: Observation, gaps: Sequence[ProtectionGap]
) -> tuple[list[Action], set[str]]:
    """Return the messages about an outage or a lost quorum, and the codes of the gaps that they or
    the bootstrap's own message cover."""
    both = {QUORUM_LOST, MEMBERSHIP_UNKNOWN}
    if known.notes.no_cluster:
        return [], both
    if known.limits.managed:
        is_lost = any(gap.code == QUORUM_LOST for gap in gaps)
        return lost_quorum_messages(known) if is_lost else [], {QUORUM_LOST}
    if not find_static_outage(known.observation, known.limits):
        return outage_messages(known), set()
    return (
        (outage_messages(known), both) if find_static_outage(first, known.limits) else ([], set())
    )


def _gap_messages(known: LoopContext, gaps: Mapping[str, ProtectionGap]) -> list[Action]:
    """Return what forgets the gaps that are over, and reports those that are due."""
    told = reminders.drop_resolved(known.reported_gaps, gaps)
    actions: list[Action] = [] if told == known.reported_gaps else [Rewrite(Journal.GAPS, told)]
    if due := reminders.due(told, gaps, known.now):
        actions.append(NotGuarded(tuple(gaps[code] for code in due)))
        actions.append(
            Rewrite(Journal.GAPS, reminders.record_sent(told, due, known.now), may_fail=True)
        )
    return actions


def report_health(known: LoopContext) -> DutyResult | None:
    """Report each change of the tolerance. Outside a hold a node may just be restarting, so two
    runs must see the same. One that keeps crashing does not count while it is up."""
    observation = known.observation
    cluster = observation.facts.observation
    can_report = observation.facts.known or unreachable_despite_quorum(observation, known.limits)
    if not can_report or cluster.unsupported or find_static_outage(observation, known.limits):
        return None  # another message says that
    last = known.reported_health or Reported()
    healthy = tuple(sorted(observation.healthy_tasks))
    wanted = max(len(cluster.voters), cluster.desired_voters)
    failing = crashing(observation)
    steady = min(len(healthy), wanted - len(failing))
    is_well = steady >= wanted and not alarms(cluster)
    count = None if is_well else steady
    is_lasting = is_well or healthy == last.healthy or observation.held or failing
    needs_reminder = not is_well and observation.at - last.told_at >= reminders.interval(last.times)
    is_first_failure = last.told is None and steady == wanted - 1 and not alarms(cluster)
    is_deferred = is_first_failure and _deployment_handles_failure(known, set(healthy))
    if is_deferred or not (is_lasting and (count != last.told or needs_reminder)):
        changed = (
            []
            if healthy == last.healthy
            else [Append(Journal.HEALTH, replace(last, healthy=healthy))]
        )
        return DutyResult(known, changed)
    text = " ".join((observation.health, *alarms(cluster)))
    if failing:
        text = f"Tasks keep failing in {and_list(failing)}. {text}"
    reported = Reported(healthy, count, observation.at, last.times + 1 if count == last.told else 1)
    can_wait = (observation.tolerance or 0) > len(healthy) - steady and not alarms(cluster)
    message = HealthChanged(text, what_to_do(observation, known.limits), is_well, can_wait=can_wait)
    return DutyResult(known, [message, Append(Journal.HEALTH, reported)])


def _deployment_handles_failure(known: LoopContext, healthy: set[str]) -> bool:
    """Whether the one unhealthy node is a new task that a running execution is dealing with.

    The execution waits up to ``node_seconds`` for the task, and as long again for its rollback. It
    reports both itself. After that time, or once the deployment is held, someone must be paged.
    """
    observation = known.observation
    record = observation.record
    if not (record and record.is_open and known.notes.is_followed) or observation.unlock:
        return False
    service = min(observation.services, key=lambda service: _spare_tasks(service, healthy))
    unhealthy = [task for task in service.tasks if task.arn not in healthy]
    if any(task.wanted and task.created < record.since for task in unhealthy):
        return False  # an old task has failed, and a rollback won't fix that
    new_tasks = record.suspect_tasks(service)
    ages = [observation.at - task.created for task in unhealthy if task.arn in new_tasks]
    return max(ages, default=math.inf) < 2 * known.limits.node_seconds


def _spare_tasks(service: ServiceState, healthy: set[str]) -> int:
    """Return the number of healthy tasks minus the desired count."""
    return sum(task.arn in healthy for task in service.tasks) - service.desired


def measure_tolerance(known: LoopContext) -> DutyResult:
    """Note how many more nodes may fail. It is -1 without a quorum."""
    observation = known.observation
    tolerance = -1 if lacks_quorum(observation.facts.observation) else observation.tolerance
    return DutyResult(known.with_notes(replace(known.notes, tolerance=tolerance)))
