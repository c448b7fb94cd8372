"""The fixes for the functions' way to AWS are pasted into a shell, against the embedded AWS."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.world import CREDENTIALS
from quorumshift.adapters.aws.client import Client
from quorumshift.config import load
from quorumshift.doctor import network
from quorumshift.doctor.checks import Checklist, CheckState, Fact, PendingStacks
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Identity, read_identity
from quorumshift.doctor.service import read_instances, read_service
from quorumshift.doctor.traffic import read_balancer
from quorumshift.registry import server_kind
from tests.synthesized import ROLLING

NAME, RANGE, REGION = "way out of functions", "10.0.0.0/16", "us-east-1"
EVERYBODY = network.Side(frozenset(), (RANGE,))


class Vpc:
    """Two subnets without a way out."""

    def __init__(self, aws):
        self.aws, self.ec2 = aws, aws.world.client("ec2")
        self.id = self.ec2.create_vpc(CidrBlock=RANGE)["Vpc"]["VpcId"]
        self.subnets, self.group = self.add_subnets(0), self.add_group("tasks")

    def add_subnets(self, first):
        where = (
            {"CidrBlock": f"10.0.{first + n}.0/24", "AvailabilityZone": REGION + "ab"[n]}
            for n in (0, 1)
        )
        return [self.ec2.create_subnet(VpcId=self.id, **one)["Subnet"]["SubnetId"] for one in where]

    def add_group(self, name):
        return self.ec2.create_security_group(GroupName=name, Description=name, VpcId=self.id)[
            "GroupId"
        ]

    def add_subnets_with_nat(self):
        subnets = self.add_subnets(2)
        nat = self.ec2.create_nat_gateway(SubnetId=self.subnets[0], ConnectivityType="private")
        table = self.ec2.create_route_table(VpcId=self.id)["RouteTable"]["RouteTableId"]
        route = {
            "DestinationCidrBlock": "0.0.0.0/0",
            "NatGatewayId": nat["NatGateway"]["NatGatewayId"],
        }
        self.ec2.create_route(RouteTableId=table, **route)
        for one in subnets:
            self.ec2.associate_route_table(RouteTableId=table, SubnetId=one)
        return subnets

    def facts(self):
        keys = {"vpc": self.id, "private_subnets": self.subnets, "tasks_security_group": self.group}
        written = load(ROLLING, {f"adopt.{name}": value for name, value in keys.items()})
        expected = Expected(written, "", server_kind("etcd").capabilities(()), {})
        aws = Aws(lambda _: Client(lambda: self.ec2), REGION, None, expected)
        for one in aws.services:
            one.answers |= dict.fromkeys((read_service, read_instances, read_balancer), Fact())
        aws.answers |= {read_functions: {}, read_identity: Fact(Identity("1", "a:aws", REGION))}
        for query in (network.read_vpc, network.read_surroundings, network.read_security_groups):
            aws[query]
        return expected, aws.facts()

    def way_out(self):
        checks = Checklist("network")
        network.check_network.judge(checks, *self.facts(), PendingStacks("", "not yet"))
        return next(one for one in checks.group().checks if one.name == NAME)

    def paste(self, check):
        assert (check.state, bool(check.terraform)) == (CheckState.FAIL, True)
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        stage = {"AWS_ENDPOINT_URL": self.aws.world.endpoint, "AWS_DEFAULT_REGION": REGION}
        variables = {**os.environ, **CREDENTIALS, **stage, "PATH": path}
        subprocess.run(["sh", "-ec", "\n".join(check.commands)], env=variables, check=True)


@pytest.fixture
def vpc(aws):
    return Vpc(aws)


def test_pasted_endpoints_mend_it_and_admit_the_whole_vpc(vpc):
    vpc.paste(vpc.way_out())
    assert vpc.way_out().seen == "through the VPC's endpoints"
    _, facts = vpc.facts()
    groups, endpoints = (
        facts[one].value for one in (network.read_security_groups, network.read_endpoints)
    )
    for name in endpoints.keys() - {"dynamodb"}:
        (group,) = endpoints[name].groups
        assert network.allows(groups[group].inbound, EVERYBODY, 443)


def test_subnets_that_have_a_way_out_come_before_endpoints(vpc):
    subnets = vpc.add_subnets_with_nat()
    found = vpc.way_out()
    assert (found.commands, all(one in found.fix for one in subnets)) == ((), True)
    vpc.subnets = subnets
    assert vpc.way_out().state is CheckState.OK


def test_an_endpoint_beside_a_nat_gateway_must_admit_the_functions(vpc):
    vpc.subnets = vpc.add_subnets_with_nat()
    vpc.ec2.create_vpc_endpoint(
        VpcId=vpc.id,
        ServiceName=f"com.amazonaws.{REGION}.logs",
        VpcEndpointType="Interface",
        SubnetIds=vpc.subnets,
        SecurityGroupIds=[vpc.add_group("endpoints")],
        PrivateDnsEnabled=True,
    )
    vpc.paste(vpc.way_out())
    assert vpc.way_out().state is CheckState.OK
