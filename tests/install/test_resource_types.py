"""Deletes a resource of each type that the templates use, and follows the advice for it."""

import json
import re
import shlex
from dataclasses import replace

import pytest
from botocore import xform_name

from awsstage.cloudformation.removal import _REMOVALS
from awsstage.core.world import REGION
from awsstage.testing.service import engine
from quorumshift.doctor import inventory
from quorumshift.doctor.checks import CheckState
from quorumshift.doctor.deletions import read_deleted
from quorumshift.doctor.resource_types import RESOURCE_TYPES, Recreation
from tests.doctor.accounts import EXPECTED, build_expected, fit
from tests.doctor.golden_files import run_check_group
from tests.doctor.test_queries import build_query_runner
from tests.install.miniature import build_resource, build_ssm_parameter, miniature
from tests.synthesized import list_assemblies

__all__ = ["engine", "miniature"]

INSTALL, RECREATE, FAILED = "install --yes", "install --restore-deleted --yes", 1
NOT_LOOKED_UP = {
    "AWS refuses to delete it while the tasks or the Lambda functions use it": (
        "EC2::SecurityGroup EC2::Subnet EC2::VPC EC2::RouteTable EC2::EIP EC2::InternetGateway "
        "EC2::VPCGatewayAttachment ServiceDiscovery::PrivateDnsNamespace ServiceDiscovery::Service"
    ),
    "doctor checks its effect on routes, ports, capacity, permissions or subscriptions": (
        "EC2::NatGateway EC2::Route EC2::SubnetRouteTableAssociation EC2::SecurityGroupIngress "
        "EC2::SecurityGroupEgress ECS::ClusterCapacityProviderAssociations IAM::Policy "
        "EC2::VPCEndpoint SNS::Subscription"
    ),
    "it's a setting of another resource, and is recreated with that resource": (
        "Lambda::EventInvokeConfig Lambda::Permission S3::BucketPolicy SNS::TopicPolicy "
        "SQS::QueuePolicy"
    ),
    "neither the quorum nor a deployment depends on it": (
        "CloudWatch::Dashboard EC2::FlowLog ApplicationAutoScaling::ScalableTarget "
        "ApplicationAutoScaling::ScalingPolicy Route53::RecordSet"
    ),
    "deployments register their own revisions, and doctor checks the serving one": (
        "ECS::TaskDefinition"
    ),
    "AWS refuses to delete it while a listener uses it": "CertificateManager::Certificate",
    "a function keeps its copy of a deleted layer": "Lambda::LayerVersion",
    "it exists only in the stack": "CloudFormation::CustomResource",
}


@pytest.mark.extended
def test_every_type_in_the_templates_is_looked_up_or_has_a_reason_not_to_be():
    used = {
        resource["Type"]
        for assembly in list_assemblies()
        for file in assembly.glob("*.template.json")
        for resource in json.loads(file.read_text())["Resources"].values()
    }
    excused = [f"AWS::{name}" for names in NOT_LOOKED_UP.values() for name in names.split()]
    assert sorted([*RESOURCE_TYPES, *excused]) == sorted(used)


def arn(name):
    return {"Fn::GetAtt": [name, "Arn"]}


def build_recreatable(miniature):
    """Return one resource of each such type that the miniature stacks lack, and some readers."""
    name, role = miniature.name, miniature.role
    resources = {
        "Application": build_resource(
            "CodeDeploy::Application", ApplicationName=name, ComputePlatform="Server"
        ),
        "Group": build_resource(
            "CodeDeploy::DeploymentGroup",
            ApplicationName={"Ref": "Application"},
            DeploymentGroupName=name,
            ServiceRoleArn=role,
        ),
        "Bucket": build_resource("S3::Bucket"),
        "Key": build_resource("KMS::Key", KeyPolicy={}),
        "Logs": build_resource("Logs::LogGroup", LogGroupName=f"/{name}/logs"),
        "Project": build_resource(
            "CodeBuild::Project",
            Name=name,
            ServiceRole=role,
            Artifacts={"Type": "NO_ARTIFACTS"},
            Source={"Type": "GITHUB", "Location": "https://github.com/owner/name"},
            Environment={
                "Type": "LINUX_CONTAINER",
                "Image": "aws/codebuild/standard:7.0",
                "ComputeType": "BUILD_GENERAL1_SMALL",
            },
        ),
        "Queue": build_resource("SQS::Queue", QueueName=name),
        "Role": build_resource("IAM::Role", AssumeRolePolicyDocument={}),
        "Rule": build_resource(
            "Events::Rule",
            Name=name,
            EventPattern={"source": ["nobody"]},
            Targets=[{"Id": "queue", "Arn": arn("Queue")}],
        ),
        "Schedule": build_resource(
            "Scheduler::Schedule",
            Name=name,
            State="DISABLED",
            ScheduleExpression="rate(1 day)",
            FlexibleTimeWindow={"Mode": "OFF"},
            Target={"Arn": arn("Keep"), "RoleArn": role},
        ),
        "Table": build_resource(
            "DynamoDB::Table",
            TableName=f"quorumshift-{miniature.stage.name}-bootstrap",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        ),
        "Topic": build_resource("SNS::Topic", TopicName=name),
    }
    referred_to = ("Logs", "Queue", "Rule", "Table", "Project", "Schedule", "Keep", "Alarm")
    return resources | {f"ArnOf{item}": build_ssm_parameter(arn(item)) for item in referred_to}


def list_resources(miniature):
    return inventory.read_inventory(miniature.client("cloudformation"), miniature.name)


def delete(miniature, resource):
    properties = resource.properties | {"ApplicationName": resource.application}
    _REMOVALS[resource.type](miniature.stage.world, resource.physical_id, properties)


def run_doctor(miniature):
    """Return the results of ``doctor``'s check of the stacks' resources."""
    expected = build_expected(service=replace(EXPECTED.service, name=miniature.name))
    fact = build_query_runner(miniature.client, expected)[read_deleted]
    checks = run_check_group("deployment", EXPECTED, fit(deleted=fact)).checks
    return [check for check in checks if check.name == "stack resources"]


def run_aws_commands(miniature, advice):
    """Make the API calls for the AWS CLI commands in the advice."""
    commands = re.findall("`aws (.+?)`", advice)
    assert commands, advice
    for command in commands:
        service, operation, *words = shlex.split(command)
        options = dict(zip(words[::2], words[1::2], strict=True))
        assert options.pop("--region") == REGION
        client, method = miniature.client(service), operation.replace("-", "_")
        model = client.meta.service_model.operation_model(client.meta.method_to_api_mapping[method])
        names = {f"--{xform_name(name, '-')}": name for name in model.input_shape.members}
        getattr(client, method)(
            **{names[key]: int(text) if text.isdigit() else text for key, text in options.items()}
        )


def test_every_recreatable_type_is_reported_by_doctor_and_install_and_then_recreated(miniature):
    miniature.resources["deployment"] |= build_recreatable(miniature)
    miniature.run(INSTALL)
    assert [check.state for check in run_doctor(miniature)] == [CheckState.OK]
    resources = [item for item in list_resources(miniature) if item.can_be_recreated]
    assert {resource.type for resource in resources} == {
        name for name, row in RESOURCE_TYPES.items() if row.recreation is not Recreation.NEVER
    }
    for resource in sorted(resources, key=lambda item: item.logical_id == "Application"):
        delete(miniature, resource)
    from moto.kms.models import kms_backends

    (key,) = (resource for resource in resources if resource.logical_id == "Key")
    kms_backends[key.stack_id.split(":")[4]][REGION].delete_key(key.physical_id)  # 30 days later

    (failure,) = run_doctor(miniature)
    output = miniature.run("install --restore-deleted --dry-run")
    assert failure.fix == "run `quorumshift install --restore-deleted`"
    assert [item for item in resources if item.describe() not in failure.seen] == []
    assert [item for item in resources if item.describe() not in output] == []
    assert "an empty table lets the next tasks start an empty cluster" in miniature.run(RECREATE)
    assert [check.state for check in run_doctor(miniature)] == [CheckState.OK]
    events = miniature.client("cloudformation").describe_stack_events(StackName=key.stack)
    updated = {
        event["LogicalResourceId"]
        for event in events["StackEvents"]
        if event["ResourceStatus"].startswith("UPDATE")
    }
    assert updated == {key.stack}, "the ARNs that stood in for the references must be right"


def test_scheduled_deletions_and_the_tasks_log_group_are_fixed_by_the_printed_commands(miniature):
    name = miniature.name
    options = {"awslogs-group": {"Ref": "Logs"}, "awslogs-stream-prefix": "task"}
    container = {
        "Name": "app",
        "Image": "app",
        "Memory": 512,
        "LogConfiguration": {"LogDriver": "awslogs", "Options": options},
    }
    miniature.resources["service"] |= {
        "Key": build_resource("KMS::Key", KeyPolicy={}),
        "Logs": build_resource("Logs::LogGroup", LogGroupName=f"/ecs/{name}", RetentionInDays=30),
        "Secret": build_resource("SecretsManager::Secret", Name=name, SecretString="value"),
        "Tasks": build_resource(
            "ECS::TaskDefinition", Family=name, ContainerDefinitions=[container]
        ),
    }
    miniature.run(INSTALL)
    ids = {resource.logical_id: resource.physical_id for resource in list_resources(miniature)}
    miniature.client("kms").schedule_key_deletion(KeyId=ids["Key"], PendingWindowInDays=7)
    miniature.client("logs").delete_log_group(logGroupName=ids["Logs"])
    miniature.client("secretsmanager").delete_secret(SecretId=ids["Secret"])

    failures = run_doctor(miniature)
    assert len(failures) == 3
    for output in (miniature.run(INSTALL, FAILED), miniature.refuse(RECREATE, FAILED)):
        assert all(failure.fix in output for failure in failures)
    run_aws_commands(miniature, " ".join(failure.fix for failure in failures))

    miniature.run(INSTALL)
    assert miniature.client("kms").describe_key(KeyId=ids["Key"])["KeyMetadata"]["Enabled"]
    (group,) = miniature.client("logs").describe_log_groups(logGroupNamePrefix=ids["Logs"])[
        "logGroups"
    ]
    assert group["retentionInDays"] == 30


def test_the_remaining_types_need_a_new_secret_or_a_reinstallation(miniature):
    """``tests/service_lifecycle/test_deleted_resources.py`` follows this advice."""
    name, elb = miniature.name, "ElasticLoadBalancingV2"
    subnets = miniature.stage.subnets()
    forward = [{"Type": "forward", "TargetGroupArn": {"Ref": "Targets"}}]
    added = {
        "Rule": build_resource(
            f"{elb}::ListenerRule",
            ListenerArn={"Ref": "Listener"},
            Priority=1,
            Actions=forward,
            Conditions=[{"Field": "path-pattern", "Values": ["/a"]}],
        ),
        "Listener": build_resource(
            f"{elb}::Listener",
            LoadBalancerArn={"Ref": "Balancer"},
            Port=8471,
            Protocol="HTTP",
            DefaultActions=forward,
        ),
        "Balancer": build_resource(
            f"{elb}::LoadBalancer", Name=name, Subnets=[subnet["SubnetId"] for subnet in subnets]
        ),
        "Targets": build_resource(
            f"{elb}::TargetGroup",
            Name=name,
            Port=80,
            Protocol="HTTP",
            TargetType="ip",
            VpcId=subnets[0]["VpcId"],
        ),
        "Cluster": build_resource("ECS::Cluster", ClusterName=name),
        "Secret": build_resource("SecretsManager::Secret", Name=name, SecretString="value"),
    }
    miniature.resources["service"] |= added
    miniature.run(INSTALL)
    by_id = {resource.logical_id: resource for resource in list_resources(miniature)}
    resources = [by_id[logical_id] for logical_id in (*added, "Service")]
    assert {resource.type for resource in resources} == {
        name for name, row in RESOURCE_TYPES.items() if row.recreation is Recreation.NEVER
    }
    for resource in resources:
        delete(miniature, resource)

    rebuild, new_secret = sorted(run_doctor(miniature), key=lambda check: check.fix, reverse=True)
    assert "reinstall the service" in rebuild.fix
    assert "give the secret a new name" in new_secret.fix
    for resource in resources:
        assert resource.describe() in (new_secret if resource is by_id["Secret"] else rebuild).seen
