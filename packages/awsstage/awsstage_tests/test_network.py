"""Tests how routes and security groups restrict a Lambda function, and IAM's policy simulator."""

import json
import uuid

import pytest

from awsstage.core.world import REGION
from awsstage.testing.service import PORT, engine, service, until

__all__ = ["engine", "service"]

SOURCE = """
import socket, botocore.config, botocore.exceptions, botocore.session

def reach(event, context):
    once = botocore.config.Config(retries={"total_max_attempts": 1})
    try:
        if "task" in event:
            socket.create_connection(tuple(event["task"]), 5).close()
        else:
            botocore.session.get_session().create_client("ecs", config=once).list_clusters()
    except (TimeoutError, botocore.exceptions.ClientError):
        return False
    return True
"""


@pytest.fixture
def inside(service, functions):
    """Create a function in the service's VPC, and return its security group's ID and ``reaches``.

    ``reaches(task=[address, port])`` reports whether the function can connect to a task, and
    ``reaches()`` whether it can call the ECS API.
    """
    subnets, lambdas = service.subnets(), service.world.client("lambda")
    group = service.world.client("ec2").create_security_group(
        GroupName="functions", Description="functions", VpcId=subnets[0]["VpcId"]
    )
    vpc_config = {
        "SubnetIds": [subnet["SubnetId"] for subnet in subnets],
        "SecurityGroupIds": [group["GroupId"]],
    }
    name = functions(SOURCE, "reach")["reach"]
    lambdas.update_function_configuration(FunctionName=name, VpcConfig=vpc_config)

    def reaches(**event):
        return json.load(lambdas.invoke(FunctionName=name, Payload=json.dumps(event))["Payload"])

    service.create()
    return group["GroupId"], reaches


def allow_ingress(ec2, group, source, port):
    rule = {"IpProtocol": "tcp", "FromPort": port, "ToPort": port}
    ec2.authorize_security_group_ingress(
        GroupId=group, IpPermissions=[rule | {"UserIdGroupPairs": [{"GroupId": source}]}]
    )


def test_a_function_reaches_a_task_only_on_a_port_that_the_security_group_allows(
    aws, service, inside
):
    (own, reaches), ec2 = inside, service.world.client("ec2")
    (group,) = service.network["awsvpcConfiguration"]["securityGroups"]
    (task,) = until(
        lambda: [t for t in service.engine.tasks() if t.wanted and t.health == "HEALTHY"]
    )
    allow_ingress(ec2, group, own, PORT + 1)
    assert reaches(task=[task.address, PORT]) is False
    allow_ingress(ec2, group, own, PORT)
    assert reaches(task=[task.address, PORT]) is True


def test_a_function_reaches_aws_only_by_a_default_route_or_an_open_vpc_endpoint(service, inside):
    (own, reaches), ec2, (subnet, _) = inside, service.world.client("ec2"), service.subnets()
    vpc = subnet["VpcId"]
    assert reaches() is True
    (table,) = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [vpc]}])[
        "RouteTables"
    ]
    ec2.delete_route(RouteTableId=table["RouteTableId"], DestinationCidrBlock="0.0.0.0/0")
    assert reaches() is False
    group = ec2.create_security_group(GroupName="api", Description="api", VpcId=vpc)["GroupId"]
    ec2.create_vpc_endpoint(
        VpcId=vpc,
        ServiceName=f"com.amazonaws.{REGION}.ecs",
        VpcEndpointType="Interface",
        SubnetIds=[subnet["SubnetId"]],
        SecurityGroupIds=[group],
        PrivateDnsEnabled=True,
    )
    assert reaches() is False
    allow_ingress(ec2, group, own, 443)
    assert reaches() is True


def test_simulate_principal_policy_applies_role_and_organization_policies(aws, world, monkeypatch):
    iam, name = world.client("iam"), uuid.uuid4().hex
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument="{}")["Role"]["Arn"]
    allowed = {"Effect": "Allow", "Action": "sqs:Create*", "Resource": "arn:aws:sqs:*:*:ours-*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
    iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=document)
    elsewhere = {"StringNotEquals": {"aws:RequestedRegion": [REGION]}}
    monkeypatch.setattr(aws.iam, "organization", [{"Effect": "Deny", "Condition": elsewhere}])

    def simulated(queue, *regions):
        key = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string"}
        (one,) = iam.simulate_principal_policy(
            PolicySourceArn=role,
            ActionNames=["sqs:CreateQueue"],
            ResourceArns=[f"arn:aws:sqs:{REGION}:1:{queue}"],
            ContextEntries=[key | {"ContextKeyValues": [region]} for region in regions],
        )["EvaluationResults"]
        return one["EvalDecision"], one["OrganizationsDecisionDetail"]["AllowedByOrganizations"]

    assert simulated("ours-1", REGION) == ("allowed", True)
    assert simulated("theirs", REGION) == ("implicitDeny", True)
    assert simulated("ours-1", "eu-west-1") == simulated("ours-1") == ("explicitDeny", False)
