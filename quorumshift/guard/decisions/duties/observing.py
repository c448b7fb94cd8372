"""The duties of a guard that only observes. They send messages, and write to its own table.

An event or the schedule finds that something has changed, and starts an execution of the repair
loop's state machine. Only that one counts and reports, so no two functions write at once.

In observe-only mode, the guard polls a three-node cluster about once a second during a deployment,
and every ten minutes otherwise. Fast polling starts with the first ECS event, and the guard
reconstructs anything earlier from ECS's timestamps.

In this mode, the guard sends a report after each deployment, and also notifies you about:

- A quorum that has been lost for 45 seconds. An ordinary election doesn't count.
- A node that has been unhealthy for five minutes. During a deployment, the guard waits for
  ``deployment.node_minutes`` instead, unless one of that node's new tasks has failed.
- Upcoming AWS retirements.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from quorumshift.domain.cluster.health import alarms
from quorumshift.domain.maintenance.plan import due_text
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import observe_only_summary, reminders
from quorumshift.guard.decisions.duties.backups import is_missing
from quorumshift.guard.model import alerts
from quorumshift.guard.model.actions import Action, Append, Machine, StartExecution
from quorumshift.guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift.guard.model.journals import Identity, Journal, Reported
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import (
    DeploymentSeen,
    HealthChanged,
    NodesDown,
    NodesDue,
    ResolveAlert,
)
from quorumshift.guard.model.observe_only_state import Condition, ObserveOnlyState
from quorumshift.guard.model.services import primaries
from quorumshift.guard.model.state import GuardState

_SECONDS_A_SERVICE = 0.4
"""Between two observations of a deployment. That takes a quarter of the account's listings."""
_TROUBLE_SECONDS = 15
"""Between two observations of a trouble."""
_MOST_POLLS = 1500
"""Of one execution, whose history is limited. Its end is an event, which starts the next."""


def _remembered(known: LoopContext) -> ObserveOnlyState:
    """Return what was seen last. If it has guarded since, it goes on from the good version."""
    seen = known.sightings or ObserveOnlyState(Condition.WELL, Condition.WELL)
    good = tuple(version.deployment for version in known.stored.good.values())
    if good and all(good):
        return replace(seen, deployments=good, outdated=0, tally=None)
    return known.sightings or replace(seen, deployments=primaries(known.observation.services))


def _storing(known: LoopContext, seen: ObserveOnlyState, *messages: Action) -> DutyResult:
    """Return the plan that sends, and then stores. So a message that fails is sent again."""
    actions = [*messages, Append(Journal.SIGHTINGS, seen)]
    return DutyResult(known.with_input(LoopContext.sightings, seen), actions)


def forget_identity(known: LoopContext) -> DutyResult | None:
    """Forget which cluster was guarded. The team may rebuild it now without telling us."""
    if not (known.identity and known.identity.members):
        return None
    return DutyResult(known, [Append(Journal.IDENTITY, Identity())])


def start_observing(known: LoopContext) -> DutyResult | None:
    """Start the execution that observes closely, if it has work."""
    if known.last_repair.running:
        return None
    seen = _remembered(known)
    if known.sightings is None:
        return replace(_storing(known, seen), then=LoopControl.SAME_DUTY)
    condition = observe_only_summary.sample_of(known.observation, known.limits).condition
    if observe_only_summary.tally_after(seen, known.observation, known.limits):
        why = "An ECS deployment is in progress."
    elif _needs_message(seen, condition, known.now):
        why = "Checking whether to send a cluster health notification."
    else:
        return None
    return DutyResult(
        known, [StartExecution(Machine.REPAIR, known.last_repair.name, "observe", why=why)]
    )


def _needs_message(seen: ObserveOnlyState, condition: Condition, now: float) -> bool:
    """Whether the condition differs from the one last reported, or a reminder is due."""
    is_due = now - seen.reported_at >= reminders.interval(seen.times)
    return condition is not seen.reported or (is_due and condition is not Condition.WELL)


def report_due_nodes(known: LoopContext) -> DutyResult | None:
    """Report the nodes that AWS is going to stop."""
    if not known.invocation.maintains or known.observation.missing:
        return None
    plan, _ = known.maintenance
    if not plan.nodes:
        return None
    why = (
        "The guard is in observe-only mode, so restart these nodes yourself, one at a time, "
        "before AWS stops them."
    )
    plan = replace(plan, rule=Rule.DISABLED, why=why)
    message = NodesDue(f"{due_text(plan.nodes)} {why}", once=plan.cause_to_report())
    return DutyResult(known, [message, Append(Journal.DUE, plan)])


def count_observation(known: LoopContext) -> DutyResult:
    """Add an observation to what was seen. An unguarded deployment outdates the good version of an
    earlier time as a guard, so that is forgotten: a later guard must not roll back to it."""
    if known.stored.has_open_deployment and known.running_deploy.running:
        return DutyResult(
            known, then=LoopControl.RETURN
        )  # the stack is being changed, and a guard has it
    observation = known.observation
    seen = _remembered(known)
    condition = observe_only_summary.sample_of(observation, known.limits).condition
    seen = replace(
        seen,
        deployments=primaries(observation.services),
        outdated=observe_only_summary.count_outdated(observation),
        tally=observe_only_summary.tally_after(seen, observation, known.limits),
        condition=condition,
        since=seen.since if condition is seen.condition else observation.at,
    )
    forget = Save(GuardState(), over=known.stored) if seen.tally and known.stored.good else None
    return replace(_storing(known, seen), change=forget)


def report_condition(known: LoopContext) -> DutyResult | None:
    """Report a lost quorum or a sick node once it has lasted, and its end. That one node is out
    during a deployment is no news, unless its new tasks fail."""
    seen = known.sightings
    if (
        seen is None
        or known.observation.at - seen.since < observe_only_summary.LASTING_SECONDS[seen.condition]
    ):
        return None
    is_same = seen.condition is seen.reported
    is_deploying = seen.tally and not observe_only_summary.is_failing(seen.tally)
    is_usual = is_deploying and (seen.reported, seen.condition) == (Condition.WELL, Condition.SICK)
    if is_usual or not _needs_message(seen, seen.condition, known.now):
        return None
    times = seen.times + 1 if is_same else 1
    seen = replace(seen, reported=seen.condition, reported_at=known.now, times=times)
    return _storing(known, seen, *_condition_messages(known))


def _condition_messages(known: LoopContext) -> list[Action]:
    """Return the messages that a guard would send too. If it begins to guard while a node is sick,
    the journal of the health makes it report the end."""
    facts = known.observation.facts
    sample = observe_only_summary.sample_of(known.observation, known.limits)
    if sample.condition is Condition.WELL:
        return _all_clears(known, (alerts.OUTAGE, alerts.UNHEALTHY))
    text = observe_only_summary.condition_text(sample, known.observation)
    advice = observe_only_summary.advice_for(sample)
    if sample.condition is Condition.OUTAGE:
        return [NodesDown(f"{text} Next: {advice}.", leaderless=sample.quorum is False)]
    can_wait = (known.observation.tolerance or 0) > 0 and not alarms(facts.observation)
    return [
        *_all_clears(known, (alerts.OUTAGE,)),
        HealthChanged(text, advice, is_well=False, can_wait=can_wait),
        Append(Journal.HEALTH, Reported(told=len(facts.health.healthy), told_at=known.now)),
    ]


def _all_clears(known: LoopContext, kinds: Collection[alerts.AlertKind]) -> list[Action]:
    """Return the all-clear of each of these troubles that is open. The journal of the health keeps
    a later guard from repeating it."""
    since = {trouble.event: trouble.since for trouble in known.troubles}
    actions: list[Action] = [
        ResolveAlert(kind, since[kind.event]) for kind in kinds if kind.event in since
    ]
    if alerts.UNHEALTHY in kinds:
        actions.append(Append(Journal.HEALTH, Reported()))
    return actions


def report_other_ends(known: LoopContext) -> DutyResult | None:
    """End the other troubles, each by its own cause. A hold and an unlock have ended with the
    guarding, and a failure of our own with this observation."""
    if not known.troubles:
        return None
    condition = observe_only_summary.sample_of(known.observation, known.limits).condition
    over = [alerts.NOT_GUARDED, alerts.HELD, alerts.UNLOCKED]
    if not (
        condition is Condition.OUTAGE or known.observation.missing or known.maintenance[0].nodes
    ):
        over.append(alerts.NODES_DUE)
    if not is_missing(known):
        over.append(alerts.NO_SNAPSHOT)
    if condition is Condition.WELL and not known.running_repair.running:
        over += [alerts.OUTAGE, alerts.UNHEALTHY, alerts.FAILED_LATE]
    return DutyResult(known, _all_clears(known, over))


def report_deployment(known: LoopContext) -> DutyResult | None:
    """Say what a deployment has done to the cluster, once it is over."""
    seen = known.sightings
    if not (seen and seen.tally and observe_only_summary.is_over(seen.tally, known.limits)):
        return None
    text = observe_only_summary.report_of(seen.tally, known.observation, known.limits)
    lost_quorum = observe_only_summary.has_lost_quorum(seen.tally, known.observation)
    message = DeploymentSeen(text, lost_quorum, observe_only_summary.advice_for(seen.tally.last))
    return _storing(known, replace(seen, tally=None, report=text), message)


def observe_again_or_return(known: LoopContext) -> DutyResult | None:
    """Observe a deployment closely, and a trouble until its first reminder. After that the schedule
    is enough."""
    seen = known.sightings
    if seen is None or known.invocation.polls >= _MOST_POLLS:
        return None
    if seen.tally and known.now < known.invocation.began + known.invocation.seconds:
        pause = max(1.0, known.limits.services * _SECONDS_A_SERVICE)
        return DutyResult(known, sleep=pause, then=LoopControl.NEXT_ROUND)
    is_fresh = seen.reported is not Condition.WELL and seen.times == 1
    is_unsaid = _needs_message(seen, seen.condition, known.now)
    if not (seen.tally or is_fresh or is_unsaid):
        return None
    next_poll = 0 if seen.tally else _TROUBLE_SECONDS
    return DutyResult(known.with_notes(replace(known.notes, next_poll=next_poll)))
