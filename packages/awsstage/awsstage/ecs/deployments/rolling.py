"""Runs a rolling service deployment. The scheduler replaces the tasks
(:mod:`awsstage.ecs.rolling`); this thread detects the success or failure, and rolls back.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-circuit-breaker.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-alarm-failure.html
"""

import math
from collections.abc import Callable

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import HOOK_STAGES, EarlySuccess
from awsstage.ecs.deployments import breaker, notices
from awsstage.ecs.deployments.errors import Failed, Stopped, build_failure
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

ALARM_BAKE_MINUTES = 5.0
"""How long alarms are monitored after the last old task stops, unless a bake time is set. ECS
computes this from the alarms, and doesn't say how."""
_FAILED_TO_START = "tasks failed to start."
_PRE_SCALE_UP = "PRE_SCALE_UP"
_LATER_STAGES = HOOK_STAGES[HOOK_STAGES.index(_PRE_SCALE_UP) + 1 :]


class RollingLifecycle(Lifecycle):
    """Runs one rolling deployment, from PENDING to a final status.

    ``completed``: the last revision that was deployed successfully, which a rollback restores.
    ``revise``: creates a new primary revision from the service's record.
    """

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
        self._detector = "ECS deployment"  # what detected a failure, as a prefix for its reason

    def forget(self, *revisions: Revision) -> None:
        """Do nothing, because the scheduler drops an old deployment after its last task stops."""

    def _deploy(self) -> None:
        """Let the scheduler launch the new tasks, wait until they've replaced the old ones, and
        bake. AWS doesn't document which hooks run, so ``rolling_hooks`` decides."""
        deployment, configuration = self.deployment, self.deployment.configuration
        self._start()
        deployment.watch.start(self._handle_alarms)
        hook_mode = deployment.uncertain.rolling_hooks
        stages_before = () if hook_mode == "none" else (_PRE_SCALE_UP,)
        stages_after = _LATER_STAGES if hook_mode == "all" else ()
        self._run_hook_stages(*stages_before)
        with self._service.lock:
            self.raise_if_interrupted()
            deployment.target.task_set.launches = True
        self.poll(lambda: self._has_succeeded(configuration.early_success))
        self._run_hook_stages(*stages_after)
        minutes = configuration.bake or (ALARM_BAKE_MINUTES if configuration.alarms.names else 0.0)
        self.wait(lambda: False, minutes * 60)

    def _run_hook_stages(self, *stages: str) -> None:
        """Run the hooks of these stages, then clear the deployment's ``lifecycleStage``."""
        for stage in stages:
            self._run_hook_stage(stage)
        self.deployment.enter("")

    def _has_succeeded(self, early_success: EarlySuccess | None) -> bool:
        """Return whether the primary revision has replaced the others, or meets the early success
        criteria. Raises if the circuit breaker triggers or the deployment is interrupted.

        Under ``superseded="leave"``, a superseded deployment's protected tasks aren't waited for.
        """
        deployment = self.deployment
        service = self._service
        task_set = self._primary.task_set
        settings = deployment.configuration.breaker
        leaves_protected = deployment.uncertain.superseded == "leave"
        with service.lock:
            self.raise_if_interrupted()
            threshold = breaker.compute_threshold(settings, service.desired)
            if settings.enabled and breaker.count_failures(settings, self._primary) >= threshold:
                self._detector = "ECS deployment circuit breaker"
                reason = f"the deployment circuit breaker was triggered: {_FAILED_TO_START}"
                raise build_failure(reason, rollback=settings.rollback)
            has_old_tasks = any(
                task.last_status != STOPPED
                and not (leaves_protected and other.superseded and task.protected)
                for other in service.task_sets
                if other is not task_set
                for task in other.tasks
            )
            if early_success is None:
                return not has_old_tasks and task_set.stability == STEADY
            enough_healthy = task_set.healthy() >= math.ceil(
                service.desired * early_success.percent / 100
            )
            return enough_healthy and (early_success.deferred or not has_old_tasks)

    def _mark_stopped(self, why: Stopped) -> None:
        """End the deployment as STOPPED. Report a failure unless a newer deployment superseded
        it."""
        with self._service.lock:
            if self._service.deployment is self.deployment:
                self._fail(why)
        self.deployment.set_status(STOPPED, str(why))

    def _fail(self, why: Exception) -> None:
        """Stop the primary revision from launching tasks, and report its rollout as FAILED."""
        task_set = self._primary.task_set
        cause = _FAILED_TO_START if str(why).endswith(_FAILED_TO_START) else str(why)
        task_set.launches = False
        self._announce("FAILED", f"{self._detector}: {cause}")
        self._service.events.add_event(
            f"(service {self._service.name}) (deployment {task_set.id}) deployment failed: {cause}"
        )

    def _announce(self, state: str, reason: str) -> None:
        """Set the primary revision's ``rolloutState``, and send the change to EventBridge."""
        self._primary.task_set.rollout = state, reason
        notices.notify_state(self.world, self._primary, state, reason)

    def _roll_back(self, why: Failed) -> None:
        """Restore the last completed revision, and wait until it has replaced the failed one."""
        deployment = self.deployment
        try:
            with self._service.lock:  # so that a newer deployment can't start partway through
                self.begin_rollback(why)
                self.raise_if_interrupted()
                self._fail(why)
                if self._completed is None:
                    deployment.set_status(ROLLBACK_FAILED, NO_CANDIDATE)
                    return
                self._restore(self._completed)
            self.poll(lambda: self._has_succeeded(None))
            self.finish(ROLLBACK_SUCCESSFUL, self._primary)
        except Failed as error:
            with self._service.lock:
                self._fail(error)
            deployment.set_status(ROLLBACK_FAILED, str(error))

    def _restore(self, completed: Revision) -> None:
        """Make ``completed`` primary again or, without ``rollback_keeps_tasks``, deploy a new
        revision with the same settings."""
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
        deployment_id = completed.task_set.id
        self._announce(
            "IN_PROGRESS", f"{self._detector}: rolling back to deploymentId {deployment_id}."
        )
        service.events.add_event(
            f"(service {service.name}) rolling back to deployment {deployment_id}."
        )
