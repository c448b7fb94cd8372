"""Each fix that ``doctor`` prints to paste is run by a shell, against the embedded AWS. Afterwards
its check passes, no other has got worse, and nobody in the VPC has lost a way to AWS."""

from __future__ import annotations

import contextlib
import inspect
import io
import json
import os
import re
import subprocess
import sys
import uuid
from pathlib import Path
from unittest import mock

import pytest

from awsstage.core.world import CREDENTIALS, REGION
from awsstage.testing.service import engine, prepare_sample_service, until
from awsstage.vpc.network import Interface, why_api_unreachable
from quorumshift.cli.main import main
from quorumshift.doctor import fix_snippets

pytestmark = pytest.mark.slow
__all__ = ["engine"]

WAY_OUT, NODES = "way out of functions", ("node-1", "node-2", "node-3")
APIS = ("ecs", "logs", "sns", "states", "dynamodb", "secretsmanager")


class Team:
    """Three services in two subnets with a NAT gateway, and a neighbour with one of its own."""

    def __init__(self, world, engine, folder):
        self.world, self.stage, self.folder = world, prepare_sample_service(world, engine), folder
        self.ec2, self.ecs, self.file = world.client("ec2"), self.stage.ecs, folder / "team.toml"
        self.vpc = self.stage.subnets()[0]["VpcId"]
        self.subnets = [one["SubnetId"] for one in self.stage.subnets()]
        (self.group,) = self.stage.network["awsvpcConfiguration"]["securityGroups"]
        self.admit(self.group, self.group, -1)
        (self.table,) = (one["RouteTableId"] for one in self.described("RouteTables"))
        self.neighbour = Interface(self.add_subnets_with_nat(1)[0], [self.add_group()])
        ports = [{"containerPort": port} for port in (8080, 2379, 2380)]
        for name in NODES:
            self.ecs.create_service(
                cluster=self.stage.name,
                serviceName=name,
                taskDefinition=self.stage.definition(portMappings=ports, name="etcd"),
                desiredCount=1,
                launchType="FARGATE",
                networkConfiguration=self.stage.network,
                deploymentConfiguration={"minimumHealthyPercent": 0, "maximumPercent": 100},
            )
        until(lambda: {one["rolloutState"] for one in self.deployments()} == {"COMPLETED"})
        self.typed("init", "--from-service", f"{self.stage.name}/{','.join(NODES)}")

    def deployments(self):
        found = self.ecs.describe_services(cluster=self.stage.name, services=NODES)["services"]
        return [each for one in found for each in one["deployments"]]

    def described(self, kind):
        describe = getattr(self.ec2, "describe" + re.sub("([A-Z])", r"_\1", kind).lower())
        return describe(Filters=[{"Name": "vpc-id", "Values": [self.vpc]}])[kind]

    def add_group(self):
        name = uuid.uuid4().hex
        return self.ec2.create_security_group(GroupName=name, Description=name, VpcId=self.vpc)[
            "GroupId"
        ]

    def admit(self, group, source, port):
        rule = {"IpProtocol": "-1" if port < 0 else "tcp", "FromPort": port, "ToPort": port}
        rule["UserIdGroupPairs"] = [{"GroupId": source}]
        self.ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])

    def add_subnets_with_nat(self, *zones):
        table = self.ec2.create_route_table(VpcId=self.vpc)["RouteTable"]["RouteTableId"]
        nat = self.ec2.create_nat_gateway(SubnetId=self.subnets[0], ConnectivityType="private")
        way = {
            "DestinationCidrBlock": "0.0.0.0/0",
            "NatGatewayId": nat["NatGateway"]["NatGatewayId"],
        }
        self.ec2.create_route(RouteTableId=table, **way)
        made = []
        for zone in zones:
            where = {"CidrBlock": f"10.0.{10 + zone}.0/24", "AvailabilityZone": REGION + "ab"[zone]}
            made.append(self.ec2.create_subnet(VpcId=self.vpc, **where)["Subnet"]["SubnetId"])
            self.ec2.associate_route_table(RouteTableId=table, SubnetId=made[-1])
        return made

    def lose_nat(self):
        self.ec2.delete_route(RouteTableId=self.table, DestinationCidrBlock="0.0.0.0/0")

    def add_endpoint(self, api, **how):
        name = f"com.amazonaws.{REGION}.{api}"
        if "RouteTableIds" not in how:
            how = {"SubnetIds": self.subnets, "SecurityGroupIds": [self.add_group()], **how}
        kind = "Gateway" if "RouteTableIds" in how else "Interface"
        self.ec2.create_vpc_endpoint(VpcId=self.vpc, ServiceName=name, VpcEndpointType=kind, **how)

    def set(self, table, line):
        text = re.sub(
            rf"^{line.split()[0]} = (\[[^\]]*\]|.*)$", "", self.file.read_text(), flags=re.M
        )
        self.file.write_text(text.replace(f"[{table}]\n", f"[{table}]\n{line}\n"))

    def typed(self, *words):
        with contextlib.redirect_stdout(io.StringIO()) as out:
            main([*words, "--config", str(self.file)])
        return out.getvalue()

    def doctor(self):
        groups = json.loads(self.typed("doctor", "--output", "json"))["groups"]
        return {one["name"].partition(" (")[0]: one for group in groups for one in group["checks"]}

    def paste(self, check):
        assert check["terraform"], check
        (self.folder / "secret.json").write_text('{"username": "guard", "password": "guard"}')
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        script = ["sh", "-ec", "\n".join(check["commands"])]
        subprocess.run(script, env={**os.environ, "PATH": path}, cwd=self.folder, check=True)

    def ways_to_aws(self):
        everybody = (self.neighbour, Interface(self.subnets[0], [self.group]))
        return {
            (one.subnet, api)
            for one in everybody
            for api in APIS
            if not why_api_unreachable(one, api)
        }


@pytest.fixture
def team(world, engine, tmp_path, monkeypatch):
    for name, value in {**CREDENTIALS, "AWS_ENDPOINT_URL": world.endpoint}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("AWS_DEFAULT_REGION", REGION)
    yield (made := Team(world, engine, tmp_path))
    for name in NODES:
        made.ecs.delete_service(cluster=made.stage.name, service=name, force=True)


def default_percentages(team):
    usual = {"minimumHealthyPercent": 100, "maximumPercent": 200}
    team.ecs.update_service(
        cluster=team.stage.name, service="node-2", deploymentConfiguration=usual
    )


def no_retirement_wait(team):
    team.ecs.put_account_setting_default(name="fargateTaskRetirementWaitPeriod", value="0")


def no_secret(team):
    team.set("raft", f'secret = "{team.stage.name}/guard"')
    return f"{team.stage.name}/guard"


def closed_to_the_functions(team):
    team.set("adopt", f'functions_security_group = "{team.add_group()}"')


def no_https_out(team):
    group, everything = (
        team.add_group(),
        {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]},
    )
    team.ec2.revoke_security_group_egress(GroupId=group, IpPermissions=[everything])
    team.set("adopt", f'functions_security_group = "{group}"')


def shut_endpoint_beside_the_nat(team):
    team.add_endpoint("logs", PrivateDnsEnabled=True)


def endpoints_that_are_not_used(team):
    """One has no private DNS and a closed group, and the other is in no route table."""
    team.lose_nat()
    team.add_endpoint("logs", PrivateDnsEnabled=False)
    team.add_endpoint("dynamodb", RouteTableIds=[])
    team.paste(team.doctor()[WAY_OUT])  # those that are missing


SPOILT = {
    default_percentages: ("percentages", {"build_service_update_fix"}),
    no_retirement_wait: ("retirement wait", {"build_account_setting_fix"}),
    no_secret: ("", {"secret"}),
    closed_to_the_functions: ("functions → tasks", {"ingress"}),
    no_https_out: (WAY_OUT, {"build_https_egress_fix"}),
    Team.lose_nat: (WAY_OUT, {"build_interface_endpoints_fix", "build_gateway_endpoints_fix"}),
    shut_endpoint_beside_the_nat: (WAY_OUT, {"build_https_ingress_fix"}),
    endpoints_that_are_not_used: (WAY_OUT, {"build_private_dns_fix", "build_endpoint_routes_fix"}),
}
"""What spoils the account → the check that fails, and the functions that word its fix."""


@pytest.mark.parametrize("spoil", SPOILT, ids=lambda spoil: spoil.__name__)
def test_a_pasted_fix_mends_its_check_and_harms_nothing(team, spoil):
    name, worded_by = SPOILT[spoil]
    name, called = spoil(team) or name, set()

    def record(frame, event, _):
        if event == "call" and frame.f_code.co_filename == fix_snippets.__file__:
            called.add(frame.f_code.co_name)

    with contextlib.ExitStack() as profiled:
        sys.setprofile(record)
        profiled.callback(sys.setprofile, None)
        before = team.doctor()
    ways, deployments = team.ways_to_aws(), [one["id"] for one in team.deployments()]
    assert before[name]["state"] == "ng", (before[name], called)
    assert worded_by <= called, (before[name], called)
    team.paste(before[name])
    after = team.doctor()
    assert after[name]["state"] == "ok", after[name]
    failed = [
        {n for n, one in checks.items() if one["state"] == "ng"} for checks in (before, after)
    ]
    assert failed[1] < failed[0]
    assert team.ways_to_aws() >= ways
    assert [one["id"] for one in team.deployments()] == deployments
    if name == WAY_OUT and spoil is not no_https_out:
        assert {api for at, api in team.ways_to_aws() if at == team.subnets[0]} >= {*APIS[:5]}


def test_each_fix_that_can_be_pasted_is_among_those():
    functions = {name for name, one in vars(fix_snippets).items() if inspect.isfunction(one)}
    assert functions - {"together"} == {name for _, names in SPOILT.values() for name in names}


def test_subnets_that_have_a_way_out_come_before_endpoints(team):
    team.add_subnets_with_nat(0)
    team.lose_nat()
    found = team.doctor()[WAY_OUT]
    assert found["commands"] == []
    team.set("adopt", found["fix"].partition("by setting adopt.")[2])
    assert team.doctor()[WAY_OUT]["state"] == "ok"


def test_an_endpoint_with_a_policy_is_named(team):
    only = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:Query", "Resource": "*"}
    policy = json.dumps({"Statement": [only]})
    team.add_endpoint("dynamodb", RouteTableIds=[team.table], PolicyDocument=policy)
    assert "VPC endpoint for dynamodb has a restrictive policy" in team.doctor()[WAY_OUT]["seen"]


def test_the_key_of_a_secret_must_let_the_accounts_roles_decrypt(team):
    kms, name = team.world.client("kms"), no_secret(team)

    def policy(who):
        statement = {
            "Effect": "Allow",
            "Principal": {"AWS": who},
            "Action": "kms:*",
            "Resource": "*",
        }
        return json.dumps({"Statement": [statement]})

    key = kms.create_key(Policy=policy("arn:aws:iam::123456789012:role/admin"))["KeyMetadata"][
        "Arn"
    ]
    team.world.client("secretsmanager").create_secret(Name=name, SecretString="{}", KmsKeyId=key)
    with mock.patch("moto.kms.responses.KmsResponse._validate_key_policy"):
        assert "doesn't allow this account's roles" in team.doctor()[f"key of {name}"]["seen"]
        kms.put_key_policy(KeyId=key, PolicyName="default", Policy=policy("123456789012"))
        assert team.doctor()[f"key of {name}"]["state"] == "ok"
        kms.disable_key(KeyId=key.rpartition("/")[2])  # moto takes no ARN here
        assert team.doctor()[f"key of {name}"]["state"] == "ng"
