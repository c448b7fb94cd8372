"""Builds fixes that the operator can paste, each as (AWS CLI commands, lines of Terraform)."""

import json
import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from quorumshift.doctor.checks import FixSnippet


def build_service_update_fix(cluster: str, service: str, change: Mapping[str, Any]) -> FixSnippet:
    """Build the fix that corrects a service's deployment percentages, and its zone rebalancing if
    needed.

    ``change`` holds the parameters for UpdateService. The command sends the whole deployment
    configuration, to preserve the circuit breaker and the alarms.
    """
    configuration = change["deploymentConfiguration"]
    command = ["aws", "ecs", "update-service", "--cluster", cluster, "--service", service]
    command += ["--deployment-configuration", json.dumps(configuration, separators=(",", ":"))]
    terraform = [
        "# in each aws_ecs_service",
        f"deployment_minimum_healthy_percent = {configuration['minimumHealthyPercent']}",
        f"deployment_maximum_percent = {configuration['maximumPercent']}",
    ]
    if rebalancing := change.get("availabilityZoneRebalancing"):
        command += ["--availability-zone-rebalancing", rebalancing]
        terraform.append(f'availability_zone_rebalancing = "{rebalancing}"')
    return (shlex.join(command),), tuple(terraform)


def build_ingress_fix(group: str, sources: Iterable[tuple[str, int]]) -> FixSnippet:
    """Build the fix that opens the security group ``group`` to each (source security group, TCP
    port)."""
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


def build_account_setting_fix(name: str, value: str) -> FixSnippet:
    """Build the fix that sets the account-wide default of an ECS setting."""
    return (f"aws ecs put-account-setting-default --name {name} --value {value}",), (
        f'resource "aws_ecs_account_setting_default" "{name}" {{',
        f'name = "{name}"',
        f'value = "{value}"',
        "}",
    )


def build_secret_fix(name: str) -> FixSnippet:
    """Build the fix that creates a secret from ``secret.json``, a file that the operator writes."""
    command = ["aws", "secretsmanager", "create-secret", "--name", name]
    return (shlex.join([*command, "--secret-string", "file://secret.json"]),), (
        'resource "aws_secretsmanager_secret" "guard" {',
        f'name = "{name}"',
        "}",
        'resource "aws_secretsmanager_secret_version" "guard" {',
        "secret_id = aws_secretsmanager_secret.guard.id",
        'secret_string = file("secret.json")',
        "}",
    )


def build_https_ingress_fix(group: str, ranges: Iterable[str], reference: str = "") -> FixSnippet:
    """Build the fix that allows HTTPS from these CIDR ranges to a VPC endpoint's security group.

    If the group has no ID yet, ``reference`` is the Terraform expression that refers to it.
    """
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


def build_interface_endpoints_fix(
    region: str, vpc: str, ranges: Iterable[str], subnets: Iterable[str], services: Collection[str]
) -> FixSnippet:
    """Build the fix that creates an interface VPC endpoint for each AWS service, in ``subnets``
    (one per zone).

    Private DNS sends the whole VPC's requests to these endpoints. So the fix first creates a
    security group that admits all of the VPC's CIDR ``ranges``.
    """
    if not services:
        return (), ()
    group_name = "-".join(("endpoints", *sorted(services)))
    subnet_ids = sorted(subnets)
    group_reference = "aws_security_group.endpoints.id"
    commands, terraform = map(
        list, build_https_ingress_fix('"$ENDPOINTS"', ranges, group_reference)
    )
    commands.insert(
        0,
        f"ENDPOINTS=$(aws ec2 create-security-group --vpc-id {vpc} --group-name {group_name} "
        "--description endpoints --query GroupId --output text)",
    )
    terraform[:0] = ['resource "aws_security_group" "endpoints" {', f'vpc_id = "{vpc}"', "}"]
    for service in sorted(services):
        name = f"com.amazonaws.{region}.{service}"
        commands.append(
            f"aws ec2 create-vpc-endpoint --vpc-id {vpc} --vpc-endpoint-type Interface "
            f"--service-name {name} --private-dns-enabled --subnet-ids {' '.join(subnet_ids)} "
            '--security-group-ids "$ENDPOINTS"'
        )
        terraform += [
            f'resource "aws_vpc_endpoint" "{service.replace(".", "_")}" {{',
            f'vpc_id = "{vpc}"',
            'vpc_endpoint_type = "Interface"',
            f'service_name = "{name}"',
            "private_dns_enabled = true",
            f"subnet_ids = {json.dumps(subnet_ids)}",
            f"security_group_ids = [{group_reference}]",
            "}",
        ]
    return tuple(commands), tuple(terraform)


def build_gateway_endpoints_fix(
    region: str, vpc: str, tables: Collection[str], services: Iterable[str]
) -> FixSnippet:
    """Build the fix that creates a gateway VPC endpoint for each AWS service, in these route
    tables."""
    commands = []
    terraform = []
    table_ids = sorted(tables)
    for service in sorted(services):
        name = f"com.amazonaws.{region}.{service}"
        commands.append(
            f"aws ec2 create-vpc-endpoint --vpc-id {vpc} --vpc-endpoint-type Gateway "
            f"--service-name {name} --route-table-ids {' '.join(table_ids)}"
        )
        terraform += [
            f'resource "aws_vpc_endpoint" "{service}" {{',
            f'vpc_id = "{vpc}"',
            f'service_name = "{name}"',
            f"route_table_ids = {json.dumps(table_ids)}",
            "}",
        ]
    return tuple(commands), tuple(terraform)


def build_private_dns_fix(endpoints: Iterable[str]) -> FixSnippet:
    """Build the fix that enables private DNS, so that the APIs' usual hostnames resolve to these
    interface endpoints."""
    commands = tuple(
        f"aws ec2 modify-vpc-endpoint --vpc-endpoint-id {endpoint} --private-dns-enabled"
        for endpoint in sorted(endpoints)
    )
    return commands, ("# in each aws_vpc_endpoint", "private_dns_enabled = true")


def build_endpoint_routes_fix(endpoint: str, tables: Iterable[str]) -> FixSnippet:
    """Build the fix that adds an existing gateway endpoint to these route tables."""
    table_ids = sorted(tables)
    terraform = []
    for table in table_ids:
        terraform += [
            f'resource "aws_vpc_endpoint_route_table_association" "{endpoint}_in_{table}" {{',
            f'vpc_endpoint_id = "{endpoint}"',
            f'route_table_id = "{table}"',
            "}",
        ]
    command = f"aws ec2 modify-vpc-endpoint --vpc-endpoint-id {endpoint} --add-route-table-ids"
    return (f"{command} {' '.join(table_ids)}",), tuple(terraform)


def build_https_egress_fix(group: str) -> FixSnippet:
    """Build the fix that allows outbound HTTPS from a security group, so that its members can call
    AWS."""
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


def combine_fixes(*snippets: FixSnippet) -> FixSnippet:
    """Concatenate several fixes, in order."""
    commands = tuple(line for lines, _ in snippets for line in lines)
    terraform = tuple(line for _, lines in snippets for line in lines)
    return commands, terraform
