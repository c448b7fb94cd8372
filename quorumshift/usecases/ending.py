"""Ends an execution: measures what serves, releases locks, and resumes scaling."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.approval import may_be_final, must_go_on
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.marks import build_mark
from quorumshift.domain.deployment.progress import Deployment, Progress, StageStatus
from quorumshift.domain.deployment.serving import Serving, who_serves
from quorumshift.domain.errors import ClusterUnsafe, TrafficAstray
from quorumshift.domain.handover.locks import unneeded_locks
from quorumshift.domain.recovery.rollback import left_behind, members_to_remove
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import AutoScaling, Builds, TaskDiscovery
from quorumshift.ports.traffic import ProductionRoute
from quorumshift.usecases.observer import HealthCheck, Observer, require_healthy
from quorumshift.usecases.retries import describe_owner, other_deployment
from quorumshift.usecases.vote_locks import VoteLocks

PATIENCE_SECONDS = 40
"""How long targets may take to become healthy after the traffic has moved."""
PAUSE_SECONDS = 5


@dataclass(frozen=True, slots=True)
class TrafficMeter:
    """Needs the production listener and the tasks; see ``ports``."""

    route: ProductionRoute
    tasks: TaskDiscovery
    clock: Clock

    def now(self) -> Serving:
        """Which revision serves now."""
        return who_serves(self.route.leads_to(), self.tasks.revisions())

    def complete(self, result: CleanupResult) -> str:
        """Describe the state after a cleanup, with the revision that serves. Never raises."""
        return f"{result.standing}. {self.describe()}" if result.touched else result.standing

    def describe(self) -> str:
        """Describe which revision serves now, as a sentence. Never raises."""
        try:
            return _sentence(self.now().sentence)
        except Exception as error:  # noqa: BLE001 # the execution must still reach its end
            return f"Which revision serves could not be measured: {type(error).__name__}: {error}"

    def require(self, revision: str) -> str:
        """Wait until ``revision`` (an ARN) serves all traffic, and return the sentence that says
        so.

        Raises ``TrafficAstray`` if it still does not after ``PATIENCE_SECONDS``.
        """
        wanted = revision.rpartition("/")[2]
        began = self.clock.now()
        while True:
            serving = self.now()
            if serving.revision == wanted:
                return _sentence(serving.sentence)
            if self.clock.now() - began >= PATIENCE_SECONDS:
                break
            self.clock.sleep(PAUSE_SECONDS)
        raise TrafficAstray(f"{wanted} should serve all traffic, but {serving.sentence}")


def _sentence(text: str) -> str:
    return f"{text[:1].upper()}{text[1:]}" if text.startswith("nobody") else text


# How every execution ends: locks are given back, scaling goes on, and people are told what is
# left.
#
# Each end first looks how its deployment ended. It undoes only what that deployment did.


T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Verified:
    """The cluster after a deployment. ``another``: the deployment that is under way now, to which
    the cluster belongs; empty: none."""

    seen: HealthCheck
    another: str = ""


@dataclass(frozen=True, slots=True)
class CleanupResult:
    """What is left of an execution that could not go on."""

    touched: bool
    """It had started a deployment."""
    standing: str
    """How things stand, and what could not be done."""
    runs_on: bool = False
    """Its deployment may still run, because it could not be stopped. The keeper tries again."""


@dataclass(frozen=True, slots=True)
class Finalizer:
    """The ports are described in ``ports``."""

    observer: Observer
    locks: VoteLocks
    deployments: Deployments
    scaling: AutoScaling
    builds: Builds
    policy: Policy

    def after_success(self, deployment: str) -> Verified:
        """Check the cluster and clean up after a deployment that succeeded.

        Raises ``ClusterUnsafe`` unless blue's members are gone and the cluster is healthy. If
        another deployment is under way by now, nothing is checked: it may have changed the cluster.
        """
        if other := other_deployment(self.deployments, deployment):
            return Verified(self.observer.judge_once(None), other)
        seen = require_healthy(
            self.observer.wait_until_healthy(None),
            f"deployment {deployment} has succeeded, but its cluster is not healthy",
        )
        left = members_to_remove(seen.observation)
        if left:
            raise ClusterUnsafe(
                f"deployment {deployment} has succeeded, but {', '.join(left)} still is a member "
                "of the cluster without a task of the serving task set; remove it from the Raft "
                "configuration"
            )
        self.clean_up(deployment)
        return Verified(seen)

    def after_rollback(self, deployment: str) -> Verified:
        """Check the cluster and clean up after a deployment that was rolled back.

        Raises ``ClusterUnsafe`` or ``ClusterUnsettled`` unless the cluster is healthy. If another
        deployment is under way by now, nothing is checked.
        """
        replaced_by = self.deployments.describe(deployment).replaced_by
        if other := other_deployment(self.deployments, deployment) or replaced_by:
            return Verified(self.observer.judge_once(None), other)
        seen = require_healthy(
            self.observer.wait_until_steady(None),
            f"deployment {deployment} was rolled back, but its cluster is not healthy",
        )
        self.clean_up(deployment)
        return Verified(seen)

    def clean_up(self, deployment: str) -> str:
        """Give back the locks, and let the service scale as before the deployment. If any
        deployment is under way, locks and scaling belong to it, and nothing is changed. Returns why
        locks were kept, see :meth:`give_back_locks`."""
        if self.deployments.active() is not None:
            return ""
        self.scaling.resume(deployment)
        return self.give_back_locks(None)

    def give_back_locks(self, deployment: str | None) -> str:
        """Give back the locks as soon as the votes are back with blue: until then they keep the
        rollback from ending tasks. ``None``: between deployments.

        Locks are kept while this or another deployment runs, while tasks vote that do not serve,
        and while it is not known who votes. The returned sentence says so; empty: they were given
        back. The keeper tries again.
        """
        seen = self.observer.observe(deployment)  # first, so that the rest is newer than this
        if deployment is None:
            return "" if self.deployments.active() is not None else self._give_back(seen)
        rollout, over = describe_owner(self.deployments, deployment)
        if over or rollout.progress is Progress.RUNNING:
            return over or f"{deployment} still runs, so the locks are kept"
        return self._give_back(seen)

    def _give_back(self, seen: ClusterObservation) -> str:
        if seen.membership_unknown:
            return "no node told who votes, so the locks are kept until one does"
        if votes := members_to_remove(seen):
            return (
                f"Raft members that do not belong to the serving tasks: {', '.join(votes)}; so the "
                "locks are kept, and expire by themselves"
            )
        self.locks.keep_needed(seen)
        return ""

    def needs_votes_back(self, deployment: str, was: Progress | None) -> bool:
        """Whether the votes must be moved back to blue.

        ``was``: how the deployment stood when it was found. If it was running, it may have begun to
        move votes. After a success blue is gone, and after another deployment has begun the votes
        belong to that one: then they must not. Nor may they after the last old voter of an
        irreversible deployment has left.
        """
        rollout, over = describe_owner(self.deployments, deployment)
        if over or self._is_final(rollout):
            return False
        return was is Progress.RUNNING or bool(members_to_remove(self.observer.observe(deployment)))

    def left_behind(self, deployment: str | None) -> bool:
        """Whether a failed execution left a running deployment, votes, locks or suspended scaling
        behind. If another deployment runs, all that belongs to it."""
        if deployment is None:
            return False
        rollout = self.deployments.describe(deployment)
        if rollout.progress is Progress.RUNNING:
            return True
        if other_deployment(self.deployments, deployment, rollout.undone_by):
            return False
        if rollout.progress is not Progress.SUCCEEDED:
            return left_behind(self.observer.observe(deployment), self.policy)
        if self.scaling.suspended_for() == deployment:
            return True
        seen = self.observer.observe(None)
        return bool(unneeded_locks(seen, self.policy)) and not members_to_remove(seen)

    def after_failure(self, execution: str, since: str, known: str = "") -> CleanupResult:
        """Leave everything safe after an execution that could not go on. ``known``: the id of its
        deployment; empty: it is looked for.

        Never raises: what could not be done is told. An execution without a deployment has nothing
        to undo; locks or suspended scaling are then somebody else's.
        """
        said: list[str] = []
        find = self.deployments.of_execution
        deployment = known or _try(said, lambda: find(execution, since))
        if deployment is not None:
            ended = _try(said, lambda: self._stop_if_running(deployment))
            kept = _try(said, lambda: self.clean_up(deployment))
            standing = ". ".join(each for each in (ended, *said, kept) if each)
            return CleanupResult(True, standing, runs_on=ended is None)
        touched = "Whether a deployment was started is not known" if said else "Nothing was touched"
        build = _try(said, lambda: self.builds.stop(build_mark(execution)))
        said += [f"Build {build} still ran and was stopped"] if build else []
        return CleanupResult(False, ". ".join([*said, touched]))

    def _is_final(self, rollout: Deployment) -> bool:
        if may_be_final(rollout):
            return must_go_on(rollout, self.observer.observe(rollout.id))
        # Blue may be ending. A cluster that cannot be seen does not hold up the stop.
        running = rollout.progress is Progress.RUNNING
        handed_over = running and rollout.stage(HANDOVER_STAGE) is StageStatus.DONE
        return handed_over and must_go_on(
            rollout, _try([], lambda: self.observer.observe(rollout.id))
        )

    def _stop_if_running(self, deployment: str) -> str:
        rollout = self.deployments.describe(deployment)
        goes_on = (
            f"Deployment {deployment} cannot be undone any more, because the last old voter has "
            "left. It was not stopped, and goes on to its end"
        )
        if self._is_final(rollout):
            return goes_on
        if rollout.progress is Progress.RUNNING:
            self.deployments.stop(deployment)
            rollout = self.deployments.describe(deployment)  # it may have succeeded a moment before
            if rollout.unstoppable:
                return goes_on
            if rollout.progress is not Progress.SUCCEEDED:
                self.scaling.resume(deployment)  # nobody else will
                return (
                    f"Deployment {deployment} was still running and is being stopped and rolled "
                    "back; no execution follows it"
                )
        if rollout.progress is Progress.SUCCEEDED:
            return f"Deployment {deployment} has succeeded, so nothing is undone"
        if rollout.undone_by and self.deployments.active() == rollout.undone_by:
            # clean_up leaves this to the execution that follows the rollback, and there is none.
            self.scaling.resume(deployment)
        undo = f", its rollback is {rollout.undone_by}" if rollout.undone_by else ""
        return f"Deployment {deployment} has ended ({rollout.progress.value}{undo})"


def _try(said: list[str], deed: Callable[[], T]) -> T | None:
    try:
        return deed()
    except Exception as error:  # noqa: BLE001 # an end must be reached, and say what it could not do
        said.append(f"This could not be done: {type(error).__name__}: {error}")
        return None
