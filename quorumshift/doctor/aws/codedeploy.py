"""CodeDeploy's application and deployment group, and their alarms."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.doctor.checks import Fact
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import DeploymentGroup
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.engines.codedeploy.groups import (
    alarm_configuration,
    blue_green,
    described,
    group_of,
    services_of,
)

MISSING = ("ApplicationDoesNotExistException", "DeploymentGroupDoesNotExistException")


def application(clients: Clients, expected: Expected) -> Fact[str]:
    """The application's compute platform."""

    def ask() -> str:
        found = clients("codedeploy").get_application(applicationName=expected.names.application)
        return str(found["application"].get("computePlatform") or "")

    return look_up(ask, *MISSING)


def group(clients: Clients, expected: Expected) -> Fact[DeploymentGroup]:
    """The deployment group."""

    def ask() -> DeploymentGroup:
        found = clients("codedeploy").get_deployment_group(
            applicationName=expected.names.application,
            deploymentGroupName=expected.names.deployment_group,
        )
        return _group(found["deploymentGroupInfo"], expected.configuration.brought_alarms)

    return look_up(ask, *MISSING)


def rival(clients: Clients, expected: Expected) -> Fact[tuple[str, str]]:
    """Application and name of the group that deploys an adopted service, if the stack is to create
    one."""
    names = expected.names
    if expected.by_ecs or expected.adopt.deployment_group or not expected.adopt.service:
        return Fact()

    def ask() -> tuple[str, str] | None:
        found = group_of(clients("codedeploy"), names.cluster, names.service)
        return (found["applicationName"], found["deploymentGroupName"]) if found else None

    return look_up(ask)


def alarms(clients: Clients, found: Fact[DeploymentGroup]) -> Fact[Mapping[str, str]]:
    """The states of the group's alarms."""
    names = found.value.alarms if found.value else ()
    if not names:
        return Fact()

    def ask() -> Mapping[str, str]:
        found = described(clients("cloudwatch"), names)
        return {one["AlarmName"]: one["StateValue"] for one in found}

    return look_up(ask)


def _group(found: Mapping[str, Any], brought: list[str] | None) -> DeploymentGroup:
    pairs = (found.get("loadBalancerInfo") or {}).get("targetGroupPairInfoList") or []
    rollback = found.get("autoRollbackConfiguration") or {}
    alarms, (ready, ends) = alarm_configuration(found, brought), blue_green(found)
    manual = ready.get("actionOnTimeout") == "STOP_DEPLOYMENT"
    return DeploymentGroup(
        platform=str(found.get("computePlatform") or ""),
        role=str(found.get("serviceRoleArn") or ""),
        services=services_of(found),
        targets=frozenset(one["name"] for pair in pairs for one in pair.get("targetGroups") or ()),
        production=_listeners(pairs, "prodTrafficRoute"),
        test=_listeners(pairs, "testTrafficRoute"),
        rollback=frozenset(rollback.get("events") or () if rollback.get("enabled") else ()),
        alarms=alarms.names,
        alarms_off=alarms.off,
        waits=(ready.get("waitTimeInMinutes", 0) if manual else 0)
        + ends.get("terminationWaitTimeInMinutes", 0),
        keeps_blue=ends.get("action") == "KEEP_ALIVE",
    )


def _listeners(pairs: list[dict[str, Any]], route: str) -> frozenset[str]:
    return frozenset(
        arn for pair in pairs for arn in (pair.get(route) or {}).get("listenerArns") or ()
    )
