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


def account_setting(name: str, value: str) -> Paste:
    """The default of a setting of ECS, for the whole account."""
    return (f"aws ecs put-account-setting-default --name {name} --value {value}",), (
        f'resource "aws_ecs_account_setting_default" "{name}" {{',
        f'name = "{name}"',
        f'value = "{value}"',
        "}",
    )


def secret(name: str) -> Paste:
    """A secret, whose value the operator writes into the file ``secret.json``."""
    words = ["aws", "secretsmanager", "create-secret", "--name", name]
    return (shlex.join([*words, "--secret-string", "file://secret.json"]),), (
        'resource "aws_secretsmanager_secret" "guard" {',
        f'name = "{name}"',
        "}",
        'resource "aws_secretsmanager_secret_version" "guard" {',
        "secret_id = aws_secretsmanager_secret.guard.id",
        'secret_string = file("secret.json")',
        "}",
    )


def interface_endpoints(
    region: str, vpc: str, subnets: Iterable[str], services: Iterable[str]
) -> Paste:
    """Endpoints with private DNS, in a subnet of each zone. They get the VPC's default
    security group."""
    commands, terraform, where = [], [], sorted(subnets)
    for service in sorted(services):
        name = f"com.amazonaws.{region}.{service}"
        commands.append(
            f"aws ec2 create-vpc-endpoint --vpc-id {vpc} --vpc-endpoint-type Interface "
            f"--service-name {name} --private-dns-enabled --subnet-ids {' '.join(where)}"
        )
        terraform += [
            f'resource "aws_vpc_endpoint" "{service.replace(".", "_")}" {{',
            f'vpc_id = "{vpc}"',
            'vpc_endpoint_type = "Interface"',
            f'service_name = "{name}"',
            "private_dns_enabled = true",
            f"subnet_ids = {json.dumps(where)}",
            "}",
        ]
    return tuple(commands), tuple(terraform)
