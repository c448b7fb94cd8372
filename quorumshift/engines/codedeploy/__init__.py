"""Blue/green deployments by AWS CodeDeploy."""

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import ConfigExtension
from quorumshift.engines.blue_green import BlueGreen, Hook
from quorumshift.names import HOOKS, to_kebab_case

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adapters.aws.ecs.service import EcsService
    from quorumshift.adapters.aws.listeners import ListenerRoute
    from quorumshift.domain.deployment.serving import Routing
    from quorumshift.engines.base import Context
    from quorumshift.engines.codedeploy.deployments import CodeDeployDeployments
    from quorumshift.function_specs import EngineFunctions
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        DeploymentStarter,
        HookAnswers,
        TargetGroupReader,
        TrafficPlan,
    )
    from quorumshift.ports.tasks import TaskDiscovery


class CodeDeploy(BlueGreen):
    controller = "CODE_DEPLOY"
    title = "CodeDeploy"
    all_at_once = "CodeDeployDefault.ECSAllAtOnce"
    start_calls = ("codedeploy:CreateDeployment", "codedeploy:PutLifecycleEventHookExecutionStatus")
    has_async_hooks = True
    safety_probes = (("codedeploy_protects",),)
    outage_probe = "codedeploy_from_zero"

    @property
    def own_keys(self) -> ConfigExtension:
        from quorumshift.engines.codedeploy.config import KEYS

        return KEYS

    @property
    def functions(self) -> EngineFunctions:
        """What the Lambda functions need with CodeDeploy, including the IAM actions for each
        operation."""
        from quorumshift.function_specs import POLL, EngineFunctions, Need

        actions = {
            Need.READ_DEPLOYMENT: ("codedeploy:GetDeployment", "codedeploy:GetDeploymentTarget"),
            Need.LIST_DEPLOYMENTS: ("codedeploy:BatchGetDeployments", "codedeploy:ListDeployments"),
            Need.START_DEPLOYMENT: (
                "codedeploy:CreateDeployment",
                # CreateDeployment needs these three because the call itself contains the revision,
                "codedeploy:GetApplicationRevision",
                "codedeploy:GetDeploymentConfig",
                "codedeploy:RegisterApplicationRevision",
                # and this one because it overrides the group's alarms.
                "codedeploy:UpdateDeploymentGroup",
            ),
            Need.STOP_DEPLOYMENT: ("codedeploy:StopDeployment",),
            Need.ANSWER_HOOK: ("codedeploy:PutLifecycleEventHookExecutionStatus",),
            Need.LIST_ALARMS: ("codedeploy:GetDeploymentGroup",),
            Need.READ_ROUTES: ("elasticloadbalancing:DescribeListeners",),
        }
        return EngineFunctions(
            run_checks=("AfterAllowTestTraffic", POLL), actions=actions, async_hooks=self.hooks
        )

    def check_strategy(self, config: str) -> None:
        """Raise ``ValueError`` unless ``config`` is a valid name for a deployment configuration."""
        if not re.fullmatch(r"[A-Za-z0-9+=,.@_-]{1,100}", config):
            raise ValueError(
                "use the name of a CodeDeploy deployment configuration, such as "
                "CodeDeployDefault.ECSCanary10Percent5Minutes"
            )

    def discovery(self, context: Context) -> EcsService:
        """Build the adapter that lists the service's tasks."""
        from quorumshift.adapters.aws.ecs.service import EcsService

        return EcsService(*context.ecs_service, context.settings.container)

    def deployments(self, context: Context, tasks: TaskDiscovery) -> Deployments:
        """Build the adapter that reads and stops deployments."""
        return self._build_deployments(context)

    def target_groups(self, context: Context) -> TargetGroupReader:
        """Build the adapter that reads where a deployment's two versions run."""
        return self._build_deployments(context)

    def _build_deployments(self, context: Context) -> CodeDeployDeployments:
        from quorumshift.engines.codedeploy.deployments import CodeDeployDeployments

        settings = context.settings
        return CodeDeployDeployments(
            *_get_group_arguments(context),
            target=f"{settings.cluster}:{settings.service}",
            find_primary=lambda: self.discovery(context).find_primary_deployment(),
        )

    def starter(self, context: Context) -> DeploymentStarter:
        """Build the adapter that starts deployments with our lifecycle hooks."""
        from quorumshift.engines.codedeploy.starter import CodeDeployStarter

        return CodeDeployStarter(
            *_get_group_arguments(context),
            hooks={stage: context.settings.hook_prefix + to_kebab_case(stage) for stage in HOOKS},
            blueprint=lambda: self.discovery(context).blueprint(context.settings.port),
            is_adopted=context.settings.brought_alarms is not None,
        )

    def alarms(self, context: Context) -> AlarmReader:
        """Build the adapter that reads the deployment group's alarms."""
        from quorumshift.engines.codedeploy.groups import GroupAlarms

        codedeploy, application, group = _get_group_arguments(context)
        added = context.settings.brought_alarms
        return GroupAlarms(codedeploy, context.client("cloudwatch"), application, group, added)

    def traffic_plan(self, context: Context) -> TrafficPlan:
        """Build the adapter that predicts how a deployment shifts the traffic."""
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        return TrafficShifts(*_get_group_arguments(context))

    def test_route(self, context: Context) -> ListenerRoute:
        """Build the adapter that reads which tasks get the test traffic."""
        from quorumshift.adapters.aws.listeners import ListenerRoute

        settings = context.settings
        return ListenerRoute(
            context.client("elbv2"), settings.listener, settings.test_url, settings.rule_groups
        )

    def production_route(self, context: Context) -> str:
        """Return the production listener's ARN, from the settings or else from the deployment
        group."""
        if context.settings.listener:  # a command's settings have none
            return context.settings.listener
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        return TrafficShifts(*_get_group_arguments(context)).find_listener("production")

    def read_required_test_routes(self, context: Context) -> tuple[Routing, ...]:
        """Read the test listener's routes. A deployment fails unless they forward to the primary
        task set (CodeDeploy User Guide, "Troubleshoot Amazon ECS deployment issues")."""
        from quorumshift.adapters.aws.listeners import ListenerReader
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        if context.settings.listener:  # a command's settings have none
            listener = self.test_route(context).describe_listener().arn
        else:
            listener = TrafficShifts(*_get_group_arguments(context)).find_listener("test")
        rule_groups = context.settings.rule_groups
        reader = ListenerReader(context.client("elbv2"), lambda: listener, rule_groups)
        return reader.read_routings(service={})  # only the target groups that the listener has

    def hook_answers(self, client: Callable[[str], Client]) -> HookAnswers:
        """Build the adapter that sends hook results to CodeDeploy."""
        from quorumshift.engines.codedeploy.deployments import CodeDeployAnswers

        return CodeDeployAnswers(client("codedeploy"))

    def handle_hook(self, hook: Hook, event: Any) -> dict[str, Any]:
        """Parse CodeDeploy's event and run the hook."""
        from quorumshift.usecases.deployment.hooks import HookInvocation

        return hook.run(HookInvocation.from_event(event))


def _get_group_arguments(context: Context) -> tuple[Client, str, str]:
    """Return the CodeDeploy client, application name and deployment group name that adapters
    take."""
    settings = context.settings
    return context.client("codedeploy"), settings.application, settings.deployment_group


ENGINE = CodeDeploy()
