"""Decides which AWS APIs and tasks a Lambda function in a VPC can reach.

Routes, VPC endpoints and security groups are evaluated, but network ACLs, prefix lists and endpoint
policies aren't. Programs really listen on loopback addresses, so a rule's CIDR range is compared
with the range of the peer's subnet. Lambda may use any of a function's subnets, so all of them need
a network path.
"""

import ipaddress
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol, runtime_checkable

from awsstage.core.world import ACCOUNT, REGION
from awsstage.core.wrapping import wrap_moto_method

_HTTPS = 443
_ANYWHERE = "0.0.0.0/0"
_ENDPOINTS = {"cloudwatch": "monitoring", "ecr": "ecr.api"}
"""The services whose VPC endpoint name differs from their IAM prefix."""
Ports = list[tuple[int, int]]
"""Inclusive port ranges."""


class Interface(NamedTuple):
    """One end of a connection, by the ids of its subnet and its security groups."""

    subnet: str
    groups: Sequence[str]


@runtime_checkable
class HasTasks(Protocol):
    """The part of the ECS engine that this module needs."""

    def interfaces(self) -> Iterable[tuple[str, Interface]]:
        """Return each task's address and network interface."""


class NetworkEngine:
    """Checks a function's connectivity against the EC2 resources that moto stores."""

    def __init__(self, engines: Sequence[HasTasks] = ()) -> None:
        self._engines = engines

    def install(self) -> None:
        """Let ModifyVpcEndpoint switch private DNS, which moto ignores."""
        from moto.ec2.responses.vpcs import VPCs

        def modify(original: Callable[[], Any], call: Any) -> Any:
            response = original()
            if (enabled := call._get_param("PrivateDnsEnabled")) is not None:
                endpoint = _ec2().vpc_end_points[call._get_param("VpcEndpointId")]
                endpoint.private_dns_enabled = enabled
            return response

        wrap_moto_method(VPCs, "modify_vpc_endpoint", "self", modify)

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""

    def open_ports(self, function: Any) -> dict[str, Ports]:
        """Return the TCP ports that a function can reach, by task address. The result is empty for
        a function that isn't in a VPC."""
        sources = list(_list_interfaces(function))
        if not sources:
            return {}
        ports: dict[str, Ports] = {}
        for engine in self._engines:
            for address, task in engine.interfaces():
                ports[address] = [(0, 65535)]
                for source in sources:
                    ports[address] = _intersect_ports(ports[address], ports_between(source, task))
        return ports

    def why_unreached(self, name: str, service: str) -> str:
        """Return why the function ``name`` can't reach a service's API, or an empty string if it
        can."""
        from moto.awslambda.exceptions import UnknownFunctionException
        from moto.awslambda.models import lambda_backends

        try:
            function = lambda_backends[ACCOUNT][REGION].get_function(name)
        except UnknownFunctionException:
            return ""
        reasons = (why_api_unreachable(source, service) for source in _list_interfaces(function))
        return next(filter(None, reasons), "")


def ports_between(source: Interface, target: Interface) -> Ports:
    """Return the TCP ports that both sides' security groups allow from ``source`` to ``target``."""
    return _intersect_ports(
        _list_allowed_ports(source, target, "egress_rules"),
        _list_allowed_ports(target, source, "ingress_rules"),
    )


def why_api_unreachable(source: Interface, service: str) -> str:
    """Return why an interface without a public address can't reach a service's API, or an empty
    string if it can."""
    ec2 = _ec2()
    vpc = ec2.get_subnet(source.subnet).vpc_id
    table = _find_route_table(source.subnet)
    name = f"com.amazonaws.{REGION}.{_ENDPOINTS.get(service, service)}"
    vpc_endpoints = (
        endpoint for endpoint in list(ec2.vpc_end_points.values()) if endpoint.vpc_id == vpc
    )
    endpoints = [
        endpoint
        for endpoint in vpc_endpoints
        if endpoint.service_name == name and endpoint.state == "available"
    ]
    for endpoint in endpoints:
        # With private DNS, calls go to the interface endpoint regardless of the routes.
        if endpoint.vpc_endpoint_type == "Interface" and endpoint.private_dns_enabled:
            target = Interface(endpoint.subnet_ids[0], endpoint.security_group_ids)
            is_open = _has_https(ports_between(source, target))
            return "" if is_open else f"security groups block access to VPC endpoint {endpoint.id}"
    if not _has_https(_list_allowed_ports(source, None, "egress_rules")):
        return "its security groups don't allow outbound HTTPS"
    if any(table.id in (endpoint.route_table_ids or ()) for endpoint in endpoints):
        return ""  # through a gateway endpoint
    default_routes = (route for route in table.routes if route.destination_cidr_block == _ANYWHERE)
    if any(
        route.nat_gateway or route.transit_gateway or route.instance for route in default_routes
    ):
        return ""
    return f"{source.subnet} has no route to a NAT gateway, and no endpoint {name}"


def _ec2() -> Any:
    from moto.ec2.models import ec2_backends

    return ec2_backends[ACCOUNT][REGION]


def _list_interfaces(function: Any) -> Iterator[Interface]:
    config = function.vpc_config or {}
    return (
        Interface(subnet, config["SecurityGroupIds"]) for subnet in config.get("SubnetIds") or ()
    )


def _find_route_table(subnet: str) -> Any:
    """Return the route table that is associated with a subnet, or else the VPC's main route
    table."""
    vpc = _ec2().get_subnet(subnet).vpc_id
    tables = [table for table in list(_ec2().route_tables.values()) if table.vpc_id == vpc]
    associated = (
        table
        for table in tables
        if any(association.get("SubnetId") == subnet for association in table.associations)
    )
    return next(associated, None) or next(table for table in tables if table.main_association_id)


def _list_allowed_ports(interface: Interface, peer: Interface | None, direction: str) -> Ports:
    """Return the TCP ports that an interface's security groups allow to or from ``peer``, which is
    ``None`` for an address outside the VPC. ``direction`` is ``egress_rules`` or ``ingress_rules``.
    """
    peer_cidr = _ec2().get_subnet(peer.subnet).cidr_block if peer else _ANYWHERE

    def covers_peer(rule: Any) -> bool:
        if rule_cidr := rule.ip_range.get("CidrIp"):
            rule_network = ipaddress.IPv4Network(rule_cidr, strict=False)
            return ipaddress.IPv4Network(peer_cidr).subnet_of(rule_network)
        return bool(peer and rule.source_group.get("GroupId") in peer.groups)

    groups = filter(None, map(_ec2().get_security_group_from_id, interface.groups))
    rules = (rule for group in groups for rule in list(getattr(group, direction)))
    return [
        (0, 65535) if rule.ip_protocol == "-1" else (rule.from_port, rule.to_port)
        for rule in rules
        if rule.ip_protocol in ("-1", "tcp") and covers_peer(rule)  # -1 means all protocols
    ]


def _intersect_ports(ranges: Ports, other_ranges: Ports) -> Ports:
    common = {
        (max(low, other_low), min(high, other_high))
        for low, high in ranges
        for other_low, other_high in other_ranges
    }
    return sorted((first, last) for first, last in common if first <= last)


def _has_https(ports: Ports) -> bool:
    return any(first <= _HTTPS <= last for first, last in ports)
