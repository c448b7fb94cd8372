"""The sandbox's service with rolling deployments."""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code, message
from quorumshift.probe.questions import Seen
from quorumshift.probe.sandbox.service import PROTECTED_MINUTES, EcsSandbox
from quorumshift.probe.sandbox.surroundings import Builder

TASKS = 2
"""ECS protects no more tasks than the service wants, and two deployments must each keep one."""
BLOCKED = "DEPLOYMENT_BLOCKED"


class RollingSandbox(EcsSandbox):
    """A service of two tasks. Its load balancer only keeps a stopping task alive for a while."""

    _hooked: Sequence[str] = ()

    def build(self, subnets: Sequence[str]) -> None:
        """Create everything, and wait until the service is steady. Raises ``ObservationFailed``."""
        builder = Builder(self._ask, self._name, self._removals, self._clock, self._port)
        self._around = builder.build(subnets)
        configuration = self._configuration(0, alarmed=False)
        self._create(builder, {}, desiredCount=TASKS, deploymentConfiguration=configuration)
        self._await_start(self._newest_but(""))

    def deploy_with_hook(self, stages: Sequence[str]) -> str:
        """Start a deployment with the hook at these stages. Returns its ARN; empty: ECS refuses
        the hook."""
        self._hooked = stages
        try:
            return self.deploy()
        except ClientError as error:
            if code(error) == "InvalidParameterException" and "hook" in message(error).lower():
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
