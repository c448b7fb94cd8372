"""Tests which role trust policies Lambda accepts for a function in a VPC."""

import json
import uuid

import pytest
from botocore.exceptions import ClientError

from awsstage.lambdas.code import build_zip_package

pytestmark = pytest.mark.slow

SOURCE_ACCOUNT_CONDITION = {"Condition": {"StringEquals": {"aws:SourceAccount": "123456789012"}}}
IN_A_VPC = {"VpcConfig": {"SubnetIds": ["subnet-1"], "SecurityGroupIds": ["sg-1"]}}


def create_function(world, condition, network):
    name = f"trust-{uuid.uuid4().hex[:8]}"
    statement = {
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"Service": "lambda.amazonaws.com"},
        **condition,
    }
    role = world.client("iam").create_role(
        RoleName=name, AssumeRolePolicyDocument=json.dumps({"Statement": [statement]})
    )
    world.client("lambda").create_function(
        FunctionName=name,
        Role=role["Role"]["Arn"],
        Runtime="python3.14",
        Handler="index.handler",
        Code={"ZipFile": build_zip_package({"index.py": ""})},
        **network,
    )


def test_a_vpc_function_is_refused_if_its_trust_policy_has_a_source_condition(
    aws, world, monkeypatch
):
    """The simulator's ``names_source`` setting lifts the restriction."""
    create_function(world, {}, IN_A_VPC)
    create_function(world, SOURCE_ACCOUNT_CONDITION, {})
    with pytest.raises(ClientError, match="has a source condition"):
        create_function(world, SOURCE_ACCOUNT_CONDITION, IN_A_VPC)
    monkeypatch.setattr(aws.lambdas, "names_source", True)
    create_function(world, SOURCE_ACCOUNT_CONDITION, IN_A_VPC)
