"""The ECS service itself, if ECS also deploys it.

Its lifecycle hooks belong to the service and not to one deployment. So they also guard what
somebody else starts: the console, Terraform, or an update of this stack. ECS asks them when it
creates the service, too. That is why the service stands in this stack, after the functions.

The template names the task definition by its family, and nothing here depends on which revision or
which target group serves. So an update that changes nothing of the service starts no deployment.
"""

from __future__ import annotations

from aws_cdk import ArnFormat, Stack
from aws_cdk import aws_applicationautoscaling as appscaling
from aws_cdk import aws_ecs as ecs
from aws_cdk import aws_iam as iam
from constructs import Construct

from infra.permissions.grants import Arns, allow
from infra.permissions.roles import exact_role
from infra.resources import NetworkResources, TargetGroupNames, TrafficResources
from infra.service.ecs_service import rebalancing, track
from quorumshift.config import Configuration
from quorumshift.config.adopt import Adopt
from quorumshift.domain.deployment.strategy import BLUE_GREEN, stages_of_hooks
from quorumshift.names import HOOKS

_SERVICE_ROLE = (
    "aws-service-role/ecs.application-autoscaling.amazonaws.com/"
    "AWSServiceRoleForApplicationAutoScaling_ECSService"
)
_MOVES_TRAFFIC = (
    "DescribeListeners",
    "DescribeRules",
    "DescribeTargetGroups",
    "DescribeTargetHealth",
)


class EcsRoles(Construct):
    """The roles that ECS assumes for a deployment. ``arns``: of both.

    AWS documents their trust without conditions (ECS Developer Guide, "Permissions required for
    Lambda functions in Amazon ECS blue/green deployments"). If ECS did not say for which account it
    acts, a condition would end every deployment.
    """

    def __init__(
        self, scope: Construct, arns: Arns, traffic: TrafficResources, adopt: Adopt
    ) -> None:
        super().__init__(scope, "EcsRoles")
        groups = [target_group(self, each) for each in (traffic.blue, traffic.green)]
        rules = [one for one in (traffic.production_rule, traffic.test_rule) if one]
        self.infrastructure = exact_role(
            self,
            "Infrastructure",
            service="ecs",
            says_for_whom=False,
            description="ECS: moves the traffic of one service",
            # As in AmazonECSInfrastructureRolePolicyForLoadBalancers, but only on what is ours.
            statements=[
                *(allow(f"elasticloadbalancing:{verb}", "*") for verb in _MOVES_TRAFFIC),
                allow("elasticloadbalancing:RegisterTargets", *groups),
                allow("elasticloadbalancing:DeregisterTargets", *groups),
                # The ARN of a rule that no stack creates is not known here.
                allow("elasticloadbalancing:ModifyRule", *(rules or arns.listener_rules(adopt))),
                allow(
                    "elasticloadbalancing:ModifyListener",
                    traffic.production_listener,
                    traffic.test_listener,
                ),
            ],
        )
        self.hooks = exact_role(
            self,
            "Hooks",
            service="ecs",
            says_for_whom=False,
            description="ECS: asks the hooks of one service",
            statements=[allow("lambda:InvokeFunction", *(arns.function(hook) for hook in HOOKS))],
        )
        self.arns = (self.infrastructure.role_arn, self.hooks.role_arn)


class EcsController(Construct):
    """The service, with how it is deployed. ``registry``: its ARN in Cloud Map, or empty."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        arns: Arns,
        network: NetworkResources,
        traffic: TrafficResources,
        roles: EcsRoles,
        alarms: list[str],
        registry: str,
    ) -> None:
        super().__init__(scope, "Service")
        names, service = configuration.names, configuration.service
        kind = ecs.CfnService
        made = kind(
            self,
            "Service",
            service_name=names.service,
            cluster=names.cluster,
            task_definition=names.family,
            desired_count=service.desired_count,
            deployment_controller=kind.DeploymentControllerProperty(type="ECS"),
            deployment_configuration=_deployments(
                _hooks(arns, roles, configuration.deployment.hook_minutes), alarms
            ),
            load_balancers=[
                kind.LoadBalancerProperty(
                    container_name=service.container,
                    container_port=service.port,
                    target_group_arn=target_group(self, traffic.blue),
                    advanced_configuration=kind.AdvancedConfigurationProperty(
                        alternate_target_group_arn=target_group(self, traffic.green),
                        production_listener_rule=traffic.production_rule,
                        test_listener_rule=traffic.test_rule,
                        role_arn=roles.infrastructure.role_arn,
                    ),
                )
            ],
            service_registries=[kind.ServiceRegistryProperty(registry_arn=registry)]
            if registry
            else None,
            capacity_provider_strategy=[
                kind.CapacityProviderStrategyItemProperty(
                    capacity_provider=one.provider, weight=one.weight, base=one.base or None
                )
                for one in service.capacity
            ],
            availability_zone_rebalancing=rebalancing(configuration).value,
            health_check_grace_period_seconds=service.health_grace_seconds,
            network_configuration=kind.NetworkConfigurationProperty(
                awsvpc_configuration=kind.AwsVpcConfigurationProperty(
                    subnets=list(network.private_subnets),
                    security_groups=[network.tasks],
                    assign_public_ip="DISABLED",
                )
            ),
        )
        if configuration.scaling.enabled:
            self._scale(configuration, made)

    def _scale(self, configuration: Configuration, service: ecs.CfnService) -> None:
        names, settings = configuration.names, configuration.scaling
        role = Stack.of(self).format_arn(
            service="iam", region="", resource="role", resource_name=_SERVICE_ROLE
        )
        count = ecs.ScalableTaskCount(
            self,
            "TaskCount",
            dimension="ecs:service:DesiredCount",
            resource_id=f"service/{names.cluster}/{names.service}",
            service_namespace=appscaling.ServiceNamespace.ECS,
            role=iam.Role.from_role_arn(self, "ScalingRole", role),
            min_capacity=settings.minimum,
            max_capacity=settings.maximum,
        )
        count.node.add_dependency(service)
        track(count, configuration)


def target_group(scope: Construct, names: TargetGroupNames) -> str:
    """The ARN of a target group."""
    return Stack.of(scope).format_arn(
        service="elasticloadbalancing",
        resource=names.full_name,
        arn_format=ArnFormat.NO_RESOURCE_NAME,
    )


def _deployments(
    hooks: list[ecs.CfnService.DeploymentLifecycleHookProperty], alarms: list[str]
) -> ecs.CfnService.DeploymentConfigurationProperty:
    """How traffic moves and how long blue stays is constant here, because each deployment of ours
    says it itself. A change of it would be one of the service: CloudFormation would send all its
    properties, and so deploy the newest revision."""
    kind = ecs.CfnService
    return kind.DeploymentConfigurationProperty(
        strategy=BLUE_GREEN,
        bake_time_in_minutes=0,
        minimum_healthy_percent=100,
        maximum_percent=200,
        # While the first tasks found their cluster, an alarm may ring, and there is nothing to roll
        # back to. Each deployment of ours switches the alarms on.
        alarms=kind.DeploymentAlarmsProperty(alarm_names=alarms, enable=False, rollback=True),
        deployment_circuit_breaker=kind.DeploymentCircuitBreakerProperty(
            enable=True, rollback=True
        ),
        lifecycle_hooks=hooks,
    )


def _hooks(
    arns: Arns, roles: EcsRoles, last_minutes: int
) -> list[ecs.CfnService.DeploymentLifecycleHookProperty]:
    kind = ecs.CfnService
    return [
        kind.DeploymentLifecycleHookProperty(
            hook_target_arn=arns.function(each.hook),
            role_arn=roles.hooks.role_arn,
            lifecycle_stages=list(each.stages),
            timeout_configuration=kind.HookTimeoutConfigProperty(
                timeout_in_minutes=each.minutes, action="ROLLBACK"
            ),
        )
        for each in stages_of_hooks(last_minutes)
    ]
