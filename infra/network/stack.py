"""The stack ``<name>-network``: the VPC, unless it is adopted, and the security groups."""

from __future__ import annotations

from aws_cdk import CfnOutput, Stack
from aws_cdk import aws_ec2 as ec2
from constructs import Construct

from infra import imported_resources
from infra.network.security_groups import SecurityGroups
from infra.network.vpc import Vpc
from infra.shared_resources import NetworkResources
from infra.stack_properties import stack_properties
from quorumshift.config import Configuration


def is_needed(configuration: Configuration) -> bool:
    """Whether the stack would create anything: the VPC, a security group, or a rule."""
    adopt = configuration.adopt
    groups = (
        adopt.load_balancer_security_group,
        adopt.tasks_security_group,
        adopt.functions_security_group,
    )
    return not (adopt.vpc and all(groups)) or bool(adopt.outgoing_addresses)


class NetworkStack(Stack):
    """``resources``: what the other stacks use."""

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(
            scope,
            f"{configuration.service.name}-network",
            **stack_properties(configuration, "network", "network and security groups"),
        )
        adopt = configuration.adopt
        made = None if adopt.vpc else Vpc(self, configuration)
        groups = SecurityGroups(
            self,
            configuration,
            made.vpc if made else imported_resources.vpc(self, adopt.vpc),
            made.outgoing if made else adopt.outgoing_addresses,
            [configuration.environment.vpc_range] if made else adopt.vpc_ranges,
        )
        self.resources = NetworkResources(
            vpc=made.vpc.vpc_id if made else adopt.vpc,
            private_subnets=_ids(made.vpc.private_subnets) if made else adopt.private_subnets,
            public_subnets=_ids(made.vpc.public_subnets) if made else adopt.public_subnets,
            balancer=groups.balancer.security_group_id,
            tasks=groups.tasks.security_group_id,
            functions=groups.functions.security_group_id,
        )
        if made:
            self._output_for_others(made.outgoing)
        if configuration.database.secret:
            self._output_who_connects()

    def _output_for_others(self, outgoing: list[str]) -> None:
        """The values that another service in the same network needs for its ``[adopt]``."""
        resources = self.resources
        values = {
            "Vpc": resources.vpc,
            "PrivateSubnets": ",".join(resources.private_subnets),
            "PublicSubnets": ",".join(resources.public_subnets),
            "OutgoingAddresses": ",".join(outgoing),
            "OutgoingAddress": outgoing[0],  # released when there was only one
            "LoadBalancerSecurityGroup": resources.balancer,
        }
        for name, value in values.items():
            CfnOutput(self, name, value=value)

    def _output_who_connects(self) -> None:
        """The database belongs to somebody else, whose security group has to let these groups
        in."""
        groups = {"Tasks": self.resources.tasks, "Functions": self.resources.functions}
        for name, group in groups.items():
            CfnOutput(self, f"{name}SecurityGroup", value=group)


def _ids(subnets: list[ec2.ISubnet]) -> tuple[str, ...]:
    return tuple(subnet.subnet_id for subnet in subnets)
