"""Applies one event to the stored state. The package's docstring has the state diagram."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import watch
from quorumshift.guard.decisions.change import history, rejections
from quorumshift.guard.decisions.change.begin import on_requested
from quorumshift.guard.decisions.change.follow import follow_ecs, superseded, with_tried_versions
from quorumshift.guard.decisions.change.stop import (
    held,
    on_condemned,
    on_expiring,
    on_stopped,
    on_stuck,
    roll_back_or_hold,
    with_record,
)
from quorumshift.guard.model.events import (
    AtRest,
    Completed,
    Event,
    Expiring,
    FailureDetected,
    Observed,
    OfDeployment,
    Orphaned,
    Outcome,
    Paused,
    Requested,
    Skipping,
    SnapshotOutdated,
    SnapshotTried,
    Stopped,
    Straggling,
    Stuck,
    TransitionContext,
    Unlocked,
    Unwatched,
    Updated,
)
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import Services, find_unfinished_deployments, versions_of
from quorumshift.guard.model.state import GuardState, Watch
from quorumshift.guard.model.versions import differ

ORPHANED = "its Step Functions execution ended unexpectedly"


def advance(state: GuardState, event: Event, situation: TransitionContext) -> Outcome:
    """Return the state after an event. A Lambda retry may deliver the same event twice."""
    if isinstance(event, Unlocked):
        return Outcome(replace(state, unlock=event.unlock))
    state = state.with_good_versions(situation.services).with_unlock_tags(
        situation.services, situation.now
    )
    if (record := state.record) and not record.is_finished:
        record = with_tried_versions(record, situation)
        state = replace(state, record=record)
    if isinstance(event, Requested):
        return on_requested(state, event, situation)
    if isinstance(event, AtRest):
        return Outcome(_on_at_rest(state, event, situation))
    if isinstance(event, Unwatched):
        return Outcome(state if state.has_failed_late else replace(state, watch=None))
    if record is None or record.id != event.deployment:
        return Outcome(state)
    outcome = _on_deployment_event(state, record, event, situation)
    if isinstance(event, Stopped | Updated):
        return outcome  # the CLI sends these, possibly to a guard too old to store rejections
    rejected = rejections.remember(
        state.rejected, outcome.state.record or record, situation.services
    )
    return replace(outcome, state=replace(outcome.state, rejected=rejected))


def _on_deployment_event(
    state: GuardState, record: DeploymentRecord, event: OfDeployment, situation: TransitionContext
) -> Outcome:
    """Apply an event to the newest record. One that doesn't fit its status changes nothing."""
    if isinstance(event, Updated):
        return Outcome(_on_updated(state, record, event))
    if not (record.is_open or record.holds(situation.services)):
        return Outcome(state)
    match event:
        case Observed():
            record = follow_ecs(state, record, event, situation)
        case Completed() if record.is_open:
            baked = tuple(dict.fromkeys((*record.baked, *event.baked)))
            return Outcome(_on_completed(state, replace(record, baked=baked), situation))
        case FailureDetected() if record.is_open or event.urgent or record.only_waits:
            record = follow_ecs(state, record, Observed(record.id), situation)
            return on_condemned(state, record, event, situation)
        case Stuck() if record.is_open:
            return on_stuck(state, record, event, situation)
        case Expiring():
            return on_expiring(state, record, event, situation)
        case Stopped():
            return on_stopped(state, record, event, situation)
        case Paused() | Skipping() | SnapshotTried():
            record = _with_gates(record, event)
        case SnapshotOutdated() if record.status is RecordStatus.RUNNING:
            why = "the previous snapshot became outdated while the deployment was waiting"
            record = replace(record, lacks_snapshot=why, snapshot_is_old=True)
        case Straggling() if record.status is RecordStatus.ROLLING_BACK:
            if not state.unlocked(situation.now):
                return roll_back_or_hold(state, record, situation)
        case Orphaned() if record.is_open:
            return _on_orphaned(state, record, event, situation)
    return with_record(state, record)


def _on_updated(state: GuardState, record: DeploymentRecord, event: Updated) -> GuardState:
    """Record the deployments that the guard has started, forward or back."""
    omitted = {name: settings for name, settings in event.omitted.items() if settings}
    record = replace(record, not_restored={**record.not_restored, **omitted})
    if not event.back:
        targets = {**record.targets, **event.targets}
        return replace(state, record=replace(record, targets=targets, withdrawn={}))
    # These services can't reach their old settings, so the rollback must not wait for that.
    reachable = {name: replace(record.good(name), setup="") for name in omitted}
    revisions = {name: target.revision for name, target in event.targets.items()}
    record = replace(
        record,
        before={**record.before, **revisions},
        rollback_deployments={**record.rollback_deployments, **event.targets},
        versions={**record.versions, **reachable},
    )
    pins = sorted((*state.pins.items(), *event.targets.items()), key=lambda pin: pin[1].at)
    return replace(state, record=record, good={**state.good, **reachable}, pins=dict(pins))


def _with_gates(
    record: DeploymentRecord, event: Paused | Skipping | SnapshotTried
) -> DeploymentRecord:
    """Record a pause, a skipped rule, or the result of a snapshot."""
    if isinstance(event, Paused):
        return replace(record, paused=event.by) if record.status is RecordStatus.RUNNING else record
    if isinstance(event, SnapshotTried):
        return replace(
            record, lacks_snapshot=record.lacks_snapshot and event.error, snapshot_is_old=False
        )
    if event.rule is Rule.SNAPSHOT:  # the 0.4.0 CLI can't read that name in ``skips``
        return replace(record, lacks_snapshot="")
    return replace(record, skips=tuple(dict.fromkeys((*record.skips, event.rule))))


def _on_orphaned(
    state: GuardState, record: DeploymentRecord, event: Orphaned, situation: TransitionContext
) -> Outcome:
    """Close a record whose execution has ended without doing so, based on what ECS shows."""
    services = situation.services
    deploying = find_unfinished_deployments(services)
    if record.status is RecordStatus.ROLLING_BACK:
        if _lacks_service_settings(record, services):
            return roll_back_or_hold(state, record, situation)
        is_current = False
        # The rollback of a hold never had an execution, so nothing has checked its result.
        has_arrived = not record.held_at and record.is_back_everywhere(services)
    else:
        is_current = record.shown_targets(services) == record.targets
        has_arrived = is_current and event.succeeded
    if has_arrived and not deploying:
        return Outcome(_on_completed(state, record, situation))
    if event.preempted and deploying:
        return with_record(state, held(record, situation, ORPHANED))
    if event.succeeded or not (is_current and deploying):
        return with_record(state, superseded(record, "a later execution"))
    if event.needs_new_tasks and not situation.has_twins:
        return on_stuck(state, record, Stuck(record.id, ORPHANED, overdue=True), situation)
    return on_condemned(
        state, record, FailureDetected(record.id, ORPHANED, blameless=True), situation
    )


def _lacks_service_settings(record: DeploymentRecord, services: Services) -> bool:
    """Whether a rollback has only restored a task definition, as the 0.4.0 CLI's ``stop`` does."""
    return record.ended_by is EndedBy.REQUEST and any(
        record.was_sent_back(service) and record.good(service.name).setup_differs(service.version)
        for service in services
    )


def _on_completed(
    state: GuardState, record: DeploymentRecord, situation: TransitionContext
) -> GuardState:
    """End a deployment or rollback, take what runs as the good version, and watch it."""
    status = (
        RecordStatus.SUCCEEDED
        if record.status is RecordStatus.RUNNING
        else RecordStatus.ROLLED_BACK
    )
    next_watch = _watch_after(state, record, situation)
    ended = replace(record, status=status)
    return replace(
        history.accept_as_good(state, situation.services), record=ended, watch=next_watch
    ).with_good_versions(situation.services)


def _watch_after(
    state: GuardState, record: DeploymentRecord, situation: TransitionContext
) -> Watch | None:
    """Return the watch over the tasks that a finished execution started. If the version didn't
    change, an active watch is extended. A rollback doesn't clear an earlier failure."""
    last_watch = state.watch
    if differ(versions_of(situation.services), state.good):
        return watch.begun(
            record, situation.services, situation.now, no_way_back=state.has_failed_late
        )
    new_watch = watch.begun(record, situation.services, situation.now, no_way_back=True)
    if not new_watch.voters or (state.has_failed_late and record.rolls_back):
        return last_watch
    if last_watch and situation.now < last_watch.until:
        voters = (*new_watch.voters, *(() if last_watch.failure else last_watch.voters))
        return replace(
            last_watch, deployment=record.id, until=new_watch.until, voters=voters, failure=""
        )
    return new_watch


def _on_at_rest(state: GuardState, event: AtRest, situation: TransitionContext) -> GuardState:
    """Update the good version and the watch while no deployment is open. A held version that has
    reached every node and stays healthy becomes the good version."""
    record = state.record
    services = situation.services
    if record and record.is_open:
        return state
    everywhere = record and record.holds(services) and not record.holds_mixed(services)
    if not state.changed(services) or (everywhere and event.steady):
        state = history.accept_as_good(state, services)
    return replace(state, watch=state.watch and watch.observed(state.watch, event.facts, services))
