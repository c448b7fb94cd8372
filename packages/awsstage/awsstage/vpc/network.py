"""What a function in a VPC can reach: AWS by routes and endpoints, and tasks by security groups.

Programs listen on loopback addresses, so a rule for an address range is compared with the range of
the other side's subnet. Network ACLs, prefix lists and the policies of endpoints are not compared.
A function may get an interface in any of its subnets, so each one must have the way.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol, runtime_checkable

from awsstage.core.world import ACCOUNT, REGION
from awsstage.core.wrapping import wrap

_HTTPS, _ANYWHERE = 443, "0.0.0.0/0"
_ENDPOINTS = {"cloudwatch": "monitoring", "ecr": "ecr.api"}
"""Where the name of an endpoint is not the prefix in IAM."""
Ports = list[tuple[int, int]]


class Interface(NamedTuple):
    """One end of a connection, by the ids of its subnet and its security groups."""

    subnet: str
    groups: Sequence[str]


@runtime_checkable
class HasTasks(Protocol):
    """The engine of ECS."""

    def interfaces(self) -> Iterable[tuple[str, Interface]]:
        """The address and the interface of each task."""


class NetworkEngine:
    """Decides by moto's records of EC2."""

    def __init__(self, engines: Sequence[HasTasks] = ()) -> None:
        self._engines = engines

    def install(self) -> None:
        """Let ModifyVpcEndpoint switch private DNS, which moto ignores."""
        from moto.ec2.responses.vpcs import VPCs

        def modify(original: Callable[[], Any], call: Any) -> Any:
            answer = original()
            if (enabled := call._get_param("PrivateDnsEnabled")) is not None:
                _ec2().vpc_end_points[
                    call._get_param("VpcEndpointId")
                ].private_dns_enabled = enabled
            return answer

        wrap(VPCs, "modify_vpc_endpoint", "self", modify)

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""

    def open_ports(self, function: Any) -> dict[str, Ports]:
        """Address of each task → the TCP ports that this function reaches there."""
        own = list(_interfaces(function))
        found: dict[str, Ports] = {}
        for address, task in (
            one for engine in self._engines if own for one in engine.interfaces()
        ):
            found[address] = [(0, 65535)]
            for one in own:
                found[address] = _both(found[address], ports_between(one, task))
        return found

    def why_unreached(self, name: str, service: str) -> str:
        """Why the function of this name gets no answer from an API; empty: it gets one."""
        from moto.awslambda.exceptions import UnknownFunctionException
        from moto.awslambda.models import lambda_backends

        try:
            function = lambda_backends[ACCOUNT][REGION].get_function(name)
        except UnknownFunctionException:
            return ""
        return next(filter(None, (why_no_way(one, service) for one in _interfaces(function))), "")


def ports_between(source: Interface, target: Interface) -> Ports:
    """The TCP ports that the groups of both sides allow."""
    return _both(
        _allowed(source, target, "egress_rules"), _allowed(target, source, "ingress_rules")
    )


def why_no_way(source: Interface, service: str) -> str:
    """Why an interface without a public address cannot call an API; empty: it can."""
    ec2 = _ec2()
    vpc, table = ec2.get_subnet(source.subnet).vpc_id, _route_table(source.subnet)
    name = f"com.amazonaws.{REGION}.{_ENDPOINTS.get(service, service)}"
    ours = (one for one in list(ec2.vpc_end_points.values()) if one.vpc_id == vpc)
    endpoints = [one for one in ours if one.service_name == name and one.state == "available"]
    for one in endpoints:
        if one.vpc_endpoint_type == "Interface" and one.private_dns_enabled:  # whatever the routes
            target = Interface(one.subnet_ids[0], one.security_group_ids)
            is_open = _has_https(ports_between(source, target))
            return "" if is_open else f"security groups block access to VPC endpoint {one.id}"
    if not _has_https(_allowed(source, None, "egress_rules")):
        return "its security groups don't allow outbound HTTPS"
    if any(table.id in (one.route_table_ids or ()) for one in endpoints):
        return ""
    default = (one for one in table.routes if one.destination_cidr_block == _ANYWHERE)
    if any(one.nat_gateway or one.transit_gateway or one.instance for one in default):
        return ""
    return f"{source.subnet} has no route to a NAT gateway, and no endpoint {name}"


def _ec2() -> Any:
    from moto.ec2.models import ec2_backends

    return ec2_backends[ACCOUNT][REGION]


def _interfaces(function: Any) -> Iterator[Interface]:
    given = function.vpc_config or {}
    return (Interface(one, given["SecurityGroupIds"]) for one in given.get("SubnetIds") or ())


def _route_table(subnet: str) -> Any:
    vpc = _ec2().get_subnet(subnet).vpc_id
    tables = [one for one in list(_ec2().route_tables.values()) if one.vpc_id == vpc]
    own = (t for t in tables if any(one.get("SubnetId") == subnet for one in t.associations))
    return next(own, None) or next(one for one in tables if one.main_association_id)


def _allowed(own: Interface, peer: Interface | None, direction: str) -> Ports:
    """``peer``: ``None`` is an address outside the VPC."""
    cidr = _ec2().get_subnet(peer.subnet).cidr_block if peer else _ANYWHERE

    def fits(rule: Any) -> bool:
        if given := rule.ip_range.get("CidrIp"):
            wider = ipaddress.IPv4Network(given, strict=False)
            return ipaddress.IPv4Network(cidr).subnet_of(wider)
        return bool(peer and rule.source_group.get("GroupId") in peer.groups)

    groups = filter(None, map(_ec2().get_security_group_from_id, own.groups))
    rules = (rule for one in groups for rule in list(getattr(one, direction)))
    return [
        (0, 65535) if rule.ip_protocol == "-1" else (rule.from_port, rule.to_port)
        for rule in rules
        if rule.ip_protocol in ("-1", "tcp") and fits(rule)
    ]


def _both(some: Ports, others: Ports) -> Ports:
    common = {(max(a, c), min(b, d)) for a, b in some for c, d in others}
    return sorted((first, last) for first, last in common if first <= last)


def _has_https(ports: Ports) -> bool:
    return any(first <= _HTTPS <= last for first, last in ports)
