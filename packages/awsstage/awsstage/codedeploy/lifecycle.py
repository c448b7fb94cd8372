"""The threads that run a deployment's lifecycle events, and its rollback."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from awsstage.codedeploy import traffic
from awsstage.codedeploy.alarms import Watch
from awsstage.codedeploy.appspec import HOOKS
from awsstage.codedeploy.configs import Step
from awsstage.codedeploy.errors import EventFailed, Interrupted
from awsstage.codedeploy.hooks import Hooks
from awsstage.codedeploy.models import Colour, Deployment, now
from awsstage.codedeploy.task_sets import TaskSets
from awsstage.codedeploy.uncertain import Uncertain
from awsstage.core.acting import Actor, StageEnds
from awsstage.core.limits import Limit
from awsstage.core.world import World

# What the thread of a deployment and that of a rollback have in common.


class Outcome(Protocol):
    """The receiver of how a deployment goes."""

    def started(self, deployment: Deployment) -> None:
        """It is InProgress."""

    def ready(self, deployment: Deployment) -> None:
        """It waits for traffic to be shifted, or for blue to be terminated."""

    def ended(
        self, deployment: Deployment, status: str, code: str, message: str, rollback: bool
    ) -> None:
        """It has ended; ``rollback``: a rollback is wanted."""


class Run(Actor):
    """One deployment, acted out by :meth:`steps` of its kind."""

    def __init__(
        self, world: World, deployment: Deployment, outcome: Outcome, uncertain: Uncertain
    ) -> None:
        super().__init__(world, deployment)
        self.deployment = deployment
        self.outcome = outcome
        self.uncertain = uncertain
        self.sets = TaskSets(world, deployment)

    def run(self) -> None:
        """To the end, whatever happens."""
        deployment = self.deployment
        try:
            self.steps()
            self.outcome.ended(deployment, "Succeeded", "", "", False)
        except Interrupted as why:
            self.outcome.ended(deployment, "Stopped", why.code, why.message, why.rollback)
        except EventFailed as why:
            self._failed(why.code, why.message)
        except StageEnds:
            return
        except Exception as error:  # noqa: BLE001 # a broken engine is a failed deployment, and reported
            if self.world.stopping.is_set():
                return
            said = f"internal error in the CodeDeploy simulator: {type(error).__name__}: {error}"
            self.world.events.say("error", f"{deployment.id}: {said}", deployment=deployment.id)
            self._failed("INTERNAL_ERROR", said)

    def steps(self) -> None:
        """What is done; raises for every end but success."""
        raise NotImplementedError

    def _failed(self, code: str, message: str) -> None:
        rules = self.deployment.auto_rollback
        wanted = bool(rules.get("enabled")) and "DEPLOYMENT_FAILURE" in rules.get("events", [])
        self.outcome.ended(self.deployment, "Failed", code, message, wanted)

    @contextmanager
    def event(self, name: str) -> Iterator[None]:
        """One lifecycle event around what it does."""
        event = self.deployment.events[name]
        event.status, event.started = "InProgress", now()
        self._say(name, "started")
        try:
            self.go_on()
            yield
        except (EventFailed, Interrupted) as why:
            code = why.diagnostics if isinstance(why, EventFailed) else "UnknownError"
            event.diagnostics = {"errorCode": code, "message": why.message}
            event.status, event.ended = "Failed", now()
            self._say(name, f"failed: {why.message}")
            raise
        event.diagnostics = {"errorCode": "Success", "message": ""}
        event.status, event.ended = "Succeeded", now()
        self._say(name, "succeeded")

    def skip(self, name: str) -> None:
        """An event that has nothing to do."""
        self.deployment.events[name].status = "Skipped"

    def send(self, listener: str, colour: Colour, other: Colour) -> None:
        """All traffic of the listener to ``colour``."""
        shares = {other.target_group: 0, colour.target_group: 100}
        traffic.send(self.world, listener, shares, self.uncertain)

    def shift(self, green_percent: int, production: str) -> None:
        """So much of the production traffic to green."""
        blue, green = self.deployment.blue, self.deployment.green
        assert blue is not None
        assert green is not None
        shares = {blue.target_group: 100 - green_percent, green.target_group: green_percent}
        traffic.send(self.world, production, shares, self.uncertain)
        self.deployment.weight = green_percent
        self.world.events.say(
            "traffic",
            f"blue {100 - green_percent}%, green {green_percent}%",
            deployment=self.deployment.id,
            blue=100 - green_percent,
            green=green_percent,
        )

    def _say(self, name: str, what: str) -> None:
        kind = "hook" if name in HOOKS else "traffic" if "Traffic" in name else "deployment"
        self.world.events.say(
            kind,
            f"{name} {what}",
            deployment=self.deployment.id,
            event=name,
            status=self.deployment.events[name].status,
        )


# A service may be scaled while its traffic shifts, if it gets steady again in time.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-type-bluegreen.html


LIMIT = 300.0
"""AWS's seconds from the change of the desired count on."""
LEAST = 10.0
"""Real seconds: the new tasks are real processes."""
EVERY = 0.3
"""Real seconds between two polls."""


class Scaling:
    """Made when the shift begins."""

    def __init__(self, world: World, sets: TaskSets) -> None:
        self._seconds = max(LEAST, world.real(LIMIT))
        self._sets = sets
        self._desired = sets.service()["desiredCount"]
        self._limit: Limit | None = None

    def refresh(self) -> None:
        """Raises :class:`EventFailed` when a change of the desired count takes too long."""
        service = self._sets.service()
        if service["desiredCount"] != self._desired:
            self._desired = service["desiredCount"]
            self._limit = Limit(self._seconds)
        if all(
            one["stabilityStatus"] == "STEADY_STATE"
            and one["runningCount"] == one["computedDesiredCount"]
            for one in service["taskSets"]
        ):
            self._limit = None
        if self._limit and self._limit.is_over():
            raise EventFailed(
                "TIMEOUT",
                f"The service was scaled to {self._desired} while its traffic shifted, and was not"
                f" steady within {LIMIT / 60:.0f} minutes.",
            )


# The life of one deployment, in a thread of its own: the events, in CodeDeploy's order.


STEADY_LIMIT = 3600.0
"""AWS's seconds that green has to become steady."""


class Lifecycle(Run):
    """A deployment. ``traffic_steps``: of its configuration."""

    def __init__(
        self,
        world: World,
        deployment: Deployment,
        outcome: Outcome,
        uncertain: Uncertain,
        hooks: Hooks,
        traffic_steps: list[Step],
    ) -> None:
        super().__init__(world, deployment, outcome, uncertain)
        self._hooks = hooks
        self._traffic_steps = traffic_steps
        rules = deployment.auto_rollback
        self._watch = Watch(
            world,
            deployment,
            bool(rules.get("enabled")) and "DEPLOYMENT_STOP_ON_ALARM" in rules.get("events", []),
        )

    def steps(self) -> None:
        """BeforeInstall to the removal of blue."""
        deployment = self.deployment
        self.outcome.started(deployment)
        routes = traffic.routes(self.world, deployment.group.load_balancer_info)
        blue = deployment.blue = self.sets.find_blue(routes)
        try:
            self._watch.start()
            self._hook("BeforeInstall")
            with self.event("Install"):
                green = self._install(routes, blue)
            self._hook("AfterInstall")
            self._test_traffic(routes, blue, green)
            self._await_go_ahead()
            self._hook("BeforeAllowTraffic")
            with self.event("AllowTraffic"):
                self._shift(routes)
            self._hook("AfterAllowTraffic")
            self._await_termination()
        finally:
            self._watch.stop()
        self._replace(blue, green)

    def _install(self, routes: traffic.Routes, blue: Colour) -> Colour:
        deployment = self.deployment
        green = deployment.green = self.sets.make_green(routes, blue)
        if not self.poll(lambda: self.sets.is_steady(green), STEADY_LIMIT):
            raise EventFailed(
                "TIMEOUT",
                "The deployment timed out while waiting for the replacement task set to become"
                f" healthy. This time out period is {STEADY_LIMIT / 60:.0f} minutes.",
            )
        return green

    def _test_traffic(self, routes: traffic.Routes, blue: Colour, green: Colour) -> None:
        if not routes.test:
            self.skip("AllowTestTraffic")
            self.skip("AfterAllowTestTraffic")
            return
        with self.event("AllowTestTraffic"):
            self.send(routes.test, green, blue)
        self._hook("AfterAllowTestTraffic")

    def _await_go_ahead(self) -> None:
        """With STOP_DEPLOYMENT, traffic moves only when ContinueDeployment says so."""
        option = self._blue_green("deploymentReadyOption")
        if option.get("actionOnTimeout") != "STOP_DEPLOYMENT":
            return
        self._ready()
        minutes = float(option.get("waitTimeInMinutes", 0))
        if not self.wait(lambda: "READY_WAIT" in self.deployment.continued, minutes * 60):
            raise Interrupted(
                "TIMEOUT", f"Nobody continued the deployment within {minutes:.0f} minutes.", False
            )
        self.deployment.status = "InProgress"

    def _shift(self, routes: traffic.Routes) -> None:
        scaling = Scaling(self.world, self.sets)
        for percent, minutes in self._traffic_steps:
            self.shift(percent, routes.production)
            until = time.monotonic() + self.world.real(minutes * 60)
            while (left := until - time.monotonic()) > 0:
                scaling.refresh()
                self.wait(lambda: False, min(left, EVERY) * self.world.speed)

    def _await_termination(self) -> None:
        """The status is Ready while it waits: ContinueDeployment refuses any other."""
        option = self._blue_green("terminateBlueInstancesOnDeploymentSuccess")
        minutes = float(option.get("terminationWaitTimeInMinutes", 0))
        if minutes and option.get("action") != "KEEP_ALIVE":
            self.deployment.termination_wait = self.uncertain.reports_termination_wait
            self._ready()
            self.wait(lambda: "TERMINATION_WAIT" in self.deployment.continued, minutes * 60)
            self.deployment.status = "InProgress"

    def _replace(self, blue: Colour, green: Colour) -> None:
        """Green is primary, blue is removed: from here no rollback is possible. Protected tasks
        hold the end of the deployment until their protection ends."""
        option = self._blue_green("terminateBlueInstancesOnDeploymentSuccess")
        with self.deployment.changed:
            self.go_on()
            self.deployment.final = True
        self.sets.make_primary(green)
        if option.get("action") != "KEEP_ALIVE":
            self.world.events.say(
                "deployment", "removing the blue tasks", deployment=self.deployment.id
            )
            self.sets.remove(blue.task_set)
            self.poll(lambda: not self.sets.refresh(blue))
        self.sets.refresh(green)

    def _hook(self, name: str) -> None:
        function = self.deployment.appspec.hooks.get(name)
        if function is None:
            self.skip(name)
            return
        with self.event(name):
            self._hooks.ask(self.deployment, name, function, self.wait)

    def _ready(self) -> None:
        self.deployment.status = "Ready"
        self.outcome.ready(self.deployment)

    def _blue_green(self, name: str) -> dict[str, Any]:
        configuration = self.deployment.group.blue_green_deployment_configuration or {}
        return dict(configuration.get(name) or {})


# The rollback: a deployment of its own that undoes another.


class Rollback(Run):
    """Gives all traffic to blue, then removes green.

    AWS's documentation does not say whether hooks run on it; here none does, so that nothing can
    be relied on that AWS may not do. No alarm is watched: there is nothing to go back to.
    """

    def steps(self) -> None:
        """Both listeners, the primary task set, the removal of green."""
        deployment = self.deployment
        blue, green = deployment.blue, deployment.green
        assert blue is not None
        assert green is not None
        self.outcome.started(deployment)
        routes = traffic.routes(self.world, deployment.group.load_balancer_info)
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
        self.poll(lambda: not self.sets.refresh(green))
        self.sets.refresh(blue)
