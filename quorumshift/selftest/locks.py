"""Tries how ECS treats the one locked task of a service at 0/100. No guard takes part."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.lock_record import MOST_MINUTES
from quorumshift.selftest import assertions
from quorumshift.selftest.nodes import Lock, Nodes
from quorumshift.selftest.observation import Observation, Version
from quorumshift.selftest.observer import Observer
from quorumshift.selftest.program import TOGGLE
from quorumshift.selftest.result import StepResult

REACTION_SECONDS = 180.0
"""How long ECS may take to act on a deployment or a rollback."""
WATCH_SECONDS = 45.0
"""How long a locked task is watched after ECS has begun to want it stopped."""
STOP_SECONDS = 600.0
"""How long a released task may run on."""
HEALTH_SECONDS = 300.0
"""How long ECS may take to report two changes of a container's health."""


@dataclass(frozen=True, slots=True)
class LockSteps:
    """Each step begins with ``service`` at rest. The caller ends after a step that fails."""

    service: str
    nodes: Nodes
    observer: Observer
    tell: Callable[[str], None]

    def deployment(self) -> Iterator[StepResult]:
        """Deploy against a lock, renew it, and release it."""
        self.tell("locking a task and starting a deployment")
        task, lock = self._lock()
        self._deploy(toggle=True)  # for the readiness step

        def stops(observation: Observation) -> bool:
            return not observation.task(task).runs

        self.observer.until(
            lambda now: stops(now) or now.service(self.service).waits_for_lock, REACTION_SECONDS
        )
        renewed = self.nodes.lock(task, MOST_MINUTES)
        held = self.observer.until(stops, WATCH_SECONDS)
        if stops(held):
            yield assertions.lock(held, task, None)
            return
        self.tell("unlocking the task")
        released_at = self.nodes.release(task)
        released = self.observer.until(stops, STOP_SECONDS)
        stopping = released.task(task).stopping
        stop_seconds = None if stopping is None else stopping - released_at
        yield assertions.lock(held, task, stop_seconds)
        yield assertions.renewal(renewed.refusal, renewed.until - lock.until)
        yield assertions.release(stop_seconds, released.at - released_at)
        replaced = self.observer.until_rest(lambda now: now.task(task).exited is not None)
        yield assertions.overlap(replaced.task(task), replaced.running(self.service)[0])

    def readiness(self) -> StepResult:
        """Watch the health of the non-essential container that :meth:`deployment` added."""
        self.tell("watching the health check of a non-essential container")
        (task,) = self.observer.until_rest().running(self.service)
        statuses: list[str] = []

        def is_over(observation: Observation) -> bool:
            current = observation.task(task.arn)
            statuses.append(current.health.get(TOGGLE, "not running"))
            return not current.runs or assertions.changed_both_ways(statuses)

        last = self.observer.until(is_over, HEALTH_SECONDS).task(task.arn)
        if not last.runs:  # ECS would also stop its replacements, and disturb the later steps
            self._redeploy()
        return assertions.readiness(last, statuses)

    def rollback(self, *, deregistered: bool) -> Iterator[StepResult]:
        """Have ECS roll back a deployment that waits, and see whether it still wants the task."""
        self.tell(f"rolling back to a {'deregistered' if deregistered else 'registered'} revision")
        task, _ = self._lock()
        old_revision = self.observer.observe().service(self.service).revision
        deployment = self._deploy()
        if deregistered:
            self.nodes.deregister(old_revision)

        def is_back(observation: Observation) -> bool:
            return observation.service(self.service).revision == old_revision

        requested = self.observer.observe().at
        refusal = self.nodes.roll_back(deployment)
        reverted = self.observer.until(lambda now: bool(refusal) or is_back(now), REACTION_SECONDS)
        if not refusal and not is_back(reverted):
            refusal = f"the old revision wasn't restored within {REACTION_SECONDS:.0f} s"
        self.nodes.release(task)
        last = self.observer.until(
            lambda now: bool(refusal) or now.rests_on(Version.FIRST) or not now.task(task).runs,
            STOP_SECONDS,
        )
        if not refusal and last.task(task).runs and not last.rests_on(Version.FIRST):
            refusal = f"it was still in progress after {STOP_SECONDS:.0f} s"
        refusal = (deployment and self.nodes.rollback_failure(deployment)) or refusal
        seconds = reverted.at - requested
        yield assertions.rollback(last.task(task), refusal, seconds, deregistered=deregistered)
        if refusal or not last.task(task).runs:  # ECS may be unable to start that revision
            self._redeploy()

    def deletion(self) -> Iterator[StepResult]:
        """Delete the service while its task is locked."""
        self.tell("deleting the service while its task is locked")
        task, _ = self._lock()
        before = self.observer.observe()
        refusal = self.nodes.delete(self.service)
        after = self.observer.until(
            lambda now: bool(refusal) or not now.task(task).runs, WATCH_SECONDS
        )
        yield assertions.deletion(after.task(task), refusal, after.at - before.at)

    def _redeploy(self) -> None:
        (revision,) = self.nodes.deploy([self.service], Version.FIRST)
        self.observer.until_rest(lambda now: now.service(self.service).revision == revision)

    def _lock(self) -> tuple[str, Lock]:
        """Lock the service's task for half of the longest time, so that a renewal shows."""
        (task,) = self.observer.until_rest().running(self.service)
        lock = self.nodes.lock(task.arn, MOST_MINUTES // 2)
        if lock.refusal:
            raise ObservationFailed(
                "ECS refused to lock a task even though its service was in a steady state: "
                f"{lock.refusal}; run the test again, and send us the report if this repeats"
            )
        return task.arn, lock

    def _deploy(self, *, toggle: bool = False) -> str:
        """Start a deployment, wait until ECS shows it, and return its ARN. That is empty if the
        deployment has not waited, and is over already."""
        earlier = self.nodes.running_deployments(self.service)
        (revision,) = self.nodes.deploy([self.service], Version.FIRST, toggle=toggle)

        deployment = ""

        def shows(observation: Observation) -> bool:
            nonlocal deployment
            deployment = deployment or self.nodes.deployment_since(self.service, earlier)
            service = observation.service(self.service)
            return service.revision == revision and (service.completed or bool(deployment))

        if not shows(self.observer.until(shows, REACTION_SECONDS)):
            raise ObservationFailed(
                f"ECS didn't start a deployment of {self.service} within {REACTION_SECONDS:.0f} s; "
                "run the test again"
            )
        return deployment
