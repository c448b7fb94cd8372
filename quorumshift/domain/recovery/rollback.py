"""Decides after each poll of a rollback what comes next, and what to do about a handover that ended
without answering its hook."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorumshift.domain.cluster.health import claimants, is_limited
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, StageStatus
from quorumshift.domain.handover.locks import unneeded_locks

ROLLBACK_VISIBLE_SECONDS = 10
"""Seconds after which a rollback that the engine has started can be seen."""
ROLLBACK_START_SECONDS = 300
"""Seconds in which the engine must start the rollback, or remove green without one."""
ATTEMPTS = 3
"""How many reverse handovers are started before the operator has to step in."""
STUCK_ROLLBACK_ADVICE = (
    "If the old version cannot start, restore what it needs, such as its image or a secret. Once "
    "two old tasks are healthy, you can deploy a fix with --replace and --allow-degraded. For the "
    "steps, run `quorumshift manual blue-green/operations#a-rollback-is-stuck`"
)


class RollbackDecision(StrEnum):
    """What a rollback does next.

    ``REVERSE_HANDOVER``: other tasks hold votes, or blue has too few; blue gets them first.
    ``SUCCEEDED``: the deployment had succeeded, so there is nothing to roll back to.
    """

    WAIT = "wait"
    REVERSE_HANDOVER = "handBack"
    SUCCEEDED = "succeeded"
    DONE = "done"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ReverseHandovers:
    """The handovers that bring the votes back to blue.

    ``running``: whether one runs now.
    ``ended``: how many have ended.
    ``why``: the reason that the last of them gave.
    """

    running: bool
    ended: int = 0
    why: str = ""


@dataclass(frozen=True, slots=True)
class RollbackObservation:
    """Everything known of a rollback at one time.

    ``waited``: seconds that the state machine has spent in its waits.
    ``deadline``: the most that ``waited`` may become.
    ``deployment``: the one that is rolled back.
    ``undo``: the deployment that does it, if the engine has started one.
    ``cluster``: the Raft cluster.
    ``reverse_handovers``: the handovers that bring the votes back.
    ``minimum_voters``: the policy's.
    ``superseded``: why votes and locks no longer belong to this deployment, or empty
    (``domain/deployment/progress.py``).
    """

    waited: int
    deadline: int
    deployment: Deployment
    undo: Deployment | None
    cluster: ClusterObservation
    reverse_handovers: ReverseHandovers
    minimum_voters: int
    superseded: str = ""


@dataclass(frozen=True, slots=True)
class RollbackAssessment:
    """A decision and why."""

    decision: RollbackDecision
    reason: str


def names_of_handovers(deployment: str) -> list[str]:
    """The names of all handovers of one deployment, in the order in which they may be started."""
    back = [f"{deployment}-{Colour.BLUE.value}-{attempt}" for attempt in range(1, ATTEMPTS + 1)]
    return [f"{deployment}-{Colour.GREEN.value}", *back]


def assess_rollback(seen: RollbackObservation) -> RollbackAssessment:
    """Decide what follows from one poll of a rollback. Never raises.

    A deployment that has succeeded is not rolled back: blue is gone, so nobody could take the
    votes. Otherwise the votes come first. Green must not stop while its votes are needed, and locks
    keep it alive until blue has them. Once another deployment is in progress, the votes belong to
    that one, and only the outcome of this rollback is left to report.
    """
    if seen.deployment.progress is DeploymentStatus.SUCCEEDED:
        return RollbackAssessment(
            RollbackDecision.SUCCEEDED,
            f"{seen.deployment.id} succeeded before it could be stopped",
        )
    if seen.deployment.replaced_by:
        return RollbackAssessment(
            RollbackDecision.DONE, f"deployment {seen.deployment.replaced_by} superseded this one"
        )
    if seen.deployment.unstoppable:
        return _wait(
            seen, "the deployment can no longer be stopped because the blue tasks are terminating"
        )
    votes = members_to_remove(seen.cluster)
    if seen.reverse_handovers.running:
        return _wait(seen, "the votes are being handed back to blue")
    if seen.superseded:
        return _after_the_stop(seen)
    if seen.cluster.membership_unknown:
        return _wait(seen, "the member list is not confirmed by a quorum")
    if votes and seen.reverse_handovers.ended < ATTEMPTS:
        return RollbackAssessment(
            RollbackDecision.REVERSE_HANDOVER,
            f"some Raft members are not blue tasks: {', '.join(votes)}",
        )
    if votes:
        return RollbackAssessment(
            RollbackDecision.FAILED,
            f"after {ATTEMPTS} attempts to hand the votes back to blue, the member list still "
            f"includes {', '.join(votes)}: {seen.reverse_handovers.why}",
        )
    if seen.deployment.progress is DeploymentStatus.RUNNING:
        return _wait(seen, "the deployment is being stopped")
    if len(seen.cluster.voters) < seen.minimum_voters and not seen.reverse_handovers.ended:
        return RollbackAssessment(
            RollbackDecision.REVERSE_HANDOVER, "too few blue tasks are voters"
        )
    return _after_the_stop(seen)


def lacks_rollback(deployment: Deployment) -> bool:
    """Whether a deployment started tasks and then ended, with nothing to undo or replace it."""
    has_ended = deployment.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED)
    has_tasks = deployment.stage("BeforeInstall") is StageStatus.DONE
    return has_ended and has_tasks and not (deployment.undone_by or deployment.replaced_by)


def members_to_remove(cluster: ClusterObservation) -> tuple[str, ...]:
    """Addresses of the members that are not blue's. Learners are among them only if the leader can
    remove them. Otherwise nothing can be done, and the loss of a learner costs no quorum."""
    leaders = claimants(cluster)
    stay = bool(leaders) and all(is_limited(node) for node in leaders)
    return tuple(
        node.address
        for node in cluster.nodes
        if node.colour is not Colour.BLUE
        and (node.role is RaftRole.VOTER or (node.role is RaftRole.LEARNER and not stay))
    )


def left_behind(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether a deployment that failed, and that no execution follows any more, left votes outside
    blue, or locks that nothing needs."""
    return bool(members_to_remove(cluster) or unneeded_locks(cluster, policy))


def _after_the_stop(seen: RollbackObservation) -> RollbackAssessment:
    green = [node.address for node in seen.cluster.nodes if node.colour is Colour.GREEN]
    if seen.undo is None:
        if not green and seen.waited >= ROLLBACK_VISIBLE_SECONDS:
            return RollbackAssessment(
                RollbackDecision.DONE, "no green tasks remain, so there was nothing to roll back"
            )
        if seen.waited < ROLLBACK_START_SECONDS:
            return _wait(seen, "the rollback has not started yet")
        return RollbackAssessment(
            RollbackDecision.FAILED,
            f"the rollback never started, and {len(green)} green tasks are still running",
        )
    if seen.undo.progress is DeploymentStatus.RUNNING:
        return _wait(seen, f"rollback {seen.undo.id} is in progress")
    if seen.undo.progress is DeploymentStatus.SUCCEEDED:
        return RollbackAssessment(RollbackDecision.DONE, f"rollback {seen.undo.id} succeeded")
    return RollbackAssessment(
        RollbackDecision.FAILED,
        f"rollback {seen.undo.id} ended with status {seen.undo.progress.value}: "
        f"{seen.undo.message or 'no reason given'}",
    )


def _wait(seen: RollbackObservation, reason: str) -> RollbackAssessment:
    if seen.waited >= seen.deadline:
        minutes = seen.deadline // 60
        return RollbackAssessment(
            RollbackDecision.FAILED, f"timed out after {minutes} minutes: {reason}"
        )
    return RollbackAssessment(RollbackDecision.WAIT, reason)


class Recovery(StrEnum):
    """What to do about a handover that has ended.

    ``RESUME``: it goes on where it was. ``ANSWER``: fail the hook in its place. ``NOTHING``: no
    hook waits for a result.
    """

    RESUME = "resume"
    ANSWER = "answer"
    NOTHING = "nothing"


@dataclass(frozen=True, slots=True)
class EndedHandover:
    """An execution of ``handover`` that has ended.

    ``execution``: its ARN.
    ``status``: as Step Functions calls it.
    ``stopped``: whether somebody stopped it.
    ``resumed``: how often it has been resumed before.
    ``age``: seconds since it was first started.
    """

    execution: str
    status: str
    stopped: bool
    resumed: int
    age: float


def recovery_of(ended: EndedHandover, deployment: Deployment | None, longest: float) -> Recovery:
    """Decide whether to resume an ended handover, or to fail its hook.

    ``deployment``: the one whose hook waits, or ``None``. ``longest``: seconds after which a
    handover gives up by itself.

    Only a handover that was stopped is resumed: one that failed or timed out would do so again. It
    is resumed once only, so that CodeDeploy gets a result even if somebody stops it every time.
    """
    answered = deployment is None or deployment.stage(HANDOVER_STAGE) in (
        StageStatus.DONE,
        StageStatus.FAILED,
    )
    settled = deployment is not None and answered and not _rolls_back(deployment)
    if ended.stopped and not ended.resumed and ended.age <= longest and not settled:
        return Recovery.RESUME
    return Recovery.NOTHING if answered else Recovery.ANSWER


def _rolls_back(deployment: Deployment) -> bool:
    """Whether the votes must return to blue, whatever the hook's result was."""
    return deployment.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED)
