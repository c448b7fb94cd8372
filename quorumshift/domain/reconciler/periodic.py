"""Decides what the periodic reconciler does.

Executions, the watchdog and ``Reconcile`` act at once, and give up within an hour. The periodic
reconciler runs every ten minutes and never gives up. It leaves alone what a running execution
handles. Each of its actions may be repeated, and does no harm if the execution comes back
meanwhile.

Between deployments, *blue* means the serving tasks. A *gap* is something that keeps quorumshift
from protecting the quorum.
"""

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress, assess_replacement
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.deployment.approval import is_unsafe_to_stop
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, StageStatus
from quorumshift.domain.deployment.rollback import (
    MAX_REVERSE_HANDOVERS,
    STUCK_ROLLBACK_ADVICE,
    list_non_blue_members,
)
from quorumshift.domain.handover.between_deployments import votes_in_place
from quorumshift.domain.handover.locks import (
    list_locked_voters,
    list_nodes_with_our_lock,
    list_unneeded_locks,
)
from quorumshift.domain.reconciler.gaps import ProtectionGap, find_first_lock_expiry, find_gaps
from quorumshift.domain.text import and_list

RECONCILER_INTERVAL_SECONDS = 600
"""How often the schedule calls the periodic reconciler."""
RENEW_BELOW = 0.75
"""A lock is renewed when less than this fraction of its duration is left. At least half is then
left even just before the next run, to outlast an outage in which it can't be renewed."""


class PeriodicAction(StrEnum):
    """What the periodic reconciler can do.

    ``LOCK_QUORUM``: lock a quorum of the votes.
    ``RENEW``: renew the locks of the voters.
    ``STOP``: stop a deployment that no execution follows, and have it rolled back.
    ``STOP_UNGUARDED``: the same for one that somebody else started without our hooks.
    ``ANSWER``: fail the hook of a handover that has died.
    ``REVERSE_HANDOVER``: start a handover that brings the votes back to blue.
    ``RECONCILE``: move the votes to where the tasks are.
    ``RELEASE``: remove locks that nothing needs.
    ``FINISH_REPLACEMENT``: stop the task that was replaced, and reset the desired count.
    ``CLEAN_UP``: resume scaling, and remove all locks.
    """

    LOCK_QUORUM = "hold"
    RENEW = "renew"
    STOP = "stop"
    STOP_UNGUARDED = "stopUnguarded"
    ANSWER = "answer"
    REVERSE_HANDOVER = "handBack"
    RECONCILE = "reconcile"
    RELEASE = "letGo"
    FINISH_REPLACEMENT = "finishReplacement"
    CLEAN_UP = "cleanUp"


_ACTION_DESCRIPTIONS = {
    PeriodicAction.LOCK_QUORUM: "lock a quorum",
    PeriodicAction.RENEW: "renew the locks",
    PeriodicAction.STOP: "stop a deployment whose execution has ended",
    PeriodicAction.STOP_UNGUARDED: "stop a deployment without hooks",
    PeriodicAction.ANSWER: "report a failed handover to its lifecycle hook",
    PeriodicAction.REVERSE_HANDOVER: "start a reverse handover",
    PeriodicAction.RECONCILE: "move the votes to the running tasks",
    PeriodicAction.RELEASE: "release unused locks",
    PeriodicAction.FINISH_REPLACEMENT: "finish a replacement",
    PeriodicAction.CLEAN_UP: "resume auto scaling",
}
"""The wording of each action in a failure message."""


@dataclass(frozen=True, slots=True)
class PeriodicObservation:
    """Everything that the periodic reconciler knows when it decides.

    ``cluster``: the Raft cluster.
    ``own_deployment``: the last deployment that an execution of ours started, if there is one.
    ``rollback_running``: the rollback of that deployment is in progress.
    ``other``: the id of any other deployment that is in progress, or empty.
    ``followed``: the deployment's execution runs, has only just ended, or is not known.
    ``handover_running``: a handover runs.
    ``reverse_handovers``: how many handovers have already tried to bring the deployment's votes
    back to blue.
    ``unanswered_hook``: the hook invocation that the deployment's handover left without a result
    when it died.
    ``suspended_for``: the id of the deployment that scaling is suspended for.
    ``foreign``: the deployment of somebody else that runs or is being rolled back. ``cluster`` and
    ``reverse_handovers`` are then about this one.
    ``unguarded``: its id if it runs without our hooks, or empty.
    ``left_on_green``: ``own_deployment`` ended without a rollback, and its tasks are the primary
    task set.
    """

    cluster: ClusterObservation
    own_deployment: Deployment | None = None
    rollback_running: bool = False
    other: str = ""
    followed: bool = True
    handover_running: bool = False
    reverse_handovers: int = 0
    unanswered_hook: str = ""
    suspended_for: str | None = None
    foreign: Deployment | None = None
    unguarded: str = ""
    left_on_green: bool = False

    @property
    def deployment(self) -> str:
        """The ID of the deployment that the actions apply to, or an empty string."""
        deployment = self.foreign or self.own_deployment
        return deployment.id if deployment else ""

    @property
    def own_deployment_running(self) -> bool:
        return (
            self.own_deployment is not None
            and self.own_deployment.progress is DeploymentStatus.RUNNING
        )

    @property
    def must_finish(self) -> bool:
        """Whether our deployment must run to its end, because it can no longer be undone."""
        return self.own_deployment is not None and is_unsafe_to_stop(
            self.own_deployment, self.cluster
        )

    @property
    def under_way(self) -> bool:
        """Whether any deployment or rollback is in progress."""
        return self.own_deployment_running or self.rollback_running or bool(self.other)

    @property
    def is_unattended(self) -> bool:
        """Whether no execution, handover or other deployment is running, so the reconciler may
        act."""
        return not (self.followed or self.handover_running or self.other)

    @property
    def membership_known(self) -> bool:
        """Whether the member list reliably shows the current voters."""
        return not self.cluster.membership_unknown


def choose_periodic_actions(
    observation: PeriodicObservation, policy: Policy
) -> tuple[PeriodicAction, ...]:
    """Return the actions that the periodic reconciler should perform, in order. Never raises."""
    non_blue_members = list_non_blue_members(observation.cluster)
    membership_known = observation.membership_known
    under_way = observation.under_way
    is_unattended = observation.is_unattended
    actions = []
    # In these cases, losing a task may cost a vote that the quorum needs.
    is_at_risk = under_way or non_blue_members or not membership_known
    if is_at_risk and is_unattended and membership_known:
        actions.append(PeriodicAction.LOCK_QUORUM)
    if (is_at_risk or policy.reconcile) and needs_renewal(observation.cluster, policy):
        actions.append(PeriodicAction.RENEW)
    if list_releasable_locks(observation, policy):
        actions.append(PeriodicAction.RELEASE)
    if (
        observation.unanswered_hook
        and not observation.handover_running
        and _is_awaiting_handover_hook(observation)
    ):
        actions.append(PeriodicAction.ANSWER)
    if observation.own_deployment_running and is_unattended and not observation.must_finish:
        actions.append(PeriodicAction.STOP)
    actions += _choose_external_deployment_actions(observation, non_blue_members)
    if is_unattended and membership_known:
        actions += _choose_membership_actions(observation, non_blue_members, policy)
    elif is_unattended and not under_way and find_lost_quorum(observation.cluster):
        actions.append(PeriodicAction.RECONCILE)  # which notifies the operator
    # Finish a ``quorumshift replace`` whose node has left, or that has timed out.
    replacement = observation.cluster.replacement
    if replacement and not (under_way or observation.handover_running):
        if (
            assess_replacement(replacement, observation.cluster, policy)
            is not ReplacementProgress.MOVING
        ):
            actions.append(PeriodicAction.FINISH_REPLACEMENT)
    elif (
        is_unattended
        and membership_known
        and not non_blue_members
        and not under_way
        and observation.suspended_for
    ):
        actions.append(PeriodicAction.CLEAN_UP)
    return tuple(actions)


def find_periodic_gaps(
    observation: PeriodicObservation, policy: Policy
) -> tuple[ProtectionGap, ...]:
    """Return the protection gaps, including a rollback whose reverse handovers have all failed."""
    gaps = find_gaps(observation.cluster, policy, observation.unguarded)
    attempts_exhausted = (
        observation.reverse_handovers >= MAX_REVERSE_HANDOVERS and not observation.handover_running
    )
    non_blue_members = list_non_blue_members(observation.cluster)
    if not (
        attempts_exhausted
        and non_blue_members
        and (observation.rollback_running or observation.foreign)
    ):
        return gaps
    cause = (
        f"The rollback of {observation.deployment} is stuck: "
        f"{MAX_REVERSE_HANDOVERS} reverse handovers failed "
        f"to remove {and_list(non_blue_members)} from the cluster"
    )
    fix = (
        "leave all voters running and run `quorumshift plan` to see what is blocking the "
        f"rollback. {STUCK_ROLLBACK_ADVICE}"
    )
    return (*gaps, ProtectionGap(f"stranded-{observation.deployment}", cause, fix))


def failure_code(action: PeriodicAction) -> str:
    """Return the code of the gap that this action leaves if it fails."""
    return f"cannot-{action.value}"


def build_failed_action_gap(
    action: PeriodicAction, error: str, cluster: ClusterObservation
) -> ProtectionGap:
    cause = (
        f"The periodic reconciler failed to {_ACTION_DESCRIPTIONS[action]}: {error.rstrip('. ')}"
    )
    fix = "fix this error. For details, run `quorumshift doctor` and `quorumshift plan`"
    return ProtectionGap(failure_code(action), cause, fix, find_first_lock_expiry(cluster))


def needs_renewal(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether a voter's lock must be renewed now."""
    min_remaining_seconds = policy.lock_minutes * 60 * RENEW_BELOW
    return any(
        (node.locked_until or 0) - cluster.at <= min_remaining_seconds
        for node in list_locked_voters(cluster)
    )


def list_releasable_locks(observation: PeriodicObservation, policy: Policy) -> tuple[Node, ...]:
    """Return the nodes whose locks the reconciler should release. There are none during a handover,
    or during a restore, which is about to make one of the non-members the only voter.

    Non-members are released, because a lock only keeps their tasks from stopping. Once the right
    nodes vote and nothing is in progress, so is every lock that isn't needed between deployments. A
    lock that is younger than the reconciler's interval stays, because the execution that took it
    may not be visible yet.
    """
    cluster = observation.cluster
    if observation.handover_running or cluster.restore or not observation.membership_known:
        return ()
    expiry_cutoff = cluster.at + policy.lock_minutes * 60 - RECONCILER_INTERVAL_SECONDS
    older_locks = [
        node
        for node in list_nodes_with_our_lock(cluster)
        if (node.locked_until or 0) <= expiry_cutoff
    ]
    if observation.is_unattended and not observation.under_way and votes_in_place(cluster):
        unneeded = list_unneeded_locks(cluster, policy)
        return tuple(node for node in older_locks if node in unneeded)
    return tuple(node for node in older_locks if node.role is RaftRole.NON_MEMBER)


def _is_awaiting_handover_hook(observation: PeriodicObservation) -> bool:
    return (
        observation.own_deployment_running
        and observation.own_deployment is not None
        and observation.own_deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    )


def _choose_external_deployment_actions(
    observation: PeriodicObservation, non_blue_members: tuple[str, ...]
) -> list[PeriodicAction]:
    """Choose the actions for a deployment that quorumshift didn't start, and no execution tracks.

    With our hooks, it only needs help if it's rolled back. Without them it can never finish, so
    it's stopped, which is safe while no green node votes.
    """
    if (
        observation.foreign is None
        or observation.handover_running
        or not observation.membership_known
    ):
        return []
    if observation.foreign.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED):
        should_reverse = non_blue_members and observation.reverse_handovers < MAX_REVERSE_HANDOVERS
        return [PeriodicAction.REVERSE_HANDOVER] if should_reverse else []
    has_green_voter = any(node.colour is Colour.GREEN for node in observation.cluster.voters)
    should_stop = (
        observation.unguarded and not has_green_voter and not observation.foreign.unstoppable
    )
    return [PeriodicAction.STOP_UNGUARDED] if should_stop else []


def _choose_membership_actions(
    observation: PeriodicObservation, non_blue_members: tuple[str, ...], policy: Policy
) -> list[PeriodicAction]:
    """Choose a reverse handover if a deployment that didn't succeed has left members outside blue,
    can still be undone and has attempts left. Otherwise, consider reconciling once the deployment
    and its rollback have ended."""
    has_not_succeeded = (
        observation.own_deployment is not None
        and observation.own_deployment.progress is not DeploymentStatus.SUCCEEDED
    )
    must_return = has_not_succeeded and not (observation.must_finish or observation.left_on_green)
    if non_blue_members and must_return and observation.reverse_handovers < MAX_REVERSE_HANDOVERS:
        return [PeriodicAction.REVERSE_HANDOVER]
    if observation.own_deployment_running or observation.rollback_running:
        return []
    has_running_non_blue = any(
        node.address in non_blue_members and node.task for node in observation.cluster.nodes
    )
    # Members on leftover tasks are dealt with even if ``raft.reconcile`` is off.
    return [PeriodicAction.RECONCILE] if policy.reconcile or has_running_non_blue else []
