"""Starts and tracks rolling deployments: through quorumshift, through another tool, or unguarded.

The last two work like a team's own pipeline, and call UpdateService on all services at once. Each
class implements the rehearsal's ``Deployer`` protocol.
"""

import functools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from awsstage.core.world import World
from awsstage.ecr.images import registry
from quorumshift.adapters.aws.stepfunctions.history import order_by_start
from quorumshift.config import Configuration
from quorumshift.domain.errors import DeploymentHeld
from quorumshift_rehearsal.deploying.execution import Execution, list_active_executions, machine_arn
from quorumshift_rehearsal.deploying.modes import RehearsalMode
from quorumshift_rehearsal.faults.table import Action
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import wait_for

_EXECUTION_START_SECONDS = 30.0
"""Real time to allow for an execution to start."""
_RECONCILER_SECONDS = 3600.0
"""Simulated time to allow for the periodic reconciler to run."""
_COPIED_KEYS = (
    *("family", "networkMode", "requiresCompatibilities", "cpu", "memory", "volumes"),
    *("executionRoleArn", "taskRoleArn", "containerDefinitions"),
)
_ECS_DEFAULTS = {"minimumHealthyPercent": 100, "maximumPercent": 200}


def update_service(
    world: World, configuration: Configuration, service: str, tag: str, **changes: Any
) -> None:
    """Register a copy of the service's task definition with the image ``tag``, and deploy it.

    ``changes`` are extra arguments for UpdateService.
    """
    ecs, names = world.client("ecs"), configuration.names
    (details,) = ecs.describe_services(cluster=names.cluster, services=[service])["services"]
    old = ecs.describe_task_definition(taskDefinition=details["taskDefinition"])["taskDefinition"]
    old["containerDefinitions"][0]["image"] = f"{registry()}/{names.repository}:{tag}"
    new = ecs.register_task_definition(**{key: old[key] for key in _COPIED_KEYS if old.get(key)})
    revision = new["taskDefinition"]["taskDefinitionArn"]
    ecs.update_service(cluster=names.cluster, service=service, taskDefinition=revision, **changes)


class GuardedDeployment(Execution):
    """Deploys by starting an execution. If another deployment supersedes it, tracks that
    instead."""

    def __init__(self, running_service: RunningService) -> None:
        super().__init__(
            running_service.world, running_service.configuration.names, running_service.request
        )
        self._now = running_service

    def ended(self) -> bool:
        """Return whether the last execution has ended, and the ECS deployment is finished or held.

        If a service still has tasks from several deployments, waits for the guard to start another
        execution, and switches to it. Raises ``NotSeen`` if ECS continues without one.
        """
        if not super().ended():
            return False
        if self.error() == DeploymentHeld.__name__:
            return True
        world = self._now.world
        service_count = len(self._now.configuration.ecs_services)

        def is_settled_or_tracked() -> bool:
            self.arn = next(iter(list_active_executions(world, self._names.deploy)), self.arn)
            with_tasks = [
                deployment
                for deployment in _fetch_ecs_deployments(self._now)
                if deployment["runningCount"]
            ]
            return not Execution.ended(self) or len(with_tasks) <= service_count

        self._wait_for_guard(is_settled_or_tracked)
        return super().ended()

    def _wait_for_guard(self, is_tracked: Callable[[], bool]) -> None:
        seconds = _EXECUTION_START_SECONDS + self._now.world.real(_RECONCILER_SECONDS)
        wait_for(
            self._now.world, is_tracked, "the guard to start tracking the ECS deployment", seconds
        )


class ExternalDeployment(GuardedDeployment):
    """Updates the services as another tool would, and tracks the execution that the guard
    starts."""

    def __init__(self, running_service: RunningService, tag: str = NEW_TAG, **changes: Any) -> None:
        """``changes`` are extra arguments for UpdateService."""
        super().__init__(running_service)
        self._tag, self._changes = tag, changes

    def start(self) -> None:
        """Update the services, and wait until the guard has started an execution."""
        previous_arn = self._fetch_latest_execution_arn()
        self.update()
        self._wait_for_guard(lambda: self._fetch_latest_execution_arn() != previous_arn)
        self.arn = self._fetch_latest_execution_arn()

    def update(self) -> None:
        """Update all services at once."""
        running_service = self._now
        for service in running_service.configuration.ecs_services:
            update_service(
                running_service.world,
                running_service.configuration,
                service,
                self._tag,
                **self._changes,
            )

    def _fetch_latest_execution_arn(self) -> str:
        machine = machine_arn(self._names.deploy)
        executions = self._client.list_executions(stateMachineArn=machine)["executions"]
        return next((str(one["executionArn"]) for one in order_by_start(executions)), "")


class MovedTagDeployment(ExternalDeployment):
    """Moves the running tag to another image, and forces a new deployment of each service."""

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


class UnguardedDeployment:
    """Deploys without a guard, so no task is locked."""

    def __init__(self, running_service: RunningService) -> None:
        self._now = running_service

    def start(self) -> None:
        """Update the services. A single service that runs all nodes gets ECS's default
        percentages."""
        world, configuration = self._now.world, self._now.configuration
        changes = (
            {} if configuration.cluster.services else {"deploymentConfiguration": _ECS_DEFAULTS}
        )
        for service in configuration.ecs_services:
            update_service(world, configuration, service, NEW_TAG, **changes)

    def ended(self) -> bool:
        """Return whether all ECS deployments have completed, or any has failed."""
        states = [deployment["rolloutState"] for deployment in _fetch_ecs_deployments(self._now)]
        return "FAILED" in states or "IN_PROGRESS" not in states

    def outcome(self) -> tuple[Outcome, str]:
        """Return the outcome and cause according to ECS, which knows nothing about the quorum."""
        for deployment in _fetch_ecs_deployments(self._now):
            if deployment["rolloutState"] == "FAILED":
                return Outcome.FAILED, str(deployment["rolloutStateReason"])
        return Outcome.DEPLOYED, ""

    def states(self) -> tuple[str, ...]:
        """Return no states, because no state machine runs."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """Return no results, because no hooks run."""
        return ()

    def initiator(self) -> str:
        """Return an empty string, because nothing records who started the deployment."""
        return ""


def _fetch_ecs_deployments(running_service: RunningService) -> list[dict[str, Any]]:
    response = running_service.world.client("ecs").describe_services(
        cluster=running_service.configuration.names.cluster,
        services=list(running_service.configuration.ecs_services),
    )
    return [deployment for service in response["services"] for deployment in service["deployments"]]


GUARDED = RehearsalMode(
    "quorumshift", "the guard unlocks one node at a time", False, 1.0, GuardedDeployment
)
OUTSIDE = RehearsalMode(
    "quorumshift", "another tool updates every service at once", False, 1.0, ExternalDeployment
)
WITH_TWINS = replace(
    OUTSIDE,
    about="another tool updates every service at once, with ECS's default percentages",
    begin=functools.partial(ExternalDeployment, deploymentConfiguration=_ECS_DEFAULTS),
)
BY_TAG = replace(
    OUTSIDE,
    about="another tool moves the image tag and force-deploys every service",
    begin=MovedTagDeployment,
)
MODE_BY_FAULT_ACTION = {
    Action.TWINS: WITH_TWINS,
    Action.MOVE_TAG: BY_TAG,
    Action.HANG_MAJORITY: OUTSIDE,
}
"""The faults that require a particular way of deploying."""


def build_baseline_mode(*, per_node: bool, declared: bool = False) -> RehearsalMode:
    """Return the deployment mode for ``--baseline``, which runs without a guard.

    In a single service, the new tasks must then join as voters on their own, unless the server is a
    ``declared`` one.
    """
    if per_node:
        description = "ECS restarts every node at once"
    elif declared:
        description = "ECS replaces every node at once"
    else:
        description = "new tasks join as voters"
    self_joining = not (per_node or declared)
    return RehearsalMode(
        "baseline",
        f"{description}, with no locks",
        self_joining,
        10.0,
        UnguardedDeployment,
        guarded=False,
    )
