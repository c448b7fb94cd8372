"""Decides what the periodic reconciler does.

Executions, the watchdog and ``Reconcile`` act at once, and give up within an hour. The periodic
reconciler runs every ten minutes and never gives up. It leaves alone what a running execution
handles. Each of its actions may be repeated, and does no harm if the execution comes back
meanwhile.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress, progress_of
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.deployment.approval import is_unsafe_to_stop
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, StageStatus
from quorumshift.domain.handover.between_deployments import votes_in_place
from quorumshift.domain.handover.locks import locked_votes, our_locks, unneeded_locks
from quorumshift.domain.recovery.gaps import ProtectionGap, find_gaps, first_expiry
from quorumshift.domain.recovery.rollback import ATTEMPTS, STUCK_ROLLBACK_ADVICE, members_to_remove
from quorumshift.domain.text import and_list

EVERY_SECONDS = 600
"""How often the schedule calls the periodic reconciler."""
RENEW_BELOW = 0.75
"""A lock is renewed when less than this share of its time is left. So half of its time is left at
any moment, also just before the next call, and outlasts an outage in which nobody can renew it."""
WATCHDOG_GRACE_SECONDS = 120.0
"""How long an ended execution is left to the watchdog, which resumes what somebody stopped, and can
report more about it."""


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
    ``FINISH_REPLACEMENT``: stop the task that was replaced, and restore the desired count.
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


_PURPOSES = {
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
"""Each action in the words of a message."""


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
    ``left_on_green``: ``own_deployment`` ended without a rollback, and its tasks are the primary task set.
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
        """The id of the deployment that the actions are about, or empty."""
        about = self.foreign or self.own_deployment
        return about.id if about else ""

    @property
    def running(self) -> bool:
        """Whether the deployment is in progress."""
        return (
            self.own_deployment is not None
            and self.own_deployment.progress is DeploymentStatus.RUNNING
        )

    @property
    def final(self) -> bool:
        """Whether the deployment must go on to its end, because it cannot be undone any more."""
        return self.own_deployment is not None and is_unsafe_to_stop(
            self.own_deployment, self.cluster
        )

    @property
    def under_way(self) -> bool:
        """Whether any deployment or rollback is in progress."""
        return self.running or self.rollback_running or bool(self.other)

    @property
    def alone(self) -> bool:
        """Whether no execution and no other deployment is running."""
        return not (self.followed or self.handover_running or self.other)

    @property
    def known(self) -> bool:
        """Whether a quorum confirms who votes."""
        return not self.cluster.membership_unknown


def decide(facts: PeriodicObservation, policy: Policy) -> tuple[PeriodicAction, ...]:
    """What to do now, in this order. Never raises."""
    votes = members_to_remove(facts.cluster)
    known, under_way, alone = facts.known, facts.under_way, facts.alone
    found = []
    endangered = under_way or votes or not known  # losing a task now may cost a vote that is needed
    if endangered and alone and known:
        found.append(PeriodicAction.LOCK_QUORUM)
    if (endangered or policy.reconcile) and needs_renewal(facts.cluster, policy):
        found.append(PeriodicAction.RENEW)
    if locks_to_release(facts, policy):
        found.append(PeriodicAction.RELEASE)
    if facts.unanswered_hook and not facts.handover_running and _waits(facts):
        found.append(PeriodicAction.ANSWER)
    if facts.running and alone and not facts.final:
        found.append(PeriodicAction.STOP)
    found += _foreign(facts, votes)
    if alone and known:
        found += _votes(facts, votes, policy)
    elif alone and not under_way and find_lost_quorum(facts.cluster):
        found.append(PeriodicAction.RECONCILE)  # which notifies the operator
    replacement = facts.cluster.replacement
    if replacement and not (under_way or facts.handover_running):
        if progress_of(replacement, facts.cluster, policy) is not ReplacementProgress.MOVING:
            found.append(PeriodicAction.FINISH_REPLACEMENT)
    elif alone and known and not votes and not under_way and facts.suspended_for:
        found.append(PeriodicAction.CLEAN_UP)
    return tuple(found)


def gaps_of(facts: PeriodicObservation, policy: Policy) -> tuple[ProtectionGap, ...]:
    """Return the gaps in the guard, with a rollback that waits for votes which nobody moves."""
    found = find_gaps(facts.cluster, policy, facts.unguarded)
    given_up = facts.reverse_handovers >= ATTEMPTS and not facts.handover_running
    votes = members_to_remove(facts.cluster)
    if not (given_up and votes and (facts.rollback_running or facts.foreign)):
        return found
    cause = (
        f"The rollback of {facts.deployment} is stuck: {ATTEMPTS} reverse handovers failed to "
        f"remove {and_list(votes)} from the cluster"
    )
    fix = (
        "leave all voters running and run `quorumshift plan` to see what is blocking the "
        f"rollback. {STUCK_ROLLBACK_ADVICE}"
    )
    return (*found, ProtectionGap(f"stranded-{facts.deployment}", cause, fix))


def failure_code(action: PeriodicAction) -> str:
    """Return the code of the gap that this action leaves if it fails."""
    return f"cannot-{action.value}"


def action_failed(action: PeriodicAction, error: str, seen: ClusterObservation) -> ProtectionGap:
    """Return the gap for an action that has failed."""
    cause = f"The periodic reconciler failed to {_PURPOSES[action]}: {error.rstrip('. ')}"
    fix = "fix this error. For details, run `quorumshift doctor` and `quorumshift plan`"
    return ProtectionGap(failure_code(action), cause, fix, first_expiry(seen))


def needs_renewal(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether a voter's lock must be renewed now."""
    least = policy.lock_minutes * 60 * RENEW_BELOW
    return any((node.locked_until or 0) - cluster.at <= least for node in locked_votes(cluster))


def locks_to_release(facts: PeriodicObservation, policy: Policy) -> tuple[Node, ...]:
    """Nodes with a lock of ours that nothing needs.

    While no handover runs, these are the nodes that are no members: a lock would only keep their
    tasks from stopping. Once every vote is where it should be and nothing is in progress, these are
    all that ``unneeded_locks`` names. A lock that is younger than the time between two calls of the
    periodic reconciler stays: the execution that made it may not be visible yet.
    """
    if facts.handover_running or not facts.known:
        return ()
    seen = facts.cluster
    young = seen.at + policy.lock_minutes * 60 - EVERY_SECONDS
    old = [node for node in our_locks(seen) if (node.locked_until or 0) <= young]
    if facts.alone and not facts.under_way and votes_in_place(seen):
        unneeded = unneeded_locks(seen, policy)
        return tuple(node for node in old if node in unneeded)
    return tuple(node for node in old if node.role is RaftRole.NON_MEMBER)


def _waits(facts: PeriodicObservation) -> bool:
    return (
        facts.running
        and facts.own_deployment is not None
        and facts.own_deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    )


def _foreign(facts: PeriodicObservation, votes: tuple[str, ...]) -> list[PeriodicAction]:
    """The actions for a foreign deployment, which no execution follows. With our hooks it needs
    nothing unless it is rolled back. Without them it can never end, and a rollback is safe while
    green has no vote."""
    if facts.foreign is None or facts.handover_running or not facts.known:
        return []
    if facts.foreign.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED):
        return (
            [PeriodicAction.REVERSE_HANDOVER]
            if votes and facts.reverse_handovers < ATTEMPTS
            else []
        )
    green_votes = any(node.colour is Colour.GREEN for node in facts.cluster.voters)
    stops = facts.unguarded and not green_votes and not facts.foreign.unstoppable
    return [PeriodicAction.STOP_UNGUARDED] if stops else []


def _votes(
    facts: PeriodicObservation, votes: tuple[str, ...], policy: Policy
) -> list[PeriodicAction]:
    """The actions on votes: back to blue during a rollback, and to the tasks after it."""
    undone = (
        facts.own_deployment is not None
        and facts.own_deployment.progress is not DeploymentStatus.SUCCEEDED
    )
    must_return = undone and not (facts.final or facts.left_on_green)
    if votes and must_return and facts.reverse_handovers < ATTEMPTS:
        return [PeriodicAction.REVERSE_HANDOVER]
    if facts.running or facts.rollback_running:
        return []
    living = any(node.address in votes and node.task for node in facts.cluster.nodes)
    return [PeriodicAction.RECONCILE] if policy.reconcile or living else []
