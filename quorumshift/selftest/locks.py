"""The self-test steps that check how ECS treats a locked task, without a guard.

They use a 0/100 service with one task. Every revision runs the same working program,
``Version.FIRST``. A ``refusal`` says why an ECS operation failed, and is empty on success.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.lock_record import MAX_PROTECTION_MINUTES
from quorumshift.selftest import assertions
from quorumshift.selftest.nodes import Lock, Nodes
from quorumshift.selftest.observation import Observation, Version
from quorumshift.selftest.observer import Observer
from quorumshift.selftest.program import TOGGLE
from quorumshift.selftest.result import StepResult

REACTION_SECONDS = 180.0
"""How long ECS may take to act on a deployment or a rollback."""
WATCH_SECONDS = 45.0
"""How long to watch a locked task once ECS has a reason to stop it."""
STOP_SECONDS = 600.0
"""How long a task may keep running after it's unlocked."""
HEALTH_SECONDS = 300.0
"""How long ECS may take to report two changes of a container's health."""


@dataclass(frozen=True, slots=True)
class LockSteps:
    """Tests locks on ``service``, which is steady when each step begins. The caller stops after a
    step that fails."""

    service: str
    nodes: Nodes
    observer: Observer
    report_progress: Callable[[str], None]

    def check_deployment(self) -> Iterator[StepResult]:
        """Start a deployment while the task is locked, renew the lock, and then release it.

        Yields results for the lock, the renewal, the release, and any overlap between the task and
        its replacement.
        """
        self.report_progress("locking a task and starting a deployment")
        task, lock = self._lock_task()
        self._start_deployment(toggle=True)  # for the readiness step

        def is_stopping(observation: Observation) -> bool:
            return not observation.task(task).is_running

        self.observer.poll_until(
            lambda latest: is_stopping(latest) or latest.service(self.service).waits_for_lock,
            REACTION_SECONDS,
        )
        renewed_lock = self.nodes.lock(task, MAX_PROTECTION_MINUTES)
        while_locked = self.observer.poll_until(is_stopping, WATCH_SECONDS)
        if is_stopping(while_locked):
            yield assertions.grade_lock(while_locked, task, stop_seconds=None)
            return
        self.report_progress("unlocking the task")
        released_at = self.nodes.release(task)
        after_release = self.observer.poll_until(is_stopping, STOP_SECONDS)
        stopping_at = after_release.task(task).stopping
        stop_seconds = None if stopping_at is None else stopping_at - released_at
        yield assertions.grade_lock(while_locked, task, stop_seconds)
        yield assertions.grade_renewal(renewed_lock.refusal, renewed_lock.until - lock.until)
        yield assertions.grade_release(stop_seconds, after_release.at - released_at)
        after_replacement = self.observer.wait_until_steady(
            lambda latest: latest.task(task).exited is not None
        )
        yield assertions.grade_overlap(
            after_replacement.task(task), after_replacement.list_running_tasks(self.service)[0]
        )

    def check_readiness(self) -> StepResult:
        """Check that ECS tracks the health of a non-essential container.

        This watches the ``toggle`` container that :meth:`check_deployment` added, whose health
        check alternates between passing and failing.
        """
        self.report_progress("watching the health check of a non-essential container")
        (task,) = self.observer.wait_until_steady().list_running_tasks(self.service)
        statuses: list[str] = []

        def record_health_until_conclusive(observation: Observation) -> bool:
            current_task = observation.task(task.arn)
            statuses.append(current_task.health.get(TOGGLE, "not running"))
            return not current_task.is_running or assertions.has_failed_and_recovered(statuses)

        final_task = self.observer.poll_until(record_health_until_conclusive, HEALTH_SECONDS).task(
            task.arn
        )
        if not final_task.is_running:
            # ECS would also stop the task's replacements, and disturb the later steps.
            self._reset_service()
        return assertions.grade_readiness(final_task, statuses)

    def check_rollback(self, *, deregistered: bool) -> Iterator[StepResult]:
        """Have ECS roll back a deployment that a lock is blocking, and check that it keeps the old
        task once that's unlocked. With ``deregistered``, deregister the old revision first."""
        self.report_progress(
            f"rolling back to a {'deregistered' if deregistered else 'registered'} revision"
        )
        task, _ = self._lock_task()
        old_revision = self.observer.observe().service(self.service).revision
        deployment = self._start_deployment()
        if deregistered:
            self.nodes.deregister(old_revision)

        def is_reverted(observation: Observation) -> bool:
            return observation.service(self.service).revision == old_revision

        requested_at = self.observer.observe().at
        refusal = self.nodes.roll_back(deployment)
        after_rollback = self.observer.poll_until(
            lambda latest: bool(refusal) or is_reverted(latest), REACTION_SECONDS
        )
        if not refusal and not is_reverted(after_rollback):
            refusal = f"ECS didn't roll back to the old revision within {REACTION_SECONDS:.0f} s"
        self.nodes.release(task)
        after_release = self.observer.poll_until(
            lambda latest: (
                bool(refusal)
                or latest.is_steady_on(Version.FIRST)
                or not latest.task(task).is_running
            ),
            STOP_SECONDS,
        )
        if (
            not refusal
            and after_release.task(task).is_running
            and not after_release.is_steady_on(Version.FIRST)
        ):
            refusal = f"it was still in progress after {STOP_SECONDS:.0f} s"
        if deployment:  # prefer ECS's own explanation
            refusal = self.nodes.explain_rollback_failure(deployment) or refusal
        seconds = after_rollback.at - requested_at
        yield assertions.grade_rollback(
            after_release.task(task), refusal, seconds, deregistered=deregistered
        )
        if refusal or not after_release.task(task).is_running:
            # ECS may be unable to start a task from the old revision.
            self._reset_service()

    def check_deletion(self) -> Iterator[StepResult]:
        """Delete the service while its task is locked, and check whether ECS stops the task."""
        self.report_progress("deleting the service while its task is locked")
        task, _ = self._lock_task()
        before = self.observer.observe()
        refusal = self.nodes.delete(self.service)
        after = self.observer.poll_until(
            lambda latest: bool(refusal) or not latest.task(task).is_running, WATCH_SECONDS
        )
        yield assertions.grade_deletion(after.task(task), refusal, after.at - before.at)

    def _reset_service(self) -> None:
        """Deploy a fresh revision without the ``toggle`` container, and wait until it's steady."""
        (revision,) = self.nodes.deploy([self.service], Version.FIRST)
        self.observer.wait_until_steady(
            lambda latest: latest.service(self.service).revision == revision
        )

    def _lock_task(self) -> tuple[str, Lock]:
        """Lock the service's task, and return its ARN and the lock.

        The lock lasts for half the maximum time, so that a renewal visibly extends it.
        """
        (task,) = self.observer.wait_until_steady().list_running_tasks(self.service)
        lock = self.nodes.lock(task.arn, MAX_PROTECTION_MINUTES // 2)
        if lock.refusal:
            raise ObservationFailed(
                "ECS refused to lock a task even though its service was in a steady state: "
                f"{lock.refusal}; run the test again, and send us the report if this repeats"
            )
        return task.arn, lock

    def _start_deployment(self, *, toggle: bool = False) -> str:
        """Deploy a new revision, wait until ECS reports the deployment, and return its ARN.

        Returns an empty string if the deployment finished before a poll saw it in progress.
        ``toggle`` adds the container that :meth:`check_readiness` watches.
        """
        earlier_deployments = self.nodes.list_running_deployments(self.service)
        (revision,) = self.nodes.deploy([self.service], Version.FIRST, toggle=toggle)

        deployment = ""

        def is_visible(observation: Observation) -> bool:
            nonlocal deployment
            deployment = deployment or self.nodes.find_new_deployment(
                self.service, earlier_deployments
            )
            service = observation.service(self.service)
            return service.revision == revision and (service.completed or bool(deployment))

        if not is_visible(self.observer.poll_until(is_visible, REACTION_SECONDS)):
            raise ObservationFailed(
                f"ECS didn't start a deployment of {self.service} within {REACTION_SECONDS:.0f} s; "
                "run the test again"
            )
        return deployment
