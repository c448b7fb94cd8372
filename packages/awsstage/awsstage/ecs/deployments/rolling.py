"""The life of a rolling service deployment. The scheduler replaces the tasks
(:mod:`awsstage.ecs.rolling`); this thread detects the success or failure, and rolls back.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-circuit-breaker.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-alarm-failure.html
"""

from __future__ import annotations

import math
from collections.abc import Callable

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import HOOK_STAGES, EarlySuccess
from awsstage.ecs.deployments import breaker, notices
from awsstage.ecs.deployments.errors import Failed, Stopped, failure
from awsstage.ecs.deployments.lifecycle import NO_CANDIDATE, Lifecycle
from awsstage.ecs.deployments.models import (
    ROLLBACK_FAILED,
    ROLLBACK_SUCCESSFUL,
    STOPPED,
    ServiceDeployment,
)
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.services import Service
from awsstage.ecs.task_sets import STEADY

ALARM_BAKE = 5.0
"""Minutes in which alarms still count after the last old task, unless a bake time is given. ECS
computes them from the alarms, and does not say how."""
_FAILED_TO_START = "tasks failed to start."
_BEFORE = "PRE_SCALE_UP"
_AFTER = HOOK_STAGES[HOOK_STAGES.index(_BEFORE) + 1 :]


class RollingLifecycle(Lifecycle):
    """From PENDING to the end. ``completed``: the last revision that was deployed successfully.
    ``revise``: makes a new primary revision of the service as its record says."""

    def __init__(
        self,
        world: World,
        deployment: ServiceDeployment,
        completed: Revision | None,
        revise: Callable[[Service], Revision],
    ) -> None:
        super().__init__(world, deployment)
        self._completed = completed
        self._revise = revise
        self._service = deployment.target.service
        self._primary = deployment.target
        self._detector = "ECS deployment"

    def forget(self, *revisions: Revision) -> None:
        """Nothing: the scheduler drops an old deployment after its last task."""

    def _forward(self) -> None:
        deployment, configuration = self.deployment, self.deployment.configuration
        self._start()
        deployment.watch.start(self._fires)
        hooks = deployment.uncertain.rolling_hooks
        self._invoke(*([] if hooks == "none" else [_BEFORE]))
        with self._service.lock:
            self.go_on()
            deployment.target.task_set.launches = True
        self.poll(lambda: self._succeeded(configuration.early_success))
        self._invoke(*(_AFTER if hooks == "all" else ()))
        minutes = configuration.bake or (ALARM_BAKE if configuration.alarms.names else 0.0)
        self.wait(lambda: False, minutes * 60)

    def _invoke(self, *stages: str) -> None:
        for stage in stages:
            self._hooked(stage)
        self.deployment.enter("")

    def _succeeded(self, early: EarlySuccess | None) -> bool:
        """Whether the primary revision has replaced the others. Raises what the circuit breaker
        finds."""
        deployment, service, task_set = self.deployment, self._service, self._primary.task_set
        rules = deployment.configuration.breaker
        leaves = deployment.uncertain.superseded == "leave"
        with service.lock:
            self.go_on()
            most = breaker.threshold(rules, service.desired)
            if rules.enabled and breaker.failures(rules, self._primary) >= most:
                self._detector = "ECS deployment circuit breaker"
                reason = f"the deployment circuit breaker was triggered: {_FAILED_TO_START}"
                raise failure(reason, rollback=rules.rollback)
            remaining = any(
                task.last_status != STOPPED and not (leaves and one.superseded and task.protected)
                for one in service.task_sets
                if one is not task_set
                for task in one.tasks
            )
            if early is None:
                return not remaining and task_set.stability == STEADY
            enough = task_set.healthy() >= math.ceil(service.desired * early.percent / 100)
            return enough and (early.deferred or not remaining)

    def _stopped(self, why: Stopped) -> None:
        """A superseded deployment has not failed."""
        with self._service.lock:
            if self._service.deployment is self.deployment:
                self._fail(why)
        self.deployment.turn(STOPPED, str(why))

    def _fail(self, why: Exception) -> None:
        """The primary revision launches no more tasks."""
        task_set = self._primary.task_set
        cause = _FAILED_TO_START if str(why).endswith(_FAILED_TO_START) else str(why)
        task_set.launches = False
        self._announce("FAILED", f"{self._detector}: {cause}")
        self._service.events.tell(
            f"(service {self._service.name}) (deployment {task_set.id}) deployment failed: {cause}"
        )

    def _announce(self, state: str, reason: str) -> None:
        self._primary.task_set.rollout = state, reason
        notices.notify_state(self.world, self._primary, state, reason)

    def _roll_back(self, why: Failed) -> None:
        deployment = self.deployment
        try:
            with self._service.lock:  # a newer deployment comes before all of this, or after
                self.begin_rollback(why)
                self.go_on()
                self._fail(why)
                if self._completed is None:
                    deployment.turn(ROLLBACK_FAILED, NO_CANDIDATE)
                    return
                self._restore(self._completed)
            self.poll(lambda: self._succeeded(None))
            self.finish(ROLLBACK_SUCCESSFUL, self._primary)
        except Failed as error:
            with self._service.lock:
                self._fail(error)
            deployment.turn(ROLLBACK_FAILED, str(error))

    def _restore(self, completed: Revision) -> None:
        service = self._service
        if self.deployment.uncertain.rollback_keeps_tasks:
            service.roll_to(completed.task_set)
            completed.restore()
            self._primary = completed
        else:
            completed.restore_record()
            self._primary = self._revise(service)
        self._primary.task_set.launches = True
        self.deployment.rollback["serviceRevisionArn"] = self._primary.arn
        back = completed.task_set.id
        self._announce("IN_PROGRESS", f"{self._detector}: rolling back to deploymentId {back}.")
        service.events.tell(f"(service {service.name}) rolling back to deployment {back}.")
