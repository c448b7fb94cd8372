"""Decides after each poll of a rollback what comes next, and what to do about a handover that ended
without answering its hook."""

from dataclasses import dataclass, replace
from enum import StrEnum

from quorumshift.domain.cluster.degraded import has_members
from quorumshift.domain.cluster.health import is_limited, list_claimed_leaders
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, StageStatus

ROLLBACK_VISIBLE_SECONDS = 10
"""Seconds after which a rollback that the engine has started can be seen."""
ROLLBACK_START_SECONDS = 300
"""Seconds in which the engine must start the rollback, or remove green without one."""
_EMPTY_ROLLBACK_SECONDS = 600
"""The limit for a rollback without a cluster. AWS doesn't document whether the engine waits for the
old revision's tasks, which may never start, and the operator needs to know that soon."""
MAX_REVERSE_HANDOVERS = 3
"""How many reverse handovers are started before the operator has to step in."""
STUCK_ROLLBACK_ADVICE = (
    "If the old version cannot start, bring back what it needs, such as its image or a secret. "
    "Once two old tasks are healthy, you can deploy a fix with --replace and --allow-degraded. For "
    "the steps, run `quorumshift manual blue-green/runbook#a-rollback-is-stuck`"
)
WATCHDOG_GRACE_SECONDS = 120.0
"""How long an ended execution is left to the watchdog, which can resume a stopped execution and
report more details."""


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
    """The state of a rollback at one poll.

    ``waited``: the seconds that the state machine has spent waiting.
    ``deadline``: the limit on ``waited``.
    ``deployment``: the deployment that is being rolled back.
    ``undo``: the deployment that performs the rollback, if the engine has started one.
    ``cluster``: the Raft cluster.
    ``reverse_handovers``: the handovers that bring the votes back.
    ``minimum_voters``: the number of voters that the policy requires.
    ``superseded``: why this deployment may no longer change votes and locks, or an empty string
    (see ``domain/deployment/progress.py``).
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
    """A rollback's next action, and the reason for it."""

    decision: RollbackDecision
    reason: str


def list_handover_names(deployment: str) -> list[str]:
    """Return the execution names of a deployment's possible handovers, in starting order."""
    reverse_names = [
        f"{deployment}-{Colour.BLUE.value}-{attempt}"
        for attempt in range(1, MAX_REVERSE_HANDOVERS + 1)
    ]
    return [f"{deployment}-{Colour.GREEN.value}", *reverse_names]


def assess_rollback(observation: RollbackObservation) -> RollbackAssessment:
    """Decide what follows from one poll of a rollback. Never raises.

    A deployment that has succeeded is not rolled back: blue is gone, so nobody could take the
    votes. Otherwise the votes come first. Green must not stop while its votes are needed, and locks
    keep it alive until blue has them. Once another deployment is in progress, the votes belong to
    that one, and only the outcome of this rollback is left to report.
    """
    if observation.deployment.progress is DeploymentStatus.SUCCEEDED:
        return RollbackAssessment(
            RollbackDecision.SUCCEEDED,
            f"{observation.deployment.id} succeeded before it could be stopped",
        )
    if observation.deployment.replaced_by:
        return RollbackAssessment(
            RollbackDecision.DONE,
            f"deployment {observation.deployment.replaced_by} superseded this one",
        )
    if observation.deployment.unstoppable:
        return _wait_or_time_out(
            observation,
            "the deployment can no longer be stopped because the blue tasks are terminating",
        )
    non_blue_members = list_non_blue_members(observation.cluster)
    if observation.reverse_handovers.running:
        return _wait_or_time_out(observation, "the votes are being handed back to blue")
    if observation.superseded:
        return _assess_engine_rollback(observation)
    if observation.deployment.starts_empty and not has_members(observation.cluster):
        return _assess_empty_rollback(observation)
    if observation.cluster.membership_unknown:
        return _wait_or_time_out(observation, "the member list is not confirmed by a quorum")
    if non_blue_members and observation.reverse_handovers.ended < MAX_REVERSE_HANDOVERS:
        return RollbackAssessment(
            RollbackDecision.REVERSE_HANDOVER,
            f"some Raft members are not blue tasks: {', '.join(non_blue_members)}",
        )
    if non_blue_members:
        return RollbackAssessment(
            RollbackDecision.FAILED,
            f"after {MAX_REVERSE_HANDOVERS} attempts to hand the votes back to blue, "
            "the member list still "
            f"includes {', '.join(non_blue_members)}: {observation.reverse_handovers.why}",
        )
    if observation.deployment.progress is DeploymentStatus.RUNNING:
        return _wait_or_time_out(observation, "the deployment is being stopped")
    # Only blue votes now. If it has too few voters, one handover may try to add more.
    if (
        len(observation.cluster.voters) < observation.minimum_voters
        and not observation.reverse_handovers.ended
    ):
        return RollbackAssessment(
            RollbackDecision.REVERSE_HANDOVER, "too few blue tasks are voters"
        )
    return _assess_engine_rollback(observation)


def lacks_rollback(deployment: Deployment) -> bool:
    """Whether a deployment started tasks and then ended, with nothing to undo or replace it."""
    has_ended = deployment.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED)
    # The engine starts the new tasks right after this stage.
    has_tasks = deployment.stage("BeforeInstall") is StageStatus.DONE
    return has_ended and has_tasks and not (deployment.undone_by or deployment.replaced_by)


def list_non_blue_members(cluster: ClusterObservation) -> tuple[str, ...]:
    """Return the addresses of the members that a rollback must remove because they aren't blue.

    Learners are left out if the leader's software can't remove members. Nothing can be done about
    them then, and losing a learner doesn't affect the quorum.
    """
    leaders = list_claimed_leaders(cluster)
    cannot_remove_learners = bool(leaders) and all(is_limited(node) for node in leaders)
    return tuple(
        node.address
        for node in cluster.nodes
        if node.colour is not Colour.BLUE
        and (
            node.role is RaftRole.VOTER
            or (node.role is RaftRole.LEARNER and not cannot_remove_learners)
        )
    )


def _assess_empty_rollback(observation: RollbackObservation) -> RollbackAssessment:
    """Assess the rollback of a deployment that started empty, which has no votes to move."""
    deadline = min(observation.deadline, _EMPTY_ROLLBACK_SECONDS)
    observation = replace(observation, deadline=deadline)
    if observation.deployment.progress is DeploymentStatus.RUNNING:
        return _wait_or_time_out(observation, "the deployment is being stopped")
    return _assess_engine_rollback(observation)


def _assess_engine_rollback(observation: RollbackObservation) -> RollbackAssessment:
    """Assess the engine's own rollback of the tasks, once there are no more votes for us to
    move."""
    green = [node.address for node in observation.cluster.nodes if node.colour is Colour.GREEN]
    if observation.undo is None:
        if not green and observation.waited >= ROLLBACK_VISIBLE_SECONDS:
            return RollbackAssessment(
                RollbackDecision.DONE, "no green tasks remain, so there was nothing to roll back"
            )
        if observation.waited < ROLLBACK_START_SECONDS:
            return _wait_or_time_out(observation, "the rollback has not started yet")
        return RollbackAssessment(
            RollbackDecision.FAILED,
            f"the rollback never started, and {len(green)} green tasks are still running",
        )
    if observation.undo.progress is DeploymentStatus.RUNNING:
        return _wait_or_time_out(observation, f"rollback {observation.undo.id} is in progress")
    if observation.undo.progress is DeploymentStatus.SUCCEEDED:
        return RollbackAssessment(
            RollbackDecision.DONE, f"rollback {observation.undo.id} succeeded"
        )
    return RollbackAssessment(
        RollbackDecision.FAILED,
        f"rollback {observation.undo.id} ended with status {observation.undo.progress.value}: "
        f"{observation.undo.message or 'no reason given'}",
    )


def _wait_or_time_out(observation: RollbackObservation, reason: str) -> RollbackAssessment:
    if observation.waited >= observation.deadline:
        minutes = observation.deadline // 60
        return RollbackAssessment(
            RollbackDecision.FAILED, f"timed out after {minutes} minutes: {reason}"
        )
    return RollbackAssessment(RollbackDecision.WAIT, reason)


class Recovery(StrEnum):
    """What to do about a handover that has ended.

    ``RESUME``: continue where it stopped. ``ANSWER``: fail the hook on its behalf. ``NOTHING``: no
    hook is waiting for a result.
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


def choose_handover_recovery(
    ended: EndedHandover, deployment: Deployment | None, timeout_seconds: float
) -> Recovery:
    """Decide whether to resume an ended handover, or to fail its hook.

    ``deployment`` is the deployment whose hook started the handover, if any. ``timeout_seconds`` is
    the handover's own time limit.

    Only a stopped handover is resumed, because one that failed or timed out would do so again. It's
    resumed only once, so that CodeDeploy gets a result even if somebody stops it every time.
    """
    is_hook_answered = deployment is None or deployment.stage(HANDOVER_STAGE) in (
        StageStatus.DONE,
        StageStatus.FAILED,
    )
    has_no_work_left = (
        deployment is not None and is_hook_answered and not _needs_rollback(deployment)
    )
    if (
        ended.stopped
        and not ended.resumed
        and ended.age <= timeout_seconds
        and not has_no_work_left
    ):
        return Recovery.RESUME
    return Recovery.NOTHING if is_hook_answered else Recovery.ANSWER


def _needs_rollback(deployment: Deployment) -> bool:
    """Whether the votes must return to blue, whatever the hook's result was."""
    return deployment.progress in (DeploymentStatus.FAILED, DeploymentStatus.STOPPED)
