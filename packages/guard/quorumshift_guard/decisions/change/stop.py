"""Rolls a deployment back, holds it, or withdraws it.

``blameless`` marks a failure that isn't evidence against the version, and ``overdue`` a hold whose
version hasn't failed. ``converted`` names a service whose data an irreversible upgrade has opened.

If an execution fails or is aborted, the guard rolls back. After an abort, it holds the deployment
instead if a rollback would stop a new voter that isn't locked yet.

If ECS refuses to renew an old task's lock, the guard intervenes when the lock is halfway to expiry:

- If ``roll_back_others`` is ``false``, the guard only warns you, once an hour.
- If the version is bad, or one service is running both versions, the guard rolls back where it can.
- Otherwise, the guard *withdraws* the deployment from the services that haven't replaced any task
  yet, and ``resume`` redeploys to them. Withdrawing uses ECS's built-in rollback and relies on it
  to keep the old tasks running, so check with ``status`` that those tasks are still locked.
"""

from dataclasses import replace

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift_guard.decisions import watch
from quorumshift_guard.decisions.change.follow import begin_rollback
from quorumshift_guard.decisions.change.irreversible import (
    find_converted_service,
    why_rollback_impossible,
)
from quorumshift_guard.model.events import (
    Expiring,
    FailureDetected,
    Outcome,
    Stopped,
    Stuck,
    TransitionContext,
)
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import (
    ServiceState,
    deployment_ids,
    find_unfinished_deployments,
    list_primary_ids,
    primary_by_service,
)
from quorumshift_guard.model.state import GuardState


def on_failure_detected(
    state: GuardState,
    record: DeploymentRecord,
    event: FailureDetected,
    context: TransitionContext,
) -> Outcome:
    """Roll a failed deployment back, or hold it if that isn't allowed or wouldn't help."""
    services = context.services
    if record.status is RecordStatus.SUPERSEDED:
        return build_record_outcome(state, record)
    unlock = state.get_active_unlock(context.now)
    may_roll_back = not record.started_externally or context.roll_back_others
    is_rolling_back = record.status is RecordStatus.ROLLING_BACK
    if (
        is_rolling_back
        and (unlock or not may_roll_back)
        and not why_rollback_impossible(record, context)
    ):
        # ECS or the team is rolling back. Trust their deployments until a task shows otherwise.
        reverting = (
            service
            for service in services
            if service.primary.id not in record.failed_deployment_ids
        )
        rollbacks = {**primary_by_service(reverting), **record.rollback_deployments}
        return build_record_outcome(state, replace(record, rollback_deployments=rollbacks))

    cause = EndedBy.NOTHING if event.blameless else EndedBy.CHECK
    record = replace(record, ended_by=record.ended_by or cause, message=event.why, overdue=False)
    if unlock:
        return _hold_instead(state, record, context, unlock.text)
    # Only an explicit ``roll_back_others = false`` forbids an urgent rollback.
    is_allowed = may_roll_back or (event.urgent and context.roll_back_others is None)
    if is_allowed and (is_rolling_back or _rollback_helps(state, record, event, context)):
        return roll_back_or_hold(state, record, context)
    # If a restart or a rollback has failed, the failing version is the good one.
    if record.has_nothing_to_undo or not record.has_rollback_target(services):
        state = _mark_good_version_failing(state, record, context)
    return build_record_outcome(state, mark_held(record, context, event.why))


def _rollback_helps(
    state: GuardState,
    record: DeploymentRecord,
    event: FailureDetected,
    context: TransitionContext,
) -> bool:
    """Whether a rollback would leave the cluster better off than a hold. It always would if a node
    has a twin, or if the failure is urgent because a hold wouldn't last."""
    if context.has_twins or (event.urgent and not record.rolls_back):
        return True
    # If the previous version was failing, it may be what set off a cluster-wide alarm.
    was_failing = state.watch and state.watch.failure and not state.watch.rollback_is_futile
    return record.has_rollback_target(context.services) and not (was_failing and event.of_cluster)


def on_stuck(
    state: GuardState, record: DeploymentRecord, event: Stuck, context: TransitionContext
) -> Outcome:
    """Hold a deployment or a rollback that can't continue."""
    if record.status is RecordStatus.ROLLING_BACK:
        if event.overdue:  # someone stopped the deployment just before its deadline
            return build_record_outcome(state, record)
        if record.all_on_good_version(context.services):
            state = _mark_good_version_failing(state, record, context)
    record = mark_held(record, context, event.why, frozen=event.frozen)
    return build_record_outcome(state, replace(record, overdue=event.overdue))


def _mark_good_version_failing(
    state: GuardState, record: DeploymentRecord, context: TransitionContext
) -> GuardState:
    """Record that new tasks fail on the good version too. That's stored as a failed post-deployment
    watch, unless the state already has one."""
    new_watch = watch.start_watch(record, context.services, context.now, no_way_back=True)
    failed_watch = replace(new_watch, failure=record.message or "a new task failed")
    return state if state.has_failed_late else replace(state, watch=failed_watch)


def on_expiring(
    state: GuardState, record: DeploymentRecord, event: Expiring, context: TransitionContext
) -> Outcome:
    """Act before locks that ECS won't renew expire, at which point it would stop every old task.

    A deployment that hasn't failed, or can't be rolled back, is *withdrawn*: ECS cancels it in the
    services that still have their old tasks, and ``resume`` deploys it again. It's rolled back if
    it has failed, if a service runs both versions, or if withdrawing it didn't work.
    """
    if context.roll_back_others is False or state.get_active_unlock(context.now):
        stuck = Stuck(record.id, event.why, overdue=record.overdue)
        return on_stuck(state, record, stuck, context)
    waiting = [service for service in context.services if service.outdated_deployments]
    is_untouched = all(_count_old_tasks(record, service) >= service.desired for service in waiting)
    has_not_failed = record.status is RecordStatus.RUNNING or record.is_held_without_failure
    can_withdraw = has_not_failed and is_untouched and not (record.withdrawn and waiting)
    if not (can_withdraw or why_rollback_impossible(record, context)):
        urgent = FailureDetected(record.id, event.why, urgent=True, blameless=True)
        return on_failure_detected(state, record, urgent, context)
    withdrawn = {
        service.name: service.version
        for service in waiting
        if _count_old_tasks(record, service) and service.name != record.converted
    }
    if record.is_open:
        record = replace(mark_held(record, context, event.why), overdue=has_not_failed)
    record = replace(record, withdrawn={**withdrawn, **record.withdrawn})
    return Outcome(replace(state, record=record), withdraws=tuple(withdrawn))


def _count_old_tasks(record: DeploymentRecord, service: ServiceState) -> int:
    """Count the tasks of the good version that ECS's built-in rollback would keep."""
    good_id = record.get_good_version(service.name).deployment
    fallback = service.ecs_rollback_version
    if not (fallback and fallback.deployment == good_id):
        return 0
    return sum(task.version.deployment == good_id for task in service.wanted_tasks)


def on_stopped(
    state: GuardState, record: DeploymentRecord, event: Stopped, context: TransitionContext
) -> Outcome:
    """Roll back at the operator's request, or refuse if that's impossible. A stop that makes way
    for another deployment isn't refused, and holds the deployment instead."""
    if (why := why_rollback_impossible(record, context)) and not event.preempted:
        return Outcome(state, refusal=why)
    record = replace(record, ended_by=EndedBy.REQUEST, message="a stop was requested")
    return roll_back_or_hold(state, record, context)


def roll_back_or_hold(
    state: GuardState, record: DeploymentRecord, context: TransitionContext
) -> Outcome:
    """Begin the rollback, or hold the deployment if the old version couldn't start."""
    if why := why_rollback_impossible(record, context):
        converted = find_converted_service(record, context)
        record = replace(record, converted=converted, image_gone=bool(context.image_gone))
        return _hold_instead(state, record, context, why)
    to_undo = primary_by_service(record.list_services_to_roll_back(context.services))
    record = replace(
        record,
        failed_deployment_ids=(*record.failed_deployment_ids, *deployment_ids(to_undo.values())),
        rollback_deployments={
            name: target
            for name, target in record.rollback_deployments.items()
            if name not in to_undo
        },
        image_gone=False,
        overdue=False,
        withdrawn={},
    )
    record = begin_rollback(record, context.services)
    return Outcome(replace(state, record=record, pins={}), rolls_back=True)


def _hold_instead(
    state: GuardState, record: DeploymentRecord, context: TransitionContext, reason: str
) -> Outcome:
    """Hold the deployment, and add the ``reason`` for not rolling back to its message."""
    why = f"{record.message.rstrip('. ')}. The deployment was not rolled back because {reason}"
    return build_record_outcome(state, mark_held(record, context, why))


def mark_held(
    record: DeploymentRecord, context: TransitionContext, why: str, *, frozen: bool = False
) -> DeploymentRecord:
    """Hold a record. Its unfinished ECS deployments are marked as failed, so that no later
    execution gives them a node unless the operator resumes. A hold for a freeze marks none, because
    it ends automatically."""
    services = context.services
    failed_ids = {*record.failed_deployment_ids}
    if not frozen:
        failed_ids |= {*deployment_ids(record.forward_targets.values())}
        failed_ids |= {*list_primary_ids(record.list_services_to_roll_back(services))}
    unfinished_ids = deployment_ids(find_unfinished_deployments(services).values())
    return replace(
        record,
        status=RecordStatus.HELD,
        message=why,
        primaries_when_held=list_primary_ids(services),
        failed_deployment_ids=tuple(sorted(failed_ids.intersection(unfinished_ids))),
        frozen=frozen,
    )


def build_record_outcome(state: GuardState, record: DeploymentRecord) -> Outcome:
    """Return an outcome that only stores this record."""
    return Outcome(replace(state, record=record))
