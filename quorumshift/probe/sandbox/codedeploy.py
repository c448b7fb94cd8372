"""The sandbox's service, if CodeDeploy deploys it."""

from __future__ import annotations

import functools
import json
from collections.abc import Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.listeners import group_name, weights
from quorumshift.domain.deployment.appspec import Blueprint, app_spec
from quorumshift.domain.deployment.strategy import BAKE_TIME
from quorumshift.probe.questions import CODEDEPLOY_PROTECTS, ROLLED_BACK, SUCCESSFUL
from quorumshift.probe.sandbox.infrastructure import CONTAINER, PORT
from quorumshift.probe.sandbox.service import PAUSE_SECONDS, START_SECONDS, EcsSandbox

WAIT_MINUTES = 600
"""How long the old task stays after the traffic has moved: longer than any probe."""
_FORWARD = {"Succeeded": SUCCESSFUL, "Failed": "STOPPED", "Stopped": "ROLLBACK_REQUESTED"}
_BACK = {"Succeeded": ROLLED_BACK, "Failed": "ROLLBACK_FAILED", "Stopped": "ROLLBACK_FAILED"}
"""CodeDeploy's status of a deployment, and of its rollback → the equivalent ECS status."""


class CodeDeploySandbox(EcsSandbox):
    """Implements ``ports.Sandbox`` without hook and alarm. A deployment is described in ECS's
    terms, and stays in ``BAKE_TIME`` until it is stopped."""

    def build(self, subnets: Sequence[str]) -> None:
        """See :meth:`EcsSandbox.build`."""
        builder = self._builder()
        self._around = builder.build(subnets, rules=False)
        self._create(builder, {}, deploymentController={"type": "CODE_DEPLOY"})
        deadline = self._clock.now() + START_SECONDS
        while not self._is_steady():
            if self._clock.now() > deadline:
                raise self._not_up("its task set never reached a steady state.")
            self._clock.sleep(PAUSE_SECONDS)
        self._make_group()

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """See ``ports.Sandbox``; returns the id."""
        self._old, self._idle = self._tasks(), self._without_traffic()
        spec = app_spec(self._around.definition, Blueprint(CONTAINER, PORT, None, None, ()), {})
        del spec["Hooks"]
        made = self._ask("codedeploy").create_deployment(
            applicationName=self._name,
            deploymentGroupName=self._name,
            revision={
                "revisionType": "AppSpecContent",
                "appSpecContent": {"content": json.dumps(spec)},
            },
        )
        self._deployment = str(made["deploymentId"])
        return self._deployment

    def stop(self, deployment: str, *, back: bool = True) -> bool:
        """See ``ports.Sandbox``. ``back``: with a rollback."""
        try:
            self._ask("codedeploy").stop_deployment(
                deploymentId=deployment, autoRollbackEnabled=back
            )
        except ClientError as error:
            if aws_error_code(error) != "DeploymentAlreadyCompletedException":
                raise
            return False
        return True

    def _is_steady(self) -> bool:
        sets = active_service.describe(self._ecs, *self._which.values()).get("taskSets") or []
        return any(one["stabilityStatus"] == "STEADY_STATE" and one["runningCount"] for one in sets)

    def _make_group(self) -> None:
        """Create the deployment group, which is deleted together with its application."""
        codedeploy, name, around = self._ask("codedeploy"), self._name, self._around

        def remove() -> None:
            if self._deployment:
                self.stop(self._deployment, back=False)
            codedeploy.delete_application(applicationName=name)

        self._removals.made(
            f"the CodeDeploy application {name}",
            f"aws deploy delete-application --application-name {name}",
            remove,
            functools.partial(
                codedeploy.create_application, applicationName=name, computePlatform="ECS"
            ),
        )
        pair = {
            "targetGroups": [{"name": group_name(one)} for one in around.groups],
            "prodTrafficRoute": {"listenerArns": [around.rule]},
            "testTrafficRoute": {"listenerArns": [around.test_rule]},
        }
        codedeploy.create_deployment_group(
            applicationName=name,
            deploymentGroupName=name,
            serviceRoleArn=around.role,
            deploymentConfigName="CodeDeployDefault.ECSAllAtOnce",
            deploymentStyle={
                "deploymentType": "BLUE_GREEN",
                "deploymentOption": "WITH_TRAFFIC_CONTROL",
            },
            ecsServices=[{"clusterName": self._which["cluster"], "serviceName": name}],
            loadBalancerInfo={"targetGroupPairInfoList": [pair]},
            blueGreenDeploymentConfiguration={
                "deploymentReadyOption": {"actionOnTimeout": "CONTINUE_DEPLOYMENT"},
                "terminateBlueInstancesOnDeploymentSuccess": {
                    "action": "TERMINATE",
                    "terminationWaitTimeInMinutes": WAIT_MINUTES,
                },
            },
            autoRollbackConfiguration={"enabled": True, "events": ["DEPLOYMENT_STOP_ON_REQUEST"]},
        )

    def _described(self, deployment: str) -> dict[str, Any]:
        get = self._ask("codedeploy").get_deployment
        found = get(deploymentId=deployment)["deploymentInfo"]
        status = _FORWARD.get(found["status"], "IN_PROGRESS")
        if rollback := (found.get("rollbackInfo") or {}).get("rollbackDeploymentId"):
            found = get(deploymentId=rollback)["deploymentInfo"]
            status = _BACK.get(found["status"], "ROLLBACK_IN_PROGRESS")
        bakes = status == "IN_PROGRESS" and self._has_shifted(found)
        return {
            "status": status,
            "lifecycleStage": BAKE_TIME if bakes else "",
            "statusReason": (found.get("errorInformation") or {}).get("message"),
        }

    def _has_shifted(self, deployment: dict[str, Any]) -> bool:
        """Whether green has all traffic. CodeDeploy may never set its flag for an ECS deployment
        (aws/containers-roadmap, issue 269), so the listener counts too."""
        if deployment.get("instanceTerminationWaitTimeStarted"):
            return True
        return [group for group, weight in self._weights().items() if weight] == [self._idle]

    def _weights(self) -> dict[str, int]:
        found = self._ask("elbv2").describe_listeners(ListenerArns=[self._around.rule])
        shown = weights(found["Listeners"][0]["DefaultActions"])
        return {group: shown.get(group, 0) for group in self._around.groups}


def sandbox_for(probe: str) -> type[EcsSandbox]:
    """Return the kind of service that a blue/green probe needs."""
    return CodeDeploySandbox if probe == CODEDEPLOY_PROTECTS.name else EcsSandbox


def delete_application(codedeploy: Any, name: str) -> None:
    """Delete a sandbox's application by name, after stopping any deployment that's still active."""
    try:
        active = codedeploy.list_deployments(
            applicationName=name,
            deploymentGroupName=name,
            includeOnlyStatuses=["Created", "Queued", "InProgress", "Ready"],
        )
        for deployment in active["deployments"]:
            codedeploy.stop_deployment(deploymentId=deployment, autoRollbackEnabled=False)
    except ClientError as error:
        if aws_error_code(error) != "DeploymentGroupDoesNotExistException":
            raise
    codedeploy.delete_application(applicationName=name)
