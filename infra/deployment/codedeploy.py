"""CodeDeploy's application, deployment group and role."""

from __future__ import annotations

from collections.abc import Iterable

from aws_cdk import aws_codedeploy as codedeploy
from aws_cdk import aws_iam as iam
from constructs import Construct

from infra.permissions.grants import Arns, allow
from infra.permissions.roles import exact_role
from infra.resources import ServiceResources, TrafficResources
from quorumshift.config import Configuration
from quorumshift.config.adopt import Adopt
from quorumshift.domain.deployment.appspec import ROLLBACK_EVENTS
from quorumshift.names import HOOKS, Names


class CodeDeploy(Construct):
    """The AppSpec of each deployment names the hooks."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        arns: Arns,
        service: ServiceResources,
        traffic: TrafficResources,
        alarms: Iterable[str],
    ) -> None:
        super().__init__(scope, "Deployment")
        application = codedeploy.EcsApplication(
            self, "Application", application_name=names.application
        )
        role = self._role(arns, traffic, service.task_roles, configuration.adopt)
        group = codedeploy.CfnDeploymentGroup
        group(
            self,
            "Group",
            application_name=application.application_name,
            deployment_group_name=names.deployment_group,
            service_role_arn=role.role_arn,
            deployment_config_name=configuration.deployment.config,
            deployment_style=group.DeploymentStyleProperty(
                deployment_type="BLUE_GREEN", deployment_option="WITH_TRAFFIC_CONTROL"
            ),
            ecs_services=[
                group.ECSServiceProperty(cluster_name=names.cluster, service_name=service.name)
            ],
            load_balancer_info=group.LoadBalancerInfoProperty(
                target_group_pair_info_list=[_pair(traffic)]
            ),
            blue_green_deployment_configuration=_blue_green(
                configuration.deployment.termination_wait_minutes
            ),
            alarm_configuration=group.AlarmConfigurationProperty(
                enabled=True,
                alarms=[group.AlarmProperty(name=each) for each in alarms],
            ),
            auto_rollback_configuration=group.AutoRollbackConfigurationProperty(
                enabled=True,
                events=[*ROLLBACK_EVENTS],
            ),
        )

    def _role(
        self, arns: Arns, traffic: TrafficResources, task_roles: Iterable[str], adopt: Adopt
    ) -> iam.IRole:
        """The same actions as in AWSCodeDeployRoleForECS, but only on our own resources."""
        statements = [
            allow("ecs:DescribeServices", arns.service()),
            allow("ecs:UpdateServicePrimaryTaskSet", arns.service()),
            allow("ecs:CreateTaskSet", "*"),
            allow("ecs:DeleteTaskSet", arns.task_sets()),
            allow("elasticloadbalancing:DescribeTargetGroups", "*"),
            allow("elasticloadbalancing:DescribeListeners", "*"),
            allow("elasticloadbalancing:DescribeRules", "*"),
            allow(
                "elasticloadbalancing:ModifyListener",
                traffic.production_listener,
                traffic.test_listener,
            ),
            allow("elasticloadbalancing:ModifyRule", *arns.listener_rules(adopt)),
            allow("cloudwatch:DescribeAlarms", "*"),
            allow("lambda:InvokeFunction", *(arns.function(hook) for hook in HOOKS)),
            allow("iam:PassRole", *task_roles)
            | {"Condition": {"StringEquals": {"iam:PassedToService": "ecs-tasks.amazonaws.com"}}},
        ]
        return exact_role(
            self,
            "Role",
            service="codedeploy",
            source=arns.deployment_group(),
            description="CodeDeploy: task sets, listeners, alarms and hooks of one service",
            statements=statements,
        )


def _pair(traffic: TrafficResources) -> codedeploy.CfnDeploymentGroup.TargetGroupPairInfoProperty:
    group = codedeploy.CfnDeploymentGroup
    return group.TargetGroupPairInfoProperty(
        target_groups=[
            group.TargetGroupInfoProperty(name=each.name) for each in (traffic.blue, traffic.green)
        ],
        prod_traffic_route=group.TrafficRouteProperty(listener_arns=[traffic.production_listener]),
        test_traffic_route=group.TrafficRouteProperty(listener_arns=[traffic.test_listener]),
    )


def _blue_green(
    minutes: int,
) -> codedeploy.CfnDeploymentGroup.BlueGreenDeploymentConfigurationProperty:
    """Blue ends ``minutes`` after the traffic has moved."""
    group = codedeploy.CfnDeploymentGroup
    return group.BlueGreenDeploymentConfigurationProperty(
        deployment_ready_option=group.DeploymentReadyOptionProperty(
            action_on_timeout="CONTINUE_DEPLOYMENT", wait_time_in_minutes=0
        ),
        terminate_blue_instances_on_deployment_success=group.BlueInstanceTerminationOptionProperty(
            action="TERMINATE", termination_wait_time_in_minutes=minutes
        ),
    )
