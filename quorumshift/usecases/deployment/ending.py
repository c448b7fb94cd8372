"""Ends an execution: measures which revision serves, releases the locks, and resumes scaling.

Each path first checks how its deployment ended, and undoes only what that deployment did.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TypeVar

from quorumshift.domain.cluster.degraded import has_members
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.approval import is_unsafe_to_stop, may_be_unsafe_to_stop
from quorumshift.domain.deployment.metadata import hash_execution_id
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.rollback import (
    list_non_blue_members,
)
from quorumshift.domain.deployment.serving import Serving, summarize_serving
from quorumshift.domain.errors import ClusterUnsafe, TrafficAstray
from quorumshift.domain.handover.leftovers import has_leftover_members_or_locks
from quorumshift.domain.handover.locks import list_locked_nodes, list_unneeded_locks
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import AutoScaling, Builds, TaskDiscovery
from quorumshift.ports.traffic import ProductionRoute
from quorumshift.usecases.cluster.missing_rollback import is_left_on_green
from quorumshift.usecases.cluster.observer import HealthCheck, Observer, require_healthy
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.retries import describe_with_superseded_reason, find_other_deployment

PATIENCE_SECONDS = 40
"""How long targets may take to become healthy after the traffic has moved."""
PAUSE_SECONDS = 5


@dataclass(frozen=True, slots=True)
class TrafficMeter:
    """Measures which revision the production listener routes users to."""

    route: ProductionRoute
    tasks: TaskDiscovery
    clock: Clock

    def now(self) -> Serving:
        """Which revision serves now."""
        return summarize_serving(self.route.read_target_groups(), self.tasks.revisions())

    def complete(self, result: CleanupResult) -> str:
        """Describe the state after a cleanup, with the revision that serves. Never raises."""
        return f"{result.standing}. {self.describe()}" if result.touched else result.standing

    def describe(self, *, has_healthy_voter: bool = True) -> str:
        """Describe which revision serves now, as a sentence. Never raises."""
        try:
            serving = self.now()
            if serving.revision and not has_healthy_voter:
                return f"{serving.revision} receives all traffic, but no voter is healthy"
            return _sentence(serving.sentence)
        except Exception as error:  # noqa: BLE001 # the execution must still reach its end
            return (
                f"Could not determine which revision is serving traffic ({type(error).__name__}: "
                f"{error})"
            )

    def require(self, revision: str) -> str:
        """Wait until ``revision`` (an ARN) serves all traffic, and return a sentence that says so.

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
        raise TrafficAstray(f"expected {wanted} to serve all traffic, but {serving.sentence}")


def _sentence(text: str) -> str:
    return (
        f"{text[:1].upper()}{text[1:]}" if text.startswith(("no traffic ", "traffic is ")) else text
    )


T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Verified:
    """The cluster after a deployment. ``another``: the deployment that is in progress now, to which
    the cluster belongs; empty: none."""

    seen: HealthCheck
    another: str = ""


@dataclass(frozen=True, slots=True)
class CleanupResult:
    """The result of the cleanup after an execution that could not continue."""

    touched: bool
    """Whether the execution had started a deployment."""
    standing: str
    """The state of the service now, and what could not be done."""
    runs_on: bool = False
    """Whether the deployment may still run because the stop failed. The periodic reconciler
    retries."""


@dataclass(frozen=True, slots=True)
class Finalizer:
    """Verifies the cluster and cleans up at the end of an execution."""

    observer: Observer
    locks: VoteLocks
    deployments: Deployments
    scaling: AutoScaling
    builds: Builds
    policy: Policy

    def after_success(
        self, deployment: str, *, allows_degraded: bool = False, started_empty: bool = False
    ) -> Verified:
        """Check the cluster and clean up after a deployment that succeeded.

        Raises ``ClusterUnsafe`` unless blue's members are gone and the cluster is healthy. If
        another deployment is in progress by now, nothing is checked: it may have changed the
        cluster. With ``allows_degraded``, its database may be full. With ``started_empty``, there
        may be no cluster.
        """
        if other := find_other_deployment(self.deployments, deployment):
            return Verified(self.observer.judge_once(None), other)
        if started_empty and (verified := self._finish_without_cluster(deployment)):
            return verified
        seen = require_healthy(
            self.observer.allow_full_database(allows_degraded).wait_until_healthy(None),
            f"deployment {deployment} succeeded, but the cluster is unhealthy",
        )
        left = list_non_blue_members(seen.observation)
        if left:
            raise ClusterUnsafe(
                f"deployment {deployment} succeeded, but the cluster still has members outside the "
                f"serving task set ({', '.join(left)}); remove them from the member list"
            )
        self.clean_up(deployment)
        return Verified(seen)

    def after_rollback(self, deployment: str) -> Verified:
        """Check the cluster and clean up after a deployment that was rolled back.

        Raises ``ClusterUnsafe`` or ``ClusterUnsettled`` unless the cluster is healthy. If another
        deployment is in progress by now, nothing is checked. The verdict includes a comparison of
        the copies, which can't fail a rollback that has already happened.
        """
        described = self.deployments.describe(deployment)
        observer = self.observer.allow_degraded(described.allows_degraded)
        if other := find_other_deployment(self.deployments, deployment) or described.replaced_by:
            return Verified(self.observer.judge_once(None), other)
        if described.starts_empty and (verified := self._finish_without_cluster(deployment)):
            return verified
        seen = require_healthy(
            observer.advise(observer.wait_until_steady(None)),
            f"deployment {deployment} was rolled back, but the cluster is unhealthy",
        )
        self.clean_up(deployment)
        if copies := observer.compare(seen.observation):
            reasons = (*seen.verdict.reasons, copies.sentence)
            seen = replace(seen, verdict=replace(seen.verdict, reasons=reasons, copies=copies))
        return Verified(seen)

    def _finish_without_cluster(self, deployment: str) -> Verified | None:
        """Clean up after a deployment that started empty. Return ``None`` without cleaning up if a
        cluster has appeared, which must be checked first."""
        seen = self.observer.judge_once(None)
        if has_members(seen.observation):
            return None
        self.clean_up(deployment)
        return Verified(seen)

    def clean_up(self, deployment: str) -> str:
        """Release the locks, and let the service scale as before the deployment. If any deployment
        is in progress, locks and scaling belong to it, and nothing is changed. Returns why locks
        were kept, see :meth:`give_back_locks`."""
        if self.deployments.active() is not None:
            return ""
        self.scaling.resume(deployment)
        return self.give_back_locks(None)

    def give_back_locks(self, deployment: str | None) -> str:
        """Release the locks as soon as the votes are back with blue: until then they keep the
        rollback from stopping tasks. ``None``: between deployments.

        Locks are kept while this or another deployment runs, while tasks vote that do not serve,
        and while it is not known who votes. The returned sentence says so; empty: they were
        released. The periodic reconciler tries again.
        """
        seen = self.observer.observe(deployment)  # first, so that the rest is newer than this
        if deployment is None:
            return "" if self.deployments.active() is not None else self._give_back(seen)
        described, over = describe_with_superseded_reason(self.deployments, deployment)
        if over or described.progress is DeploymentStatus.RUNNING:
            return over or f"Tasks remain locked because {deployment} is still in progress"
        return self._give_back(seen)

    def _give_back(self, seen: ClusterObservation) -> str:
        if seen.membership_unknown:
            why = "Tasks remain locked until a node returns the member list"
            return why if list_locked_nodes(seen) else ""
        if votes := list_non_blue_members(seen):
            return (
                "Tasks remain locked because the cluster has members outside the serving task set "
                f"({', '.join(votes)}). The locks will expire automatically"
            )
        self.locks.keep_only_needed_locks(seen)
        return ""

    def needs_votes_back(self, deployment: str, was: DeploymentStatus | None) -> bool:
        """Whether the votes must be moved back to blue.

        ``was``: the deployment's progress when it was found; a running one may have begun to move
        votes. They must not move back after a success, once another deployment has started, after
        the last old voter of an irreversible deployment has left, or if green stays primary.
        """
        described, over = describe_with_superseded_reason(self.deployments, deployment)
        if over or self._is_final(described):
            return False
        if described.starts_empty and not has_members(self.observer.observe(deployment)):
            return False
        if was is DeploymentStatus.RUNNING:
            return True
        if is_left_on_green(described, self.observer):
            return False
        return bool(list_non_blue_members(self.observer.observe(deployment)))

    def left_behind(self, deployment: str | None) -> bool:
        """Whether a failed execution left a running deployment, votes, locks or suspended scaling
        behind. If another deployment runs, all that belongs to it."""
        if deployment is None:
            return False
        described = self.deployments.describe(deployment)
        if described.progress is DeploymentStatus.RUNNING:
            return True
        if find_other_deployment(self.deployments, deployment, described.undone_by):
            return False
        has_succeeded = described.progress is DeploymentStatus.SUCCEEDED
        if not (has_succeeded or is_left_on_green(described, self.observer)):
            return has_leftover_members_or_locks(self.observer.observe(deployment), self.policy)
        if self.scaling.suspended_for() == deployment:
            return True
        seen = self.observer.observe(None)
        return bool(list_unneeded_locks(seen, self.policy)) and not list_non_blue_members(seen)

    def after_failure(self, execution: str, since: str, known: str = "") -> CleanupResult:
        """Leave the service in a safe state after an execution that could not continue. ``known``:
        the id of its deployment; if empty, it is looked up.

        Never raises: the result reports what could not be done. An execution without a deployment
        has nothing to undo, so any locks or suspended scaling belong to somebody else.
        """
        notes: list[str] = []
        find = self.deployments.find_by_execution
        deployment = known or _try(notes, lambda: find(execution, since))
        if deployment is not None:
            ended = _try(notes, lambda: self._stop_if_running(deployment))
            kept = _try(notes, lambda: self.clean_up(deployment))
            standing = ". ".join(each for each in (ended, *notes, kept) if each)
            return CleanupResult(True, standing, runs_on=ended is None)
        touched = (
            "Could not determine whether a deployment was started"
            if notes
            else "Nothing was touched"
        )
        build = _try(notes, lambda: self.builds.stop(hash_execution_id(execution)))
        notes += [f"Build {build} was still running and has been stopped"] if build else []
        return CleanupResult(False, ". ".join([*notes, touched]))

    def _is_final(self, deployment: Deployment) -> bool:
        if not may_be_unsafe_to_stop(deployment):
            return False
        if deployment.irreversible:
            return is_unsafe_to_stop(deployment, self.observer.observe(deployment.id))
        # A cluster that cannot be observed does not delay the stop.
        return is_unsafe_to_stop(deployment, _try([], lambda: self.observer.observe(deployment.id)))

    def _stop_if_running(self, deployment: str) -> str:
        described = self.deployments.describe(deployment)
        goes_on = (
            f"Deployment {deployment} can no longer be rolled back because the old tasks cannot "
            "take the votes back, so it will run to completion"
        )
        if self._is_final(described):
            return goes_on
        if described.progress is DeploymentStatus.RUNNING:
            self.deployments.stop(deployment)
            described = self.deployments.describe(
                deployment
            )  # it may have succeeded a moment before
            if described.unstoppable:
                return goes_on
            if described.progress is not DeploymentStatus.SUCCEEDED:
                self.scaling.resume(deployment)  # nobody else will
                return (
                    f"Deployment {deployment} was still in progress and is being stopped and "
                    "rolled back. No execution is monitoring the rollback"
                )
        if described.progress is DeploymentStatus.SUCCEEDED:
            return f"Deployment {deployment} had already succeeded and was not rolled back"
        if described.undone_by and self.deployments.active() == described.undone_by:
            # clean_up leaves this to the execution that follows the rollback, and there is none.
            self.scaling.resume(deployment)
        undo = f", rollback deployment {described.undone_by}" if described.undone_by else ""
        return f"Deployment {deployment} has ended ({described.progress.value}{undo})"


def _try(notes: list[str], action: Callable[[], T]) -> T | None:
    try:
        return action()
    except Exception as error:  # noqa: BLE001 # an end must be reached, and say what it could not do
        notes.append(f"A cleanup step failed ({type(error).__name__}: {error})")
        return None
