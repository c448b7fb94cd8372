"""Words a fix so that it can be pasted: for the AWS CLI, and for Terraform."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Collection, Iterable, Mapping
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


def https_from(group: str, ranges: Iterable[str], reference: str = "") -> Paste:
    """Rules that admit these address ranges to the group of an endpoint. ``reference``: the group
    in Terraform, if it has no id yet."""
    commands, terraform = [], []
    for cidr in sorted(ranges):
        commands.append(
            f"aws ec2 authorize-security-group-ingress --group-id {group} --protocol tcp "
            f"--port 443 --cidr {cidr}"
        )
        name = re.sub(r"\W", "_", f"{'endpoints' if reference else group}_from_{cidr}")
        terraform += [
            f'resource "aws_vpc_security_group_ingress_rule" "{name}" {{',
            f"security_group_id = {reference or json.dumps(group)}",
            f'cidr_ipv4 = "{cidr}"',
            'ip_protocol = "tcp"',
            "from_port = 443",
            "to_port = 443",
            "}",
        ]
    return tuple(commands), tuple(terraform)


def interface_endpoints(
    region: str, vpc: str, ranges: Iterable[str], subnets: Iterable[str], services: Collection[str]
) -> Paste:
    """Endpoints with private DNS, in a subnet of each zone. That sends the whole VPC to them, so
    their group admits all of its ``ranges`` before they exist."""
    if not services:
        return (), ()
    label, where = "-".join(("endpoints", *sorted(services))), sorted(subnets)
    group = "aws_security_group.endpoints.id"
    commands, terraform = map(list, https_from('"$ENDPOINTS"', ranges, group))
    commands.insert(
        0,
        f"ENDPOINTS=$(aws ec2 create-security-group --vpc-id {vpc} --group-name {label} "
        "--description endpoints --query GroupId --output text)",
    )
    terraform[:0] = ['resource "aws_security_group" "endpoints" {', f'vpc_id = "{vpc}"', "}"]
    for service in sorted(services):
        name = f"com.amazonaws.{region}.{service}"
        commands.append(
            f"aws ec2 create-vpc-endpoint --vpc-id {vpc} --vpc-endpoint-type Interface "
            f"--service-name {name} --private-dns-enabled --subnet-ids {' '.join(where)} "
            '--security-group-ids "$ENDPOINTS"'
        )
        terraform += [
            f'resource "aws_vpc_endpoint" "{service.replace(".", "_")}" {{',
            f'vpc_id = "{vpc}"',
            'vpc_endpoint_type = "Interface"',
            f'service_name = "{name}"',
            "private_dns_enabled = true",
            f"subnet_ids = {json.dumps(where)}",
            f"security_group_ids = [{group}]",
            "}",
        ]
    return tuple(commands), tuple(terraform)


def gateway_endpoints(
    region: str, vpc: str, tables: Collection[str], services: Iterable[str]
) -> Paste:
    """Endpoints in these route tables."""
    commands, terraform, where = [], [], sorted(tables)
    for service in sorted(services):
        name = f"com.amazonaws.{region}.{service}"
        commands.append(
            f"aws ec2 create-vpc-endpoint --vpc-id {vpc} --vpc-endpoint-type Gateway "
            f"--service-name {name} --route-table-ids {' '.join(where)}"
        )
        terraform += [
            f'resource "aws_vpc_endpoint" "{service}" {{',
            f'vpc_id = "{vpc}"',
            f'service_name = "{name}"',
            f"route_table_ids = {json.dumps(where)}",
            "}",
        ]
    return tuple(commands), tuple(terraform)


def private_dns(endpoints: Iterable[str]) -> Paste:
    """Give these interface endpoints the usual names of their APIs."""
    return tuple(
        f"aws ec2 modify-vpc-endpoint --vpc-endpoint-id {one} --private-dns-enabled"
        for one in sorted(endpoints)
    ), ("# in each aws_vpc_endpoint", "private_dns_enabled = true")


def routes_to(endpoint: str, tables: Iterable[str]) -> Paste:
    """Add a gateway endpoint to these route tables."""
    where, terraform = sorted(tables), []
    for table in where:
        terraform += [
            f'resource "aws_vpc_endpoint_route_table_association" "{endpoint}_in_{table}" {{',
            f'vpc_endpoint_id = "{endpoint}"',
            f'route_table_id = "{table}"',
            "}",
        ]
    command = f"aws ec2 modify-vpc-endpoint --vpc-endpoint-id {endpoint} --add-route-table-ids"
    return (f"{command} {' '.join(where)}",), tuple(terraform)


def https_out(group: str) -> Paste:
    """A rule that lets a security group call AWS."""
    return (
        f"aws ec2 authorize-security-group-egress --group-id {group} --protocol tcp --port 443 "
        "--cidr 0.0.0.0/0",
    ), (
        f'resource "aws_vpc_security_group_egress_rule" "{group}_to_aws" {{',
        f'security_group_id = "{group}"',
        'cidr_ipv4 = "0.0.0.0/0"',
        'ip_protocol = "tcp"',
        "from_port = 443",
        "to_port = 443",
        "}",
    )


def together(*pastes: Paste) -> Paste:
    """One after the other."""
    commands, terraform = (tuple(line for one in pastes for line in one[n]) for n in (0, 1))
    return commands, terraform
