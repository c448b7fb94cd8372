"""Creates the stack ``<name>-network``: the VPC, unless it is adopted, and the security groups."""

from __future__ import annotations

from collections.abc import Iterable

from aws_cdk import CfnOutput, Environment, RemovalPolicy, Stack
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_logs as logs
from constructs import Construct

from quorumshift import registry
from quorumshift.config import Configuration
from quorumshift.config.clients import is_private, list_clients
from quorumshift.config.service import ZONES

from . import resources as imported_resources
from .clients import Clients
from .permissions.roles import accept, narrow
from .resources import NetworkResources, build_stack_properties, list_zones
from .tags import remove_conflicting_tags


class Vpc(Construct):
    """VPC, subnets and NAT gateways. ``outgoing``: the public address of each gateway."""

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(scope, "Network")
        gateways = configuration.environment.gateways()
        addresses = [
            ec2.CfnEIP(self, f"OutgoingAddress{number or ''}", domain="vpc")
            for number in range(gateways)
        ]
        self.outgoing = [address.ref for address in addresses]
        self.vpc = ec2.Vpc(
            self,
            "Vpc",
            ip_addresses=ec2.IpAddresses.cidr(configuration.environment.vpc_range),
            availability_zones=list_zones(self, ZONES),
            nat_gateways=gateways,
            nat_gateway_provider=ec2.NatProvider.gateway(
                eip_allocation_ids=[address.attr_allocation_id for address in addresses]
            ),
            subnet_configuration=[
                ec2.SubnetConfiguration(name="public", subnet_type=ec2.SubnetType.PUBLIC),
                ec2.SubnetConfiguration(
                    name="private", subnet_type=ec2.SubnetType.PRIVATE_WITH_EGRESS
                ),
            ],
        )
        # It's free, and keeps snapshots and image layers out of the NAT gateways' per-GB charge.
        self.vpc.add_gateway_endpoint(
            "S3",
            service=ec2.GatewayVpcEndpointAwsService.S3,
            subnets=[ec2.SubnetSelection(subnet_type=ec2.SubnetType.PRIVATE_WITH_EGRESS)],
        )
        self._flow_log(configuration)

    def _flow_log(self, configuration: Configuration) -> None:
        """Log refused packets: they are the first sign that a node cannot reach the others.
        Accepted packets would cost a lot and say little."""
        group = logs.LogGroup(
            self,
            "FlowLogs",
            log_group_name=f"/quorumshift/{configuration.service.name}/refused-packets",
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        )
        log = self.vpc.add_flow_log(
            "Refused",
            destination=ec2.FlowLogDestination.to_cloud_watch_logs(group),
            traffic_type=ec2.FlowLogTrafficType.REJECT,
        )
        narrow(log.node.find_child("IAMRole"), "ec2")
        remove_conflicting_tags(log)  # the CDK gives its role the VPC's tag Name


class SecurityGroups(Construct):
    """The groups of the load balancer, the tasks and the functions, created in ``vpc`` or
    adopted.

    A rule is created if at least one of its two groups is. If both are adopted, the rule may
    exist already, and EC2 would fail the whole stack (InvalidPermission.Duplicate). So their
    owner adds that rule (docs/blue-green/adopting.md lists what must be open).

    ``outgoing``: the public addresses of the NAT gateways. ``clients``: the groups and ranges
    that may connect to a private service.
    """

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        vpc: ec2.IVpc,
        outgoing: Iterable[str],
        clients: Iterable[str],
    ) -> None:
        super().__init__(scope, "Groups")
        self._vpc = vpc
        self.made: set[str] = set()
        adopt = configuration.adopt
        self.balancer_id = ""
        if configuration.is_blue_green:
            self.balancer = self._group(
                "Balancer", adopt.load_balancer_security_group, "load balancer", outbound=False
            )
            self.balancer_id = self.balancer.security_group_id
        self.tasks = self._group("Tasks", adopt.tasks_security_group, "tasks")
        self.functions = self._group(
            "Functions", adopt.functions_security_group, "functions of the deployment"
        )
        others = {*adopt.other_security_groups} - {adopt.tasks_security_group}
        self._nodes = [self.tasks, *(self._group(one, one, "tasks") for one in sorted(others))]
        self._open_tasks(configuration)
        self.clients = Clients(self, vpc, clients) if is_private(configuration) else None
        if self.clients:
            self._open_to_clients(configuration, self.clients)
        elif self.balancer_id:
            self._open_listeners(configuration, outgoing)

    def _group(
        self, name: str, adopted: str, what: str, *, outbound: bool = True
    ) -> ec2.ISecurityGroup:
        if adopted:
            return ec2.SecurityGroup.from_security_group_id(self, name, adopted, mutable=True)
        group = ec2.SecurityGroup(
            self,
            name,
            vpc=self._vpc,
            description=f"{Stack.of(self).stack_name}: {what}",
            allow_all_outbound=outbound,
        )
        self.made.add(group.node.id)
        return group

    def _open_tasks(self, configuration: Configuration) -> None:
        service, raft = configuration.service, configuration.raft
        for port in sorted(service.open_ports):
            if self.balancer_id:
                self._allow(self.balancer, self.tasks, port, "load balancer")
                self._allow(self.functions, self.tasks, port, "health checks of hooks")
            elif port == service.port and any(check.path for check in configuration.checks):
                self._admit_functions(port, "checks of a new node")
        for port in (raft.port, *configuration.peer_ports):
            self._allow(self.tasks, self.tasks, port, "Raft between tasks")
        kind = registry.server_kind(raft.dialect)
        if kind.gossips and self._is_made(self.tasks):
            for port in kind.more_peer_ports(configuration):
                self.tasks.connections.allow_internally(ec2.Port.udp(port), "gossip between tasks")
        self._admit_functions(raft.port, "Raft observation and handover")
        if kind.calls_peer_port:
            self._admit_functions(raft.peer_port, "Raft observation")
        if (ports := configuration.adopt.host_range) and self._is_made(self.functions):
            for group in self._nodes:
                group.add_ingress_rule(self.functions, ec2.Port.tcp_range(*ports), "host ports")
        for port in configuration.snapshot_ports:
            self._admit_functions(port, "snapshots")
        for port in raft.recovery_ports:
            self._admit_functions(port, "recovery of a lost quorum")
        if raft.bootstrap_port not in {0, raft.recovery_port}:
            self._admit_functions(raft.bootstrap_port, "bootstrap")

    def _admit_functions(self, port: int, what: str) -> None:
        for group in self._nodes:
            self._allow(self.functions, group, port, what)

    def _open_listeners(self, configuration: Configuration, outgoing: Iterable[str]) -> None:
        """Open the production listener to users, if the load balancer is created here. The owner of
        an adopted one decides that. The test listener is only for our functions: users must not
        reach green before its checks have passed."""
        ports = configuration.load_balancer
        if self._is_made(self.balancer):
            for port in (ports.listener_port, configuration.redirecting_port):
                if port:
                    self.balancer.add_ingress_rule(ec2.Peer.any_ipv4(), ec2.Port.tcp(port), "users")
            accept(self.balancer, "EC23", "users come from anywhere; the test listener is closed")
        else:
            # An internal load balancer sees the private addresses of the functions.
            what = "the checks before traffic moves"
            self._allow(self.functions, self.balancer, ports.test_listener_port, what)
        # The DNS name of an internet-facing one resolves to public addresses, also inside the VPC.
        # So it sees the addresses of the NAT gateways.
        for address in outgoing:
            self.balancer.add_ingress_rule(
                ec2.Peer.ipv4(f"{address}/32"),
                ec2.Port.tcp(ports.test_listener_port),
                "the checks before traffic moves",
            )

    def _open_to_clients(self, configuration: Configuration, clients: Clients) -> None:
        """Open the internal load balancer, or else the tasks. Clients may also bypass the load
        balancer through the Cloud Map name, which is how gRPC reaches tasks whose target groups use
        HTTP/1.1. The tasks' own group is a client too, because pre-deploy steps run in it."""
        port, ports = configuration.service.port, configuration.load_balancer
        entrances = []
        if self.balancer_id:
            if not configuration.raft.secure:  # a listener can't forward the tasks' own TLS
                listeners = filter(None, (ports.listener_port, configuration.redirecting_port))
                entrances += [(self.balancer, listener, "users") for listener in listeners]
            if configuration.peers_name and self._is_made(self.tasks):
                entrances.append((self.tasks, port, "users, by Cloud Map"))
            what = "the checks before traffic moves"
            self._allow(self.functions, self.balancer, ports.test_listener_port, what)
        else:
            entrances.append((self.tasks, port, "users"))
            self._admit_functions(port, "requests to the client port")
        for group, entrance, what in entrances:
            clients.admit(group, entrance, what)
            self._allow(self.tasks, group, entrance, "tasks as clients")

    def _is_made(self, group: ec2.ISecurityGroup) -> bool:
        return group.node.id in self.made

    def _allow(
        self, source: ec2.ISecurityGroup, target: ec2.ISecurityGroup, port: int, what: str
    ) -> None:
        if self._is_made(source) or self._is_made(target):
            target.connections.allow_from(source, ec2.Port.tcp(port), what)


def is_needed(configuration: Configuration) -> bool:
    """Whether the stack would create anything: the VPC, a security group, or a rule."""
    adopt = configuration.adopt
    if not configuration.is_blue_green:  # an adopted service gets a single stack
        groups = adopt.tasks_security_group and adopt.functions_security_group
        return not (adopt.service or groups)
    groups = (
        adopt.load_balancer_security_group,
        adopt.tasks_security_group,
        adopt.functions_security_group,
    )
    return not (adopt.vpc and all(groups)) or bool(adopt.outgoing_addresses)


class NetworkStack(Stack):
    """The stack ``<name>-network``. ``resources``: what the other stacks use."""

    def __init__(
        self, scope: Construct, configuration: Configuration, env: Environment | None
    ) -> None:
        super().__init__(
            scope,
            f"{configuration.service.name}-network",
            env=env,
            **build_stack_properties(configuration, "network", "network and security groups"),
        )
        adopt = configuration.adopt
        made = None if adopt.vpc else Vpc(self, configuration)
        groups = SecurityGroups(
            self,
            configuration,
            made.vpc if made else imported_resources.import_vpc(self, adopt.vpc),
            made.outgoing if made else adopt.outgoing_addresses,
            list_clients(configuration),
        )
        self.client_group = groups.clients.group if groups.clients else None
        self.resources = NetworkResources(
            vpc=made.vpc.vpc_id if made else adopt.vpc,
            private_subnets=_ids(made.vpc.private_subnets) if made else adopt.private_subnets,
            public_subnets=_ids(made.vpc.public_subnets) if made else adopt.public_subnets,
            balancer=groups.balancer_id,
            tasks=groups.tasks.security_group_id,
            functions=groups.functions.security_group_id,
        )
        if made:
            self._output_for_others(made.outgoing)
        if configuration.database.secret:
            self._output_who_connects()

    @property
    def availability_zones(self) -> list[str]:
        """The VPC's zones. In a stack with an account and a region, the CDK would look them up in
        AWS, and synthesis would need credentials."""
        return list_zones(self, ZONES)

    def _output_for_others(self, outgoing: list[str]) -> None:
        """Output the values that another service in the same network needs for its ``[adopt]``."""
        resources = self.resources
        values = {
            "Vpc": resources.vpc,
            "PrivateSubnets": ",".join(resources.private_subnets),
            "PublicSubnets": ",".join(resources.public_subnets),
            "OutgoingAddresses": ",".join(outgoing),
            "OutgoingAddress": outgoing[0],  # kept from releases that had only one
            "LoadBalancerSecurityGroup": resources.balancer,
        }
        for name, value in values.items():
            if value:
                CfnOutput(self, name, value=value)

    def _output_who_connects(self) -> None:
        """Output the security groups that the database's owner must allow to connect."""
        groups = {"Tasks": self.resources.tasks, "Functions": self.resources.functions}
        for name, group in groups.items():
            CfnOutput(self, f"{name}SecurityGroup", value=group)


def _ids(subnets: list[ec2.ISubnet]) -> tuple[str, ...]:
    return tuple(subnet.subnet_id for subnet in subnets)
