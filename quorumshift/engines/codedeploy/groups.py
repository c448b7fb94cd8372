"""Reads a service's deployment group: how it deploys, its alarms and its traffic steps."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.alarms import AlarmConfiguration, alarms_of
from quorumshift.adapters.aws.client import code, every
from quorumshift.domain.deployment.progress import Alarm, TrafficStep, at_once, canary, linear
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.names import HOOKS

_HOOK = re.compile(rf"""\b({"|".join(HOOKS)})["']?\s*:\s*["']?([\w:$.-]+)""")
"""In an AppSpec, which is JSON or YAML."""


def group_of(codedeploy: Any, cluster: str, service: str) -> dict[str, Any] | None:
    """``deploymentGroupInfo`` of the one group that deploys this service, in any application;
    ``None``: there is none. Raises ``ClientError`` if it may be one that cannot be read."""
    refused = None
    applications = every(codedeploy.list_applications, "applications")
    # An account may have hundreds, so those that are named after the service come first.
    for application in sorted(applications, key=lambda name: service not in name):
        try:
            listing = codedeploy.list_deployment_groups
            for name in every(listing, "deploymentGroups", applicationName=application):
                group = codedeploy.get_deployment_group(
                    applicationName=application, deploymentGroupName=name
                )["deploymentGroupInfo"]
                if f"{cluster}/{service}" in services_of(group):
                    return dict(group)
        except ClientError as error:
            refused = error
    if refused:
        raise refused
    return None


def services_of(group: Mapping[str, Any]) -> tuple[str, ...]:
    """``cluster/service`` of each service of a group, which may name either by its ARN."""
    return tuple(
        "/".join(str(one[key]).rpartition("/")[2] for key in ("clusterName", "serviceName"))
        for one in group.get("ecsServices") or ()
    )


def blue_green(group: Mapping[str, Any]) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """What the group does before it moves the traffic, and with the old tasks afterwards."""
    has = group.get("blueGreenDeploymentConfiguration") or {}
    keys = ("deploymentReadyOption", "terminateBlueInstancesOnDeploymentSuccess")
    ready, ends = (has.get(key) or {} for key in keys)
    return ready, ends


def appspec_hooks(codedeploy: Any, group: Mapping[str, Any]) -> tuple[tuple[str, str], ...] | None:
    """Event and function of each hook in the group's last AppSpec; ``None``: that is in S3."""
    revision = group.get("targetRevision")
    if not revision:
        return ()
    if revision.get("revisionType") == "S3":
        return None
    if not _content(revision):  # only its digest
        revision = codedeploy.get_application_revision(
            applicationName=group["applicationName"], revision=revision
        )["revision"]
    return tuple(_HOOK.findall(re.sub(r"(?m)^\s*#.*", "", _content(revision))))


def _content(revision: Mapping[str, Any]) -> str:
    return str((revision.get("appSpecContent") or revision.get("string") or {}).get("content", ""))


def alarm_configuration(
    group: Mapping[str, Any], brought: Sequence[str] | None = None
) -> AlarmConfiguration:
    """Read ``deploymentGroupInfo`` of GetDeploymentGroup. The alarms are on unless it says that
    they are off. ``brought``: those that each deployment adds, if the group is adopted."""
    configuration = group.get("alarmConfiguration") or {}
    names = tuple(str(one["name"]) for one in configuration.get("alarms") or ())
    off = configuration.get("enabled") is False
    if brought is None:
        return AlarmConfiguration(names, off)
    return AlarmConfiguration(tuple(dict.fromkeys((*brought, *(() if off else names)))), off=False)


class GroupAlarms:
    """Implements ``ports.AlarmReader`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        cloudwatch: Any,
        application: str,
        group: str,
        brought: Sequence[str] | None = None,
    ) -> None:
        self._brought = brought
        self._codedeploy = codedeploy
        self._cloudwatch = cloudwatch
        self._application = application
        self._group = group

    def describe(self) -> tuple[Alarm, ...]:
        """All alarms of the group."""
        group = self._codedeploy.get_deployment_group(
            applicationName=self._application, deploymentGroupName=self._group
        )["deploymentGroupInfo"]
        return alarms_of(self._cloudwatch, alarm_configuration(group, self._brought))


class TrafficShifts:
    """Reads deployment configurations, and the settings of one deployment group."""

    def __init__(self, codedeploy: Any, application: str, group: str) -> None:
        self._codedeploy = codedeploy
        self._group = {"applicationName": application, "deploymentGroupName": group}

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """The steps of a configuration. Raises ``InvalidRequest`` if it does not exist."""
        try:
            found = self._codedeploy.get_deployment_config(deploymentConfigName=config)
        except ClientError as error:
            if code(error) != "DeploymentConfigDoesNotExistException":
                raise
            raise InvalidRequest(
                f"deploymentConfig: CodeDeploy configuration {config!r} was not found; use an "
                "existing one, such as CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
            ) from error
        routing = found["deploymentConfigInfo"].get("trafficRoutingConfig") or {}
        if moving := routing.get("timeBasedLinear"):
            return linear(int(moving["linearPercentage"]), int(moving["linearInterval"]))
        if moving := routing.get("timeBasedCanary"):
            return canary(int(moving["canaryPercentage"]), int(moving["canaryInterval"]))
        return at_once()

    def termination_minutes(self) -> int:
        """How long blue stays after the traffic has moved."""
        ends = (self._described().get("blueGreenDeploymentConfiguration") or {}).get(
            "terminateBlueInstancesOnDeploymentSuccess"
        ) or {}
        return int(ends.get("terminationWaitTimeInMinutes") or 0)

    def production_listener(self) -> str:
        """ARN of the listener that users reach. Raises ``MissingResource``."""
        pairs = (self._described().get("loadBalancerInfo") or {}).get("targetGroupPairInfoList")
        for pair in pairs or ():
            for arn in (pair.get("prodTrafficRoute") or {}).get("listenerArns") or ():
                return str(arn)
        raise MissingResource(
            f"deployment group {self._group['deploymentGroupName']} has no production listener; "
            "deploy the stack again"
        )

    def _described(self) -> dict[str, Any]:
        return dict(self._codedeploy.get_deployment_group(**self._group)["deploymentGroupInfo"])
