"""Decides when a deployment saves a snapshot, and how a failure is handled.

The snapshot is saved before the deployment begins. If the first node then waits for an approval, a
pause or a freeze, it's saved again when the wait ends.

A failure rejects only a request to deploy to a healthy cluster. A deployment that ECS has already
begun, or a fix for an outage, waits under the ``snapshot`` rule instead. That rule doesn't hold
broken nodes.
"""

from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.execution_state import DeployState, SavedSnapshot
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift.domain.snapshots.occasions import build_snapshot_key
from quorumshift_guard.decisions.change.continuation import find_earlier_part
from quorumshift_guard.decisions.requests import FOLLOW, awaits_fix, is_repair_by_request
from quorumshift_guard.model.actions import SaveSnapshot
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.services import Services
from quorumshift_guard.model.state import GuardState

_RETRY_SECONDS = 120.0


def keeps_earlier_snapshot(
    data: DeployState, state: GuardState, services: Services, now: float
) -> bool:
    """Whether to rely on the previous deployment's snapshot instead of saving a new one. This
    applies if a node has already run that deployment's change, so only the earlier snapshot
    predates it."""
    record = state.record
    # The earlier snapshot must exist, and only these requests can continue its change: following
    # another tool, a restart, a rollback, or any request after a hold or a post-deployment failure.
    if (
        not record
        or record.lacks_snapshot
        or not (is_repair_by_request(data) or awaits_fix(state, services))
    ):
        return False
    if not record.is_finished:
        # An unfinished deployment has reached a node if any task differs from the good version.
        return any(
            state.good[service.name].differs(task.version)
            for service in services
            for task in service.tasks
        )
    # A finished deployment counts only if this one takes the same change to more services. Only
    # another tool splits a change like that, by updating one service at a time.
    return (
        record.started_externally
        and find_earlier_part(state, services, state.find_deployments_to_follow(services), now)
        is not None
    )


def snapshot_action(data: DeployState, now: float, until: float) -> SaveSnapshot:
    """Return the action that saves a snapshot for the execution by ``until`` (epoch seconds)."""
    is_unhealthy = data.verification and data.verification.decision != Decision.PROCEED
    return SaveSnapshot(
        build_snapshot_key(data.execution.name, now),
        until - now,
        why="No node has been replaced yet.",
        # A deployment that has begun, or may be a fix, waits instead of being rejected.
        may_fail=bool(data.deployment.id or data.data.get(FOLLOW) or is_unhealthy),
    )


def is_due(poll: PollState, last: SavedSnapshot | None) -> bool:
    """Whether the execution tries its snapshot again after this poll."""
    if poll.rule is not Rule.SNAPSHOT or last is None:
        return False
    if last.error:
        return poll.at - last.at >= _RETRY_SECONDS
    return is_outdated(last, poll)


def is_outdated(snapshot: SavedSnapshot, poll: PollState) -> bool:
    """Whether the deployment has waited since this snapshot, and needs another. If a node has
    been replaced meanwhile, another would be mistaken for the data from before the new version."""
    # When such a wait begins, the snapshot's time is stored as ``outdated_snapshot``.
    return snapshot.at == poll.history.outdated_snapshot and not has_begun(poll)


def has_begun(poll: PollState) -> bool:
    """Whether a node has been touched, so that a new snapshot might have the new version's data."""
    return bool(poll.history.checked) or any(step.kind is not StepKind.LOCK for step in poll.steps)
