"""Chooses the subnets of the sandbox's tasks. It only reads."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, paginate
from quorumshift.domain.errors import InvalidRequest

_MOST_SUBNETS = 3


@dataclass(frozen=True, slots=True)
class Network:
    """``public``: the tasks need public addresses to reach their image."""

    vpc: str
    subnets: tuple[str, ...]
    public: bool


def choose_network(ec2: Any, named: Sequence[str], *, load_balancer: bool = False) -> Network:
    """Take the named subnets, or else the default VPC's. Raises ``InvalidRequest``."""
    default = [{"Name": "default-for-az", "Values": ["true"]}]
    which = {"SubnetIds": sorted(set(named))} if named else {"Filters": default}
    try:
        subnets = ec2.describe_subnets(**which)["Subnets"]
    except ClientError as error:
        if not aws_error_code(error).startswith("InvalidSubnet"):
            raise
        raise InvalidRequest(
            f"--subnet: {aws_error_message(error)}; check the ID and the region"
        ) from None
    if not subnets:
        raise InvalidRequest(
            "this region has no default VPC; use --subnet to choose a subnet from which tasks can "
            "pull the image"
        )
    vpc, *other_vpcs = sorted({subnet["VpcId"] for subnet in subnets})
    if other_vpcs:
        raise InvalidRequest(
            f"--subnet: the subnets must be in one VPC, but are in {vpc} and {other_vpcs[0]}"
        )
    if load_balancer:
        subnets = list({subnet["AvailabilityZone"]: subnet for subnet in subnets}.values())
        if len(subnets) < 2:
            raise InvalidRequest(
                "the test's load balancer needs two Availability Zones; pass a --subnet in each"
            )
    used = sorted(subnets, key=lambda subnet: subnet["AvailabilityZone"])[:_MOST_SUBNETS]
    of_vpc = [{"Name": "vpc-id", "Values": [vpc]}]
    tables = list(paginate(ec2.describe_route_tables, "RouteTables", "NextToken", Filters=of_vpc))
    public = any(_is_public(subnet, tables) for subnet in used)
    return Network(vpc, tuple(subnet["SubnetId"] for subnet in used), public)


def _is_public(subnet: dict[str, Any], tables: Sequence[dict[str, Any]]) -> bool:
    """Whether a subnet gives out public addresses, or has a route to an internet gateway."""
    routes_of = {
        "main" if link.get("Main") else link.get("SubnetId"): table.get("Routes", ())
        for table in tables
        for link in table.get("Associations", ())
    }
    routes = routes_of.get(subnet["SubnetId"], routes_of.get("main", ()))
    has_gateway = any(route.get("GatewayId", "").startswith("igw-") for route in routes)
    return has_gateway or bool(subnet.get("MapPublicIpOnLaunch"))
