"""The duties of a reconciler towards a deployment that no execution follows.

A new one gets an execution. A held one stays held, unless it fails, its locks run out, or AWS is
going to stop its nodes. An open one whose execution has ended is an *orphan*, and is ended first.

During a hold, the guard still renews locks, removes dead voters and reports changes in fault
tolerance. It never promotes a node that runs a bad version. If the deployment is held for another
reason, such as a timeout, ECS may replace a lost node with the new version. If that task fails, the
guard marks the version as bad within ten minutes.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions import pacing
from quorumshift.guard.decisions.change import transitions
from quorumshift.guard.decisions.node_history import why_locks_run_out
from quorumshift.guard.decisions.requests import FOLLOW, is_followed_by
from quorumshift.guard.decisions.verdict import needs_new_tasks, why_held_version_fails
from quorumshift.guard.model.actions import Machine, StartExecution
from quorumshift.guard.model.duty_result import DutyResult
from quorumshift.guard.model.events import Event, Expiring, FailureDetected, Orphaned
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord, RecordStatus, id_for
from quorumshift.guard.model.services import Services

_FOLLOW_REQUEST = {FOLLOW: True, "description": "started outside quorumshift"}


def _is_unfollowed(known: LoopContext) -> bool:
    """Whether there is a deployment, and no execution was found to follow it."""
    observation = known.observation
    if known.notes.is_followed or observation.missing:
        return False
    state = observation.state
    return bool(
        state.changed(observation.services) or observation.held or state.has_open_deployment
    )


# A hold


def _hold(observation: Observation) -> DeploymentRecord | None:
    """Return the held deployment, unless it only waited for a freeze that has ended."""
    record = observation.record
    if not (record and record.holds(observation.services)):
        return None
    return None if record.frozen and not observation.frozen else record


def _hold_to_judge(known: LoopContext) -> DeploymentRecord | None:
    """Return the held deployment if this run may end its hold."""
    may_end = known.invocation.is_scheduled and not known.observation.unlock
    return _hold(known.observation) if may_end and _is_unfollowed(known) else None


def _seems_to_fail(record: DeploymentRecord, known: LoopContext) -> bool:
    """Whether the first observation speaks against a version that is held without a fault."""
    return record.only_waits and bool(
        why_held_version_fails(known.observation, record, known.limits)
    )


def wait_to_confirm_failure(known: LoopContext) -> DutyResult | None:
    """Wait before the nodes of a failing hold are asked again. One reply may have been lost."""
    record = _hold_to_judge(known)
    return (
        DutyResult(known, sleep=pacing.IDLE) if record and _seems_to_fail(record, known) else None
    )


def end_hold(known: LoopContext) -> DutyResult | None:
    """Roll a held deployment back, or withdraw it, if it cannot stay held."""
    if not (record := _hold_to_judge(known)):
        return None
    if _seems_to_fail(record, known) and (
        why := why_held_version_fails(known.second_observation, record, known.limits)
    ):
        notes = replace(known.notes, hold_ends_because=why)
        return DutyResult(known.with_notes(notes), change=FailureDetected(record.id, why))
    event = _event_against_hold(record, known)
    if event is None or known.limits.roll_back_others is False:
        return None
    if record.rolls_back:  # it only needs an execution again
        return DutyResult(_with_hold_rolled_back(known, record, event.why))
    if not _changes_services(event, known):
        return None
    return DutyResult(
        known.with_notes(replace(known.notes, hold_ends_because=event.why)), change=event
    )


def _event_against_hold(
    record: DeploymentRecord, known: LoopContext
) -> Expiring | FailureDetected | None:
    """Return the event for locks that run out, or for maintenance that cannot wait. The first
    observation is from before the locks were renewed."""
    if why_locks_run_out(known.observation) and (
        why := why_locks_run_out(known.second_observation)
    ):
        return Expiring(record.id, why)
    if why := known.urgent_maintenance:
        return FailureDetected(record.id, why, urgent=True, blameless=True)
    return None


def _changes_services(event: Event, known: LoopContext) -> bool:
    """Whether the event would lead to a rollback or a withdrawal."""
    state = known.observation.state
    situation = known.limits.situation(known.observation.services, known.now)
    outcome = transitions.advance(state, event, situation)
    if outcome.rolls_back:  # only then is the registry asked
        outcome = transitions.advance(state, event, replace(situation, image_gone=known.image_gone))
    return outcome.rolls_back or bool(outcome.withdraws)


def report_end_of_hold(known: LoopContext) -> DutyResult | None:
    """Say what has become of the hold."""
    why = known.notes.hold_ends_because
    applied = known.applied
    before = known.observation.record
    if not (why and applied and before and (record := applied.state.record)):
        return None
    if applied.rolls_back:
        return DutyResult(_with_hold_rolled_back(known, record, why))
    if applied.withdrawn:
        text = (
            f"Deployment {record.id} is still held, and was withdrawn from "
            f"{and_list(applied.withdrawn)} because {why}. The existing tasks keep running, and "
            "will be updated when the deployment resumes."
        )
        return DutyResult(known.with_news(text))
    is_condemned = record.status is RecordStatus.HELD and record.ended_by is not before.ended_by
    return DutyResult(known.with_news(_held_text(record))) if is_condemned else None


def _with_hold_rolled_back(known: LoopContext, record: DeploymentRecord, why: str) -> LoopContext:
    """Note that the hold needs an execution for its rollback, and say so."""
    known = known.with_notes(replace(known.notes, hold_goes_back=True))
    return known.with_news(
        f"Deployment {record.id} was held, and is now rolling back because {why}."
    )


def _held_text(record: DeploymentRecord) -> str:
    """Say why a deployment is held, and how that ends."""
    return f"Deployment {record.id} is held: {record.message.rstrip('. ')}. Next: {record.explain_hold_options()}."


# A new execution


def _may_start(known: LoopContext) -> bool:
    """Whether a deployment needs an execution, and none runs. One that was refused or skipped may
    be newer than one that runs."""
    if not _is_unfollowed(known) or (_hold(known.observation) and not known.notes.hold_goes_back):
        return False
    return not (known.last_deploy.running or known.running_deploy.running)


def end_orphan(known: LoopContext) -> DutyResult:
    """End an open deployment whose execution has ended without doing so."""
    known = replace(known, applied=None)
    record = known.observation.record
    if not (record and record.is_open and _may_start(known)) or is_followed_by(
        record, known.owner, known.now
    ):
        return DutyResult(known)
    newest = known.newest_state.record
    if newest is None or (newest.id, newest.status) != (record.id, record.status):
        return DutyResult(
            known.with_input(LoopContext.state, known.newest_state)
        )  # it has just done so
    event = Orphaned(
        record.id, known.owner.succeeded, needs_new_tasks=needs_new_tasks(known.observation)
    )
    return DutyResult(known, change=event)


def report_orphan(known: LoopContext) -> DutyResult | None:
    """Say so if the orphan is held or rolled back."""
    if not (known.applied and (record := known.applied.state.record)):
        return None
    known = known.with_input(LoopContext.state, known.applied.state)
    if record.status is RecordStatus.HELD:
        known = known.with_news(_held_text(record))
    if record.status is RecordStatus.ROLLING_BACK:
        known = known.with_news(
            f"Deployment {record.id} is rolling back because {transitions.ORPHANED}."
        )
    return DutyResult(known)


def start_following(known: LoopContext) -> DutyResult | None:
    """Start an execution for what ECS deploys. Only the schedule repeats one that has failed."""
    if not _may_start(known):
        return None
    record = known.state.record
    was_open = known.observation.state.has_open_deployment
    if was_open and record and record.status is RecordStatus.HELD:
        return None
    services = (
        known.services if was_open or known.notes.hold_goes_back else known.observation.services
    )
    last = known.last_deploy
    may_repeat = known.invocation.is_scheduled and known.now - (last.stopped or 0.0) >= LAG_SECONDS
    changed = known.state.changed(services)
    if not changed or (_has_followed(last, record, services) and not may_repeat):
        return None
    why = f"ECS is deploying {and_list([*changed])}."
    return DutyResult(
        known, [StartExecution(Machine.DEPLOY, last.name, FOLLOW, _FOLLOW_REQUEST, why=why)]
    )


def _has_followed(last: LastExecution, record: DeploymentRecord | None, services: Services) -> bool:
    """Whether the execution ``last`` was started to follow the primary deployments of now."""
    if not last.name.startswith(f"{FOLLOW}-"):
        return False
    own = record.targets if record and record.id == id_for(last.arn) else {}
    return all(
        service.primary.id == own[service.name].id
        if service.name in own
        else service.primary.at <= last.started
        for service in services
    )
