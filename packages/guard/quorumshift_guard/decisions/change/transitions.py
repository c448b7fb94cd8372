"""Applies one event to the stored state. The package's docstring has the state diagram.

A record is *open* while its deployment or rollback runs, and its *targets* are the ECS deployments
that it follows. The *watch* monitors the new voters for 30 minutes afterwards, and a failure during
that time is a *late* failure.
"""

from dataclasses import replace

from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import watch
from quorumshift_guard.decisions.change import history, rejections
from quorumshift_guard.decisions.change.begin import on_requested
from quorumshift_guard.decisions.change.follow import (
    follow_ecs,
    mark_superseded,
    record_target_versions,
)
from quorumshift_guard.decisions.change.stop import (
    build_record_outcome,
    mark_held,
    on_expiring,
    on_failure_detected,
    on_stopped,
    on_stuck,
    roll_back_or_hold,
)
from quorumshift_guard.model.events import (
    AtRest,
    Completed,
    DeploymentEvent,
    Event,
    Expiring,
    FailureDetected,
    Observed,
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
    Updated,
    WatchEnded,
)
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import find_unfinished_deployments, versions_of
from quorumshift_guard.model.state import GuardState, Watch
from quorumshift_guard.model.versions import versions_differ

ORPHANED_REASON = "its Step Functions execution ended unexpectedly"


def apply_event(state: GuardState, event: Event, context: TransitionContext) -> Outcome:
    """Refresh the state from ECS, apply an event, and return the outcome. A Lambda retry may
    deliver the same event twice."""
    if isinstance(event, Unlocked):
        return Outcome(replace(state, unlock=event.unlock))
    state = state.with_good_versions(context.services)
    state = state.with_unlock_tags(context.services, context.now)
    if (record := state.record) and not record.is_finished:
        record = record_target_versions(record, context)
        state = replace(state, record=record)
    if isinstance(event, Requested):
        return on_requested(state, event, context)
    if isinstance(event, AtRest):
        return Outcome(_on_at_rest(state, event, context))
    if isinstance(event, WatchEnded):
        return Outcome(state if state.has_failed_late else replace(state, watch=None))
    if record is None or record.id != event.deployment:
        return Outcome(state)
    outcome = _on_deployment_event(state, record, event, context)
    rejected = rejections.update_rejected_version(
        state.rejected, outcome.state.record or record, context.services
    )
    return replace(outcome, state=replace(outcome.state, rejected=rejected))


def _on_deployment_event(
    state: GuardState, record: DeploymentRecord, event: DeploymentEvent, context: TransitionContext
) -> Outcome:
    """Apply an event to the newest record. One that doesn't fit its status changes nothing."""
    if isinstance(event, Updated):
        return Outcome(_on_updated(state, record, event))
    if not (record.is_open or record.is_still_held(context.services)):
        return Outcome(state)
    match event:
        case Observed():
            record = follow_ecs(state, record, event, context)
        case Completed() if record.is_open:
            baked = tuple(dict.fromkeys((*record.baked, *event.baked)))
            return Outcome(_on_completed(state, replace(record, baked=baked), context))
        case FailureDetected() if record.is_open or event.urgent or record.is_held_without_failure:
            record = follow_ecs(state, record, Observed(record.id), context)
            return on_failure_detected(state, record, event, context)
        case Stuck() if record.is_open:
            return on_stuck(state, record, event, context)
        case Expiring():
            return on_expiring(state, record, event, context)
        case Stopped():
            return on_stopped(state, record, event, context)
        case Paused() | Skipping() | SnapshotTried():
            record = _apply_gate_event(record, event)
        case SnapshotOutdated() if (
            record.status is RecordStatus.RUNNING and Rule.SNAPSHOT not in record.skips
        ):
            why = "the previous snapshot became outdated while the deployment was waiting"
            record = replace(record, lacks_snapshot=why, snapshot_is_old=True)
        # Some services still deploy another version, so extend the rollback to them.
        case Straggling() if record.status is RecordStatus.ROLLING_BACK:
            if not state.get_active_unlock(context.now):
                return roll_back_or_hold(state, record, context)
        case Orphaned() if record.is_open:
            return _on_orphaned(state, record, event, context)
    return build_record_outcome(state, record)


def _on_updated(state: GuardState, record: DeploymentRecord, event: Updated) -> GuardState:
    """Record the ECS deployments that the guard has started, as targets or as the rollback.

    A rollback may pin images by digest, so ``pins`` keeps each service's newest rollback.
    """
    # The service settings that the rollback had to leave as they were.
    omitted = {name: settings for name, settings in event.omitted.items() if settings}
    record = replace(record, not_reverted={**record.not_reverted, **omitted})
    if not event.back:
        targets = {**record.targets, **event.targets}
        return replace(state, record=replace(record, targets=targets, withdrawn={}))
    # These services can't reach their old settings, so the rollback must not wait for that.
    reachable = {
        name: replace(record.get_good_version(name), setup_fingerprint="") for name in omitted
    }
    revisions = {name: target.revision for name, target in event.targets.items()}
    record = replace(
        record,
        before={**record.before, **revisions},
        rollback_deployments={**record.rollback_deployments, **event.targets},
        versions={**record.versions, **reachable},
    )
    pins = sorted((*state.pins.items(), *event.targets.items()), key=lambda pin: pin[1].at)
    return replace(state, record=record, good={**state.good, **reachable}, pins=dict(pins))


def _apply_gate_event(
    record: DeploymentRecord, event: Paused | Skipping | SnapshotTried
) -> DeploymentRecord:
    """Record a pause, a skipped rule, or the result of a snapshot."""
    if isinstance(event, Paused):
        return replace(record, paused=event.by) if record.status is RecordStatus.RUNNING else record
    if isinstance(event, SnapshotTried):
        error = event.error if record.lacks_snapshot else ""  # ignored once saved or skipped
        return replace(record, lacks_snapshot=error, snapshot_is_old=False)
    if event.rule is Rule.SNAPSHOT:
        record = replace(record, lacks_snapshot="")
    return replace(record, skips=tuple(dict.fromkeys((*record.skips, event.rule))))


def _on_orphaned(
    state: GuardState, record: DeploymentRecord, event: Orphaned, context: TransitionContext
) -> Outcome:
    """Resolve a record that its execution left open, based on what ECS shows.

    If nothing is left to do, the record is completed. If its own targets are still being deployed,
    it's rolled back or held. Otherwise it's superseded, so that a new execution can take over.
    """
    services = context.services
    deploying = find_unfinished_deployments(services)
    if record.status is RecordStatus.ROLLING_BACK:
        all_targets_are_primary = False
        # The rollback of a hold never had an execution, so nothing has checked its result.
        is_complete = not record.primaries_when_held and record.all_on_good_version(services)
    else:
        all_targets_are_primary = record.find_primary_targets(services) == record.targets
        is_complete = all_targets_are_primary and event.succeeded
    if is_complete and not deploying:
        return Outcome(_on_completed(state, record, context))
    # Another deployment is waiting, and may take over from a held one.
    if event.preempted and deploying:
        return build_record_outcome(state, mark_held(record, context, ORPHANED_REASON))
    if event.succeeded or not (all_targets_are_primary and deploying):
        return build_record_outcome(state, mark_superseded(record, "a later execution"))
    # Hold, because a rollback would stop a new voter that has no lock yet.
    if event.needs_new_tasks and not context.has_twins:
        return on_stuck(state, record, Stuck(record.id, ORPHANED_REASON, overdue=True), context)
    return on_failure_detected(
        state, record, FailureDetected(record.id, ORPHANED_REASON, blameless=True), context
    )


def _on_completed(
    state: GuardState, record: DeploymentRecord, context: TransitionContext
) -> GuardState:
    """End a deployment or rollback, take what runs as the good version, and watch it."""
    status = (
        RecordStatus.SUCCEEDED
        if record.status is RecordStatus.RUNNING
        else RecordStatus.ROLLED_BACK
    )
    next_watch = _choose_next_watch(state, record, context)
    ended = replace(record, status=status)
    state = history.accept_as_good(state, context.services)
    return replace(state, record=ended, watch=next_watch).with_good_versions(context.services)


def _choose_next_watch(
    state: GuardState, record: DeploymentRecord, context: TransitionContext
) -> Watch | None:
    """Return the watch over the tasks that a finished execution started. If the version didn't
    change, an active watch is extended. A rollback doesn't clear an earlier failure.
    ``no_way_back`` means that a rollback wouldn't help, because the previous version is the same or
    had failed too."""
    last_watch = state.watch
    if versions_differ(versions_of(context.services), state.good):
        return watch.start_watch(
            record, context.services, context.now, no_way_back=state.has_failed_late
        )
    new_watch = watch.start_watch(record, context.services, context.now, no_way_back=True)
    if not new_watch.voters or (state.has_failed_late and record.rolls_back):
        return last_watch
    if last_watch and context.now < last_watch.until:
        voters = (*new_watch.voters, *(() if last_watch.failure else last_watch.voters))
        return replace(
            last_watch, deployment=record.id, until=new_watch.until, voters=voters, failure=""
        )
    return new_watch


def _on_at_rest(state: GuardState, event: AtRest, context: TransitionContext) -> GuardState:
    """Update the good version and the watch while no deployment is open. A held version that has
    reached every node and stays healthy becomes the good version."""
    record = state.record
    services = context.services
    if record and record.is_open:
        return state
    is_held_on_all_nodes = (
        record and record.is_still_held(services) and not record.is_held_partway(services)
    )
    if not state.find_deployments_to_follow(services) or (is_held_on_all_nodes and event.steady):
        state = history.accept_as_good(state, services)
    return replace(
        state, watch=state.watch and watch.update_watch(state.watch, event.analysis, services)
    )
