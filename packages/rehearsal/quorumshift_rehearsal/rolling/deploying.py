"""Deploys as a team's own pipeline does: one UpdateService for each service, all at once."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from awsstage.core.world import World
from awsstage.ecr.images import registry
from quorumshift.config import Configuration
from quorumshift.domain.errors import DeploymentHeld
from quorumshift_rehearsal.deploying.execution import Execution, machine_arn, running
from quorumshift_rehearsal.deploying.modes import Way
from quorumshift_rehearsal.faults.table import Action
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import wait_for

_FOLLOW_SECONDS, _SCHEDULE_SECONDS = 30.0, 3600.0
"""Real seconds for an execution to start, and AWS's for the periodic reconciler to come."""
_REGISTERED = (
    *("family", "networkMode", "requiresCompatibilities", "cpu", "memory", "volumes"),
    *("executionRoleArn", "taskRoleArn", "containerDefinitions"),
)
_ECS_DEFAULTS = {"minimumHealthyPercent": 100, "maximumPercent": 200}


def update_service(
    world: World, configuration: Configuration, service: str, tag: str, **changes: Any
) -> None:
    """Register the service's revision with another image, and deploy it."""
    ecs, names = world.client("ecs"), configuration.names
    (found,) = ecs.describe_services(cluster=names.cluster, services=[service])["services"]
    old = ecs.describe_task_definition(taskDefinition=found["taskDefinition"])["taskDefinition"]
    old["containerDefinitions"][0]["image"] = f"{registry()}/{names.repository}:{tag}"
    new = ecs.register_task_definition(**{key: old[key] for key in _REGISTERED if old.get(key)})
    revision = new["taskDefinition"]["taskDefinitionArn"]
    ecs.update_service(cluster=names.cluster, service=service, taskDefinition=revision, **changes)


class Guarded(Execution):
    """Deploys with an execution. If another deployment supersedes it, follows that one's."""

    def __init__(self, now: RunningService) -> None:
        super().__init__(now.world, now.configuration.names, now.request)
        self._now = now

    def ended(self) -> bool:
        """Whether the last execution has ended, and ECS is done or held. Raises ``NotSeen`` if ECS
        goes on without an execution."""
        if not super().ended():
            return False
        if self.error() == DeploymentHeld.__name__:
            return True
        world, services = self._now.world, len(self._now.configuration.ecs_services)

        def settled_or_followed() -> bool:
            self.arn = next(iter(running(world, self._names.deploy)), self.arn)
            with_tasks = [one for one in _deployments(self._now) if one["runningCount"]]
            return not Execution.ended(self) or len(with_tasks) <= services

        self._wait(settled_or_followed)
        return super().ended()

    def _wait(self, followed: Callable[[], bool]) -> None:
        seconds = _FOLLOW_SECONDS + self._now.world.real(_SCHEDULE_SECONDS)
        wait_for(
            self._now.world, followed, "the guard to start tracking the ECS deployment", seconds
        )


class Outside(Guarded):
    """Updates the services, and follows the execution that the guard starts for that."""

    def __init__(self, now: RunningService, tag: str = NEW_TAG, **changes: Any) -> None:
        """``changes``: further arguments of UpdateService."""
        super().__init__(now)
        self._tag, self._changes = tag, changes

    def start(self) -> None:
        """Return when the execution is there."""
        before = self._newest()
        self.update()
        self._wait(lambda: self._newest() != before)
        self.arn = self._newest()

    def update(self) -> None:
        """Update all services at once."""
        now = self._now
        for service in now.configuration.ecs_services:
            update_service(now.world, now.configuration, service, self._tag, **self._changes)

    def _newest(self) -> str:
        machine = machine_arn(self._names.deploy)
        found = self._client.list_executions(stateMachineArn=machine, maxResults=1)["executions"]
        return str(found[0]["executionArn"]) if found else ""


class ByTag(Outside):
    """Gives an image the tag that runs, and forces a deployment of each service's revision."""

    def update(self) -> None:
        """Move the tag, and update all services at once."""
        world, configuration = self._now.world, self._now.configuration
        names, ecr = configuration.names, world.client("ecr")
        (image,) = ecr.batch_get_image(
            repositoryName=names.repository, imageIds=[{"imageTag": self._tag}]
        )["images"]
        ecr.put_image(
            repositoryName=names.repository,
            imageManifest=image["imageManifest"],
            imageTag=configuration.service.image_tag,
        )
        for service in configuration.ecs_services:
            world.client("ecs").update_service(
                cluster=names.cluster, service=service, forceNewDeployment=True
            )


class Unguarded:
    """The same deployment while nothing is locked. One service gets ECS's default percentages."""

    def __init__(self, now: RunningService) -> None:
        self._now = now

    def start(self) -> None:
        """Update the services."""
        world, configuration = self._now.world, self._now.configuration
        changes = (
            {} if configuration.cluster.services else {"deploymentConfiguration": _ECS_DEFAULTS}
        )
        for service in configuration.ecs_services:
            update_service(world, configuration, service, NEW_TAG, **changes)

    def ended(self) -> bool:
        """Whether ECS has completed each service, or given one up."""
        states = [one["rolloutState"] for one in _deployments(self._now)]
        return "FAILED" in states or "IN_PROGRESS" not in states

    def outcome(self) -> tuple[Outcome, str]:
        """What ECS says. It knows of tasks, and of no quorum."""
        for one in _deployments(self._now):
            if one["rolloutState"] == "FAILED":
                return Outcome.FAILED, str(one["rolloutStateReason"])
        return Outcome.DEPLOYED, ""

    def states(self) -> tuple[str, ...]:
        """None: there is no execution."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """None."""
        return ()

    def initiator(self) -> str:
        """Nobody."""
        return ""


def _deployments(now: RunningService) -> list[dict[str, Any]]:
    found = now.world.client("ecs").describe_services(
        cluster=now.configuration.names.cluster, services=list(now.configuration.ecs_services)
    )
    return [one for service in found["services"] for one in service["deployments"]]


GUARDED = Way("quorumshift", "the guard unlocks one node at a time", False, 1.0, Guarded)
OUTSIDE = Way("quorumshift", "another tool updates every service at once", False, 1.0, Outside)
WITH_TWINS = replace(
    OUTSIDE,
    about="another tool updates every service at once, with ECS's default percentages",
    begin=functools.partial(Outside, deploymentConfiguration=_ECS_DEFAULTS),
)
BY_TAG = replace(
    OUTSIDE, about="another tool moves the image tag and force-deploys every service", begin=ByTag
)
WAY_OF_FAULT = {Action.TWINS: WITH_TWINS, Action.MOVE_TAG: BY_TAG, Action.HANG_MAJORITY: OUTSIDE}
"""The faults that say who deploys, and how."""


def baseline(*, per_node: bool, declared: bool = False) -> Way:
    """The deployment without a guard. The new tasks of one service must then vote by themselves."""
    about = "ECS restarts every node at once" if per_node else "new tasks join as voters"
    about = "ECS replaces every node at once" if declared and not per_node else about
    joins = not (per_node or declared)
    return Way("baseline", f"{about}, with no locks", joins, 10.0, Unguarded, guarded=False)
