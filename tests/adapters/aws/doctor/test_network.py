"""Subnets, routes, security groups and endpoints, read from moto."""

from __future__ import annotations

from typing import Any

from quorumshift.doctor.aws import network
from quorumshift.doctor.network_facts import Placement
from tests.adapters.aws.api import Api
from tests.adapters.aws.doctor.answers import answering


def made_network(ec2: Any) -> tuple[dict[str, str], str]:
    """A VPC with one subnet behind a NAT gateway, one behind an internet gateway and one that leads
    nowhere; their ids, and the NAT gateway's address."""
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    ids = {"vpc": vpc}
    for at, name in enumerate(("nat", "public", "nowhere")):
        made = ec2.create_subnet(
            VpcId=vpc, CidrBlock=f"10.0.{at}.0/24", AvailabilityZone="us-east-1a"
        )
        ids[name] = made["Subnet"]["SubnetId"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    address = ec2.allocate_address(Domain="vpc")
    nat = ec2.create_nat_gateway(SubnetId=ids["public"], AllocationId=address["AllocationId"])
    for name, way in (
        ("nat", {"NatGatewayId": nat["NatGateway"]["NatGatewayId"]}),
        ("public", {"GatewayId": gateway}),
    ):
        table = ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]
        ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", **way)
        ec2.associate_route_table(RouteTableId=table, SubnetId=ids[name])
    return ids, address["PublicIp"]


def test_ways_out_are_read_from_route_tables(clients: Any) -> None:
    ids, address = made_network(clients("ec2"))
    place = Placement((ids["nat"], ids["public"], ids["nowhere"]))
    found = network.network(clients, ids["vpc"], [place], ["subnet-12345678"], [])
    subnets = found.subnets.there
    assert found.vpc.value == ids["vpc"]
    assert set(subnets) == {ids["nat"], ids["public"], ids["nowhere"]}  # the strange id is left out
    assert subnets[ids["nat"]].way.startswith("nat-")
    assert subnets[ids["nat"]].outside == (address,)
    assert subnets[ids["public"]].way.startswith("igw-")
    assert subnets[ids["nowhere"]].way == ""


def test_a_subnet_without_a_table_has_the_main_one(clients: Any) -> None:
    ec2 = clients("ec2")
    ids, _ = made_network(ec2)
    tables = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [ids["vpc"]]}])
    (main,) = (
        one["RouteTableId"]
        for one in tables["RouteTables"]
        if any(each.get("Main") for each in one["Associations"])
    )
    peer = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.create_route(RouteTableId=main, DestinationCidrBlock="0.0.0.0/0", GatewayId=peer)
    found = network.network(clients, "", [Placement((ids["nowhere"],))], [], [])
    assert found.subnets.there[ids["nowhere"]].way == peer


def test_security_groups_are_read_with_both_directions(clients: Any) -> None:
    ec2 = clients("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    one, other = (
        ec2.create_security_group(VpcId=vpc, GroupName=name, Description=name)["GroupId"]
        for name in ("one", "other")
    )
    ec2.authorize_security_group_ingress(
        GroupId=one,
        IpPermissions=[
            {
                "IpProtocol": "tcp",
                "FromPort": 2379,
                "ToPort": 2380,
                "UserIdGroupPairs": [{"GroupId": other}],
            }
        ],
    )
    found = network.network(clients, "", [Placement((), (one,))], [], [other]).groups.there
    (rule,) = found[one].inbound
    assert (rule.first, rule.last) == (2379, 2380)
    assert rule.groups == {other}
    (everything,) = found[other].outbound
    assert (everything.protocol, everything.first) == ("-1", -1)
    assert everything.cidrs == ("0.0.0.0/0",)


def test_nothing_of_a_network_that_is_not_there(clients: Any) -> None:
    found = network.network(
        clients, "vpc-12345678", [Placement(("subnet-12345678",))], [], ["sg-1"]
    )
    assert found.vpc.absent
    assert found.subnets.absent
    assert found.groups.absent


def test_pages_follow_each_other_and_endpoints_are_called_by_their_service() -> None:
    def describe(NextToken: str = "", **_: Any) -> dict[str, Any]:
        name = "ecr.dkr" if NextToken else "ecr.api"
        state = {"ServiceName": f"com.amazonaws.eu-west-1.{name}", "State": "available"}
        deleting = {"ServiceName": "com.amazonaws.eu-west-1.s3", "State": "deleting"}
        more = {} if NextToken else {"NextToken": "2"}
        return {"VpcEndpoints": [state, deleting], **more}

    ec2 = Api("ec2", describe_vpc_endpoints=describe, describe_vpcs={"Vpcs": [{"VpcId": "vpc-1"}]})
    found = network.network(answering(ec2=ec2), "vpc-1", [], [], [])
    assert found.endpoints.there == {"ecr.api", "ecr.dkr"}
