"""Inspects and stops blue/green deployments through the CodeDeploy or ECS API."""

from typing import Any, Protocol

from awsstage.codedeploy.models import ACTIVE_STATUSES as RUNS_IN_CODEDEPLOY
from awsstage.core.world import World
from awsstage.ecs.deployments.models import ENDED, IN_PROGRESS, PENDING
from quorumshift.adapters.aws.load_balancer import group_name
from quorumshift.config import Configuration
from quorumshift.names import Names
from quorumshift_rehearsal import ECS


class Engine(Protocol):
    """The deployments of one service."""

    def newest(self) -> str:
        """Return the ID of the latest deployment that isn't a rollback."""

    def list_deployments(self) -> list[str]:
        """Return the IDs of all deployments, including rollbacks, newest first."""

    def is_running(self, deployment: str) -> bool:
        """Return whether the deployment has yet to reach a final status."""

    def is_stopped(self, deployment: str) -> bool:
        """Return whether the deployment has ended or is being rolled back."""

    def stop(self, deployment: str) -> None:
        """Stop the deployment and roll it back."""

    def list_alarms(self) -> tuple[str, ...]:
        """Return the names of the alarms that are configured to stop deployments."""

    def find_new_target_group(self, deployment: str) -> str:
        """Return the name of the target group in which the deployment runs the new version."""

    def find_rolled_back_task_set(self, deployment: str) -> str | None:
        """Return the ID of the green task set that this stopped deployment's rollback is removing,
        or ``None`` if no rollback is running."""


class CodeDeployEngine:
    """Implements ``Engine`` for CodeDeploy, where a rollback is a separate deployment."""

    def __init__(self, world: World, names: Names) -> None:
        self._client: Any = world.client("codedeploy")
        self._target = f"{names.cluster}:{names.service}"
        self._target_groups = (names.blue, names.green)
        self._group = {
            "applicationName": names.application,
            "deploymentGroupName": names.deployment_group,
        }

    def newest(self) -> str:
        return next(
            deployment
            for deployment in self.list_deployments()
            if self._fetch_deployment(deployment)["creator"] != "codeDeployRollback"
        )

    def list_deployments(self) -> list[str]:
        return list(self._client.list_deployments(**self._group)["deployments"])

    def is_running(self, deployment: str) -> bool:
        return self._fetch_deployment(deployment)["status"] in RUNS_IN_CODEDEPLOY

    def is_stopped(self, deployment: str) -> bool:
        return not self.is_running(deployment)

    def stop(self, deployment: str) -> None:
        self._client.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)

    def list_alarms(self) -> tuple[str, ...]:
        group = self._client.get_deployment_group(**self._group)["deploymentGroupInfo"]
        return tuple(alarm["name"] for alarm in group["alarmConfiguration"]["alarms"])

    def find_new_target_group(self, deployment: str) -> str:
        """Choose the group that blue isn't in, because the green task set may not exist yet."""
        old = self._fetch_task_set(deployment, "Blue")["targetGroup"]["name"]
        return next(group for group in self._target_groups if group != old)

    def find_rolled_back_task_set(self, deployment: str) -> str | None:
        rollback = (
            self._fetch_deployment(deployment).get("rollbackInfo", {}).get("rollbackDeploymentId")
        )
        if rollback is None or not self.is_running(rollback):
            return None
        return str(self._fetch_task_set(rollback, "Green")["identifer"])

    def _fetch_task_set(self, deployment: str, label: str) -> dict[str, Any]:
        target = self._client.get_deployment_target(deploymentId=deployment, targetId=self._target)
        task_sets: list[dict[str, Any]] = target["deploymentTarget"]["ecsTarget"]["taskSetsInfo"]
        return next(task_set for task_set in task_sets if task_set["taskSetLabel"] == label)

    def _fetch_deployment(self, deployment: str) -> dict[str, Any]:
        return dict(self._client.get_deployment(deploymentId=deployment)["deploymentInfo"])


class EcsEngine:
    """Implements ``Engine`` for ECS, where IDs are ARNs and a rollback is part of its
    deployment."""

    def __init__(self, world: World, names: Names) -> None:
        self._client: Any = world.client("ecs")
        self._service_arguments = {"cluster": names.cluster, "service": names.service}

    def newest(self) -> str:
        return self.list_deployments()[0]

    def list_deployments(self) -> list[str]:
        deployments = self._client.list_service_deployments(**self._service_arguments)[
            "serviceDeployments"
        ]
        return [str(deployment["serviceDeploymentArn"]) for deployment in deployments]

    def is_running(self, deployment: str) -> bool:
        return self._fetch_deployment(deployment)["status"] not in ENDED

    def is_stopped(self, deployment: str) -> bool:
        return self._fetch_deployment(deployment)["status"] not in (PENDING, IN_PROGRESS)

    def stop(self, deployment: str) -> None:
        self._client.stop_service_deployment(serviceDeploymentArn=deployment, stopType="ROLLBACK")

    def list_alarms(self) -> tuple[str, ...]:
        cluster, name = self._service_arguments.values()
        service = self._client.describe_services(cluster=cluster, services=[name])["services"][0]
        return tuple(service["deploymentConfiguration"]["alarms"]["alarmNames"])

    def find_new_target_group(self, deployment: str) -> str:
        arn = self._fetch_deployment(deployment)["targetServiceRevision"]["arn"]
        response = self._client.describe_service_revisions(serviceRevisionArns=[arn])
        (balancer,) = response["serviceRevisions"][0]["resolvedConfiguration"]["loadBalancers"]
        return group_name(balancer["targetGroupArn"])

    def find_rolled_back_task_set(self, deployment: str) -> str | None:
        """Derive the green task set's ID from the ARN of the target service revision."""
        details = self._fetch_deployment(deployment)
        if details["status"] in ENDED:
            return None
        return "ecs-svc/" + str(details["targetServiceRevision"]["arn"]).rpartition("/")[2]

    def _fetch_deployment(self, deployment: str) -> dict[str, Any]:
        response = self._client.describe_service_deployments(serviceDeploymentArns=[deployment])
        return dict(response["serviceDeployments"][0])


def preempt(world: World, names: Names) -> None:
    """Supersede the running deployment by forcing a new one, as the ECS console does."""
    world.events.say("fault", "another tool deploys the service")
    world.client("ecs").update_service(
        cluster=names.cluster, service=names.service, forceNewDeployment=True
    )


def create_engine(world: World, configuration: Configuration) -> Engine:
    engine_class = EcsEngine if configuration.deployment.engine == ECS else CodeDeployEngine
    return engine_class(world, configuration.names)
