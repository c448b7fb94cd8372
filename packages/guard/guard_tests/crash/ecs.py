"""Implements the ECS API on top of the simulated rolling scheduler."""

import functools
from typing import Any

from botocore.exceptions import ClientError

from guard_tests.crash.scheduler import BY_USER, CANNOT_PULL, CRASHED, DRAINED, SCALED, Scheduler
from tests.crash.aws import Aws, Operation, when
from tests.crash.service import Task, TaskSet
from tests.sample import ACCOUNT, SETTINGS

WHY = "it was given up."
SERVICES = f"arn:aws:ecs:us-east-1:{ACCOUNT}:service/{SETTINGS.cluster}"


class RollingAws(Aws):
    """The simulated AWS APIs for services that use the ``ROLLING`` strategy."""

    _service: Scheduler

    def _ecs(self) -> dict[str, Operation]:
        return super()._ecs() | {
            "describe_services": lambda services, **_: {
                "services": [self._described(name) for name in services]
            },
            "list_tasks": self._list_tasks,
            "tag_resource": self._tag_service,
            "untag_resource": self._untag_service,
            "describe_container_instances": self._instances,
            "update_service": self._update,
            "stop_task": lambda task, **_: self._service.stop(task) or {},
            "describe_task_definition": self._definition,
            "list_service_deployments": self._running,
            "stop_service_deployment": lambda serviceDeploymentArn, **_: (
                self._service.roll_back(serviceDeploymentArn) or {}
            ),
        }

    @functools.cached_property
    def service_tags(self) -> dict[str, dict[str, str]]:
        return {name: {} for name in self._service.counts}

    def _tag_service(self, resourceArn: str, tags: list[dict[str, str]]) -> dict[str, Any]:
        if not resourceArn.startswith(SERVICES):
            return self._tag_task(resourceArn, tags)
        self.service_tags[resourceArn.rpartition("/")[2]] |= {t["key"]: t["value"] for t in tags}
        return {}

    def _untag_service(self, resourceArn: str, tagKeys: list[str]) -> dict[str, Any]:
        if not resourceArn.startswith(SERVICES):
            return super()._ecs()["untag_resource"](resourceArn=resourceArn, tagKeys=tagKeys)
        for key in tagKeys:
            self.service_tags[resourceArn.rpartition("/")[2]].pop(key, None)
        return {}

    def _instances(self, containerInstances: list[str], **_: Any) -> dict[str, Any]:
        evicted = self._service.evicted
        drained = {_get_instance_arn(task) for task in evicted if evicted[task] == DRAINED}
        return {
            "containerInstances": [
                {"containerInstanceArn": arn, "status": "DRAINING" if arn in drained else "ACTIVE"}
                for arn in containerInstances
            ]
        }

    def _running(self, service: str, **_: Any) -> dict[str, Any]:
        """List a service's active deployment, using the service's name as the deployment's ARN."""
        scheduler, primary = self._service, self._service.primaries[service]
        is_in_progress = (
            primary is not scheduler.completed[service] and primary not in scheduler.by_ecs
        )
        return {"serviceDeployments": [{"serviceDeploymentArn": service}] * is_in_progress}

    def _definition(self, **request: Any) -> dict[str, Any]:
        """Describe a task definition. With static membership, it has an EFS data volume."""
        response = self.source.ecs["describe_task_definition"](**request)
        if self._service.shape.static:
            definition = response["taskDefinition"]
            definition["volumes"] = [{"name": "data", "efsVolumeConfiguration": {}}]
            definition["containerDefinitions"][0]["mountPoints"] = [
                {"sourceVolume": "data", "containerPath": "/data"}
            ]
        return response

    def _update(self, service: str, taskDefinition: str = "", **request: Any) -> dict[str, Any]:
        if not taskDefinition:
            self._service.scale(request["desiredCount"])
            return {"service": self._described(service)}
        network = request.get("networkConfiguration", {}).get("awsvpcConfiguration", {})
        groups = network.get("securityGroups", ())
        primary = self._service.primaries[service]
        # "By default, deployments aren't forced" (ECS API Reference, UpdateService).
        starts_deployment = (
            request.get("forceNewDeployment")
            or taskDefinition != primary.revision
            or any(group != self._service.security_groups[primary] for group in groups)
        )
        if starts_deployment and self._service.is_full(service):
            message = "5 active deployments exist, unable to create new deployment."
            raise ClientError(
                {"Error": {"Code": "InvalidParameterException", "Message": message}}, ""
            )
        if limits := request.get("deploymentConfiguration"):
            self._service.percent[service] = (
                limits["minimumHealthyPercent"],
                limits["maximumPercent"],
            )
        if starts_deployment:
            self._service.update(service, taskDefinition, *groups)
        return {"service": self._described(service)}

    def _described(self, name: str) -> dict[str, Any]:
        scheduler = self._service
        primary = scheduler.primaries[name]
        older = [
            deployment
            for deployment in scheduler.sets
            if deployment.group == name and deployment is not primary
        ]
        breaker = dict.fromkeys(("enable", "rollback"), scheduler.breaker)
        return {
            "serviceArn": f"{SERVICES}/{name}",
            "serviceName": name,
            "status": "ACTIVE",
            "tags": [{"key": k, "value": v} for k, v in self.service_tags[name].items()],
            "desiredCount": scheduler.counts[name],
            "taskDefinition": primary.revision,
            "deploymentController": {"type": "ECS"},
            "deploymentConfiguration": {
                "strategy": "ROLLING",
                "minimumHealthyPercent": scheduler.percent[name][0],
                "maximumPercent": scheduler.percent[name][1],
                "deploymentCircuitBreaker": breaker,
            },
            "events": [
                {
                    "message": f"(service {name}) (deployment {failed.id}) "
                    f"deployment failed: {WHY}",
                    "createdAt": when(scheduler.broken[failed]),
                }
                for failed in scheduler.made
                if failed in scheduler.broken and failed.group == name
            ],
            "deployments": [
                self._deployment(deployment) for deployment in (primary, *reversed(older))
            ],
        }

    def _deployment(self, deployment: TaskSet) -> dict[str, Any]:
        scheduler = self._service
        primary = deployment is scheduler.primaries[deployment.group]
        alone = sum(other.group == deployment.group for other in scheduler.sets) == 1
        done = deployment is scheduler.completed[deployment.group] and (alone or not primary)
        failed = deployment in scheduler.broken or (
            primary and not done and scheduler.has_tripped(deployment)
        )
        state = "FAILED" if failed else "COMPLETED" if done else "IN_PROGRESS"
        return {
            "id": deployment.id,
            "status": "PRIMARY" if primary else "ACTIVE",
            "taskDefinition": deployment.revision,
            "desiredCount": scheduler.counts[deployment.group]
            if primary
            else len(deployment.tasks),
            "runningCount": sum(task.running for task in deployment.tasks),
            "pendingCount": sum(not task.running for task in deployment.tasks),
            "networkConfiguration": {
                "awsvpcConfiguration": {
                    "subnets": ["subnet-0a"],
                    "securityGroups": [scheduler.security_groups[deployment]],
                }
            },
            "failedTasks": scheduler.failed[deployment],
            "createdAt": when(deployment.made),
            "rolloutState": state,
            "rolloutStateReason": f"ECS deployment {deployment.id} is {state}.",
        }

    def _list_tasks(self, serviceName: str, desiredStatus: str, **_: Any) -> dict[str, Any]:
        tasks = self._service.staying
        if desiredStatus != "RUNNING":
            tasks = [*self._service.stopping, *(task for _, task, _ in self._stopped())]
        return {"taskArns": [task.arn for task in tasks if task.set.group == serviceName]}

    def _task(self, task: Task) -> dict[str, Any]:
        description = {**super()._task(task), "group": f"service:{task.set.group}"}
        has_pulled = (
            task in self._service.flaws or task.running or not task.arn.startswith("arn:10.1.")
        )
        image = self._service.digest(task.set).partition("+")[0]
        digest = {"imageDigest": image} if has_pulled else {}
        description["containers"] = [
            {"name": "app", "image": self.source.revisions[task.set.revision], **digest}
        ]
        description["createdAt"] = when(self._service.created[task])
        description |= (
            {"containerInstanceArn": _get_instance_arn(task)} if self._service.on_ec2 else {}
        )
        if (since := self._service.stopping.get(task)) is None:
            return {**description, "desiredStatus": "RUNNING"}
        last_status = "STOPPING" if task.running else "PENDING"
        reason = self._service.evicted.get(task, SCALED)
        return {**description, **self._ending(since, reason), "lastStatus": last_status}

    def _ending(self, at: float, reason: str) -> dict[str, Any]:
        codes = {CRASHED: "EssentialContainerExited", CANNOT_PULL: "TaskFailedToStart"}
        codes[BY_USER] = "UserInitiated"
        return super()._ending(at, reason) | (
            {"stopCode": codes[reason]} if reason in codes else {}
        )


def _get_instance_arn(task: Task) -> str:
    return f"instance/{task.arn}"
