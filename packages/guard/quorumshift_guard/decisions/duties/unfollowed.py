"""The reconciler's duties for a deployment that no execution is following.

A new deployment gets an execution. A held deployment stays held unless it fails, its locks are
expiring, or AWS is going to stop its nodes. A deployment that's still in progress (*open*) after
its execution has ended is an *orphan*, and is resolved first. To *withdraw* a deployment is to
cancel it in the services that still have their old tasks.

During a hold, the guard still renews locks, removes dead voters and reports changes in fault
tolerance. It never promotes a node that runs a bad version. If the deployment is held for another
reason, such as a timeout, ECS may replace a lost node with the new version. If that task fails, the
guard marks the version as bad within ten minutes.
"""

from dataclasses import replace

from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions import pacing
from quorumshift_guard.decisions.change import transitions
from quorumshift_guard.decisions.node_history import why_locks_run_out
from quorumshift_guard.decisions.requests import FOLLOW, is_followed_by
from quorumshift_guard.decisions.verdict import needs_new_tasks, why_held_version_fails
from quorumshift_guard.model.actions import Machine, StartExecution
from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.events import Event, Expiring, FailureDetected, Orphaned
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift_guard.model.services import Services

_FOLLOW_REQUEST = {FOLLOW: True, "description": "started outside quorumshift"}


def _is_unfollowed(context: LoopContext) -> bool:
    """Whether there's a new, held or open deployment that no execution is following."""
    observation = context.observation
    if context.notes.is_followed or observation.missing_services:
        return False
    state = observation.state
    return bool(
        state.find_deployments_to_follow(observation.services)
        or observation.held_record
        or state.has_open_deployment
    )


# A hold


def _find_active_hold(observation: Observation) -> DeploymentRecord | None:
    """Return the held deployment, unless it only waited for a freeze that has ended."""
    record = observation.record
    if not (record and record.is_still_held(observation.services)):
        return None
    return None if record.frozen and not observation.freeze_reason else record


def _find_hold_to_review(context: LoopContext) -> DeploymentRecord | None:
    """Return the held deployment if this run may end its hold. Only a scheduled run may, and not
    while the operator has unlocked nodes."""
    may_end = context.invocation.is_scheduled and not context.observation.unlock
    return _find_active_hold(context.observation) if may_end and _is_unfollowed(context) else None


def _seems_to_fail(record: DeploymentRecord, context: LoopContext) -> bool:
    """Whether the first observation shows a failure in a version that was held for another
    reason."""
    return record.is_held_without_failure and bool(
        why_held_version_fails(context.observation, record, context.settings)
    )


def wait_to_confirm_failure(context: LoopContext) -> DutyResult | None:
    """If a held version seems to be failing, pause before ``end_hold`` observes it again. A single
    reply may just have been lost."""
    record = _find_hold_to_review(context)
    if record and _seems_to_fail(record, context):
        return DutyResult(context, sleep=pacing.IDLE)
    return None


def end_hold(context: LoopContext) -> DutyResult | None:
    """Roll a held deployment back, or withdraw it, if it can't stay held: a second observation
    confirms that it's failing, its locks are expiring, or maintenance can't wait."""
    if not (record := _find_hold_to_review(context)):
        return None
    if _seems_to_fail(record, context):
        why = why_held_version_fails(context.second_observation, record, context.settings)
        if why:
            notes = replace(context.notes, hold_ends_because=why)
            return DutyResult(context.with_notes(notes), change=FailureDetected(record.id, why))
    event = _find_event_ending_hold(record, context)
    # ``roll_back_others`` says whether the guard may roll back other tools' deployments. Only an
    # explicit ``false`` forbids it here. If unset, it's None.
    if event is None or context.settings.roll_back_others is False:
        return None
    if record.rolls_back:  # a held rollback only needs a new execution
        return DutyResult(_note_hold_rollback(context, record, event.why))
    if not _would_change_services(event, context):
        return None
    return DutyResult(
        context.with_notes(replace(context.notes, hold_ends_because=event.why)), change=event
    )


def _find_event_ending_hold(
    record: DeploymentRecord, context: LoopContext
) -> Expiring | FailureDetected | None:
    """Return the event for expiring locks, or for maintenance that can't wait. The first
    observation predates this run's lock renewal, so a second one must confirm that the locks are
    expiring."""
    if why_locks_run_out(context.observation):
        why = why_locks_run_out(context.second_observation)
        if why:
            return Expiring(record.id, why)
    if why := context.urgent_maintenance:
        return FailureDetected(record.id, why, urgent=True, blameless=True)
    return None


def _would_change_services(event: Event, context: LoopContext) -> bool:
    """Whether the event would lead to a rollback or a withdrawal."""
    state = context.observation.state
    transition_context = context.settings.build_transition_context(
        context.observation.services, context.now
    )
    outcome = transitions.apply_event(state, event, transition_context)
    if outcome.rolls_back:  # only now check the registry, in case the old image is gone
        outcome = transitions.apply_event(
            state, event, replace(transition_context, image_gone=context.image_gone)
        )
    return outcome.rolls_back or bool(outcome.withdraws)


def report_end_of_hold(context: LoopContext) -> DutyResult | None:
    """Report what ``end_hold`` did: the deployment is rolling back, was withdrawn, or has failed
    and stays held."""
    why = context.notes.hold_ends_because
    applied = context.applied
    previous_record = context.observation.record
    if not (why and applied and previous_record and (record := applied.state.record)):
        return None
    if applied.rolls_back:
        return DutyResult(_note_hold_rollback(context, record, why))
    if applied.withdrawn:
        text = (
            f"Deployment {record.id} is still held, and was withdrawn from "
            f"{and_list(applied.withdrawn)} because {why}. The existing tasks keep running, and "
            "will be updated when the deployment resumes."
        )
        return DutyResult(context.with_news(text))
    has_newly_failed = (
        record.status is RecordStatus.HELD and record.ended_by is not previous_record.ended_by
    )
    return DutyResult(context.with_news(_describe_hold(record))) if has_newly_failed else None


def _note_hold_rollback(context: LoopContext, record: DeploymentRecord, why: str) -> LoopContext:
    """Note that the held deployment needs an execution for its rollback, and tell the operator."""
    context = context.with_notes(replace(context.notes, hold_rolls_back=True))
    return context.with_news(
        f"Deployment {record.id} was held, and is now rolling back because {why}."
    )


def _describe_hold(record: DeploymentRecord) -> str:
    """Explain why a deployment is held, and how to end the hold."""
    return (
        f"Deployment {record.id} is held: {record.message.rstrip('. ')}. "
        f"Next: {record.explain_hold_options()}."
    )


# A new execution


def _may_start_execution(context: LoopContext) -> bool:
    """Whether a deployment needs an execution, and none is running. Checking the latest execution
    isn't enough, because a refused or skipped one may be newer than one that's still running."""
    if not _is_unfollowed(context):
        return False
    if _find_active_hold(context.observation) and not context.notes.hold_rolls_back:
        return False
    return not (context.last_deploy.running or context.running_deploy.running)


def end_orphan(context: LoopContext) -> DutyResult:
    """Apply the ``Orphaned`` event to a deployment that its execution has left open. ``applied`` is
    cleared first, so that ``report_orphan`` only sees this duty's result."""
    context = replace(context, applied=None)
    record = context.observation.record
    if not (record and record.is_open and _may_start_execution(context)):
        return DutyResult(context)
    if is_followed_by(record, context.owner, context.now):  # owner: the record's execution
        return DutyResult(context)
    newest = context.newest_state.record
    if newest is None or (newest.id, newest.status) != (record.id, record.status):
        # The execution updated the record after our first read, so it isn't an orphan.
        return DutyResult(context.with_input(LoopContext.state, context.newest_state))
    event = Orphaned(
        record.id, context.owner.succeeded, needs_new_tasks=needs_new_tasks(context.observation)
    )
    return DutyResult(context, change=event)


def report_orphan(context: LoopContext) -> DutyResult | None:
    """Adopt the state that ``end_orphan`` stored, and report if the orphan is held or rolling
    back."""
    if not (context.applied and (record := context.applied.state.record)):
        return None
    context = context.with_input(LoopContext.state, context.applied.state)
    if record.status is RecordStatus.HELD:
        context = context.with_news(_describe_hold(record))
    if record.status is RecordStatus.ROLLING_BACK:
        context = context.with_news(
            f"Deployment {record.id} is rolling back because {transitions.ORPHANED_REASON}."
        )
    return DutyResult(context)


def start_following(context: LoopContext) -> DutyResult | None:
    """Start an execution to follow what ECS is deploying. If an execution has already tried to
    follow the same deployments, only a scheduled run retries, once ECS's view has caught up."""
    if not _may_start_execution(context):
        return None
    record = context.state.record
    was_open = context.observation.state.has_open_deployment
    # The orphan has just been held, so it needs no execution.
    if was_open and record and record.status is RecordStatus.HELD:
        return None
    # Ending an orphan or a hold may have started a rollback since the observation.
    must_reread = was_open or context.notes.hold_rolls_back
    services = context.services if must_reread else context.observation.services
    last_execution = context.last_deploy
    may_repeat = (
        context.invocation.is_scheduled
        and context.now - (last_execution.stopped or 0.0) >= ECS_LAG_SECONDS
    )
    changed = context.state.find_deployments_to_follow(services)
    if not changed or (_has_followed(last_execution, record, services) and not may_repeat):
        return None
    why = f"ECS is deploying {and_list([*changed])}."
    # The new name is derived from the last one, so concurrent reconcilers start only one execution.
    return DutyResult(
        context,
        [StartExecution(Machine.DEPLOY, last_execution.name, FOLLOW, _FOLLOW_REQUEST, why=why)],
    )


def _has_followed(
    last_execution: LastExecution, record: DeploymentRecord | None, services: Services
) -> bool:
    """Whether the last execution was started to follow the current primary deployments. Each must
    be that execution's target or, in a service without a target, predate the execution."""
    if not last_execution.name.startswith(f"{FOLLOW}-"):
        return False
    targets = record.targets if record and record.id == derive_record_id(last_execution.arn) else {}
    return all(
        service.primary.id == targets[service.name].id
        if service.name in targets
        else service.primary.at <= last_execution.started
        for service in services
    )
