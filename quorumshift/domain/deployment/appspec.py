"""The AppSpec, which tells CodeDeploy what to deploy (version 0.0 of the format for Amazon ECS)."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.ecs.services import Capacity, NetworkPlacement

HANDOVER_STAGE = "AfterAllowTraffic"
"""The stage at which the votes are handed over. CodeDeploy calls no hook after it."""
ROLLBACK_EVENTS = ("DEPLOYMENT_FAILURE", "DEPLOYMENT_STOP_ON_ALARM", "DEPLOYMENT_STOP_ON_REQUEST")
"""The events after which CodeDeploy must roll back."""
TOO_MANY_ALARMS = (
    "combine your alarms into a composite alarm (`aws cloudwatch put-composite-alarm`) and list "
    "that alarm instead"
)


@dataclass(frozen=True, slots=True)
class Blueprint:
    """The live task set's launch settings, which a new task set must copy.

    ``container``, ``port``: where the load balancer sends traffic.
    ``platform_version``: the Fargate version, or ``None`` if the service leaves it to AWS.
    ``network``: the network configuration, if the service has one.
    ``capacity``: the capacity provider strategy.
    """

    container: str
    port: int
    platform_version: str | None
    network: NetworkPlacement | None
    capacity: tuple[Capacity, ...]


def build_app_spec(
    task_definition: str, blueprint: Blueprint, hooks: Mapping[str, str]
) -> dict[str, Any]:
    """Build the AppSpec for a task definition's ARN. ``hooks`` maps stages to Lambda functions.

    The AppSpec repeats the service's capacity provider strategy, or CodeDeploy would drop it.
    """
    properties: dict[str, Any] = {
        "TaskDefinition": task_definition,
        "LoadBalancerInfo": {
            "ContainerName": blueprint.container,
            "ContainerPort": blueprint.port,
        },
    }
    if blueprint.platform_version:
        properties["PlatformVersion"] = blueprint.platform_version
    if blueprint.network:
        properties["NetworkConfiguration"] = {
            "AwsvpcConfiguration": {
                "Subnets": list(blueprint.network.subnets),
                "SecurityGroups": list(blueprint.network.groups),
                "AssignPublicIp": "ENABLED" if blueprint.network.public_ip else "DISABLED",
            }
        }
    if blueprint.capacity:
        properties["CapacityProviderStrategy"] = [
            {"CapacityProvider": entry.provider, "Base": entry.base, "Weight": entry.weight}
            for entry in blueprint.capacity
        ]
    service = {"Type": "AWS::ECS::Service", "Properties": properties}
    return {
        "version": 0.0,
        "Resources": [{"TargetService": service}],
        "Hooks": [{stage: function} for stage, function in hooks.items()],
    }


def build_deployment_arguments(app_spec: Mapping[str, Any]) -> dict[str, Any]:
    """Build the CreateDeployment arguments that the self-test shares with real deployments.

    CodeDeploy keeps waiting after the handover, and would roll back for an alarm even if no old
    task were left. Its alarms can't be turned off halfway, so only our poll acts on them. A null
    list of alarms is invalid (CodeDeploy API Reference, InvalidAlarmConfigException).
    """
    content = {"content": json.dumps(app_spec)}
    return {
        "revision": {"revisionType": "AppSpecContent", "appSpecContent": content},
        "overrideAlarmConfiguration": {"enabled": False, "alarms": []},
    }
