"""The steps that a service deployment and its rollback share.

The *source* is the old (blue) revision and the *target* is the new (green) one. ``uncertain``
selects behaviour that AWS doesn't document.
"""

import threading
from collections.abc import Callable, Sequence
from typing import Any

from awsstage.core.interruptible_thread import InterruptibleRunner
from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import PAUSE
from awsstage.ecs.deployments import notices
from awsstage.ecs.deployments.errors import ROLLED_BACK, Failed
from awsstage.ecs.deployments.hooks import FAILED, SUCCEEDED, TIMED_OUT, HookRun, run_lambda_hook
from awsstage.ecs.deployments.models import ROLLBACK_IN_PROGRESS, ServiceDeployment
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.tasks.record import STOPPED, now
from awsstage.ecs.uncertain import ProtectedTaskPolicy

MAX_STAGE_SECONDS = 24 * 3600.0
"""A lifecycle stage's timeout in simulated time (developer guide, blue/green workflow)."""


class DeploymentRunner(InterruptibleRunner):
    """The base class of deployments and rollbacks. Subclasses put the steps in order."""

    def __init__(self, world: World, deployment: ServiceDeployment) -> None:
        super().__init__(world, deployment)
        self.deployment = deployment

    @property
    def protected(self) -> ProtectedTaskPolicy:
        """How to treat protected tasks that should stop: ``wait`` for them, ``leave`` them running,
        or ``end`` them despite their protection."""
        return self.deployment.uncertain.protected

    def notify_begin(self, revision: Revision) -> None:
        """Send the event that this revision's deployment is in progress."""
        message = f"ECS deployment {revision.task_set.id} in progress."
        notices.notify_state(self.world, revision, "IN_PROGRESS", message)

    def finish(self, status: str, revision: Revision, *replaced: Revision) -> None:
        """End the deployment with ``status``, mark ``revision`` as completed, and drop the
        ``replaced`` revisions. Raises if the deployment was interrupted at the last moment."""
        with self.deployment.changed:
            self.raise_if_interrupted()
            self.forget(*replaced)
            revision.completed = True
            revision.task_set.rollout = ("COMPLETED", "")
            self.deployment.set_status(status)
        message = f"ECS deployment {revision.task_set.id} completed."
        notices.notify_state(self.world, revision, "COMPLETED", message)
        revision.service.events.add_event(
            f"(service {revision.service.name}) (deployment {revision.task_set.id}) deployment"
            " completed."
        )

    def begin_rollback(self, why: Failed) -> None:
        """Record the failure, and move the deployment to ROLLBACK_IN_PROGRESS."""
        deployment = self.deployment
        deployment.rollback = {"reason": str(why), "startedAt": now()}
        deployment.weights_before_rollback = deployment.production, deployment.test
        with deployment.changed:
            deployment.set_status(ROLLBACK_IN_PROGRESS, str(why))
            if isinstance(deployment.interruption, Failed):
                deployment.interruption = None  # or it would interrupt the rollback too
        self.say(str(why))

    def enter(self, stage: str) -> None:
        """Begin a lifecycle stage. Raises if the deployment was interrupted."""
        with self.deployment.changed:
            self.raise_if_interrupted()
            self.deployment.enter(stage)
        self.say(f"{stage} started")

    def run_hooks(self, production: float | None = None, test: float | None = None) -> None:
        """Run the current stage's hooks in parallel, and raise :class:`Failed` if any fails.

        ``production`` and ``test`` are the target's traffic percentages to report to the hooks.
        """
        deployment, stage = self.deployment, self.deployment.stage
        hooks = [hook for hook in deployment.configuration.hooks if stage in hook.stages]
        event = {
            "lifecycleStage": stage,
            "resourceArn": deployment.arn,
            "executionDetails": {
                "serviceArn": deployment.target.service.record.arn,
                "targetServiceRevisionArn": deployment.target.arn,
                "testTrafficWeights": self._build_traffic_weights(test),
                "productionTrafficWeights": self._build_traffic_weights(production),
            },
        }
        hook_runs = [
            HookRun.begin(self.world, hook, deployment.details_of(hook), deployment.changed)
            for hook in hooks
        ]
        deployment.hooks += hook_runs
        for hook_run in hook_runs:
            self._start_hook(hook_run, event)
        try:
            self.wait(lambda: _is_outcome_known(hook_runs), float("inf"))
        finally:
            for hook_run in hook_runs:
                hook_run.over.set()
                self._report_hook_result(hook_run)
        if reasons := [hook_run.why for hook_run in hook_runs if hook_run.fails_deployment]:
            message = f"{ROLLED_BACK} {stage} lifecycle hook(s) failed."
            raise Failed(" ".join([message, *reasons]))

    def _start_hook(self, hook_run: HookRun, event: dict[str, Any]) -> None:
        notices.notify_hook(self.world, self.deployment, hook_run)
        if hook_run.hook.kind == PAUSE:
            return  # it waits for ContinueServiceDeployment
        threading.Thread(
            target=run_lambda_hook,
            args=(self.world, hook_run, event, self.deployment.uncertain),
            name=f"hook-{hook_run.id}",
            daemon=True,
        ).start()

    def _report_hook_result(self, hook_run: HookRun) -> None:
        self.say(f"{self.deployment.stage}: {hook_run.hook.name} {hook_run.status}")
        silent = hook_run.status == FAILED and not self.deployment.uncertain.tells_failed_hooks
        if hook_run.status in (SUCCEEDED, FAILED, TIMED_OUT) and not silent:
            notices.notify_hook(self.world, self.deployment, hook_run)

    def _build_traffic_weights(self, percent: float | None) -> dict[str, float]:
        """Return each revision's traffic percentage by ARN for a hook's event, given the target's.
        Whole numbers are sent as integers."""
        if percent is None:
            return {}
        source, target = self.deployment.source, self.deployment.target
        weights = {target.arn: percent, **({source.arn: 100 - percent} if source else {})}
        return {arn: int(share) if share == int(share) else share for arn, share in weights.items()}

    def say(self, text: str) -> None:
        """Add a message about the deployment to the simulator's event log."""
        deployment = self.deployment
        self.world.events.say(
            "deployment",
            f"{deployment.id} {text}",
            deployment=deployment.arn,
            status=deployment.status,
            stage=deployment.stage,
        )

    def shift_production(self, percent: float) -> None:
        """Send ``percent`` of the production traffic to the target, if there's a load balancer."""
        if (routes := self.deployment.routes) is None:
            return
        routes.shift(self.world, routes.production, percent)
        self.deployment.production = percent
        blue = 100 - percent
        self.world.events.say(
            "traffic",
            f"blue {blue:g}%, green {percent:g}%",
            deployment=self.deployment.arn,
            blue=blue,
            green=percent,
        )

    def shift_test(self, percent: float) -> None:
        """Send ``percent`` of the test traffic to the target, if there's a test listener rule."""
        if (routes := self.deployment.routes) is not None and routes.test:
            routes.shift(self.world, routes.test, percent)
            self.deployment.test = percent

    def revive(self, revision: Revision) -> None:
        """If a clean-up has scaled the revision down, scale it back up and wait until it's
        healthy."""
        if revision.task_set.scale < 100:
            revision.task_set.scale_to(100)
            self.await_health(revision.is_steady)

    def await_health(self, is_healthy: Callable[[], bool]) -> None:
        """Wait until ``is_healthy()``. Raises :class:`Failed` if the stage times out."""
        if not self.wait(is_healthy, MAX_STAGE_SECONDS):
            hours = f"{MAX_STAGE_SECONDS / 3600:.0f} hours"
            raise Failed(f"{ROLLED_BACK} its tasks did not become healthy within {hours}.")

    def stop_tasks(self, revision: Revision, timeout: float = float("inf")) -> None:
        """Scale the revision to zero and wait for its tasks to stop, treating protected tasks as
        :attr:`protected` says. Raises :class:`Failed` after ``timeout`` simulated seconds."""
        policy = self.protected
        task_set = revision.task_set
        task_set.scale_to(0, even_protected=policy == "end")
        ended = self.poll(
            lambda: all(
                task.last_status == STOPPED or (policy == "leave" and task.protected)
                for task in task_set.tasks
            ),
            timeout,
        )
        if not ended:
            raise Failed(f"{ROLLED_BACK} its old tasks did not end in time.")

    def forget(self, *revisions: Revision) -> None:
        """Delete these revisions' task sets. The service can no longer roll back to them."""
        for revision in revisions:
            forced = self.protected == "end"
            revision.task_set.drain(even_protected=forced)


def _is_outcome_known(hook_runs: Sequence[HookRun]) -> bool:
    """Return whether every hook has finished, or any hook has failed the deployment."""
    pending = [hook_run for hook_run in hook_runs if not hook_run.is_over()]
    return not pending or any(hook_run.fails_deployment for hook_run in hook_runs)
