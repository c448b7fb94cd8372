"""Tests how the self-test chooses its subnets, and whether its tasks need public IP addresses."""

from types import SimpleNamespace

import pytest

from quorumshift.domain.errors import InvalidRequest
from quorumshift.selftest.network import choose_network

ROUTE_TABLES = [
    {"Associations": [{"Main": True}], "Routes": [{"GatewayId": "igw-1"}]},
    {"Associations": [{"SubnetId": "private"}], "Routes": [{"NatGatewayId": "nat-1"}]},
]


def build_fake_ec2(**vpc_by_subnet):
    subnets = [
        {"SubnetId": name, "VpcId": vpc, "AvailabilityZone": "a"}
        for name, vpc in vpc_by_subnet.items()
    ]
    return SimpleNamespace(
        describe_subnets=lambda **_: {"Subnets": subnets},
        describe_route_tables=lambda **_: {"RouteTables": ROUTE_TABLES},
    )


def test_a_subnets_own_route_table_overrides_the_main_one_in_deciding_if_it_is_public():
    assert not choose_network(build_fake_ec2(private="vpc-1"), ["private"]).public
    assert choose_network(build_fake_ec2(other="vpc-1"), ["other"]).public


@pytest.mark.parametrize(
    ("vpcs", "says"), [({}, "use --subnet"), ({"a": "vpc-1", "b": "vpc-2"}, "one VPC")]
)
def test_no_subnets_or_subnets_in_several_vpcs_are_rejected(vpcs, says):
    with pytest.raises(InvalidRequest, match=says):
        choose_network(build_fake_ec2(**vpcs), [*vpcs])
