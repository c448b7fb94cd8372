"""The variant of the probes' throwaway ECS service (the *sandbox*) that CodeDeploy deploys."""

import functools
from collections.abc import Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.load_balancer import describe_listeners, group_name
from quorumshift.domain.deployment.appspec import (
    Blueprint,
    build_app_spec,
    build_deployment_arguments,
)
from quorumshift.domain.deployment.strategy import BAKE_TIME
from quorumshift.probe.questions import (
    CODEDEPLOY_FROM_ZERO,
    CODEDEPLOY_PROTECTS,
    ROLLED_BACK,
    SUCCESSFUL,
)
from quorumshift.probe.sandbox.infrastructure import CONTAINER, PORT
from quorumshift.probe.sandbox.service import PAUSE_SECONDS, START_SECONDS, EcsSandbox

WAIT_MINUTES = 600
"""How long CodeDeploy keeps the old task after the traffic shift. This outlasts any probe."""
_DEPLOYMENT_STATUSES = {
    "Succeeded": SUCCESSFUL,
    "Failed": "STOPPED",
    "Stopped": "ROLLBACK_REQUESTED",
}
_ROLLBACK_STATUSES = {
    "Succeeded": ROLLED_BACK,
    "Failed": "ROLLBACK_FAILED",
    "Stopped": "ROLLBACK_FAILED",
}
"""These two tables translate CodeDeploy's statuses into the equivalent ECS statuses."""


class CodeDeploySandbox(EcsSandbox):
    """Implements ``port.Sandbox`` without the hook and the alarm. A deployment is described in
    ECS's terms, and stays in ``BAKE_TIME`` until it is stopped, except after ``deploy_fragile``.

    It uses these attributes of ``EcsSandbox``:

    ``_ask``: returns the client for an AWS service.
    ``_which``: the names of the ECS cluster and the service.
    ``_around``: the service's supporting resources. Here, its two rules are listener ARNs.
    ``_old``: the tasks that predate the latest deployment.
    ``_idle``: the target group that had no traffic when that deployment began, which is green's.
    """

    def build(self, subnets: Sequence[str]) -> None:
        """Create the service and its supporting resources, wait for its task, and create the
        deployment group. Raises ``ObservationFailed`` if the task doesn't start."""
        builder = self._builder()
        # CodeDeploy needs listeners that forward directly, without listener rules.
        self._around = builder.build(subnets, rules=False)
        self._create(builder, routes={}, deploymentController={"type": "CODE_DEPLOY"})
        deadline = self._clock.now() + START_SECONDS
        while not self._is_steady():
            if self._clock.now() > deadline:
                raise self._not_up("its task set never reached a steady state.")
            self._clock.sleep(PAUSE_SECONDS)
        self._create_application()
        self._create_deployment_group(WAIT_MINUTES)

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """Deploy the original revision, and return the CodeDeploy deployment's ID.

        The arguments belong to the ``Sandbox`` interface, and are ignored here.
        """
        return self._deploy_revision(self._around.definition)

    def deploy_fragile(self) -> str:
        """Replace the deployment group with one whose deployments finish, and then deploy."""
        self._ask("codedeploy").delete_deployment_group(
            applicationName=self._name, deploymentGroupName=self._name
        )
        self._deployment = ""  # it was deleted with its group
        self._create_deployment_group(wait_minutes=0)
        return super().deploy_fragile()

    def _deploy_revision(
        self, revision: str, bake_minutes: int = 0, *, alarmed: bool = False
    ) -> str:
        self._old = self._tasks()
        self._idle = self._without_traffic()
        spec = build_app_spec(
            revision,
            Blueprint(CONTAINER, PORT, platform_version=None, network=None, capacity=()),
            hooks={},
        )
        del spec["Hooks"]
        response = self._ask("codedeploy").create_deployment(
            applicationName=self._name,
            deploymentGroupName=self._name,
            **build_deployment_arguments(spec),
        )
        self._deployment = str(response["deploymentId"])
        return self._deployment

    def stop(self, deployment: str, *, roll_back: bool = True) -> bool:
        """Stop the deployment. Return ``False`` if it had already finished."""
        try:
            self._ask("codedeploy").stop_deployment(
                deploymentId=deployment, autoRollbackEnabled=roll_back
            )
        except ClientError as error:
            if aws_error_code(error) != "DeploymentAlreadyCompletedException":
                raise
            return False
        return True

    def _is_steady(self) -> bool:
        """Whether the service has a stable task set with a running task."""
        task_sets = active_service.describe(self._ecs, *self._which.values()).get("taskSets") or []
        return any(
            task_set["stabilityStatus"] == "STEADY_STATE" and task_set["runningCount"]
            for task_set in task_sets
        )

    def _create_application(self) -> None:
        codedeploy = self._ask("codedeploy")
        name = self._name

        def remove() -> None:
            if self._deployment:
                self.stop(self._deployment, roll_back=False)
            codedeploy.delete_application(applicationName=name)

        self._removals.create_and_track(
            f"the CodeDeploy application {name}",
            f"aws deploy delete-application --application-name {name}",
            remove,
            functools.partial(
                codedeploy.create_application, applicationName=name, computePlatform="ECS"
            ),
        )

    def _create_deployment_group(self, wait_minutes: int) -> None:
        """Create the deployment group, which is deleted together with its application."""
        name = self._name
        resources = self._around
        target_group_pair = {
            "targetGroups": [{"name": group_name(arn)} for arn in resources.groups],
            "prodTrafficRoute": {"listenerArns": [resources.rule]},
            "testTrafficRoute": {"listenerArns": [resources.test_rule]},
        }
        self._ask("codedeploy").create_deployment_group(
            applicationName=name,
            deploymentGroupName=name,
            serviceRoleArn=resources.role,
            deploymentConfigName="CodeDeployDefault.ECSAllAtOnce",
            deploymentStyle={
                "deploymentType": "BLUE_GREEN",
                "deploymentOption": "WITH_TRAFFIC_CONTROL",
            },
            ecsServices=[{"clusterName": self._which["cluster"], "serviceName": name}],
            loadBalancerInfo={"targetGroupPairInfoList": [target_group_pair]},
            blueGreenDeploymentConfiguration={
                "deploymentReadyOption": {"actionOnTimeout": "CONTINUE_DEPLOYMENT"},
                "terminateBlueInstancesOnDeploymentSuccess": {
                    "action": "TERMINATE",
                    "terminationWaitTimeInMinutes": wait_minutes,
                },
            },
            autoRollbackConfiguration={"enabled": True, "events": ["DEPLOYMENT_STOP_ON_REQUEST"]},
        )

    def _described(self, deployment: str) -> dict[str, Any]:
        """Fetch the status of a deployment, or of its rollback if it has one, in the form that
        ECS's DescribeServiceDeployments returns."""
        get_deployment = self._ask("codedeploy").get_deployment
        details = get_deployment(deploymentId=deployment)["deploymentInfo"]
        status = _DEPLOYMENT_STATUSES.get(details["status"], "IN_PROGRESS")
        if rollback_id := (details.get("rollbackInfo") or {}).get("rollbackDeploymentId"):
            details = get_deployment(deploymentId=rollback_id)["deploymentInfo"]
            status = _ROLLBACK_STATUSES.get(details["status"], "ROLLBACK_IN_PROGRESS")
        is_baking = status == "IN_PROGRESS" and self._has_shifted(details)
        return {
            "status": status,
            "lifecycleStage": BAKE_TIME if is_baking else "",
            "statusReason": (details.get("errorInformation") or {}).get("message"),
        }

    def _has_shifted(self, deployment: dict[str, Any]) -> bool:
        """Whether green has all traffic. CodeDeploy may never set
        ``instanceTerminationWaitTimeStarted`` for an ECS deployment (aws/containers-roadmap, issue
        269), so this also checks the listener's weights."""
        if deployment.get("instanceTerminationWaitTimeStarted"):
            return True
        return [group for group, weight in self._weights().items() if weight] == [self._idle]

    def _weights(self) -> dict[str, int]:
        """Fetch the production listener's weight for each target group, by ARN."""
        (listener,) = describe_listeners(self._ask("elbv2"), ListenerArns=[self._around.rule])
        return {group: listener.route.weights.get(group, 0) for group in self._around.groups}


def choose_sandbox_class(probe: str) -> type[EcsSandbox]:
    """Return the sandbox class that the named blue/green probe needs."""
    tests_codedeploy = probe in (CODEDEPLOY_PROTECTS.name, CODEDEPLOY_FROM_ZERO.name)
    return CodeDeploySandbox if tests_codedeploy else EcsSandbox


def delete_application(codedeploy: Any, name: str) -> None:
    """Delete a sandbox's application by name, after stopping any deployment that's still active."""
    try:
        response = codedeploy.list_deployments(
            applicationName=name,
            deploymentGroupName=name,
            includeOnlyStatuses=["Created", "Queued", "InProgress", "Ready"],
        )
        for deployment in response["deployments"]:
            codedeploy.stop_deployment(deploymentId=deployment, autoRollbackEnabled=False)
    except ClientError as error:
        if aws_error_code(error) != "DeploymentGroupDoesNotExistException":
            raise
    codedeploy.delete_application(applicationName=name)
