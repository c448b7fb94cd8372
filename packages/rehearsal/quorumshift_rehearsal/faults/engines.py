"""Deployments through the APIs that operators and AWS use, whichever engine makes them."""

from __future__ import annotations

from typing import Any, Protocol

from awsstage.codedeploy.models import ACTIVE_STATUSES as RUNS_IN_CODEDEPLOY
from awsstage.core.world import World
from awsstage.ecs.deployments.models import ENDED, IN_PROGRESS, PENDING
from quorumshift.config import Configuration
from quorumshift.names import Names
from quorumshift_rehearsal import ECS


class Engine(Protocol):
    """The deployments of one service."""

    def newest(self) -> str:
        """The id of the deployment that an operator started last."""

    def known(self) -> list[str]:
        """The ids of all, rollbacks included."""

    def runs(self, deployment: str) -> bool:
        """Whether it has not ended."""

    def is_stopped(self, deployment: str) -> bool:
        """Whether it does not go on: it has ended, or is being rolled back."""

    def stop(self, deployment: str) -> None:
        """Press "stop and roll back"."""

    def alarm(self) -> str:
        """The name of an alarm that stops deployments."""

    def ending(self, deployment: str) -> str | None:
        """The id of the task set that the rollback of this deployment is ending now; ``None``: no
        rollback runs."""


class CodeDeployEngine:
    """AWS CodeDeploy."""

    def __init__(self, world: World, names: Names) -> None:
        self._client: Any = world.client("codedeploy")
        self._target = f"{names.cluster}:{names.service}"
        self._group = {
            "applicationName": names.application,
            "deploymentGroupName": names.deployment_group,
        }

    def newest(self) -> str:
        """Not a rollback."""
        return next(e for e in self.known() if self._observe(e)["creator"] != "codeDeployRollback")

    def known(self) -> list[str]:
        """The newest first."""
        return list(self._client.list_deployments(**self._group)["deployments"])

    def runs(self, deployment: str) -> bool:
        """As GetDeployment returns it."""
        return self._observe(deployment)["status"] in RUNS_IN_CODEDEPLOY

    def is_stopped(self, deployment: str) -> bool:
        """Its rollback is another deployment."""
        return not self.runs(deployment)

    def stop(self, deployment: str) -> None:
        """StopDeployment."""
        self._client.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)

    def alarm(self) -> str:
        """The group's first."""
        group = self._client.get_deployment_group(**self._group)["deploymentGroupInfo"]
        return str(group["alarmConfiguration"]["alarms"][0]["name"])

    def ending(self, deployment: str) -> str | None:
        """The rollback is a deployment of its own."""
        undo = self._observe(deployment).get("rollbackInfo", {}).get("rollbackDeploymentId")
        if undo is None or not self.runs(undo):
            return None
        target = self._client.get_deployment_target(deploymentId=undo, targetId=self._target)
        colours = target["deploymentTarget"]["ecsTarget"]["taskSetsInfo"]
        return next(str(each["identifer"]) for each in colours if each["taskSetLabel"] == "Green")

    def _observe(self, deployment: str) -> dict[str, Any]:
        return dict(self._client.get_deployment(deploymentId=deployment)["deploymentInfo"])


class EcsEngine:
    """Amazon ECS itself; its ids are ARNs."""

    def __init__(self, world: World, names: Names) -> None:
        self._client: Any = world.client("ecs")
        self._which = {"cluster": names.cluster, "service": names.service}

    def newest(self) -> str:
        """ECS rolls back within the same deployment."""
        return self.known()[0]

    def known(self) -> list[str]:
        """The newest first."""
        found = self._client.list_service_deployments(**self._which)["serviceDeployments"]
        return [str(each["serviceDeploymentArn"]) for each in found]

    def runs(self, deployment: str) -> bool:
        """A rollback included."""
        return self._observe(deployment)["status"] not in ENDED

    def is_stopped(self, deployment: str) -> bool:
        """Its rollback is the same deployment."""
        return self._observe(deployment)["status"] not in (PENDING, IN_PROGRESS)

    def stop(self, deployment: str) -> None:
        """StopServiceDeployment."""
        self._client.stop_service_deployment(serviceDeploymentArn=deployment, stopType="ROLLBACK")

    def alarm(self) -> str:
        """The service's first."""
        cluster, name = self._which.values()
        found = self._client.describe_services(cluster=cluster, services=[name])["services"][0]
        return str(found["deploymentConfiguration"]["alarms"]["alarmNames"][0])

    def ending(self, deployment: str) -> str | None:
        """What was deployed."""
        found = self._observe(deployment)
        if found["status"] in ENDED:
            return None
        return "ecs-svc/" + str(found["targetServiceRevision"]["arn"]).rpartition("/")[2]

    def _observe(self, deployment: str) -> dict[str, Any]:
        found = self._client.describe_service_deployments(serviceDeploymentArns=[deployment])
        return dict(found["serviceDeployments"][0])


def preempt(world: World, names: Names) -> None:
    """Deploy what the service is once more, as its console's button does."""
    world.events.say("fault", "another tool deploys the service")
    world.client("ecs").update_service(
        cluster=names.cluster, service=names.service, forceNewDeployment=True
    )


def engine_of(world: World, configuration: Configuration) -> Engine:
    """Who deploys the service."""
    kind = EcsEngine if configuration.deployment.engine == ECS else CodeDeployEngine
    return kind(world, configuration.names)
