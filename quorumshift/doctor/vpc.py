"""Reads the VPC's subnets, routes, security groups and endpoints, for the network checks.

A resource is *adopted* if ``[adopt]`` lists it, and *in use* if the tasks, the load balancer or the
Observe Lambda function use it.

``aws("ec2")`` returns a client, and ``aws[query]`` another query's result. ``aws.services`` has a
view of ``aws`` for each ECS service. A query's resource counts as missing if the query returns
``None``, or if AWS returns an error code in ``absent``.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.doctor.checks import (
    QueryResult,
)
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.queries import Aws, query
from quorumshift.doctor.service import read_instances, read_service
from quorumshift.doctor.traffic import read_balancer
from quorumshift.domain.ecs.services import NetworkPlacement

_INTERNET_GATEWAY_PREFIX = "igw-"
_Clients = Callable[[str], Any]
_DEFAULT_DESTINATIONS = ("0.0.0.0/0", "::/0")
_ROUTE_TARGET_KEYS = (
    *("NatGatewayId", "GatewayId", "TransitGatewayId", "NetworkInterfaceId", "InstanceId"),
    *(
        "VpcPeeringConnectionId",
        "EgressOnlyInternetGatewayId",
        "LocalGatewayId",
        "CarrierGatewayId",
    ),
    "CoreNetworkArn",
)
_ENDPOINT_SERVICE_NAME = re.compile(r"amazonaws\.[a-z0-9-]+\.(.+)")
_NOT_FOUND_CODES = ("InvalidSubnetID.NotFound", "InvalidGroup.NotFound", "InvalidVpcID.NotFound")


@dataclass(frozen=True, slots=True)
class Subnet:
    """A subnet and its default route.

    ``cidr``: the IPv4 range, or an empty string for an IPv6-only subnet.
    ``gateway``: the ID of the default route's target, or an empty string without a default route.
    ``public_addresses``: that gateway's public IP addresses, if they are known.
    ``table``: the ID of the route table.
    """

    id: str
    vpc: str
    zone: str
    cidr: str
    gateway: str = ""
    public_addresses: tuple[str, ...] = ()
    table: str = ""


@dataclass(frozen=True, slots=True)
class VpcLayout:
    """The details of the whole VPC that are needed to suggest a fix for a subnet without internet
    access.

    ``ranges``: all of the VPC's IPv4 ranges.
    ``with_nat``: the IDs of subnets that route to a NAT gateway, at most one per zone.
    """

    ranges: tuple[str, ...]
    with_nat: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SecurityGroupRule:
    """A rule of a security group.

    ``protocol``: ``tcp``, a number, or ``-1`` for all.
    ``first``, ``last``: the port range, or -1 for all ports.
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

    ``tables``: a gateway endpoint's route tables, or ``None`` for an interface endpoint.
    ``is_limited``: its policy does not allow everything to everybody.
    """

    private_dns: bool = True
    groups: frozenset[str] = frozenset()
    id: str = ""
    tables: frozenset[str] | None = None
    is_limited: bool = False


@query("ec2:DescribeVpcs", absent=_NOT_FOUND_CODES)
def read_vpc(aws: Aws) -> str | None:
    """Read the id of the adopted VPC."""
    vpc = aws.expected.adopt.vpc
    return str(aws("ec2").describe_vpcs(VpcIds=[vpc])["Vpcs"][0]["VpcId"]) if vpc else None


@query(
    "ec2:DescribeSubnets",
    "ec2:DescribeRouteTables",
    "ec2:DescribeNatGateways",
    absent=_NOT_FOUND_CODES,
)
def read_subnets(aws: Aws) -> Mapping[str, Subnet] | None:
    """Read the subnets that are in use or adopted. Those that do not exist are left out."""
    ids = {
        *aws.expected.adopt.subnets,
        *(subnet_id for placement in _list_placements(aws) for subnet_id in placement.subnets),
    }
    subnets = _describe_by_filter(aws, "describe_subnets", "Subnets", "subnet-id", ids)
    routes = _fetch_default_routes(aws, {str(subnet["VpcId"]) for subnet in subnets})
    public_addresses = _fetch_nat_addresses(
        aws, {gateway for gateway, _ in routes.values() if gateway.startswith("nat-")}
    )
    return {
        str(subnet["SubnetId"]): _parse_subnet(subnet, routes, public_addresses)
        for subnet in subnets
    } or None


@query(
    "ec2:DescribeVpcs", "ec2:DescribeSubnets", "ec2:DescribeRouteTables", absent=_NOT_FOUND_CODES
)
def read_surroundings(aws: Aws) -> VpcLayout | None:
    """Read the VPC's address ranges and NAT subnets, but only if a subnet in use has no outbound
    route for private addresses."""
    used_subnets = (aws[read_subnets].value or {}).values()
    if not (vpc_ids := {subnet.vpc for subnet in used_subnets if not has_outbound_route(subnet)}):
        return None
    vpc_descriptions = _describe_by_filter(aws, "describe_vpcs", "Vpcs", "vpc-id", vpc_ids)
    routes = _fetch_default_routes(aws, vpc_ids)
    ranges = {vpc["CidrBlock"] for vpc in vpc_descriptions} | {
        association["CidrBlock"]
        for vpc in vpc_descriptions
        for association in vpc.get("CidrBlockAssociationSet") or ()
        if association["CidrBlockState"]["State"] == "associated"
    }
    subnet_descriptions = _describe_by_filter(aws, "describe_subnets", "Subnets", "vpc-id", vpc_ids)
    subnets = (_parse_subnet(subnet, routes, public_addresses={}) for subnet in subnet_descriptions)
    nat_subnet_by_zone = {
        subnet.zone: subnet.id
        for subnet in subnets
        if subnet.cidr and subnet.gateway.startswith("nat-")
    }
    return VpcLayout(tuple(sorted(ranges)), tuple(sorted(nat_subnet_by_zone.values())))


def has_outbound_route(subnet: Subnet, *, public: bool = False) -> bool:
    """Whether the subnet has a usable default route. An internet gateway counts only if the client
    has a public IP address (``public``)."""
    return bool(subnet.gateway) and (
        public or not subnet.gateway.startswith(_INTERNET_GATEWAY_PREFIX)
    )


@query("ec2:DescribeSecurityGroups", absent=_NOT_FOUND_CODES)
def read_security_groups(aws: Aws) -> Mapping[str, SecurityGroup] | None:
    """Read the security groups that are in use, adopted or attached to a VPC endpoint."""
    ids = {
        *aws.expected.adopt.security_groups,
        *(group_id for placement in _list_placements(aws) for group_id in placement.groups),
        *(
            group_id
            for endpoint in (aws[read_endpoints].value or {}).values()
            for group_id in endpoint.groups
        ),
    }
    return {
        str(group["GroupId"]): SecurityGroup(
            id=str(group["GroupId"]),
            vpc=str(group["VpcId"]),
            inbound=tuple(map(_parse_rule, group.get("IpPermissions") or ())),
            outbound=tuple(map(_parse_rule, group.get("IpPermissionsEgress") or ())),
        )
        for group in _describe_by_filter(
            aws, "describe_security_groups", "SecurityGroups", "group-id", ids
        )
    } or None


@query("ec2:DescribeVpcEndpoints")
def read_endpoints(aws: Aws) -> Mapping[str, Endpoint]:
    """Read the available VPC endpoints by short service name, such as ``ecr.api`` for
    ``com.amazonaws.us-east-1.ecr.api``."""
    vpcs = {subnet.vpc for subnet in (aws[read_subnets].value or {}).values()}
    vpcs.add(aws.expected.adopt.vpc)
    endpoints = _describe_by_filter(
        aws, "describe_vpc_endpoints", "VpcEndpoints", "vpc-id", vpcs - {""}
    )
    available = (
        endpoint for endpoint in endpoints if str(endpoint.get("State")).lower() == "available"
    )
    # S3 may have both kinds of endpoint. The gateway sorts last, so it wins.
    ordered = sorted(available, key=lambda endpoint: endpoint.get("VpcEndpointType") == "Gateway")
    return {
        match[1]: _parse_endpoint(endpoint)
        for endpoint in ordered
        if (match := _ENDPOINT_SERVICE_NAME.search(endpoint["ServiceName"]))
    }


def _parse_endpoint(endpoint: Mapping[str, Any]) -> Endpoint:
    kind = endpoint.get("VpcEndpointType")
    return Endpoint(
        private_dns=kind != "Interface" or bool(endpoint.get("PrivateDnsEnabled")),
        groups=frozenset(group["GroupId"] for group in endpoint.get("Groups") or ()),
        id=str(endpoint.get("VpcEndpointId", "")),
        tables=frozenset(endpoint.get("RouteTableIds", ())) if kind == "Gateway" else None,
        is_limited=_is_restrictive_policy(endpoint.get("PolicyDocument")),
    )


def _is_restrictive_policy(policy: str | None) -> bool:
    """Whether an endpoint's policy denies anything, has a condition, or allows only some
    actions."""
    statements = json.loads(policy)["Statement"] if policy else []
    return any(
        statement["Effect"] == "Deny"
        or "Condition" in statement
        or statement.get("Action") not in ("*", ["*"])
        for statement in (statements if isinstance(statements, list) else [statements])
    )


def _list_placements(aws: Aws) -> list[NetworkPlacement]:
    """List the subnets and security groups of every task set, the load balancer, the Observe Lambda
    function and the tasks' EC2 instances."""
    services = [view[read_service].value for view in aws.services]
    observe = aws[read_functions].get(aws.expected.observe, QueryResult())
    balancer = aws[read_balancer].value
    resources = (
        *(task_set for service in services if service for task_set in service.sets),
        balancer,
        observe.value,
    )
    instances = (view[read_instances].value for view in aws.services)
    return [
        *(resource.placement for resource in resources if resource and resource.placement),
        *filter(None, instances),
    ]


def fetch_vpc_subnets(aws: _Clients, vpc: str) -> list[Subnet]:
    """Return all the subnets of a VPC, with their default routes."""
    routes = _fetch_default_routes(aws, {vpc})
    gateways = {gateway for gateway, _ in routes.values() if gateway.startswith("nat-")}
    addresses = _fetch_nat_addresses(aws, gateways)
    subnets = _describe_by_filter(aws, "describe_subnets", "Subnets", "vpc-id", {vpc})
    return [_parse_subnet(subnet, routes, addresses) for subnet in subnets]


def _describe_by_filter(
    aws: _Clients, operation: str, result_key: str, filter_name: str, ids: set[str]
) -> list[Any]:
    """Call an EC2 describe operation, filtered to these IDs. Passing the IDs directly would fail if
    any of them doesn't exist."""
    if not ids:
        return []
    filters = [{"Name": filter_name, "Values": sorted(ids)}]
    return list(paginate(getattr(aws("ec2"), operation), result_key, "NextToken", Filters=filters))


def _parse_subnet(
    description: Mapping[str, Any],
    routes: Mapping[str, tuple[str, str]],
    public_addresses: Mapping[str, tuple[str, ...]],
) -> Subnet:
    """Parse a subnet and look up its default route. A subnet without its own route table uses the
    VPC's main table."""
    subnet_id = str(description["SubnetId"])
    vpc = str(description["VpcId"])
    zone = str(description["AvailabilityZone"])
    cidr = str(description.get("CidrBlock") or "")
    gateway, table = routes.get(subnet_id, routes.get(vpc, ("", "")))
    return Subnet(subnet_id, vpc, zone, cidr, gateway, public_addresses.get(gateway, ()), table)


def _fetch_default_routes(aws: _Clients, vpcs: set[str]) -> dict[str, tuple[str, str]]:
    """Map each subnet ID to (default gateway ID, route table ID). A VPC's main table is listed
    under the VPC's ID."""
    routes: dict[str, tuple[str, str]] = {}
    for table in _describe_by_filter(aws, "describe_route_tables", "RouteTables", "vpc-id", vpcs):
        gateway_and_table = (
            _find_default_gateway(table.get("Routes") or ()),
            str(table.get("RouteTableId", "")),
        )
        for association in table.get("Associations") or ():
            subnet_or_vpc = association.get("SubnetId")
            if not subnet_or_vpc and association.get("Main"):
                subnet_or_vpc = table["VpcId"]
            if subnet_or_vpc:
                routes[str(subnet_or_vpc)] = gateway_and_table
    return routes


def _find_default_gateway(routes: Iterable[Mapping[str, Any]]) -> str:
    """Return the ID of the working default route's target, or an empty string if there is none."""
    for route in routes:
        if (
            route.get("DestinationCidrBlock") in _DEFAULT_DESTINATIONS
            and route.get("State") != "blackhole"
        ):
            return next((str(route[key]) for key in _ROUTE_TARGET_KEYS if route.get(key)), "")
    return ""


def _fetch_nat_addresses(aws: _Clients, gateways: set[str]) -> dict[str, tuple[str, ...]]:
    """Map each NAT gateway's ID to its public IP addresses."""
    if not gateways:
        return {}
    descriptions = paginate(
        aws("ec2").describe_nat_gateways, "NatGateways", "NextToken", NatGatewayIds=sorted(gateways)
    )
    return {
        str(gateway["NatGatewayId"]): tuple(
            address["PublicIp"]
            for address in gateway.get("NatGatewayAddresses") or ()
            if address.get("PublicIp")
        )
        for gateway in descriptions
    }


def _parse_rule(rule: Mapping[str, Any]) -> SecurityGroupRule:
    cidrs = [ip_range["CidrIp"] for ip_range in rule.get("IpRanges") or ()]
    cidrs += [ip_range["CidrIpv6"] for ip_range in rule.get("Ipv6Ranges") or ()]
    return SecurityGroupRule(
        protocol=str(rule["IpProtocol"]),
        first=int(rule.get("FromPort", -1)),
        last=int(rule.get("ToPort", -1)),
        groups=frozenset(pair["GroupId"] for pair in rule.get("UserIdGroupPairs") or ()),
        cidrs=tuple(cidrs),
        lists=tuple(prefix_list["PrefixListId"] for prefix_list in rule.get("PrefixListIds") or ()),
    )
