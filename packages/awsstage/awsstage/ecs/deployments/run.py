"""What a service deployment and its rollback have in common."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from typing import Any

from awsstage.core.acting import Actor
from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import PAUSE
from awsstage.ecs.deployments import notices
from awsstage.ecs.deployments.errors import ROLLED_BACK, Failed
from awsstage.ecs.deployments.hooks import FAILED, SUCCEEDED, TIMED_OUT, Asked, ask
from awsstage.ecs.deployments.models import ROLLBACK_IN_PROGRESS, ServiceDeployment
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.tasks.record import STOPPED, now
from awsstage.ecs.uncertain import Protected

STAGE_LIMIT = 24 * 3600.0
"""AWS's seconds that a stage may last (developer guide, blue/green workflow)."""


class Run(Actor):
    """The steps are those of its kinds."""

    def __init__(self, world: World, deployment: ServiceDeployment) -> None:
        super().__init__(world, deployment)
        self.deployment = deployment

    @property
    def protected(self) -> Protected:
        """What becomes of protected tasks that should end."""
        return self.deployment.uncertain.protected

    def notify_begin(self, revision: Revision) -> None:
        """Report that this one is being deployed."""
        said = f"ECS deployment {revision.task_set.id} in progress."
        notices.notify_state(self.world, revision, "IN_PROGRESS", said)

    def finish(self, status: str, revision: Revision, *ended: Revision) -> None:
        """The service is this revision now, and those that have :meth:`end`-ed are gone; unless
        somebody has interrupted at the last moment."""
        with self.deployment.changed:
            self.go_on()
            self.forget(*ended)
            revision.completed, revision.task_set.rollout = True, ("COMPLETED", "")
            self.deployment.turn(status)
        said = f"ECS deployment {revision.task_set.id} completed."
        notices.notify_state(self.world, revision, "COMPLETED", said)
        revision.service.events.tell(
            f"(service {revision.service.name}) (deployment {revision.task_set.id}) deployment"
            " completed."
        )

    def begin_rollback(self, why: Failed) -> None:
        """The deployment has failed, and is rolled back from now on."""
        deployment = self.deployment
        deployment.rollback = {"reason": str(why), "startedAt": now()}
        deployment.reached = deployment.production, deployment.test
        with deployment.changed:
            deployment.turn(ROLLBACK_IN_PROGRESS, str(why))
            if isinstance(deployment.interruption, Failed):
                deployment.interruption = None  # it has had its effect
        self.say(str(why))

    def enter(self, stage: str) -> None:
        """The next stage begins, unless the deployment was interrupted."""
        with self.deployment.changed:
            self.go_on()
            self.deployment.enter(stage)
        self.say(f"{stage} started")

    def ask(self, production: float | None = None, test: float | None = None) -> None:
        """Ask the hooks of the stage, all at once, and wait for their answers. ``production``,
        ``test``: the target's percent of that traffic, as the hooks get it. Raises
        :class:`Failed`."""
        deployment, stage = self.deployment, self.deployment.stage
        hooks = [hook for hook in deployment.configuration.hooks if stage in hook.stages]
        event = {
            "lifecycleStage": stage,
            "resourceArn": deployment.arn,
            "executionDetails": {
                "serviceArn": deployment.target.service.record.arn,
                "targetServiceRevisionArn": deployment.target.arn,
                "testTrafficWeights": self._told(test),
                "productionTrafficWeights": self._told(production),
            },
        }
        asked = [
            Asked.now(self.world, hook, deployment.details_of(hook), deployment.changed)
            for hook in hooks
        ]
        deployment.hooks += asked
        for one in asked:
            self._begin(one, event)
        try:
            self.wait(lambda: _over(asked), float("inf"))
        finally:
            for one in asked:
                one.over.set()
                self._report(one)
        if refused := [one.why for one in asked if one.refuses]:
            said = f"{ROLLED_BACK} {stage} lifecycle hook(s) failed."
            raise Failed(" ".join([said, *refused]))

    def _begin(self, asked: Asked, event: dict[str, Any]) -> None:
        notices.notify_hook(self.world, self.deployment, asked)
        if asked.hook.kind == PAUSE:
            return  # until somebody ends it
        threading.Thread(
            target=ask,
            args=(self.world, asked, event, self.deployment.uncertain),
            name=f"hook-{asked.id}",
            daemon=True,
        ).start()

    def _report(self, asked: Asked) -> None:
        self.say(f"{self.deployment.stage}: {asked.hook.name} {asked.status}")
        silent = asked.status == FAILED and not self.deployment.uncertain.tells_failed_hooks
        if asked.status in (SUCCEEDED, FAILED, TIMED_OUT) and not silent:
            notices.notify_hook(self.world, self.deployment, asked)

    def _told(self, percent: float | None) -> dict[str, float]:
        """Service revision → percent, or nothing."""
        if percent is None:
            return {}
        source, target = self.deployment.source, self.deployment.target
        weights = {target.arn: percent, **({source.arn: 100 - percent} if source else {})}
        return {arn: int(share) if share == int(share) else share for arn, share in weights.items()}

    def say(self, text: str) -> None:
        """Add to the stage's event log."""
        deployment = self.deployment
        self.world.events.say(
            "deployment",
            f"{deployment.id} {text}",
            deployment=deployment.arn,
            status=deployment.status,
            stage=deployment.stage,
        )

    def shift_production(self, percent: float) -> None:
        """So much of the production traffic to the target."""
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
        """So much of the test traffic to the target."""
        if (routes := self.deployment.routes) is not None and routes.test:
            routes.shift(self.world, routes.test, percent)
            self.deployment.test = percent

    def revive(self, revision: Revision) -> None:
        """Give it back the tasks that a clean-up has begun to end."""
        if revision.task_set.scale < 100:
            revision.task_set.scale_to(100)
            self.await_health(revision.is_steady)

    def await_health(self, holds: Callable[[], bool]) -> None:
        """Raises :class:`Failed` after the longest time that a stage may last."""
        if not self.wait(holds, STAGE_LIMIT):
            hours = f"{STAGE_LIMIT / 3600:.0f} hours"
            raise Failed(f"{ROLLED_BACK} its tasks did not become healthy within {hours}.")

    def end(self, revision: Revision, limit: float = float("inf")) -> None:
        """End its tasks; of protected ones see :class:`Uncertain`. Raises :class:`Failed` after
        ``limit`` of AWS's seconds."""
        protected, task_set = self.protected, revision.task_set
        task_set.scale_to(0, even_protected=protected == "end")
        ended = self.poll(
            lambda: all(
                task.last_status == STOPPED or (protected == "leave" and task.protected)
                for task in task_set.tasks
            ),
            limit,
        )
        if not ended:
            raise Failed(f"{ROLLED_BACK} its old tasks did not end in time.")

    def forget(self, *revisions: Revision) -> None:
        """These cannot be rolled back to."""
        for revision in revisions:
            forced = self.protected == "end"
            revision.task_set.drain(even_protected=forced)


def _over(asked: Sequence[Asked]) -> bool:
    """All have answered, or one is against it."""
    open_ones = [one for one in asked if not one.is_over()]
    return not open_ones or any(one.refuses for one in asked)
