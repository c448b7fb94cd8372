"""Tests that ``doctor`` compares each quota with what is already in use, and names a way out."""

from dataclasses import replace

import pytest

from quorumshift.config.adopt import Adopt
from quorumshift.config.service import Environment
from quorumshift.doctor import quotas
from quorumshift.doctor.checks import WARNING, CheckState, QueryResult
from quorumshift.doctor.queries import Aws
from quorumshift.doctor.quotas import Usage
from quorumshift.doctor.service import read_service
from tests.doctor.accounts import EXPECTED, bare, build_expected, fit
from tests.doctor.golden_files import run_check_group

ADDRESSES, VCPUS = "Elastic IP addresses", "vCPUs of FARGATE"
OK, SKIP, FAIL = CheckState.OK, CheckState.SKIP, CheckState.FAIL


def run_check(name, account, expected=EXPECTED):
    (result,) = [c for c in run_check_group("limits", expected, account).checks if c.name == name]
    return result


@pytest.mark.parametrize(
    ("name", "used", "gateways", "state", "fix"),
    [
        (ADDRESSES, 2, 0, OK, ""),
        (ADDRESSES, 3, 0, FAIL, "set environment.nat_gateways = 2, use an existing VPC"),
        (ADDRESSES, 3, 2, OK, ""),
        (ADDRESSES, 5, 1, FAIL, "use an existing VPC"),
        ("VPCs", 4, 0, OK, ""),
        ("VPCs", 5, 0, FAIL, "use an existing VPC"),
    ],
)
def test_a_new_network_must_fit_beside_the_existing_ones(name, used, gateways, state, fix):
    account = replace(bare(), network_usage={name: QueryResult(Usage(5, used))})
    expected = build_expected(environment=Environment("prod", gateways))
    result = run_check(name, account, expected)
    assert result.state is state
    assert result.fix.startswith(fix)


@pytest.mark.parametrize(
    ("account", "used", "state"),
    [(bare, 4.5, OK), (bare, 4.75, FAIL), (fit, 5.25, OK), (fit, 5.5, FAIL)],
)
def test_a_deployment_must_fit_beside_the_tasks_of_other_services(account, used, state):
    """The service uses 0.75 vCPUs once it's installed, and 1.5 during a deployment."""
    facts = replace(account(), vcpus={"FARGATE": QueryResult(Usage(6, used))})
    assert run_check(VCPUS, facts).state is state


def test_the_crashing_tasks_of_an_unfinished_installation_are_not_another_services():
    account = fit()
    crashing = QueryResult(replace(account.service.value, running=0))
    facts = replace(account, service=crashing, vcpus={"FARGATE": QueryResult(Usage(1.5, 0.75))})
    assert run_check(VCPUS, facts).state is OK


@pytest.mark.parametrize("name", [ADDRESSES, VCPUS])
def test_an_unreadable_quota_is_a_warning(name):
    denied = QueryResult(unknown="not allowed")
    account = replace(bare(), vcpus={"FARGATE": denied}, network_usage={ADDRESSES: denied})
    assert run_check(name, account).seen.startswith(f"{WARNING}cannot tell whether")


@pytest.mark.parametrize(("unreserved", "state"), [(112, OK), (111, SKIP), (10, SKIP)])
def test_a_low_lambda_quota_never_fails(unreserved, state):
    account = replace(bare(), unreserved=QueryResult(unreserved))
    assert run_check("concurrent executions", account).state is state


def test_usage_is_read_from_the_account_until_the_network_stack_exists(world):
    def read(query, expected=EXPECTED):
        aws = Aws(world.client, "us-east-1", None, expected)
        aws.answers[read_service] = QueryResult()
        return {name: fact.required for name, fact in aws[query].items()}

    ec2, stacks = world.client("ec2"), world.client("cloudformation")
    before = read(quotas.read_network_usage)
    address = ec2.allocate_address(Domain="vpc")["AllocationId"]
    after = read(quotas.read_network_usage)
    ec2.release_address(AllocationId=address)
    assert after[ADDRESSES] == Usage(world.quotas.elastic_ips, before[ADDRESSES].used + 1)
    assert after["VPCs"] == Usage(world.quotas.vpcs, len(ec2.describe_vpcs()["Vpcs"]))
    assert read(quotas.read_vcpus)["FARGATE"].quota == world.quotas.fargate_vcpus
    assert read(quotas.read_network_usage, build_expected(adopt=Adopt(vpc="vpc-1"))) == {}
    template = '{"Resources": {"Queue": {"Type": "AWS::SQS::Queue", "Properties": {}}}}'
    stacks.create_stack(StackName="app-network", TemplateBody=template)
    assert read(quotas.read_network_usage) == {}
    stacks.delete_stack(StackName="app-network")
