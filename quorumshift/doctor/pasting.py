"""Words a fix so that it can be pasted: for the AWS CLI, and for Terraform."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from quorumshift.doctor.checks import Paste


def service_update(cluster: str, service: str, change: Mapping[str, Any]) -> Paste:
    """``change``: the parameters of UpdateService that correct a service's percentages. The whole
    deployment configuration is sent, so that its circuit breaker and alarms stay."""
    configuration = change["deploymentConfiguration"]
    words = ["aws", "ecs", "update-service", "--cluster", cluster, "--service", service]
    words += ["--deployment-configuration", json.dumps(configuration, separators=(",", ":"))]
    terraform = [
        "# in each aws_ecs_service",
        f"deployment_minimum_healthy_percent = {configuration['minimumHealthyPercent']}",
        f"deployment_maximum_percent = {configuration['maximumPercent']}",
    ]
    if rebalancing := change.get("availabilityZoneRebalancing"):
        words += ["--availability-zone-rebalancing", rebalancing]
        terraform.append(f'availability_zone_rebalancing = "{rebalancing}"')
    return (shlex.join(words),), tuple(terraform)


def ingress(group: str, sources: Iterable[tuple[str, int]]) -> Paste:
    """Rules that admit each (security group, port) to ``group``."""
    commands, terraform = [], []
    for source, port in sorted(sources):
        commands.append(
            f"aws ec2 authorize-security-group-ingress --group-id {group} --protocol tcp "
            f"--port {port} --source-group {source}"
        )
        terraform += [
            f'resource "aws_vpc_security_group_ingress_rule" "{source}_to_{group}_{port}" {{',
            f'security_group_id = "{group}"',
            f'referenced_security_group_id = "{source}"',
            'ip_protocol = "tcp"',
            f"from_port = {port}",
            f"to_port = {port}",
            "}",
        ]
    return tuple(commands), tuple(terraform)
