"""Reads a service's deployment group: how it deploys, its alarms and its traffic steps."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.alarms import AlarmConfiguration, read_alarm_states
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.progress import (
    Alarm,
    TrafficStep,
    build_all_at_once_steps,
    build_canary_steps,
    build_linear_steps,
)
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.names import HOOKS

_HOOK_PATTERN = re.compile(rf"""\b({"|".join(HOOKS)})["']?\s*:\s*["']?([\w:$.-]+)""")
"""Matches a hook's event and function in an AppSpec, which may be JSON or YAML."""


def find_deployment_group(codedeploy: Any, cluster: str, service: str) -> dict[str, Any] | None:
    """Search every application for this service's deployment group, and return its details or
    ``None``.

    Raises ``ClientError`` if the group wasn't found and some application couldn't be read.
    """
    last_error = None
    applications = paginate(codedeploy.list_applications, "applications")
    # An account may have hundreds, so those that are named after the service come first.
    for application in sorted(applications, key=lambda name: service not in name):
        try:
            list_groups = codedeploy.list_deployment_groups
            for name in paginate(list_groups, "deploymentGroups", applicationName=application):
                group = codedeploy.get_deployment_group(
                    applicationName=application, deploymentGroupName=name
                )["deploymentGroupInfo"]
                if f"{cluster}/{service}" in list_services(group):
                    return dict(group)
        except ClientError as error:
            last_error = error
    if last_error:
        raise last_error
    return None


def list_services(group: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the deployment group's services as ``cluster/service``, converting ARNs to names."""
    return tuple(
        "/".join(arn_suffix(str(service[key])) for key in ("clusterName", "serviceName"))
        for service in group.get("ecsServices") or ()
    )


def get_blue_green_options(group: Mapping[str, Any]) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """Return the group's options for when to shift the traffic and when to terminate the old
    tasks."""
    configuration = group.get("blueGreenDeploymentConfiguration") or {}
    keys = ("deploymentReadyOption", "terminateBlueInstancesOnDeploymentSuccess")
    ready_option, termination_option = (configuration.get(key) or {} for key in keys)
    return ready_option, termination_option


def read_appspec_hooks(
    codedeploy: Any, group: Mapping[str, Any]
) -> tuple[tuple[str, str], ...] | None:
    """Return the event and function of each hook in the group's last AppSpec, or ``None`` if that
    is stored in S3."""
    revision = group.get("targetRevision")
    if not revision:
        return ()
    if revision.get("revisionType") == "S3":
        return None
    if not _get_appspec_text(revision):  # the group has only the AppSpec's hash
        revision = codedeploy.get_application_revision(
            applicationName=group["applicationName"], revision=revision
        )["revision"]
    # Strip YAML comments, so that a commented-out hook doesn't count.
    return tuple(_HOOK_PATTERN.findall(re.sub(r"(?m)^\s*#.*", "", _get_appspec_text(revision))))


def _get_appspec_text(revision: Mapping[str, Any]) -> str:
    """Return a revision's inline AppSpec, or an empty string if it has none."""
    return str((revision.get("appSpecContent") or revision.get("string") or {}).get("content", ""))


def parse_alarm_configuration(
    group: Mapping[str, Any], added_alarms: Sequence[str] | None = None
) -> AlarmConfiguration:
    """Return the alarms that apply to the group's deployments, and whether they're disabled.

    For an adopted group, ``added_alarms`` lists the alarms that each deployment adds. They always
    apply, together with the group's own unless those are disabled.
    """
    configuration = group.get("alarmConfiguration") or {}
    names = tuple(str(alarm["name"]) for alarm in configuration.get("alarms") or ())
    off = configuration.get("enabled") is False
    if added_alarms is None:
        return AlarmConfiguration(names, off)
    return AlarmConfiguration(
        tuple(dict.fromkeys((*added_alarms, *(() if off else names)))), off=False
    )


class GroupAlarms:
    """Implements ``ports.AlarmReader`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        cloudwatch: Any,
        application: str,
        group: str,
        added_alarms: Sequence[str] | None = None,
    ) -> None:
        self._added_alarms = added_alarms
        self._codedeploy = codedeploy
        self._cloudwatch = cloudwatch
        self._application = application
        self._group = group

    def describe(self) -> tuple[Alarm, ...]:
        """Read the state of the deployment group's alarms from CloudWatch. For an adopted group,
        this includes the alarms that quorumshift adds to each deployment."""
        group = self._codedeploy.get_deployment_group(
            applicationName=self._application, deploymentGroupName=self._group
        )["deploymentGroupInfo"]
        return read_alarm_states(
            self._cloudwatch, parse_alarm_configuration(group, self._added_alarms)
        )


class TrafficShifts:
    """Reads deployment configurations, and the settings of one deployment group."""

    def __init__(self, codedeploy: Any, application: str, group: str) -> None:
        self._codedeploy = codedeploy
        self._group = {"applicationName": application, "deploymentGroupName": group}

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """Return a deployment configuration's traffic steps. Raises ``InvalidRequest`` if it
        doesn't exist."""
        try:
            response = self._codedeploy.get_deployment_config(deploymentConfigName=config)
        except ClientError as error:
            if aws_error_code(error) != "DeploymentConfigDoesNotExistException":
                raise
            raise InvalidRequest(
                f"deploymentConfig: CodeDeploy configuration {config!r} was not found; use an "
                "existing one, such as CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
            ) from error
        routing = response["deploymentConfigInfo"].get("trafficRoutingConfig") or {}
        if shift := routing.get("timeBasedLinear"):
            return build_linear_steps(int(shift["linearPercentage"]), int(shift["linearInterval"]))
        if shift := routing.get("timeBasedCanary"):
            return build_canary_steps(int(shift["canaryPercentage"]), int(shift["canaryInterval"]))
        return build_all_at_once_steps()

    def termination_minutes(self) -> int:
        """Return how many minutes the blue tasks keep running after the traffic has shifted."""
        _, termination_option = get_blue_green_options(self._describe_group())
        return int(termination_option.get("terminationWaitTimeInMinutes") or 0)

    def find_listener(self, kind: Literal["production", "test"]) -> str:
        """Return the ARN of one of the group's listeners. Raises ``MissingResource``."""
        route = "prodTrafficRoute" if kind == "production" else "testTrafficRoute"
        pairs = (self._describe_group().get("loadBalancerInfo") or {}).get(
            "targetGroupPairInfoList"
        )
        for pair in pairs or ():
            for arn in (pair.get(route) or {}).get("listenerArns") or ():
                return str(arn)
        raise MissingResource(
            f"deployment group {self._group['deploymentGroupName']} has no {kind} listener; "
            "deploy the stack again"
        )

    def _describe_group(self) -> dict[str, Any]:
        """Fetch the deployment group's details from CodeDeploy."""
        return dict(self._codedeploy.get_deployment_group(**self._group)["deploymentGroupInfo"])
