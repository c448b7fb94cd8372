"""Finds what protects the blue/green stacks from deletion, or still depends on them."""

import json
import re
from collections.abc import Collection, Iterator
from typing import Any

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import EcsClient, paginate
from quorumshift.config.clients import CLIENT_GROUP_OUTPUT
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.text import and_list
from quorumshift.install.changes import Obstacle
from quorumshift.install.creation import ignore_missing
from quorumshift.install.service_stacks import DELETION_PROTECTION, LOAD_BALANCER, ServiceStacks
from quorumshift.install.stacks import Stacks

_OUR_DESCRIPTION = re.compile(r"Service [a-z0-9-]+: ")
"""The start of the description of a stack that quorumshift created."""
_SHAREABLE = ("AWS::EC2::VPC", "AWS::EC2::Subnet", LOAD_BALANCER)


def list_obstacles(
    account: Account, stacks: Stacks, installed: ServiceStacks, *, ignores_protection: bool = False
) -> list[Obstacle]:
    """Return everything that the operator must resolve before the stacks can be deleted.

    ``ignores_protection`` means that the caller turns off deletion protection itself.
    """
    types_to_delete = {
        resource["PhysicalResourceId"]: resource["ResourceType"]
        for stack in installed.stacks
        for resource in stacks.list_live_resources(stack.summary)
        if not stack.is_retained(resource["LogicalResourceId"])
    }

    def list_ids_of_type(*types: str) -> list[str]:
        return [identifier for identifier, kind in types_to_delete.items() if kind in types]

    obstacles = [
        *_check_other_services(
            account.client("cloudformation"), installed, list_ids_of_type(*_SHAREABLE)
        ),
        *_check_traffic_role(account.client("ecs"), installed, list_ids_of_type("AWS::IAM::Role")),
        *_check_client_group(account.client("ec2"), installed),
    ]
    if not ignores_protection:
        obstacles += _check_deletion_protection(account, installed, list_ids_of_type(LOAD_BALANCER))
    return obstacles


def _check_other_services(
    cloudformation: Any, installed: ServiceStacks, resource_ids: Collection[str]
) -> Iterator[Obstacle]:
    """Find services that have adopted our network or load balancer. They refer to it by ID, so
    CloudFormation would delete their NAT gateways and listeners without complaint."""
    if not resource_ids:
        return
    for stack in paginate(cloudformation.describe_stacks, "Stacks", "NextToken"):
        name = stack["StackName"]
        if installed.find(name) or not _OUR_DESCRIPTION.match(stack.get("Description", "")):
            continue
        template = json.dumps(cloudformation.get_template(StackName=name)["TemplateBody"])
        if shared := next((item for item in resource_ids if item in template), None):
            yield Obstacle(
                f"Stack {name} uses {shared}, which would be deleted. Remove that service first."
            )


def _check_client_group(ec2: Any, installed: ServiceStacks) -> Iterator[Obstacle]:
    """Yield an obstacle if a client still has the client security group. EC2 would refuse to delete
    the group, but only after the service was gone."""
    for stack in installed.stacks:
        if group := stack.summary.outputs.get(CLIENT_GROUP_OUTPUT):
            interfaces = paginate(
                ec2.describe_network_interfaces,
                "NetworkInterfaces",
                "NextToken",
                Filters=[{"Name": "group-id", "Values": [group]}],
            )
            if users := [interface["NetworkInterfaceId"] for interface in interfaces]:
                yield Obstacle(
                    f"The client security group {group} is still attached to {and_list(users)}. "
                    "Stop those clients, or remove the group from them."
                )


def _check_traffic_role(
    ecs: EcsClient, installed: ServiceStacks, role_names: Collection[str]
) -> Iterator[Obstacle]:
    """Yield an obstacle if the stacks would delete a role that an adopted service still needs.

    Stacks up to 0.7.0 would delete the role with which ECS registers the service's tasks. Changing
    the service's role instead would start a deployment.
    """
    if installed.owns_service:  # the service is deleted too
        return
    service = installed.describe_ecs_service(ecs)
    for target in service.targets if service else ():
        role = arn_suffix(target.advanced.get("roleArn", ""))
        if role in role_names:
            yield Obstacle(
                f"The service still needs the IAM role {role}, which these stacks would delete. "
                "Run `quorumshift install` first, so that they keep the role."
            )


def _check_deletion_protection(
    account: Account, installed: ServiceStacks, load_balancers: Collection[str]
) -> Iterator[Obstacle]:
    """Yield an obstacle, with the commands to fix it, if a stack or load balancer is protected."""
    unprotect_stack = (
        "cloudformation update-termination-protection --no-enable-termination-protection "
        "--stack-name"
    )
    unprotect_balancer = (
        f"elbv2 modify-load-balancer-attributes --attributes Key={DELETION_PROTECTION},Value=false "
        "--load-balancer-arn"
    )
    commands = [
        account.command(unprotect_stack, stack.summary.name)
        for stack in installed.stacks
        if stack.summary.protected
    ]
    for arn in load_balancers:
        with ignore_missing():
            response = account.client("elbv2").describe_load_balancer_attributes(
                LoadBalancerArn=arn
            )
            if {"Key": DELETION_PROTECTION, "Value": "true"} in response["Attributes"]:
                commands.append(account.command(unprotect_balancer, arn))
    if commands:
        yield Obstacle("Deletion protection is on. To turn it off, run:", tuple(commands))
