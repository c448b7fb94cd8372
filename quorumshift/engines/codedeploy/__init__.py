"""Blue/green deployments by AWS CodeDeploy."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from types import ModuleType
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import OwnKeys
from quorumshift.engines.base import Engine, Hook
from quorumshift.names import HOOKS, kebab

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adopt.reading import ServiceReader
    from quorumshift.adopt.running_service import RunningService
    from quorumshift.config import Configuration
    from quorumshift.function_specs import Need
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        DeploymentStarter,
        HookAnswers,
        TrafficPlan,
    )
    from quorumshift.ports.traffic import TrialRoute
    from quorumshift.wiring import Wiring


class CodeDeploy(Engine):
    name = "codedeploy"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.engines.codedeploy.config import KEYS

        return KEYS

    def brought_alarms(self, configuration: Configuration) -> list[str] | None:
        if not configuration.adopt.deployment_group:
            return None
        return [*configuration.names.alarms, *configuration.alarms.own]

    # Running

    title = "CodeDeploy"
    all_at_once = "CodeDeployDefault.ECSAllAtOnce"
    start_calls = ("codedeploy:CreateDeployment", "codedeploy:PutLifecycleEventHookExecutionStatus")
    has_async_hooks = True

    def check_strategy(self, config: str) -> None:
        if not re.fullmatch(r"[A-Za-z0-9+=,.@_-]{1,100}", config):
            raise ValueError(
                "write a configuration's name, such as CodeDeployDefault.ECSCanary10Percent5Minutes"
            )

    def deployments(self, w: Wiring) -> Deployments:
        from quorumshift.engines.codedeploy.deployments import CodeDeployDeployments

        return CodeDeployDeployments(*_group(w), f"{w.settings.cluster}:{w.settings.service}")

    def starter(self, w: Wiring) -> DeploymentStarter:
        from quorumshift.adapters.aws.ecs.service import EcsService
        from quorumshift.engines.codedeploy.starter import CodeDeployStarter

        return CodeDeployStarter(
            *_group(w),
            hooks={stage: w.settings.hook_prefix + kebab(stage) for stage in HOOKS},
            blueprint=lambda: EcsService(*w.ecs_service, w.settings.container).blueprint(
                w.settings.port
            ),
            brought_alarms=w.settings.brought_alarms,
        )

    def alarms(self, w: Wiring) -> AlarmReader:
        from quorumshift.engines.codedeploy.groups import GroupAlarms

        codedeploy, application, group = _group(w)
        added = w.settings.brought_alarms
        return GroupAlarms(codedeploy, w.client("cloudwatch"), application, group, added)

    def traffic_plan(self, w: Wiring) -> TrafficPlan:
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        return TrafficShifts(*_group(w))

    def test_route(self, w: Wiring) -> TrialRoute:
        from quorumshift.adapters.aws.listeners import ListenerRoute

        return ListenerRoute(w.client("elbv2"), w.settings.listener, w.settings.test_url)

    def production_route(self, w: Wiring) -> str:
        if w.settings.listener:  # a command's settings have none
            return w.settings.listener
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        return TrafficShifts(*_group(w)).production_listener()

    def hook_answers(self, client: Callable[[str], Client]) -> HookAnswers:
        from quorumshift.engines.codedeploy.deployments import CodeDeployAnswers

        return CodeDeployAnswers(client("codedeploy"))

    def handle_hook(self, hook: Hook, event: Any) -> dict[str, Any]:
        from quorumshift.usecases.hooks import HookInvocation

        return hook.run(HookInvocation.read(event))

    # Provisioning

    def actions(self) -> Mapping[Need, tuple[str, ...]]:
        from quorumshift.function_specs import Need

        return {
            Need.READ_DEPLOYMENT: ("codedeploy:GetDeployment", "codedeploy:GetDeploymentTarget"),
            Need.LIST_DEPLOYMENTS: ("codedeploy:BatchGetDeployments", "codedeploy:ListDeployments"),
            Need.START_DEPLOYMENT: (
                "codedeploy:CreateDeployment",
                # CreateDeployment needs these three because the call itself contains the revision,
                "codedeploy:GetApplicationRevision",
                "codedeploy:GetDeploymentConfig",
                "codedeploy:RegisterApplicationRevision",
                # and this one if no alarm may stop the deployment.
                "codedeploy:UpdateDeploymentGroup",
            ),
            Need.STOP_DEPLOYMENT: ("codedeploy:StopDeployment",),
            Need.ANSWER_HOOK: ("codedeploy:PutLifecycleEventHookExecutionStatus",),
            Need.LIST_ALARMS: ("codedeploy:GetDeploymentGroup",),
            Need.READ_ROUTES: ("elasticloadbalancing:DescribeListeners",),
        }

    # Doctor, probe and adoption

    controller = "CODE_DEPLOY"

    def read_deployments(self, reader: ServiceReader, seen: RunningService) -> RunningService:
        from quorumshift.engines.codedeploy.adopt import read_deployments

        return read_deployments(reader, seen)

    def checks(self) -> ModuleType:
        from quorumshift.engines.codedeploy import doctor

        return doctor


def _group(w: Wiring) -> tuple[Client, str, str]:
    return w.client("codedeploy"), w.settings.application, w.settings.deployment_group


ENGINE = CodeDeploy()
