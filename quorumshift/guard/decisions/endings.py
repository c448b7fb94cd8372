"""Decides how a deployment ends once its polls have: rolled back, held, or preempted."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.errors import DeploymentHeld, RollbackFailed
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.messages.failure import LOOK_OUTSIDE, ways_out
from quorumshift.domain.serialization import get_mapping
from quorumshift.guard.decisions.requests import FOLLOW, is_followed_by
from quorumshift.guard.decisions.verdict import (
    FROZEN,
    HELD,
    LOCKS_RUN_OUT,
    NOTHING_TO_UNDO,
    OF_THE_CLUSTER,
    OVERDUE,
    TWINS,
)
from quorumshift.guard.model.events import Expiring, FailureDetected, Orphaned, Stopped, Stuck
from quorumshift.guard.model.poll_state import WAIT, PollState
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus, id_for


class Left(Enum):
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
    """Return why the polls have ended. If the guard itself has failed, nothing would judge the new
    nodes in a hold, so that is rolled back."""
    own, meaning = data.deployment.id, last.assessment if last and not data.error else None
    if meaning is None:
        return FailureDetected(
            own,
            data.error.message if data.error else "the deployment's status was never polled",
            blameless=True,
        )
    error, why = meaning.error, meaning.cause
    if error == LOCKS_RUN_OUT:
        return Expiring(own, why)
    if error in (HELD, FROZEN, OVERDUE):
        return Stuck(own, why, frozen=error == FROZEN, overdue=error == OVERDUE)
    return FailureDetected(own, why, of_cluster=error in OF_THE_CLUSTER, blameless=not error)


def end_of_rollback(poll: PollState) -> tuple[Stuck, DeploymentHeld | RollbackFailed] | None:
    """Return the event and the execution's error if a rollback cannot go on."""
    meaning = poll.assessment or WAIT
    own = poll.deployment.id
    if meaning.decision is not DeploymentDecision.DANGER:
        return None
    if poll.cache and poll.cache.record.has_nothing_to_undo:
        why = (
            f"{poll.cache.record.message.rstrip('. ')}. The deployment was stopped: "
            f"{NOTHING_TO_UNDO}"
        )
        return Stuck(own, why), DeploymentHeld(f"Deployment {own} cannot continue: {why}")
    health = "" if _normalized(poll.health) in _normalized(meaning.cause) else poll.health
    cause = f"{meaning.cause.rstrip('. ')}. {health}"
    if meaning.error == HELD:
        return Stuck(own, meaning.cause), DeploymentHeld(
            f"The rollback of {own} cannot continue: {cause}"
        )
    return Stuck(own, meaning.cause), RollbackFailed(
        f"the rollback of {own} did not finish: {cause}"
    )


def _normalized(text: str) -> str:
    """Drop case and full stops, because ``health_text`` turns each reason into a sentence."""
    return text.lower().replace(".", "").strip()


def has_been_held(data: DeployState) -> bool:
    """Whether the execution fails because an earlier state has held its deployment."""
    return data.error is not None and data.error.name in (HELD, RollbackFailed.__name__)


def left_without_record(data: DeployState, newest: DeploymentRecord | None) -> Left | None:
    """Return how an execution whose record is not the newest has left the services. ``None``: it
    was to follow ECS, and nobody else does, so it must record and end that deployment."""
    if data.deployment.id:
        return Left.LOCKED
    return Left.UNTOUCHED if not data.data.get(FOLLOW) or (newest and newest.is_open) else None


def event_after_failure(data: DeployState) -> FailureDetected:
    """Return the event for a deployment whose execution has failed."""
    why = data.error.message if data.error else "its Step Functions execution failed"
    return FailureDetected(
        id_for(data.execution.id), why, blameless=not data.observation.assessment.cause
    )


def left_by(record: DeploymentRecord | None, deployment: str) -> Left:
    """Return how the newest record says that this deployment was left."""
    if record is None or record.id != deployment:
        return Left.LOCKED
    return {RecordStatus.HELD: Left.HELD, RecordStatus.ROLLING_BACK: Left.ROLLING_BACK}.get(
        record.status, Left.ENDED
    )


def last_poll(data: DeployState) -> Mapping[str, Any]:
    """Return the last poll of the rollback, or else of the deployment, as it is stored."""
    return get_mapping(get_mapping(data.data, "rollback"), "poll") or get_mapping(
        data.data, "observation"
    )


def ways_out_of_hold(data: DeployState, record: DeploymentRecord | None, *, managed: bool) -> str:
    """Say how the hold of a failed execution ends. The last poll's advice comes first."""
    error = get_mapping(get_mapping(data.data, "observation"), "meaning").get("error")
    poll = last_poll(data)
    twins = error == TWINS
    ways = (
        record.explain_hold_options(twins=twins)
        if record
        else ways_out(error == FROZEN, twins=twins)
    )
    good_version_fails = (
        poll.get("failures") and data.error and data.error.name == RollbackFailed.__name__
    )
    if good_version_fails and get_mapping(poll, "memory").get("left") == 0:
        # No task is left for `stop` or `resume` to replace.
        ways = "deploy a fix with your usual tool"
    may_be_fix = record is not None and record.ended_by is EndedBy.NOTHING
    ways = poll.get("advice" if managed or may_be_fix else "ifHeld") or ways
    if good_version_fails:
        return ways if ways.startswith(LOOK_OUTSIDE) else f"{LOOK_OUTSIDE}. Then {ways}"
    return ways


def event_to_preempt(
    record: DeploymentRecord, owner: LastExecution, now: float
) -> Orphaned | Stopped | None:
    """Return what gets an open deployment out of another's way; ``None``: it is rolling back."""
    if not is_followed_by(record, owner, now):
        return Orphaned(record.id, succeeded=owner.succeeded, preempted=True)
    return Stopped(record.id, preempted=True) if record.status is RecordStatus.RUNNING else None
