"""Manages a deployment's blue and green task sets through the ECS API."""

from typing import Any

import botocore.exceptions

from awsstage.codedeploy.errors import EventFailed
from awsstage.codedeploy.models import Deployment, DeploymentTaskSet
from awsstage.codedeploy.traffic import Routes, find_production_group, list_used_groups
from awsstage.core.world import World


class TaskSets:
    """Finds the blue task set, creates the green one, and removes either."""

    def __init__(self, world: World, deployment: Deployment) -> None:
        self._world = world
        self._deployment = deployment
        cluster, service = deployment.service
        self._service_args = {"cluster": cluster, "service": service}

    @property
    def _ecs(self) -> Any:
        return self._world.client("ecs")

    def service(self) -> dict[str, Any]:
        """Fetch the ECS service. Raises :class:`EventFailed` if it's missing or not active."""
        try:
            services = self._ecs.describe_services(
                cluster=self._service_args["cluster"], services=[self._service_args["service"]]
            )["services"]
        except botocore.exceptions.ClientError as error:
            raise EventFailed("INVALID_ECS_SERVICE", f"The service: {error}") from error
        if not services or services[0]["status"] != "ACTIVE":
            raise EventFailed("INVALID_ECS_SERVICE", f"There is no service {self._service_args}.")
        return dict(services[0])

    def find_blue(self, routes: Routes) -> DeploymentTaskSet:
        """Return the primary task set, which must be behind both listeners (CodeDeploy User Guide,
        "Troubleshoot Amazon ECS deployment issues")."""
        primary = next(
            (
                task_set
                for task_set in self.service()["taskSets"]
                if task_set["status"] == "PRIMARY"
            ),
            None,
        )
        if primary is None:
            raise EventFailed("INVALID_ECS_SERVICE", "The service has no primary task set.")
        group = find_production_group(self._world, routes)
        primary_groups = {balancer["targetGroupArn"] for balancer in primary["loadBalancers"]}
        for listener in filter(None, (routes.production, routes.test)):
            if set(list_used_groups(self._world, listener, routes)) != primary_groups:
                raise EventFailed(
                    "INVALID_ECS_SERVICE",
                    f"Primary taskset target group must be behind listener {listener}",
                )
        return DeploymentTaskSet(primary["id"], group, routes.name(group), primary)

    def make_green(self, routes: Routes, blue: DeploymentTaskSet) -> DeploymentTaskSet:
        """Delete leftover task sets, and create green in the target group that blue isn't using."""
        spec = self._deployment.appspec
        service = self.service()
        group = next(arn for arn in routes.groups.values() if arn != blue.target_group)
        for leftover in service["taskSets"]:
            if leftover["id"] != blue.task_set and leftover["status"] == "ACTIVE":
                self.remove(leftover["id"])  # left by a deployment that wasn't rolled back
        launch: dict[str, Any] = (
            {"capacityProviderStrategy": spec.strategy}  # never inherited from the service
            if spec.strategy
            else {"launchType": "FARGATE"}
        )
        try:
            task_set = self._ecs.create_task_set(
                **self._service_args,
                externalId=self._deployment.id,
                taskDefinition=spec.task_definition,
                networkConfiguration=spec.network or service["networkConfiguration"],
                loadBalancers=[
                    {
                        "targetGroupArn": group,
                        "containerName": spec.container,
                        "containerPort": spec.port,
                    }
                ],
                platformVersion=spec.platform or "LATEST",
                scale={"value": 100, "unit": "PERCENT"},
                **launch,
            )["taskSet"]
        except botocore.exceptions.ClientError as error:
            raise EventFailed("ECS_UPDATE_ERROR", f"The task set was refused: {error}") from error
        return DeploymentTaskSet(task_set["id"], group, routes.name(group), task_set)

    def refresh(self, colour: DeploymentTaskSet) -> bool:
        """Update ``colour.described`` from ECS, and return whether the task set still exists.

        A deleted task set is described as draining, with no tasks.
        """
        task_sets = self._ecs.describe_task_sets(**self._service_args, taskSets=[colour.task_set])[
            "taskSets"
        ]
        if task_sets:
            colour.described = task_sets[0]
        else:
            colour.described = {
                **colour.described,
                "status": "DRAINING",
                "computedDesiredCount": 0,
                "runningCount": 0,
                "pendingCount": 0,
            }
        return bool(task_sets)

    def is_steady(self, colour: DeploymentTaskSet) -> bool:
        """Refresh the task set, and return whether all its tasks are running and healthy."""
        return self.refresh(colour) and colour.described["stabilityStatus"] == "STEADY_STATE"

    def make_primary(self, colour: DeploymentTaskSet) -> None:
        """Make this the service's primary task set."""
        self._ecs.update_service_primary_task_set(
            **self._service_args, primaryTaskSet=colour.task_set
        )

    def remove(self, task_set: str) -> None:
        """Start deleting a task set, if it exists. It disappears once its last task has stopped."""
        try:
            self._ecs.delete_task_set(**self._service_args, taskSet=task_set, force=True)
        except botocore.exceptions.ClientError as error:
            if error.response["Error"]["Code"] != "TaskSetNotFoundException":
                raise
