"""Blue/green deployments by Amazon ECS itself."""

from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import ConfigExtension
from quorumshift.engines.blue_green import BlueGreen, Hook

if TYPE_CHECKING:
    from quorumshift.config import Configuration
    from quorumshift.engines.base import Context
    from quorumshift.function_specs import EngineFunctions
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        DeploymentStarter,
        TargetGroupReader,
        TrafficPlan,
    )
    from quorumshift.ports.tasks import TaskDiscovery
    from quorumshift.ports.traffic import TrialRoute


class Ecs(BlueGreen):
    title = "ECS"
    all_at_once = "blue-green"
    start_calls = ("ecs:UpdateService",)
    has_hook_per_step = True
    safety_probes = (
        ("guards_rollback", "protects_in_rollback"),  # a rollback needs the hook or the locks
        ("rollback", "protected"),
        ("protects_in_rollback", "protected"),  # if both fail, ECS ignores locks altogether
    )
    outage_probe = "deploys_from_zero"

    @property
    def own_keys(self) -> ConfigExtension:
        from quorumshift.engines.ecs.config import KEYS

        return KEYS

    @property
    def functions(self) -> EngineFunctions:
        """What the Lambda functions need with this engine, including the IAM actions for each
        operation."""
        from quorumshift.function_specs import (
            PASS_TO_ECS,
            POLL,
            EngineFunctions,
            Need,
            let_last_hook_poll_handover,
        )

        list_actions = ("ecs:DescribeServiceDeployments", "ecs:ListServiceDeployments")
        # A deployment's metadata may be only in the evidence log.
        metadata_actions = (*list_actions, "logs:GetLogEvents")
        actions = {
            Need.READ_TASK_SETS: list_actions,
            Need.READ_DEPLOYMENT: (*metadata_actions, "ecs:DescribeServices"),
            Need.LIST_DEPLOYMENTS: metadata_actions,
            Need.START_DEPLOYMENT: (
                "ecs:DescribeServices",
                "ecs:UpdateService",
                PASS_TO_ECS,
                # Whoever names a task definition in UpdateService passes its roles (keidarcy/e1s,
                # issue 429).
                "iam:PassRole",
            ),
            Need.STOP_DEPLOYMENT: ("ecs:StopServiceDeployment",),
            Need.LIST_ALARMS: ("ecs:DescribeServices",),
            Need.READ_ROUTES: ("ecs:DescribeServices", "elasticloadbalancing:DescribeRules"),
        }
        run_checks = ("AfterAllowTestTraffic", "BeforeAllowTraffic", POLL)
        return EngineFunctions(run_checks, actions, specs=let_last_hook_poll_handover)

    def check_strategy(self, config: str) -> None:
        """Raise ``ValueError`` unless ``config`` is a valid ECS deployment strategy."""
        from quorumshift.domain.deployment.strategy import parse_strategy

        parse_strategy(config)

    def discovery(self, context: Context) -> TaskDiscovery:
        """Build the adapter that lists the service's tasks, grouped by service revision."""
        from quorumshift.adapters.aws.ecs.service import EcsService
        from quorumshift.engines.ecs.listing import ServiceRevisions

        service = context.ecs_service
        return EcsService(*service, context.settings.container, ServiceRevisions(*service))

    def deployments(self, context: Context, tasks: TaskDiscovery) -> Deployments:
        """Build the adapter that reads and stops deployments."""
        from quorumshift.engines.ecs.deployments import ServiceDeployments
        from quorumshift.engines.ecs.listing import build_details_reader

        moved = context.settings.moved_from_codedeploy
        return ServiceDeployments(
            *context.ecs_service, build_details_reader(context.evidence), moved=moved
        )

    def starter(self, context: Context) -> DeploymentStarter:
        """Build the adapter that starts deployments, and adds our hooks to a service that we didn't
        create for ECS."""
        from quorumshift.engines.ecs.listing import build_details_reader
        from quorumshift.engines.ecs.starter import ServiceStarter, ServiceTakeover

        settings = context.settings
        takeover = None
        if settings.existing:  # the roles, target groups and listeners to set on such a service
            takeover = ServiceTakeover(
                context.client("elbv2"),
                settings.existing,
                settings.hook_prefix,
                moves=settings.moved_from_codedeploy,
            )
        return ServiceStarter(
            *context.ecs_service,
            build_details_reader(context.evidence),
            context.clock,
            bake_minutes=settings.bake_minutes,
            handover_waits=bool(settings.policy.drain_minutes or settings.leader_watch_seconds),
            takeover=takeover,
        )

    def check_start(self, context: Context, configuration: Configuration, revision: str) -> None:
        """Refuse a migration from CodeDeploy that can't work, and a service that has lost our
        hooks. A service that we didn't create gets the hooks with each deployment."""
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.engines.ecs.starter import check_migration, require_first_hook

        service = describe(*context.ecs_service, whole=True)
        if configuration.layout.brings_hooks:
            check_migration(service, revision, moves=context.settings.moved_from_codedeploy)
        else:
            hooks = (service.get("deploymentConfiguration") or {}).get("lifecycleHooks") or ()
            require_first_hook(hooks, context.settings.service)

    def alarms(self, context: Context) -> AlarmReader:
        """Build the adapter that reads the service's deployment alarms."""
        from quorumshift.engines.ecs.deployments import ServiceAlarms

        ecs, cluster, service = context.ecs_service
        return ServiceAlarms(ecs, context.client("cloudwatch"), cluster, service)

    def target_groups(self, context: Context) -> TargetGroupReader:
        """Build the adapter that reads where a deployment's two versions run."""
        from quorumshift.engines.ecs.target_groups import RevisionTargetGroups

        return RevisionTargetGroups(*context.ecs_service)

    def traffic_plan(self, context: Context) -> TrafficPlan:
        """Build the adapter that predicts how a deployment shifts the traffic."""
        from quorumshift.engines.ecs.traffic import ServiceShifts

        return ServiceShifts(context.settings.termination_wait_minutes)

    def test_route(self, context: Context) -> TrialRoute:
        """Build the adapter that reads which tasks get the test traffic."""
        from quorumshift.adapters.aws.listeners import RuleRoute
        from quorumshift.engines.ecs.traffic import ServiceRules

        return RuleRoute(context.client("elbv2"), ServiceRules(*context.ecs_service).find_test_rule)

    def production_route(self, context: Context) -> str:
        """Return the ARN of the listener rule that routes production traffic."""
        from quorumshift.engines.ecs.traffic import ServiceRules

        find_listener = context.deployed_listener or (lambda: context.settings.listener)
        return ServiceRules(*context.ecs_service, find_listener).find_production_rule()

    def handle_hook(self, hook: Hook, event: Any) -> dict[str, Any]:
        """Run the hook, and return the response that ECS expects."""
        from quorumshift.engines.ecs.hooks import handle_hook_event

        return handle_hook_event(hook, event)


ENGINE = Ecs()
