"""Chooses the subnets for the self-test's tasks, without changing anything in the account."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, paginate
from quorumshift.domain.errors import InvalidRequest

_MAX_SUBNETS = 3


@dataclass(frozen=True, slots=True)
class Network:
    """Where the tasks run. ``public`` means that they need public IPs to pull their image."""

    vpc: str
    subnets: tuple[str, ...]
    public: bool


def choose_network(ec2: Any, subnet_ids: Sequence[str], *, load_balancer: bool = False) -> Network:
    """Choose up to three subnets from ``subnet_ids``, or from the default VPC if that's empty.

    A ``load_balancer`` needs at least two zones, with one subnet in each. Raises
    ``InvalidRequest``.
    """
    default_filter = [{"Name": "default-for-az", "Values": ["true"]}]
    query = {"SubnetIds": sorted(set(subnet_ids))} if subnet_ids else {"Filters": default_filter}
    try:
        subnets = ec2.describe_subnets(**query)["Subnets"]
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
    chosen_subnets = sorted(subnets, key=lambda subnet: subnet["AvailabilityZone"])[:_MAX_SUBNETS]
    vpc_filter = [{"Name": "vpc-id", "Values": [vpc]}]
    route_tables = list(
        paginate(ec2.describe_route_tables, "RouteTables", "NextToken", Filters=vpc_filter)
    )
    public = any(_is_public(subnet, route_tables) for subnet in chosen_subnets)
    return Network(vpc, tuple(subnet["SubnetId"] for subnet in chosen_subnets), public)


def _is_public(subnet: dict[str, Any], route_tables: Sequence[dict[str, Any]]) -> bool:
    """Whether a subnet assigns public IPs, or has a route to an internet gateway.

    A subnet without its own route table uses the VPC's main table.
    """
    routes_by_subnet = {
        "main" if association.get("Main") else association.get("SubnetId"): table.get("Routes", ())
        for table in route_tables
        for association in table.get("Associations", ())
    }
    routes = routes_by_subnet.get(subnet["SubnetId"], routes_by_subnet.get("main", ()))
    has_gateway = any(route.get("GatewayId", "").startswith("igw-") for route in routes)
    return has_gateway or bool(subnet.get("MapPublicIpOnLaunch"))
