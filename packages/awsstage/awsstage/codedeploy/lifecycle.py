"""The threads that run a deployment's lifecycle events, and its rollback."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from awsstage.codedeploy import traffic
from awsstage.codedeploy.alarms import AlarmWatcher
from awsstage.codedeploy.appspec import HOOKS
from awsstage.codedeploy.configs import TrafficStep
from awsstage.codedeploy.errors import EventFailed, Interrupted
from awsstage.codedeploy.hooks import Hooks
from awsstage.codedeploy.models import Deployment, DeploymentTaskSet, now
from awsstage.codedeploy.task_sets import TaskSets
from awsstage.codedeploy.uncertain import Uncertain
from awsstage.core.interruptible_thread import InterruptibleRunner, StageEnds
from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World

# Shared by deployments and rollbacks.


class StatusListener(Protocol):
    """Receives a deployment's status changes."""

    def started(self, deployment: Deployment) -> None:
        """Record that the deployment is ``InProgress``."""

    def ready(self, deployment: Deployment) -> None:
        """Report that the deployment is waiting to shift traffic, or to terminate blue."""

    def ended(
        self, deployment: Deployment, status: str, code: str, message: str, rollback: bool
    ) -> None:
        """Record the deployment's final status and error. ``rollback`` requests a rollback."""


class Run(InterruptibleRunner):
    """The base class that runs a deployment or a rollback. Subclasses implement :meth:`steps`.

    ``uncertain`` selects behaviour that AWS doesn't document.
    """

    def __init__(
        self, world: World, deployment: Deployment, outcome: StatusListener, uncertain: Uncertain
    ) -> None:
        super().__init__(world, deployment)
        self.deployment = deployment
        self.outcome = outcome
        self.uncertain = uncertain
        self.sets = TaskSets(world, deployment)

    def run(self) -> None:
        """Run the steps and report the final status, unless the simulator is shutting down."""
        deployment = self.deployment
        try:
            self.steps()
            self.outcome.ended(deployment, "Succeeded", "", "", False)
        except Interrupted as cause:
            self.outcome.ended(deployment, "Stopped", cause.code, cause.message, cause.rollback)
        except EventFailed as cause:
            self._report_failure(cause.code, cause.message)
        except StageEnds:
            return
        except Exception as error:  # noqa: BLE001 # a simulator bug fails the deployment
            if self.world.stopping.is_set():
                return
            message = f"internal error in the CodeDeploy simulator: {type(error).__name__}: {error}"
            self.world.events.say("error", f"{deployment.id}: {message}", deployment=deployment.id)
            self._report_failure("INTERNAL_ERROR", message)

    def steps(self) -> None:
        """Perform the deployment. Raise an exception for any result other than success."""
        raise NotImplementedError

    def _report_failure(self, code: str, message: str) -> None:
        """End the deployment as failed, and request a rollback if it's configured for failures."""
        rules = self.deployment.auto_rollback
        rolls_back = bool(rules.get("enabled")) and "DEPLOYMENT_FAILURE" in rules.get("events", [])
        self.outcome.ended(self.deployment, "Failed", code, message, rolls_back)

    @contextmanager
    def event(self, name: str) -> Iterator[None]:
        """Run the ``with`` block as a lifecycle event, and record its status and times.

        If the deployment has already been interrupted, the event fails without running the block.
        """
        event = self.deployment.events[name]
        event.status, event.started = "InProgress", now()
        self._report_event(name, "started")
        try:
            self.raise_if_interrupted()
            yield
        except (EventFailed, Interrupted) as cause:
            code = cause.diagnostics if isinstance(cause, EventFailed) else "UnknownError"
            event.diagnostics = {"errorCode": code, "message": cause.message}
            event.status, event.ended = "Failed", now()
            self._report_event(name, f"failed: {cause.message}")
            raise
        event.diagnostics = {"errorCode": "Success", "message": ""}
        event.status, event.ended = "Succeeded", now()
        self._report_event(name, "succeeded")

    def skip(self, name: str) -> None:
        """Mark a lifecycle event as skipped."""
        self.deployment.events[name].status = "Skipped"

    def send(self, listener: str, colour: DeploymentTaskSet, other: DeploymentTaskSet) -> None:
        """Route all of a listener's traffic to the task set ``colour``, and none to ``other``."""
        shares = {other.target_group: 0, colour.target_group: 100}
        traffic.set_listener_weights(self.world, listener, shares, self.uncertain)

    def shift(self, green_percent: int, production: str) -> None:
        """Route this percentage of the production listener's traffic to green, the rest to blue."""
        blue, green = self.deployment.blue, self.deployment.green
        assert blue is not None
        assert green is not None
        shares = {blue.target_group: 100 - green_percent, green.target_group: green_percent}
        traffic.set_listener_weights(self.world, production, shares, self.uncertain)
        self.deployment.weight = green_percent
        self.world.events.say(
            "traffic",
            f"blue {100 - green_percent}%, green {green_percent}%",
            deployment=self.deployment.id,
            blue=100 - green_percent,
            green=green_percent,
        )

    def _report_event(self, name: str, progress: str) -> None:
        """Add a lifecycle event's progress to the simulator's event log."""
        if name in HOOKS:
            kind = "hook"
        elif "Traffic" in name:
            kind = "traffic"
        else:
            kind = "deployment"
        self.world.events.say(
            kind,
            f"{name} {progress}",
            deployment=self.deployment.id,
            event=name,
            status=self.deployment.events[name].status,
        )


# A service may be scaled while its traffic shifts, but must return to a steady state in time.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-type-bluegreen.html


SCALING_TIMEOUT_SECONDS = 300.0
"""Simulated seconds in which the service must be steady after its desired count changes."""
MIN_SCALING_REAL_SECONDS = 10.0
"""The minimum for that timeout in real time, because the new tasks are real processes."""
SCALING_POLL_SECONDS = 0.3
"""Real seconds between two polls."""


class ScalingMonitor:
    """Watches for changes to the service's desired count. Create it when traffic starts to
    shift."""

    def __init__(self, world: World, sets: TaskSets) -> None:
        self._timeout_seconds = max(MIN_SCALING_REAL_SECONDS, world.real(SCALING_TIMEOUT_SECONDS))
        self._sets = sets
        self._desired = sets.service()["desiredCount"]
        self._timer: LoadAwareTimeout | None = None

    def refresh(self) -> None:
        """Poll the service, and raise :class:`EventFailed` if scaling is taking too long.

        The timer restarts when the desired count changes, and stops when all task sets are steady.
        """
        service = self._sets.service()
        if service["desiredCount"] != self._desired:
            self._desired = service["desiredCount"]
            self._timer = LoadAwareTimeout(self._timeout_seconds)
        if all(
            task_set["stabilityStatus"] == "STEADY_STATE"
            and task_set["runningCount"] == task_set["computedDesiredCount"]
            for task_set in service["taskSets"]
        ):
            self._timer = None
        if self._timer and self._timer.is_over():
            raise EventFailed(
                "TIMEOUT",
                f"The service was scaled to {self._desired} while its traffic shifted, and was not"
                f" steady within {SCALING_TIMEOUT_SECONDS / 60:.0f} minutes.",
            )


# A deployment's lifecycle events, in CodeDeploy's order.


INSTALL_TIMEOUT_SECONDS = 3600.0
"""Simulated seconds in which the green task set must reach a steady state."""


class Lifecycle(Run):
    """Runs a blue/green deployment, with the ``traffic_steps`` of its deployment configuration."""

    def __init__(
        self,
        world: World,
        deployment: Deployment,
        outcome: StatusListener,
        uncertain: Uncertain,
        hooks: Hooks,
        traffic_steps: list[TrafficStep],
    ) -> None:
        super().__init__(world, deployment, outcome, uncertain)
        self._hooks = hooks
        self._traffic_steps = traffic_steps
        rules = deployment.auto_rollback
        self._alarm_watcher = AlarmWatcher(
            world,
            deployment,
            bool(rules.get("enabled")) and "DEPLOYMENT_STOP_ON_ALARM" in rules.get("events", []),
        )

    def steps(self) -> None:
        """Run each lifecycle event while watching the alarms, and then replace blue with green."""
        deployment = self.deployment
        self.outcome.started(deployment)
        routes = traffic.read_routes(self.world, deployment.group.load_balancer_info)
        blue = deployment.blue = self.sets.find_blue(routes)
        try:
            self._alarm_watcher.start()
            self._run_hook("BeforeInstall")
            with self.event("Install"):
                green = self._install(routes, blue)
            self._run_hook("AfterInstall")
            self._allow_test_traffic(routes, blue, green)
            self._wait_for_continue()
            self._run_hook("BeforeAllowTraffic")
            with self.event("AllowTraffic"):
                self._shift_in_steps(routes)
            self._run_hook("AfterAllowTraffic")
            self._wait_before_termination()
        finally:
            self._alarm_watcher.stop()
        self._promote_green(blue, green)

    def _install(self, routes: traffic.Routes, blue: DeploymentTaskSet) -> DeploymentTaskSet:
        """Create the green task set, and return it once it has reached a steady state."""
        deployment = self.deployment
        green = deployment.green = self.sets.make_green(routes, blue)
        if not self.poll(lambda: self.sets.is_steady(green), INSTALL_TIMEOUT_SECONDS):
            raise EventFailed(
                "TIMEOUT",
                "The deployment timed out while waiting for the replacement task set to become"
                f" healthy. This time out period is {INSTALL_TIMEOUT_SECONDS / 60:.0f} minutes.",
            )
        return green

    def _allow_test_traffic(
        self, routes: traffic.Routes, blue: DeploymentTaskSet, green: DeploymentTaskSet
    ) -> None:
        """Route the test listener to green and run its hook, if there is a test listener."""
        if not routes.test:
            self.skip("AllowTestTraffic")
            self.skip("AfterAllowTestTraffic")
            return
        with self.event("AllowTestTraffic"):
            self.send(routes.test, green, blue)
        self._run_hook("AfterAllowTestTraffic")

    def _wait_for_continue(self) -> None:
        """Wait for ContinueDeployment, if the deployment group requires it before traffic
        shifts."""
        option = self._get_blue_green_option("deploymentReadyOption")
        if option.get("actionOnTimeout") != "STOP_DEPLOYMENT":
            return
        self._report_ready()
        minutes = float(option.get("waitTimeInMinutes", 0))
        if not self.wait(lambda: "READY_WAIT" in self.deployment.continued, minutes * 60):
            raise Interrupted(
                "TIMEOUT", f"Nobody continued the deployment within {minutes:.0f} minutes.", False
            )
        self.deployment.status = "InProgress"

    def _shift_in_steps(self, routes: traffic.Routes) -> None:
        """Shift production traffic step by step, and monitor scaling during each step's wait."""
        scaling = ScalingMonitor(self.world, self.sets)
        for percent, minutes in self._traffic_steps:
            self.shift(percent, routes.production)
            step_end = time.monotonic() + self.world.real(minutes * 60)
            while (seconds_left := step_end - time.monotonic()) > 0:
                scaling.refresh()
                # Sleep, unless the deployment is interrupted.
                self.wait(lambda: False, min(seconds_left, SCALING_POLL_SECONDS) * self.world.speed)

    def _wait_before_termination(self) -> None:
        """Wait until blue's termination wait time is over, or ContinueDeployment skips it.

        The status is ``Ready`` meanwhile, because ContinueDeployment rejects any other status.
        """
        option = self._get_blue_green_option("terminateBlueInstancesOnDeploymentSuccess")
        minutes = float(option.get("terminationWaitTimeInMinutes", 0))
        if minutes and option.get("action") != "KEEP_ALIVE":
            self.deployment.termination_wait = self.uncertain.reports_termination_wait
            self._report_ready()
            self.wait(lambda: "TERMINATION_WAIT" in self.deployment.continued, minutes * 60)
            self.deployment.status = "InProgress"

    def _promote_green(self, blue: DeploymentTaskSet, green: DeploymentTaskSet) -> None:
        """Make green the primary task set, and remove blue unless it's configured to stay.

        From here on, the deployment can't be interrupted or rolled back. Protected blue tasks delay
        its completion until their protection ends.
        """
        option = self._get_blue_green_option("terminateBlueInstancesOnDeploymentSuccess")
        with self.deployment.changed:
            self.raise_if_interrupted()
            self.deployment.final = True
        self.sets.make_primary(green)
        if option.get("action") != "KEEP_ALIVE":
            self.world.events.say(
                "deployment", "removing the blue tasks", deployment=self.deployment.id
            )
            self.sets.remove(blue.task_set)
            self.poll(lambda: not self.sets.refresh(blue))  # until the task set is gone
        self.sets.refresh(green)

    def _run_hook(self, name: str) -> None:
        """Run the AppSpec's hook for a lifecycle event, or skip the event if it has none."""
        function = self.deployment.appspec.hooks.get(name)
        if function is None:
            self.skip(name)
            return
        with self.event(name):
            self._hooks.ask(self.deployment, name, function, self.wait)

    def _report_ready(self) -> None:
        self.deployment.status = "Ready"
        self.outcome.ready(self.deployment)

    def _get_blue_green_option(self, name: str) -> dict[str, Any]:
        configuration = self.deployment.group.blue_green_deployment_configuration or {}
        return dict(configuration.get(name) or {})


# A rollback is a separate deployment that undoes an earlier one.


class Rollback(Run):
    """Routes all traffic back to blue, and then removes green.

    AWS doesn't document whether hooks run during a rollback. None run here, so that nothing can
    come to depend on them. Alarms aren't watched, because a rollback can't be rolled back.
    """

    def steps(self) -> None:
        """Route both listeners to blue, make blue primary, and wait until green is removed."""
        deployment = self.deployment
        blue, green = deployment.blue, deployment.green
        assert blue is not None
        assert green is not None
        self.outcome.started(deployment)
        routes = traffic.read_routes(self.world, deployment.group.load_balancer_info)
        for name in deployment.events:
            self.skip(name)
        if routes.test:
            with self.event("AllowTestTraffic"):
                self.send(routes.test, blue, green)
        with self.event("AllowTraffic"):
            self.shift(0, routes.production)
        if not self.sets.refresh(blue):
            raise EventFailed(
                "ECS_UPDATE_ERROR", "The original task set is gone: there is no way back."
            )
        self.sets.make_primary(blue)
        self.world.events.say("deployment", "removing the green tasks", deployment=deployment.id)
        self.sets.remove(green.task_set)
        self.poll(lambda: not self.sets.refresh(green))  # until the task set is gone
        self.sets.refresh(blue)
