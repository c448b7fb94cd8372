"""Decides whether a deployment is rolled back, held or preempted once polling has ended.

``data.data`` is the execution's raw JSON. It stores a poll's assessment as ``meaning``, and the
number of outdated tasks as ``memory.left``. A ``blameless`` failure isn't evidence against the
version.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.errors import DeploymentHeld, RollbackFailed
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.messages.failure import LOOK_OUTSIDE, explain_how_to_end_hold
from quorumshift.domain.serialization import get_mapping
from quorumshift_guard.decisions.requests import FOLLOW, is_followed_by
from quorumshift_guard.decisions.verdict import (
    CLUSTER_WIDE_ERRORS,
    FROZEN,
    HELD,
    LOCKS_RUN_OUT,
    NOTHING_TO_UNDO,
    OVERDUE,
    TWINS,
)
from quorumshift_guard.model.events import Expiring, FailureDetected, Orphaned, Stopped, Stuck
from quorumshift_guard.model.poll_state import WAIT, PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id


class FailureOutcome(Enum):
    """How a failed execution has left the services."""

    UNTOUCHED = auto()
    LOCKED = auto()
    """The deployment is another execution's now."""
    HELD = auto()
    ROLLING_BACK = auto()
    ENDED = auto()


def event_after_polls(
    data: DeployState, last: PollState | None
) -> FailureDetected | Expiring | Stuck:
    """Return the event that describes why polling ended. A failure of the guard itself leads to a
    rollback, because nothing would evaluate the new nodes during a hold."""
    deployment_id = data.deployment.id
    assessment = last.assessment if last and not data.error else None
    if assessment is None:
        return FailureDetected(
            deployment_id,
            data.error.message if data.error else "the deployment's status was never polled",
            blameless=True,
        )
    error = assessment.error
    why = assessment.cause
    if error == LOCKS_RUN_OUT:
        return Expiring(deployment_id, why)
    if error in (HELD, FROZEN, OVERDUE):
        return Stuck(deployment_id, why, frozen=error == FROZEN, overdue=error == OVERDUE)
    return FailureDetected(
        deployment_id, why, of_cluster=error in CLUSTER_WIDE_ERRORS, blameless=not error
    )


def find_rollback_failure(poll: PollState) -> tuple[Stuck, DeploymentHeld | RollbackFailed] | None:
    """Return the event to record and the error to raise if a rollback can't continue."""
    assessment = poll.assessment or WAIT
    deployment_id = poll.deployment.id
    if assessment.decision is not DeploymentDecision.DANGER:
        return None
    # A plain restart has failed, so report that failure instead of a failed rollback.
    if poll.cache and poll.cache.record.has_nothing_to_undo:
        why = (
            f"{poll.cache.record.message.rstrip('. ')}. The deployment was stopped: "
            f"{NOTHING_TO_UNDO}"
        )
        return Stuck(deployment_id, why), DeploymentHeld(
            f"Deployment {deployment_id} cannot continue: {why}"
        )
    health = "" if _normalized(poll.health) in _normalized(assessment.cause) else poll.health
    cause = f"{assessment.cause.rstrip('. ')}. {health}"
    if assessment.error == HELD:
        return Stuck(deployment_id, assessment.cause), DeploymentHeld(
            f"The rollback of {deployment_id} cannot continue: {cause}"
        )
    return Stuck(deployment_id, assessment.cause), RollbackFailed(
        f"the rollback of {deployment_id} did not finish: {cause}"
    )


def _normalized(text: str) -> str:
    """Drop case and full stops, because ``describe_cluster_health`` turns each reason into a
    sentence."""
    return text.lower().replace(".", "").strip()


def has_been_held(data: DeployState) -> bool:
    """Whether the execution fails because an earlier state has held its deployment."""
    return data.error is not None and data.error.name in (HELD, RollbackFailed.__name__)


def is_rollback_stuck(data: DeployState) -> bool:
    """Whether the execution fails because a rollback that it started can't finish."""
    rolls_back = data.stop is not None and not data.stop.nothing_to_undo
    has_failed = data.error is not None and data.error.name == RollbackFailed.__name__
    return has_failed or (rolls_back and has_been_held(data))


def find_outcome_without_record(
    data: DeployState, newest: DeploymentRecord | None
) -> FailureOutcome | None:
    """Return the outcome of a failed execution that doesn't own the newest record.

    ``None`` means that it was meant to track an ECS deployment that no other execution tracks, so
    it must still record and end that deployment.
    """
    # The execution had a record, so a later deployment has taken over.
    if data.deployment.id:
        return FailureOutcome.LOCKED
    return (
        FailureOutcome.UNTOUCHED
        if not data.data.get(FOLLOW) or (newest and newest.is_open)
        else None
    )


def event_after_failure(data: DeployState) -> FailureDetected:
    """Return the event for a deployment whose execution has failed."""
    why = data.error.message if data.error else "its Step Functions execution failed"
    return FailureDetected(
        derive_record_id(data.execution.id), why, blameless=not data.observation.assessment.cause
    )


def get_recorded_outcome(record: DeploymentRecord | None, deployment: str) -> FailureOutcome:
    """Return a failed deployment's outcome according to the newest record."""
    if record is None or record.id != deployment:
        return FailureOutcome.LOCKED
    outcomes = {
        RecordStatus.HELD: FailureOutcome.HELD,
        RecordStatus.ROLLING_BACK: FailureOutcome.ROLLING_BACK,
    }
    return outcomes.get(record.status, FailureOutcome.ENDED)


def last_poll(data: DeployState) -> Mapping[str, Any]:
    """Return the last poll of the rollback, or else of the deployment, as it is stored."""
    rollback_poll = get_mapping(get_mapping(data.data, "rollback"), "poll")
    return rollback_poll or get_mapping(data.data, "observation")


def describe_hold_options(
    data: DeployState, record: DeploymentRecord | None, *, managed: bool
) -> str:
    """Return advice on ending a failed execution's hold, preferring the last poll's advice."""
    error = get_mapping(get_mapping(data.data, "observation"), "meaning").get("error")
    poll = last_poll(data)
    twins = error == TWINS
    advice = (
        record.explain_hold_options(twins=twins)
        if record
        else explain_how_to_end_hold(error == FROZEN, twins=twins)
    )
    good_version_fails = (
        poll.get("failures") and data.error and data.error.name == RollbackFailed.__name__
    )
    if good_version_fails and get_mapping(poll, "memory").get("left") == 0:
        # No task is left for `stop` or `resume` to replace.
        advice = "deploy a fix with your usual tool"
    may_be_fix = record is not None and record.ended_by is EndedBy.NOTHING
    # ``ifHeld`` assumes that the version is bad, whereas ``advice`` may suggest letting it through.
    advice = poll.get("advice" if managed or may_be_fix else "ifHeld") or advice
    if good_version_fails:
        return advice if advice.startswith(LOOK_OUTSIDE) else f"{LOOK_OUTSIDE}. Then {advice}"
    return advice


def event_to_preempt(
    record: DeploymentRecord, owner: LastExecution, now: float
) -> Orphaned | Stopped | None:
    """Return the event that ends an open deployment so that another can start, or ``None`` if its
    execution is already rolling it back."""
    if not is_followed_by(record, owner, now):
        return Orphaned(record.id, succeeded=owner.succeeded, preempted=True)
    return Stopped(record.id, preempted=True) if record.status is RecordStatus.RUNNING else None
