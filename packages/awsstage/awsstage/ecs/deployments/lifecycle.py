"""Takes a blue/green, linear or canary service deployment through its stages, in ECS's order.

The *source* is the old (blue) revision and the *target* is the new (green) one. Traffic
percentages are the target's share. ``uncertain`` selects behaviour that AWS doesn't document.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/blue-green-deployment-how-it-works.html
"""

from collections.abc import Callable

from awsstage.core.interruptible_thread import StageEnds
from awsstage.ecs.deployments import breaker, notices, routes
from awsstage.ecs.deployments.errors import Deleted, Failed, Stopped, build_failure
from awsstage.ecs.deployments.models import (
    CLEAN_UP,
    PRE_PRODUCTION,
    PRODUCTION,
    ROLLBACK_FAILED,
    ROLLBACK_SUCCESSFUL,
    STOPPED,
    SUCCESSFUL,
    TEST,
)
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.deployments.runner import MAX_STAGE_SECONDS, DeploymentRunner
from awsstage.ecs.uncertain import ProtectedTaskPolicy


class Lifecycle(DeploymentRunner):
    """Runs one deployment, from PENDING to a final status."""

    def run(self) -> None:
        """Deploy, and roll back on failure. This is the body of the deployment's thread."""
        deployment = self.deployment
        try:
            try:
                self._deploy()
                replaced = [deployment.source] if deployment.source else []
                self.finish(SUCCESSFUL, deployment.target, *replaced)
            except Failed as cause:
                deployment.watch.stop()
                self._roll_back(cause)
        except Stopped as cause:
            self._mark_stopped(cause)
        except Deleted, StageEnds:
            return
        except Exception as error:  # noqa: BLE001 # report a simulator bug as a failed deployment
            if self.world.stopping.is_set():
                return
            message = f"internal error in the ECS simulator: {type(error).__name__}: {error}"
            self.world.events.say("error", f"{deployment.id}: {message}", deployment=deployment.arn)
            deployment.set_status(ROLLBACK_FAILED, message)
        finally:
            deployment.watch.stop()
        suffix = f": {deployment.reason}" if deployment.reason else ""
        self.say(f"{deployment.status}{suffix}")

    def _roll_back(self, why: Failed) -> None:
        Rollback(self.world, self.deployment).run(why)

    def _mark_stopped(self, why: Stopped) -> None:
        self.deployment.set_status(STOPPED, str(why))
        notices.notify_state(self.world, self.deployment.target, "FAILED", str(why))

    def _start(self) -> None:
        """Move the deployment to IN_PROGRESS and report that, unless it was interrupted."""
        deployment = self.deployment
        with deployment.changed:
            self.raise_if_interrupted()
            deployment.start()
        self.say("started")
        self.notify_begin(deployment.target)

    def _deploy(self) -> None:
        """Run every stage up to the clean-up. Raises if the deployment fails or is interrupted."""
        deployment = self.deployment
        self._start()
        if deployment.others and deployment.source is not None:
            self._reconcile(deployment.source)
        source = deployment.source
        if not deployment.uncertain.deploys_from_zero and source and not source.is_steady():
            raise build_failure("the source revision has no healthy task.", rollback=False)
        self._assign_target_group()
        deployment.watch.start(self._handle_alarms)
        self._run_hook_stage("PRE_SCALE_UP")
        self.enter("SCALE_UP")
        self._start_tasks()
        self._run_hook_stage("POST_SCALE_UP")
        self._run_test_shift_stage()
        self._run_hook_stage("POST_TEST_TRAFFIC_SHIFT")
        for percent, minutes in deployment.configuration.steps:
            self.enter(PRE_PRODUCTION)
            self.run_hooks(production=deployment.production)
            self._run_production_shift_stage(percent)
            self.wait(lambda: False, minutes * 60)
        self._run_hook_stage("POST_PRODUCTION_TRAFFIC_SHIFT")
        self.enter("BAKE_TIME")
        self.wait(lambda: False, deployment.bake * 60)
        self.enter(CLEAN_UP)
        deployment.watch.stop()
        if deployment.source is not None:
            has_timeout = deployment.uncertain.limits_clean_up
            self.stop_tasks(deployment.source, MAX_STAGE_SECONDS if has_timeout else float("inf"))

    def _handle_alarms(self, alarms: list[str]) -> bool:
        """Fail the deployment because these alarms are firing. Return whether it was
        interrupted."""
        deployment = self.deployment
        hook_is_running = any(hook_run.is_open for hook_run in deployment.hooks)
        if hook_is_running and deployment.uncertain.alarms_wait_for_hooks:
            return False
        reason = f"of alarms in ALARM: {', '.join(alarms)}."
        rollback = deployment.configuration.alarms.rollback
        return deployment.fail(build_failure(reason, rollback=rollback))

    def _reconcile(self, source: Revision) -> None:
        """Run the RECONCILE_SERVICE stage, which cleans up after a deployment that was stopped
        halfway: send all traffic to ``source``, and stop the leftover revisions."""
        deployment = self.deployment
        balancers = deployment.target.service_settings["load_balancers"]
        deployment.routes = routes.build_routes(balancers, source.group)
        self._run_hook_stage("RECONCILE_SERVICE")
        self.revive(source)
        self.shift_production(0)
        self.shift_test(0)
        while deployment.others:
            self.stop_tasks(deployment.others[0])
            self.forget(deployment.others.pop(0))

    def _run_hook_stage(self, stage: str) -> None:
        """Run a stage that does nothing except run its hooks."""
        self.enter(stage)
        self.run_hooks()

    def _start_tasks(self) -> None:
        """Start the target's tasks, and wait until they're healthy or the circuit breaker
        triggers."""
        target = self.deployment.target
        settings = self.deployment.breaker
        threshold = breaker.compute_threshold(settings, target.service.desired)
        target.task_set.scale_to(100)

        def check_steady() -> bool:
            if settings.enabled and breaker.count_failures(settings, target) >= threshold:
                reason = "the deployment circuit breaker was triggered: tasks failed to start."
                raise build_failure(reason, rollback=settings.rollback)
            return target.is_steady()

        self.await_health(check_steady)

    def _run_test_shift_stage(self) -> None:
        self.enter(TEST)
        self._run_hooks_and_shift(lambda: self.run_hooks(test=100), lambda: self.shift_test(100))

    def _run_production_shift_stage(self, percent: float) -> None:
        self.enter(PRODUCTION)
        self._run_hooks_and_shift(
            lambda: self.run_hooks(production=percent), lambda: self.shift_production(percent)
        )

    def _run_hooks_and_shift(
        self, run_hooks: Callable[[], None], shift: Callable[[], None]
    ) -> None:
        """Run both steps in the configured order, since AWS doesn't document which comes first."""
        if self.deployment.uncertain.asks_before_shift:
            run_hooks()
            shift()
        else:
            shift()
            run_hooks()

    def _assign_target_group(self) -> None:
        """Look up the listener rules, and assign the idle target group to the target's tasks."""
        target = self.deployment.target
        new_routes = routes.fetch_routes(self.world, target.service_settings["load_balancers"])
        self.deployment.routes = target.routes = new_routes
        if new_routes is not None:
            (balancer,) = target.service_settings["load_balancers"]
            container = {key: balancer[key] for key in ("containerName", "containerPort")}
            target.task_set.balancers = [{"targetGroupArn": new_routes.target, **container}]


# The rollback: the same service deployment shifts the traffic back to its source.
#
# A rollback has no stages of its own (developer guide, Lambda hooks, "during rollback").


NO_CANDIDATE = "No rollback candidate was found to run the rollback."


class Rollback(DeploymentRunner):
    """Undoes what the deployment did so far."""

    @property
    def protected(self) -> ProtectedTaskPolicy:
        """How the rollback treats protected tasks. ``end`` stops them despite their protection."""
        return super().protected if self.deployment.uncertain.protects_in_rollback else "end"

    def run(self, why: Failed) -> None:
        """Roll back, and end the deployment as ROLLBACK_SUCCESSFUL or ROLLBACK_FAILED."""
        deployment, source = self.deployment, self.deployment.source
        self.begin_rollback(why)
        notices.notify_state(self.world, deployment.target, "FAILED", str(why))
        target = deployment.target
        target.service.events.add_event(
            f"(service {target.service.name}) (deployment {target.task_set.id}) deployment failed:"
            f" {why}"
        )
        try:
            if source is None:
                deployment.target.task_set.scale_to(0)  # a deployment that failed starts no tasks
                raise Failed(NO_CANDIDATE)
            deployment.rollback["serviceRevisionArn"] = source.arn
            self.notify_begin(source)
            self._return_to_source(source)
            self.finish(ROLLBACK_SUCCESSFUL, source, target, *deployment.others)
        except Failed as error:
            deployment.set_status(ROLLBACK_FAILED, str(error))

    def _return_to_source(self, source: Revision) -> None:
        """Restore ``source``, then run the hooks (*ask*), shift the traffic back (*move*) and stop
        the target's tasks (*end*), in the order that ``uncertain.rollback`` names. Repeating a
        shift or a stop is harmless."""
        source.restore()
        self.revive(source)
        order = self.deployment.uncertain.rollback
        if order == "move-end-ask":
            self.shift_production(0)
            self.shift_test(0)
            self.stop_tasks(self.deployment.target)
        self.enter(PRODUCTION)
        if order != "ask-move-end":
            self.shift_production(0)
        self.run_hooks(production=0)
        self.shift_production(0)
        self.enter(TEST)
        if order != "ask-move-end":
            self.shift_test(0)
        if self.deployment.uncertain.guards_rollback:
            self.run_hooks(test=0)
        self.shift_test(0)
        self.enter(CLEAN_UP)
        for revision in (self.deployment.target, *self.deployment.others):
            self.stop_tasks(revision)
