"""Blue/green deployments by Amazon ECS itself."""

from __future__ import annotations

from collections.abc import Mapping
from types import ModuleType
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import OwnKeys
from quorumshift.engines.base import Engine, Hook

if TYPE_CHECKING:
    from quorumshift.config import Configuration
    from quorumshift.engines.base import TaskSets
    from quorumshift.function_specs import Need
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        DeploymentStarter,
        TrafficPlan,
    )
    from quorumshift.ports.traffic import TrialRoute
    from quorumshift.wiring import Wiring

PASS_TO_ECS = "iam:PassRole#ecs"
"""``iam:PassRole`` for the roles with which ECS shifts traffic and invokes the hooks."""


class Ecs(Engine):
    name = "ecs"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.engines.ecs.config import KEYS

        return KEYS

    def hooks_in_service(self, configuration: Configuration) -> bool:
        return not configuration.deployment.moved_from_codedeploy

    def brings_hooks(self, configuration: Configuration) -> bool:
        return not configuration.created_for_ecs

    # Running

    title = "ECS"
    all_at_once = "blue-green"
    has_hook_per_step = True

    def check_strategy(self, config: str) -> None:
        from quorumshift.domain.deployment.strategy import parse_strategy

        parse_strategy(config)

    def deployments(self, w: Wiring) -> Deployments:
        from quorumshift.engines.ecs.deployments import ServiceDeployments
        from quorumshift.engines.ecs.listed import logged_details

        moved = w.settings.moved_from_codedeploy
        return ServiceDeployments(*w.ecs_service, logged_details(w.evidence), moved=moved)

    def starter(self, w: Wiring) -> DeploymentStarter:
        from quorumshift.engines.ecs.listed import logged_details
        from quorumshift.engines.ecs.starter import ServiceStarter, ServiceTakeover

        settings, takeover = w.settings, None
        if settings.existing:
            takeover = ServiceTakeover(
                w.client("elbv2"),
                settings.existing,
                settings.hook_prefix,
                moves=settings.moved_from_codedeploy,
            )
        return ServiceStarter(
            *w.ecs_service,
            logged_details(w.evidence),
            w.clock,
            bake_minutes=settings.bake_minutes,
            takeover=takeover,
        )

    def alarms(self, w: Wiring) -> AlarmReader:
        from quorumshift.engines.ecs.deployments import ServiceAlarms

        ecs, cluster, service = w.ecs_service
        return ServiceAlarms(ecs, w.client("cloudwatch"), cluster, service)

    def traffic_plan(self, w: Wiring) -> TrafficPlan:
        from quorumshift.engines.ecs.traffic import ServiceShifts

        return ServiceShifts(w.settings.termination_wait_minutes)

    def test_route(self, w: Wiring) -> TrialRoute:
        from quorumshift.adapters.aws.listeners import RuleRoute
        from quorumshift.engines.ecs.traffic import ServiceRules

        return RuleRoute(w.client("elbv2"), ServiceRules(*w.ecs_service).test)

    def task_sets(self, w: Wiring) -> TaskSets:
        from quorumshift.engines.ecs.listed import ServiceRevisions

        return ServiceRevisions(*w.ecs_service)

    def production_route(self, w: Wiring) -> str:
        from quorumshift.engines.ecs.traffic import ServiceRules

        return ServiceRules(*w.ecs_service, w.settings.listener).production()

    def handle_hook(self, hook: Hook, event: Any) -> dict[str, Any]:
        from quorumshift.engines.ecs.hooks import handle

        return handle(hook, event)

    # Provisioning

    def actions(self) -> Mapping[Need, tuple[str, ...]]:
        from quorumshift.function_specs import Need

        listing = ("ecs:DescribeServiceDeployments", "ecs:ListServiceDeployments")
        marked = (*listing, "logs:GetLogEvents")  # a deployment's mark may be only in the evidence
        return {
            Need.READ_TASK_SETS: listing,
            Need.READ_DEPLOYMENT: (*marked, "ecs:DescribeServices"),
            Need.LIST_DEPLOYMENTS: marked,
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

    # Doctor, probe and adoption

    def checks(self) -> ModuleType:
        from quorumshift.engines.ecs import doctor

        return doctor


ENGINE = Ecs()
