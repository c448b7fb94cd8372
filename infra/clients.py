"""Creates the client security group, and the rules that admit a private service's clients."""

from collections.abc import Iterable

from aws_cdk import CfnOutput, Stack
from aws_cdk import aws_ec2 as ec2
from constructs import Construct

from quorumshift.config.clients import CLIENT_GROUP_OUTPUT


class Clients:
    """The clients that may connect: those that have ``group``, and those in the ``listed`` security
    groups and address ranges."""

    def __init__(self, scope: Construct, vpc: ec2.IVpc, listed: Iterable[str]) -> None:
        stack = Stack.of(scope)
        self.group = ec2.SecurityGroup(
            scope,
            "Clients",
            vpc=vpc,
            description=f"{stack.stack_name}: attach this group to the clients",
            # Attaching the group must not lift a client's own restrictions.
            allow_all_outbound=False,
        )
        CfnOutput(stack, CLIENT_GROUP_OUTPUT, value=self.group.security_group_id)
        self._listed = [
            ec2.Peer.ipv4(client) if "/" in client else ec2.Peer.security_group_id(client)
            for client in listed
        ]

    def admit(self, target: ec2.ISecurityGroup, port: int, description: str) -> None:
        """Let the clients connect to a port. The listed groups' own rules aren't changed."""
        target.connections.allow_from(self.group, ec2.Port.tcp(port), description)
        for peer in self._listed:
            target.add_ingress_rule(peer, ec2.Port.tcp(port), description)
