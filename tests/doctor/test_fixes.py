"""Runs each fix command that ``doctor`` prints in a shell, against the simulated AWS account.

Afterwards the check must pass, no other check may start failing, and nothing in the VPC may lose
access to AWS's APIs. In ``doctor``'s JSON, ``ng`` means FAIL and ``seen`` is the message.
"""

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

LAMBDA_EGRESS_CHECK, NODES = "way out of functions", ("node-1", "node-2", "node-3")
APIS = ("ecs", "logs", "sns", "states", "dynamodb", "secretsmanager")


class TeamAccount:
    """An account with three single-node services in two subnets behind a NAT gateway.

    ``neighbour`` is an unrelated network interface in the same VPC, with its own NAT gateway.
    """

    def __init__(self, world, engine, folder):
        self.world, self.stage, self.folder = world, prepare_sample_service(world, engine), folder
        self.ec2, self.ecs, self.file = world.client("ec2"), self.stage.ecs, folder / "team.toml"
        self.vpc = self.stage.subnets()[0]["VpcId"]
        self.subnets = [subnet["SubnetId"] for subnet in self.stage.subnets()]
        (self.group,) = self.stage.network["awsvpcConfiguration"]["securityGroups"]
        self.admit(self.group, self.group, -1)
        (self.table,) = (table["RouteTableId"] for table in self.described("RouteTables"))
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
        until(
            lambda: (
                {deployment["rolloutState"] for deployment in self.deployments()} == {"COMPLETED"}
            )
        )
        self.typed("init", "--from-service", f"{self.stage.name}/{','.join(NODES)}")

    def deployments(self):
        services = self.ecs.describe_services(cluster=self.stage.name, services=NODES)["services"]
        return [deployment for service in services for deployment in service["deployments"]]

    def described(self, kind):
        """Return the VPC's EC2 resources of one kind, such as ``RouteTables``."""
        describe = getattr(self.ec2, "describe" + re.sub("([A-Z])", r"_\1", kind).lower())
        return describe(Filters=[{"Name": "vpc-id", "Values": [self.vpc]}])[kind]

    def add_group(self):
        name = uuid.uuid4().hex
        return self.ec2.create_security_group(GroupName=name, Description=name, VpcId=self.vpc)[
            "GroupId"
        ]

    def admit(self, group, source, port):
        """Allow inbound traffic from the security group ``source``. Port -1 allows all traffic."""
        rule = {"IpProtocol": "-1" if port < 0 else "tcp", "FromPort": port, "ToPort": port}
        rule["UserIdGroupPairs"] = [{"GroupId": source}]
        self.ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])

    def add_subnets_with_nat(self, *zones):
        table = self.ec2.create_route_table(VpcId=self.vpc)["RouteTable"]["RouteTableId"]
        nat = self.ec2.create_nat_gateway(SubnetId=self.subnets[0], ConnectivityType="private")
        route = {
            "DestinationCidrBlock": "0.0.0.0/0",
            "NatGatewayId": nat["NatGateway"]["NatGatewayId"],
        }
        self.ec2.create_route(RouteTableId=table, **route)
        subnet_ids = []
        for zone in zones:
            placement = {
                "CidrBlock": f"10.0.{10 + zone}.0/24",
                "AvailabilityZone": REGION + "ab"[zone],
            }
            subnet_ids.append(
                self.ec2.create_subnet(VpcId=self.vpc, **placement)["Subnet"]["SubnetId"]
            )
            self.ec2.associate_route_table(RouteTableId=table, SubnetId=subnet_ids[-1])
        return subnet_ids

    def lose_nat(self):
        self.ec2.delete_route(RouteTableId=self.table, DestinationCidrBlock="0.0.0.0/0")

    def add_endpoint(self, api, **options):
        name = f"com.amazonaws.{REGION}.{api}"
        if "RouteTableIds" not in options:
            options = {"SubnetIds": self.subnets, "SecurityGroupIds": [self.add_group()], **options}
        kind = "Gateway" if "RouteTableIds" in options else "Interface"
        self.ec2.create_vpc_endpoint(
            VpcId=self.vpc, ServiceName=name, VpcEndpointType=kind, **options
        )

    def set(self, table, line):
        """Add or replace a ``key = value`` line in a table of the configuration file."""
        text = re.sub(
            rf"^{line.split()[0]} = (\[[^\]]*\]|.*)$", "", self.file.read_text(), flags=re.M
        )
        self.file.write_text(text.replace(f"[{table}]\n", f"[{table}]\n{line}\n"))

    def typed(self, *words):
        """Run a quorumshift command, and return its stdout."""
        with contextlib.redirect_stdout(io.StringIO()) as out:
            main([*words, "--config", str(self.file)])
        return out.getvalue()

    def doctor(self):
        """Run ``doctor``, and return its checks by name."""
        groups = json.loads(self.typed("doctor", "--output", "json"))["groups"]
        return {
            check["name"].partition(" (")[0]: check for group in groups for check in group["checks"]
        }

    def paste(self, check):
        """Run a check's fix commands in a shell."""
        assert check["terraform"], check
        (self.folder / "secret.json").write_text('{"username": "guard", "password": "guard"}')
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        script = ["sh", "-ec", "\n".join(check["commands"])]
        subprocess.run(script, env={**os.environ, "PATH": path}, cwd=self.folder, check=True)

    def ways_to_aws(self):
        """Return a (subnet, API) pair for each AWS API that the nodes or the neighbour can
        reach."""
        interfaces = (self.neighbour, Interface(self.subnets[0], [self.group]))
        return {
            (interface.subnet, api)
            for interface in interfaces
            for api in APIS
            if not why_api_unreachable(interface, api)
        }


@pytest.fixture
def team(world, engine, tmp_path, monkeypatch):
    for name, value in {**CREDENTIALS, "AWS_ENDPOINT_URL": world.endpoint}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("AWS_DEFAULT_REGION", REGION)
    yield (account := TeamAccount(world, engine, tmp_path))
    for name in NODES:
        account.ecs.delete_service(cluster=account.stage.name, service=name, force=True)


def default_percentages(team):
    usual = {"minimumHealthyPercent": 100, "maximumPercent": 200}
    team.ecs.update_service(
        cluster=team.stage.name, service="node-2", deploymentConfiguration=usual
    )


def no_retirement_wait(team):
    team.ecs.put_account_setting_default(name="fargateTaskRetirementWaitPeriod", value="0")


def no_secret(team):
    """Configure a secret that doesn't exist. Return its name, which is also the check's name."""
    team.set("raft", f'secret = "{team.stage.name}/guard"')
    return f"{team.stage.name}/guard"


def closed_to_the_functions(team):
    """Give the Lambda functions a security group that the tasks don't admit."""
    team.set("adopt", f'functions_security_group = "{team.add_group()}"')


def no_https_out(team):
    group, everything = (
        team.add_group(),
        {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]},
    )
    team.ec2.revoke_security_group_egress(GroupId=group, IpPermissions=[everything])
    team.set("adopt", f'functions_security_group = "{group}"')


def shut_endpoint_beside_the_nat(team):
    """Add an endpoint that takes traffic away from the NAT gateway, but has no inbound rules."""
    team.add_endpoint("logs", PrivateDnsEnabled=True)


def endpoints_that_are_not_used(team):
    """Add one endpoint without private DNS or inbound rules, and another that's in no route
    table."""
    team.lose_nat()
    team.add_endpoint("logs", PrivateDnsEnabled=False)
    team.add_endpoint("dynamodb", RouteTableIds=[])
    team.paste(team.doctor()[LAMBDA_EGRESS_CHECK])  # create the missing endpoints first


FAULTS = {
    default_percentages: ("percentages", {"build_service_update_fix"}),
    no_retirement_wait: ("retirement wait", {"build_account_setting_fix"}),
    no_secret: ("", {"build_secret_fix"}),
    closed_to_the_functions: ("functions → tasks", {"build_ingress_fix"}),
    no_https_out: (LAMBDA_EGRESS_CHECK, {"build_https_egress_fix"}),
    TeamAccount.lose_nat: (
        LAMBDA_EGRESS_CHECK,
        {"build_interface_endpoints_fix", "build_gateway_endpoints_fix"},
    ),
    shut_endpoint_beside_the_nat: (LAMBDA_EGRESS_CHECK, {"build_https_ingress_fix"}),
    endpoints_that_are_not_used: (
        LAMBDA_EGRESS_CHECK,
        {"build_private_dns_fix", "build_endpoint_routes_fix"},
    ),
}
"""Function that breaks the account → the check that fails, and the ``fix_snippets`` functions that
build its fix."""


@pytest.mark.parametrize("spoil", FAULTS, ids=lambda spoil: spoil.__name__)
def test_running_a_suggested_fix_makes_its_check_pass_and_breaks_nothing_else(team, spoil):
    name, fix_builders = FAULTS[spoil]
    name, called = spoil(team) or name, set()

    def record(frame, event, _):
        if event == "call" and frame.f_code.co_filename == fix_snippets.__file__:
            called.add(frame.f_code.co_name)

    with contextlib.ExitStack() as profiled:
        sys.setprofile(record)
        profiled.callback(sys.setprofile, None)
        before = team.doctor()
    reachable_apis, deployments = team.ways_to_aws(), [one["id"] for one in team.deployments()]
    assert before[name]["state"] == "ng", (before[name], called)
    assert fix_builders <= called, (before[name], called)
    team.paste(before[name])
    after = team.doctor()
    assert after[name]["state"] == "ok", after[name]
    failed = [
        {n for n, one in checks.items() if one["state"] == "ng"} for checks in (before, after)
    ]
    assert failed[1] < failed[0]  # the failures afterwards are a strict subset of those before
    assert team.ways_to_aws() >= reachable_apis
    assert [one["id"] for one in team.deployments()] == deployments  # the fix started none
    if name == LAMBDA_EGRESS_CHECK and spoil is not no_https_out:
        # Every API except Secrets Manager.
        assert {api for at, api in team.ways_to_aws() if at == team.subnets[0]} >= {*APIS[:5]}


def test_every_fix_snippet_builder_is_covered_by_a_fault():
    functions = {name for name, one in vars(fix_snippets).items() if inspect.isfunction(one)}
    assert functions - {"combine_fixes"} == {name for _, names in FAULTS.values() for name in names}


def test_the_egress_fix_suggests_existing_subnets_with_nat_instead_of_new_endpoints(team):
    team.add_subnets_with_nat(0)
    team.lose_nat()
    found = team.doctor()[LAMBDA_EGRESS_CHECK]
    assert found["commands"] == []
    team.set("adopt", found["fix"].partition("by setting adopt.")[2])
    assert team.doctor()[LAMBDA_EGRESS_CHECK]["state"] == "ok"


def test_doctor_reports_a_vpc_endpoint_with_a_restrictive_policy(team):
    only = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:Query", "Resource": "*"}
    policy = json.dumps({"Statement": [only]})
    team.add_endpoint("dynamodb", RouteTableIds=[team.table], PolicyDocument=policy)
    assert (
        "VPC endpoint for dynamodb has a restrictive policy"
        in team.doctor()[LAMBDA_EGRESS_CHECK]["seen"]
    )


def test_a_secrets_kms_key_must_be_enabled_and_allow_the_accounts_roles(team):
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
