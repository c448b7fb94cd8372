"""Reads the VPC: its subnets with their routes, its security groups and its endpoints."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.doctor.checks import (
    QueryResult,
)
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.queries import Aws, query
from quorumshift.doctor.service import Placement, read_instances, read_service
from quorumshift.doctor.traffic import read_balancer

_INTERNET_GATEWAY = "igw-"
_DEFAULT = ("0.0.0.0/0", "::/0")
_LEADS_TO = (
    *("NatGatewayId", "GatewayId", "TransitGatewayId", "NetworkInterfaceId", "InstanceId"),
    *(
        "VpcPeeringConnectionId",
        "EgressOnlyInternetGatewayId",
        "LocalGatewayId",
        "CarrierGatewayId",
    ),
    "CoreNetworkArn",
)
_SERVICE = re.compile(r"amazonaws\.[a-z0-9-]+\.(.+)")
_NONE = ("InvalidSubnetID.NotFound", "InvalidGroup.NotFound", "InvalidVpcID.NotFound")


@dataclass(frozen=True, slots=True)
class Subnet:
    """A subnet.

    ``cidr``: its IPv4 addresses; empty: it only has IPv6.
    ``gateway``: the id of its default route's target; empty: it has none.
    ``public_addresses``: those of that gateway, if they are known.
    ``table``: the id of its route table.
    """

    id: str
    vpc: str
    zone: str
    cidr: str
    gateway: str = ""
    public_addresses: tuple[str, ...] = ()
    table: str = ""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The rest of the VPC. ``ranges``: all its IPv4 addresses. ``with_nat``: in each zone a subnet
    whose default route leads to a NAT gateway."""

    ranges: tuple[str, ...]
    with_nat: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SecurityGroupRule:
    """A rule of a security group.

    ``protocol``: ``tcp``, a number, or ``-1`` for all.
    ``first``, ``last``: its port range; -1: all ports.
    ``groups``, ``cidrs``, ``lists``: the security groups, address ranges and prefix lists on the
    other side. The addresses of a prefix list are not read.
    """

    protocol: str
    first: int
    last: int
    groups: frozenset[str] = frozenset()
    cidrs: tuple[str, ...] = ()
    lists: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SecurityGroup:
    """A security group with its rules."""

    id: str
    vpc: str
    inbound: tuple[SecurityGroupRule, ...]
    outbound: tuple[SecurityGroupRule, ...]


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A VPC endpoint. A gateway has no security groups, and needs no private DNS.

    ``tables``: the route tables of a gateway; ``None``: it is an interface.
    ``is_limited``: its policy does not allow everything to everybody.
    """

    private_dns: bool = True
    groups: frozenset[str] = frozenset()
    id: str = ""
    tables: frozenset[str] | None = None
    is_limited: bool = False


@query("ec2:DescribeVpcs", absent=_NONE)
def read_vpc(aws: Aws) -> str | None:
    """Read the id of the adopted VPC."""
    vpc = aws.expected.adopt.vpc
    return str(aws("ec2").describe_vpcs(VpcIds=[vpc])["Vpcs"][0]["VpcId"]) if vpc else None


@query("ec2:DescribeSubnets", "ec2:DescribeRouteTables", "ec2:DescribeNatGateways", absent=_NONE)
def read_subnets(aws: Aws) -> Mapping[str, Subnet] | None:
    """Read the subnets that are in use or adopted. Those that do not exist are left out."""
    ids = {*aws.expected.adopt.subnets, *(one for at in _placements(aws) for one in at.subnets)}
    found = _describe(aws, "describe_subnets", "Subnets", "subnet-id", ids)
    routes = _routes(aws, {str(one["VpcId"]) for one in found})
    public = _public_addresses(aws, {one for one, _ in routes.values() if one.startswith("nat-")})
    return {str(one["SubnetId"]): _parse_subnet(one, routes, public) for one in found} or None


@query("ec2:DescribeVpcs", "ec2:DescribeSubnets", "ec2:DescribeRouteTables", absent=_NONE)
def read_surroundings(aws: Aws) -> Surroundings | None:
    """Read the rest of the VPC, if a subnet that is in use has no way out."""
    used = (aws[read_subnets].value or {}).values()
    if not (vpcs := {one.vpc for one in used if not leads_out(one)}):
        return None
    described, routes = _describe(aws, "describe_vpcs", "Vpcs", "vpc-id", vpcs), _routes(aws, vpcs)
    ranges = {one["CidrBlock"] for one in described} | {
        each["CidrBlock"]
        for one in described
        for each in one.get("CidrBlockAssociationSet") or ()
        if each["CidrBlockState"]["State"] == "associated"
    }
    found = _describe(aws, "describe_subnets", "Subnets", "vpc-id", vpcs)
    subnets = (_parse_subnet(one, routes, {}) for one in found)
    in_zone = {one.zone: one.id for one in subnets if one.cidr and one.gateway.startswith("nat-")}
    return Surroundings(tuple(sorted(ranges)), tuple(sorted(in_zone.values())))


def leads_out(subnet: Subnet, *, public: bool = False) -> bool:
    """``public``: for one that has a public address."""
    return bool(subnet.gateway) and (public or not subnet.gateway.startswith(_INTERNET_GATEWAY))


@query("ec2:DescribeSecurityGroups", absent=_NONE)
def read_security_groups(aws: Aws) -> Mapping[str, SecurityGroup] | None:
    """Read the security groups that are in use or adopted."""
    ids = {
        *aws.expected.adopt.security_groups,
        *(one for at in _placements(aws) for one in at.groups),
        *(one for at in (aws[read_endpoints].value or {}).values() for one in at.groups),
    }
    return {
        str(one["GroupId"]): SecurityGroup(
            id=str(one["GroupId"]),
            vpc=str(one["VpcId"]),
            inbound=tuple(map(_parse_rule, one.get("IpPermissions") or ())),
            outbound=tuple(map(_parse_rule, one.get("IpPermissionsEgress") or ())),
        )
        for one in _describe(aws, "describe_security_groups", "SecurityGroups", "group-id", ids)
    } or None


@query("ec2:DescribeVpcEndpoints")
def read_endpoints(aws: Aws) -> Mapping[str, Endpoint]:
    """Read the available VPC endpoints: ``com.amazonaws.us-east-1.ecr.api`` → ``ecr.api``."""
    vpcs = {one.vpc for one in (aws[read_subnets].value or {}).values()} | {aws.expected.adopt.vpc}
    found = _describe(aws, "describe_vpc_endpoints", "VpcEndpoints", "vpc-id", vpcs - {""})
    available = (one for one in found if str(one.get("State")).lower() == "available")
    return {
        name[1]: Endpoint(
            one.get("VpcEndpointType") != "Interface" or bool(one.get("PrivateDnsEnabled")),
            frozenset(group["GroupId"] for group in one.get("Groups") or ()),
            str(one.get("VpcEndpointId", "")),
            frozenset(one.get("RouteTableIds", ()))
            if one.get("VpcEndpointType") == "Gateway"
            else None,
            _is_limited(one.get("PolicyDocument")),
        )
        # S3 may have both kinds. Then the gateway counts.
        for one in sorted(available, key=lambda one: one.get("VpcEndpointType") == "Gateway")
        if (name := _SERVICE.search(one["ServiceName"]))
    }


def _is_limited(policy: str | None) -> bool:
    statements = json.loads(policy)["Statement"] if policy else []
    return any(
        one["Effect"] == "Deny" or "Condition" in one or one.get("Action") not in ("*", ["*"])
        for one in (statements if isinstance(statements, list) else [statements])
    )


def _placements(aws: Aws) -> list[Placement]:
    """Find where all task sets, the load balancer and the function Observe are."""
    services = [one[read_service].value for one in aws.services]
    observe = aws[read_functions].get(aws.expected.observe, QueryResult())
    balancer = aws[read_balancer].value
    placed = (*(each for one in services if one for each in one.sets), balancer, observe.value)
    instances = (one[read_instances].value for one in aws.services)
    return [*(one.placement for one in placed if one and one.placement), *filter(None, instances)]


def _describe(aws: Aws, operation: str, key: str, by: str, ids: set[str]) -> list[Any]:
    """Describe resources by a filter. A plain list of ids would fail if one does not exist."""
    if not ids:
        return []
    filters = [{"Name": by, "Values": sorted(ids)}]
    return list(paginate(getattr(aws("ec2"), operation), key, "NextToken", Filters=filters))


def _parse_subnet(
    found: Mapping[str, Any],
    routes: Mapping[str, tuple[str, str]],
    public: Mapping[str, tuple[str, ...]],
) -> Subnet:
    """Parse a subnet. One without its own route table uses the VPC's main table."""
    subnet, vpc = str(found["SubnetId"]), str(found["VpcId"])
    zone, cidr = str(found["AvailabilityZone"]), str(found.get("CidrBlock") or "")
    gateway, table = routes.get(subnet, routes.get(vpc, ("", "")))
    return Subnet(subnet, vpc, zone, cidr, gateway, public.get(gateway, ()), table)


def _routes(aws: Aws, vpcs: set[str]) -> dict[str, tuple[str, str]]:
    """Map each subnet to the gateway of its default route and to its table, and each VPC to those
    of its main table."""
    routes: dict[str, tuple[str, str]] = {}
    for table in _describe(aws, "describe_route_tables", "RouteTables", "vpc-id", vpcs):
        its = _default_gateway(table.get("Routes") or ()), str(table.get("RouteTableId", ""))
        for one in table.get("Associations") or ():
            if place := one.get("SubnetId") or (table["VpcId"] if one.get("Main") else ""):
                routes[str(place)] = its
    return routes


def _default_gateway(routes: Iterable[Mapping[str, Any]]) -> str:
    for route in routes:
        if route.get("DestinationCidrBlock") in _DEFAULT and route.get("State") != "blackhole":
            return next((str(route[key]) for key in _LEADS_TO if route.get(key)), "")
    return ""


def _public_addresses(aws: Aws, gateways: set[str]) -> dict[str, tuple[str, ...]]:
    if not gateways:
        return {}
    found = paginate(
        aws("ec2").describe_nat_gateways, "NatGateways", "NextToken", NatGatewayIds=sorted(gateways)
    )
    return {
        str(one["NatGatewayId"]): tuple(
            address["PublicIp"]
            for address in one.get("NatGatewayAddresses") or ()
            if address.get("PublicIp")
        )
        for one in found
    }


def _parse_rule(found: Mapping[str, Any]) -> SecurityGroupRule:
    cidrs = [one["CidrIp"] for one in found.get("IpRanges") or ()]
    cidrs += [one["CidrIpv6"] for one in found.get("Ipv6Ranges") or ()]
    return SecurityGroupRule(
        protocol=str(found["IpProtocol"]),
        first=int(found.get("FromPort", -1)),
        last=int(found.get("ToPort", -1)),
        groups=frozenset(one["GroupId"] for one in found.get("UserIdGroupPairs") or ()),
        cidrs=tuple(cidrs),
        lists=tuple(one["PrefixListId"] for one in found.get("PrefixListIds") or ()),
    )
