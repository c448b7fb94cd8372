"""Creates CodeDeploy's application, deployment group and role.

A resource is *adopted* if it already exists and is listed in ``[adopt]``, so no stack creates it.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from aws_cdk import aws_codedeploy as codedeploy
from aws_cdk import aws_events as events
from aws_cdk import aws_iam as iam
from constructs import Construct

from quorumshift.config.adopt import Adopt
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE, ROLLBACK_EVENTS
from quorumshift.function_specs import COMPARE_METRICS, SPECS, Need
from quorumshift.names import HOOKS

from ..deployment.engine import EngineResources
from ..deployment.events import match_ended_executions
from ..deployment.stack import BlueGreenResources
from ..permissions.grants import Arns, allow
from ..permissions.roles import exact_role
from ..resources import TrafficResources

_READ_RULES = "elasticloadbalancing:DescribeRules"
_CHECK_TRAFFIC_SHIFT = (
    _READ_RULES,
    "elasticloadbalancing:DescribeTargetHealth",
    "ecs:DescribeServices",
)


class Resources(BlueGreenResources):
    """CodeDeploy's part of the deployment stack."""

    def create(self) -> Sequence[Construct]:
        """Create the application and deployment group, unless the configuration adopts existing
        ones."""
        return () if self.configuration.adopt.deployment_group else [DeploymentGroup(self)]

    def statements(self) -> Mapping[str, dict[str, Any]]:
        """Map each CodeDeploy action to an IAM statement that limits it to this service's
        resources."""
        arns = self.arns
        group = _format_group_arn(arns)
        application = arns.of("codedeploy", "application", arns.names.application, separator=":")
        resources = {
            "codedeploy:BatchGetDeployments": group,
            "codedeploy:CreateDeployment": group,
            "codedeploy:GetApplicationRevision": application,
            "codedeploy:GetDeployment": group,
            # A request may name any configuration.
            "codedeploy:GetDeploymentConfig": arns.of(
                "codedeploy", "deploymentconfig", "*", separator=":"
            ),
            "codedeploy:GetDeploymentGroup": group,
            "codedeploy:ListDeployments": group,
            "codedeploy:RegisterApplicationRevision": application,
            "codedeploy:UpdateDeploymentGroup": group,
        }
        return {action: allow(action, arn) for action, arn in resources.items()}

    def extra_actions(self) -> Mapping[str, tuple[str, ...]]:
        """Map Lambda functions to the additional IAM actions that they need for an adopted
        listener."""
        actions: dict[str, tuple[str, ...]] = {}
        if self.configuration.layout.rule_groups:  # an adopted listener may route by rules
            rule_readers = [spec.name for spec in SPECS if Need.READ_ROUTES in spec.actions]
            if self.configuration.compares_metrics:
                rule_readers += COMPARE_METRICS  # keyed by the functions that run metric checks
            actions |= dict.fromkeys(rule_readers, (_READ_RULES,))
            # The last hook and the handover's planner check the traffic shift. They run outside the
            # VPC, so the VPC needs no route to the load balancer's API.
            actions |= dict.fromkeys((HANDOVER_STAGE, "Plan"), _CHECK_TRAFFIC_SHIFT)
        return actions

    def progress_events(self) -> Mapping[str, events.EventPattern]:
        """Return the patterns of the events that trigger an immediate poll, keyed by subject.

        CodeDeploy sends no event when a hook completes, so Lambda reports the end of a hook
        (``infra/deployment/functions.py``), and Step Functions reports the end of the handover.
        """
        names = self.arns.names
        return {
            "deployment": events.EventPattern(
                source=["aws.codedeploy"],
                detail_type=["CodeDeploy Deployment State-change Notification"],
                detail={
                    "application": [names.application],
                    "deploymentGroup": [names.deployment_group],
                    "state": ["START", "SUCCESS", "FAILURE", "STOP"],
                },
            ),
            "handover": match_ended_executions(self.arns, names.handover, ("SUCCEEDED", "FAILED")),
        }


class DeploymentGroup(Construct):
    """The application and its group. The AppSpec of each deployment names the hooks."""

    def __init__(self, resources: EngineResources) -> None:
        super().__init__(resources.stack, "Deployment")
        configuration, names, traffic = (
            resources.configuration,
            resources.arns.names,
            resources.traffic,
        )
        application = codedeploy.EcsApplication(
            self, "Application", application_name=names.application
        )
        role = self._create_role(
            resources.arns, traffic, resources.service.task_roles, configuration.adopt
        )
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
                group.ECSServiceProperty(
                    cluster_name=names.cluster, service_name=resources.service.name
                )
            ],
            load_balancer_info=group.LoadBalancerInfoProperty(
                target_group_pair_info_list=[_build_target_group_pair(traffic)]
            ),
            blue_green_deployment_configuration=_build_blue_green_settings(
                configuration.deployment.termination_wait_minutes
            ),
            alarm_configuration=group.AlarmConfigurationProperty(
                enabled=True,
                alarms=[group.AlarmProperty(name=alarm) for alarm in resources.alarms],
            ),
            auto_rollback_configuration=group.AutoRollbackConfigurationProperty(
                enabled=True,
                events=[*ROLLBACK_EVENTS],
            ),
        )

    def _create_role(
        self, arns: Arns, traffic: TrafficResources, task_roles: Iterable[str], adopt: Adopt
    ) -> iam.IRole:
        """Create CodeDeploy's service role: AWSCodeDeployRoleForECS, limited to our own
        resources."""
        names = arns.names
        statements = [
            allow("ecs:DescribeServices", arns.service()),
            allow("ecs:UpdateServicePrimaryTaskSet", arns.service()),
            allow("ecs:CreateTaskSet", "*"),  # a task set has no ID until it is created
            allow(
                "ecs:DeleteTaskSet",
                arns.of("ecs", "task-set", f"{names.cluster}/{names.service}/*"),
            ),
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
            source=_format_group_arn(arns),
            description="Lets CodeDeploy use the service's task sets, listeners, alarms and hooks",
            statements=statements,
        )


def _format_group_arn(arns: Arns) -> str:
    name = f"{arns.names.application}/{arns.names.deployment_group}"
    return arns.of("codedeploy", "deploymentgroup", name, separator=":")


def _build_target_group_pair(
    traffic: TrafficResources,
) -> codedeploy.CfnDeploymentGroup.TargetGroupPairInfoProperty:
    group = codedeploy.CfnDeploymentGroup
    return group.TargetGroupPairInfoProperty(
        target_groups=[
            group.TargetGroupInfoProperty(name=target_group.name)
            for target_group in (traffic.blue, traffic.green)
        ],
        prod_traffic_route=group.TrafficRouteProperty(listener_arns=[traffic.production_listener]),
        test_traffic_route=group.TrafficRouteProperty(listener_arns=[traffic.test_listener]),
    )


def _build_blue_green_settings(
    minutes: int,
) -> codedeploy.CfnDeploymentGroup.BlueGreenDeploymentConfigurationProperty:
    """Build the blue/green settings: blue stops ``minutes`` after the traffic has moved."""
    group = codedeploy.CfnDeploymentGroup
    return group.BlueGreenDeploymentConfigurationProperty(
        deployment_ready_option=group.DeploymentReadyOptionProperty(
            action_on_timeout="CONTINUE_DEPLOYMENT", wait_time_in_minutes=0
        ),
        terminate_blue_instances_on_deployment_success=group.BlueInstanceTerminationOptionProperty(
            action="TERMINATE", termination_wait_time_in_minutes=minutes
        ),
    )
