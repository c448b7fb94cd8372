"""The sandbox's service with rolling deployments."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from types import MappingProxyType
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, chunks, paginate
from quorumshift.domain.errors import InvalidRequest
from quorumshift.probe.questions import Seen
from quorumshift.probe.sandbox.service import PROTECTED_MINUTES, EcsSandbox

TASKS = 2
"""ECS protects no more tasks than the service wants, and two deployments must each keep one."""
BLOCKED = "DEPLOYMENT_BLOCKED"


class RollingSandbox(EcsSandbox):
    """A service of two tasks. Its load balancer only keeps a stopping task alive for a while."""

    _hooked: Sequence[str] = ()
    _instance = ""
    """ARN of the container instance that it runs on; empty: Fargate."""
    _launch: Mapping[str, Any] = MappingProxyType({})

    def run_on(self, instance: str) -> None:
        """Run on this EC2 instance (its id). Raises ``InvalidRequest`` unless it is an active and
        empty one of the cluster: it will be drained."""
        cluster: dict[str, Any] = {"cluster": self._which["cluster"]}
        arns = paginate(self._ecs.list_container_instances, "containerInstanceArns", **cluster)
        for some in chunks(list(arns), 100):
            found = self._ecs.describe_container_instances(containerInstances=some, **cluster)
            for one in found["containerInstances"]:
                busy = one.get("runningTasksCount") or one.get("pendingTasksCount")
                if one["ec2InstanceId"] == instance and one["status"] == "ACTIVE" and not busy:
                    self._instance = one["containerInstanceArn"]
        if not self._instance:
            raise InvalidRequest(
                f"--instance must be an active container instance in {cluster['cluster']} with no "
                "running tasks, because the probe drains it"
            )
        only = {"type": "memberOf", "expression": f"ec2InstanceId == {instance}"}
        self._launch = {"launchType": "EC2", "placementConstraints": [only]}

    def drain_instance(self) -> str:
        """Drain it until the sandbox is removed. Returns the ARN of the service's deployment."""
        which = {"cluster": self._which["cluster"], "containerInstances": [self._instance]}
        change = functools.partial(self._ecs.update_container_instances_state, **which)
        command = (
            f"aws ecs update-container-instances-state --cluster {which['cluster']} "
            f"--container-instances {self._instance} --status ACTIVE"
        )
        self._removals.made(
            "the instance's DRAINING status",
            command,
            lambda: change(status="ACTIVE"),
            lambda: change(status="DRAINING"),
        )
        return self._deployment

    def build(self, subnets: Sequence[str]) -> None:
        """Create everything, and wait until the service is steady. Raises ``ObservationFailed``."""
        builder = self._builder()
        self._around = builder.build(subnets)
        configuration = self._configuration(0, alarmed=False)
        if self._instance:  # ECS drains within the percentages, and EC2 gives no public address
            configuration |= {"minimumHealthyPercent": 0, "maximumPercent": 100}
            self._around.network.pop("assignPublicIp")
        self._create(
            builder, {}, desiredCount=TASKS, deploymentConfiguration=configuration, **self._launch
        )
        self._await_start(self._newest_but(""))

    def deploy_with_hook(self, stages: Sequence[str]) -> str:
        """Start a deployment with the hook at these stages. Returns its ARN; empty: ECS refuses
        the hook."""
        self._hooked = stages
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
            self._hooked = ()

    def look(self, deployment: str) -> Seen:
        """See ``ports.Sandbox``. No traffic is shifted."""
        return replace(super().look(deployment), share=None)

    def having(self, status: str, tasks: Set[str]) -> list[str]:
        """Return those of the tasks that have this ``lastStatus``."""
        if not tasks:
            return []
        found = self._ecs.describe_tasks(cluster=self._which["cluster"], tasks=sorted(tasks))
        return sorted(one["taskArn"] for one in found["tasks"] if one["lastStatus"] == status)

    def set_protection(self, task: str, *, on: bool) -> str:
        """Protect one task, or no longer. Returns why ECS refuses; empty: it does not."""
        minutes = {"expiresInMinutes": PROTECTED_MINUTES} if on else {}
        answer = self._ecs.update_task_protection(
            cluster=self._which["cluster"], tasks=[task], protectionEnabled=on, **minutes
        )
        return next((str(one["reason"]) for one in answer.get("failures") or ()), "")

    def drain_for(self, seconds: int) -> None:
        """Set how long a stopping task waits for the load balancer."""
        self._ask("elbv2").modify_target_group_attributes(
            TargetGroupArn=self._around.groups[0],
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": str(seconds)}],
        )

    def stop_task(self, task: str) -> None:
        """Stop one task, whatever its protection."""
        self._ecs.stop_task(cluster=self._which["cluster"], task=task)

    def _configuration(self, bake_minutes: int, *, alarmed: bool) -> dict[str, Any]:
        (hook,) = super()._configuration(bake_minutes, alarmed=alarmed)["lifecycleHooks"]
        return {
            "strategy": "ROLLING",
            "minimumHealthyPercent": 100,
            "maximumPercent": 300,  # room for the tasks of three deployments
            "lifecycleHooks": [hook | {"lifecycleStages": [*self._hooked]}] if self._hooked else [],
        }
