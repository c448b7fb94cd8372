"""Says on which resources a guard's functions may act.

The engine has no resource of its own: ECS deploys, and
``packages/guard/quorumshift_guard/infra/stack.py`` is the stack.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from aws_cdk import Aws
from aws_cdk import aws_ecs as ecs

from quorumshift.config.settings import guard_table
from quorumshift.function_specs import strip_grant_suffix
from quorumshift.names import RECONCILE
from quorumshift.states import OBSERVE
from quorumshift_guard.engine import functions
from quorumshift_guard.infra.stack import GuardStack

if TYPE_CHECKING:
    from infra.deployment.engine import EngineResources
    from infra.permissions.grants import allow
else:
    from quorumshift._infra.deployment.engine import EngineResources
    from quorumshift._infra.permissions.grants import allow


class Resources(EngineResources):
    deployment_stack = GuardStack
    service_export = "RollingServiceName"
    service_options = MappingProxyType(
        {
            "deployment_strategy": ecs.DeploymentStrategy.ROLLING,
            # Without it, CloudFormation waits three hours for first tasks that cannot start.
            "circuit_breaker": ecs.DeploymentCircuitBreaker(enable=True, rollback=True),
        }
    )

    def statements(self) -> Mapping[str, dict[str, Any]]:
        arns, deploy = self.arns, self.arns.names.deploy
        deployments = (
            arns.of("ecs", "service-deployment", f"{arns.names.cluster}/{one}/*")
            for one in arns.service_names
        )
        table = arns.of("dynamodb", "table", guard_table(arns.names.store))
        resources = {
            functions.START_DEPLOY: [arns.state_machine(deploy)],
            functions.READ_STACK: [Aws.STACK_ID],
            "ec2:DescribeInstances": ["*"],  # it takes no resource
            functions.ASK_OBSERVE: [arns.function(OBSERVE)],
            functions.ASK_RECONCILE: [arns.function(RECONCILE)],
            functions.READ_STATE: [table],
            functions.WRITE_STATE: [table],
            functions.FIND_IMAGES: [arns.of("ecr", "repository", "*")],
            "ecs:ListServiceDeployments": arns.services(),
            "ecs:StopServiceDeployment": arns.services(),
            functions.STOP_A_DEPLOYMENT: list(deployments),
        }
        return {action: allow(strip_grant_suffix(action), *on) for action, on in resources.items()}

    def extra_actions(self) -> Mapping[str, tuple[str, ...]]:
        return functions.list_extra_actions(self.configuration)
