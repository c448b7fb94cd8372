"""The variant of the probes' throwaway ECS service (the *sandbox*) that uses rolling
deployments."""

import functools
from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from types import MappingProxyType
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, chunks, paginate
from quorumshift.domain.errors import InvalidRequest
from quorumshift.probe.questions import SandboxState
from quorumshift.probe.sandbox.service import PROTECTED_MINUTES, EcsSandbox

TASK_COUNT = 2
"""ECS protects at most ``desiredCount`` tasks, and a probe needs one from each of two
deployments."""
BLOCKED = "DEPLOYMENT_BLOCKED"
"""The reason that ECS returns when a service already has as many protected tasks as it may."""


class RollingSandbox(EcsSandbox):
    """A service with two tasks. Its load balancer serves only to delay a task's shutdown.

    From ``EcsSandbox``, ``_ask`` returns the client for an AWS service, ``_which`` holds the names
    of the ECS cluster and service, and ``_around`` holds the service's supporting resources.
    """

    _hook_stages: Sequence[str] = ()
    _instance_arn = ""
    """The container instance that the tasks run on, or empty for Fargate."""
    _launch_options: Mapping[str, Any] = MappingProxyType({})

    def use_instance(self, instance_id: str) -> None:
        """Make ``build`` place the tasks on this EC2 instance instead of Fargate.

        The probe will drain the instance, so this raises ``InvalidRequest`` unless it's an active
        instance of the ECS cluster with no tasks.
        """
        cluster: dict[str, Any] = {"cluster": self._which["cluster"]}
        arns = paginate(self._ecs.list_container_instances, "containerInstanceArns", **cluster)
        for batch in chunks(list(arns), 100):
            response = self._ecs.describe_container_instances(containerInstances=batch, **cluster)
            for candidate in response["containerInstances"]:
                has_tasks = candidate.get("runningTasksCount") or candidate.get("pendingTasksCount")
                if (
                    candidate["ec2InstanceId"] == instance_id
                    and candidate["status"] == "ACTIVE"
                    and not has_tasks
                ):
                    self._instance_arn = candidate["containerInstanceArn"]
        if not self._instance_arn:
            raise InvalidRequest(
                f"--instance must be an active container instance in {cluster['cluster']} with no "
                "running tasks, because the probe drains it"
            )
        constraint = {"type": "memberOf", "expression": f"ec2InstanceId == {instance_id}"}
        self._launch_options = {"launchType": "EC2", "placementConstraints": [constraint]}

    def drain_instance(self) -> str:
        """Set the tasks' instance to DRAINING until cleanup reactivates it. Return the ARN of the
        service's latest deployment, for the caller to poll."""
        target = {"cluster": self._which["cluster"], "containerInstances": [self._instance_arn]}
        set_state = functools.partial(self._ecs.update_container_instances_state, **target)
        command = (
            f"aws ecs update-container-instances-state --cluster {target['cluster']} "
            f"--container-instances {self._instance_arn} --status ACTIVE"
        )
        self._removals.create_and_track(
            "the instance's DRAINING status",
            command,
            lambda: set_state(status="ACTIVE"),
            lambda: set_state(status="DRAINING"),
        )
        return self._deployment

    def build(self, subnets: Sequence[str]) -> None:
        """Create everything, and wait until the service is steady. Raises ``ObservationFailed``."""
        builder = self._builder()
        self._around = builder.build(subnets)
        configuration = self._configuration(bake_minutes=0, alarmed=False)
        if self._instance_arn:
            # Draining respects the deployment percentages, so let it stop every task.
            configuration |= {"minimumHealthyPercent": 0, "maximumPercent": 100}
            self._around.network.pop("assignPublicIp")  # tasks on EC2 can't have public IPs
        self._create(
            builder,
            routes={},
            desiredCount=TASK_COUNT,
            deploymentConfiguration=configuration,
            **self._launch_options,
        )
        self._await_start(self._newest_but(""))  # the service's first deployment

    def deploy_with_hook(self, stages: Sequence[str]) -> str:
        """Start a deployment with the lifecycle hook at these stages. Return its ARN, or an empty
        string if ECS rejects the hook."""
        self._hook_stages = stages
        try:
            return self.deploy()
        except ClientError as error:
            if (
                aws_error_code(error) == "InvalidParameterException"
                and "hook" in aws_error_message(error).lower()
            ):
                return ""
            raise
        finally:
            self._hook_stages = ()

    def observe(self, deployment: str) -> SandboxState:
        """Fetch the deployment's state, without a traffic share: rolling deployments shift none."""
        return replace(super().observe(deployment), new_traffic_percent=None)

    def filter_by_status(self, status: str, tasks: Set[str]) -> list[str]:
        """Return the ARNs in ``tasks`` whose ``lastStatus`` is ``status``."""
        if not tasks:
            return []
        response = self._ecs.describe_tasks(cluster=self._which["cluster"], tasks=sorted(tasks))
        return sorted(task["taskArn"] for task in response["tasks"] if task["lastStatus"] == status)

    def set_protection(self, task: str, *, on: bool) -> str:
        """Turn a task's protection on or off. Return why ECS refused, or an empty string on
        success."""
        expiry = {"expiresInMinutes": PROTECTED_MINUTES} if on else {}
        response = self._ecs.update_task_protection(
            cluster=self._which["cluster"], tasks=[task], protectionEnabled=on, **expiry
        )
        return next((str(failure["reason"]) for failure in response.get("failures") or ()), "")

    def set_drain_seconds(self, seconds: int) -> None:
        """Set how long a stopping task waits for the load balancer."""
        self._ask("elbv2").modify_target_group_attributes(
            TargetGroupArn=self._around.groups[0],
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": str(seconds)}],
        )

    def stop_task(self, task: str) -> None:
        """Stop one task, whatever its protection."""
        self._ecs.stop_task(cluster=self._which["cluster"], task=task)

    def _configuration(self, bake_minutes: int, *, alarmed: bool) -> dict[str, Any]:
        """Build the service's ``deploymentConfiguration``. It reuses only the hook from the
        blue/green configuration, and only during ``deploy_with_hook``."""
        (hook,) = super()._configuration(bake_minutes, alarmed=alarmed)["lifecycleHooks"]
        return {
            "strategy": "ROLLING",
            "minimumHealthyPercent": 100,
            "maximumPercent": 300,  # room for the tasks of three deployments
            "lifecycleHooks": [hook | {"lifecycleStages": [*self._hook_stages]}]
            if self._hook_stages
            else [],
        }
