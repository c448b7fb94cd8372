"""Removes a stack's resources: those that an update leaves out, or all when the stack is deleted.

Only some types can be removed here; for all others the message names the resource.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from awsstage.cloudformation import custom
from awsstage.cloudformation.blame import blame
from awsstage.cloudformation.stack_events import add_event
from awsstage.core.loud import NotStaged
from awsstage.core.world import World

Properties = dict[str, Any]
Removal = Callable[[World, str, Properties], object]
"""Takes the physical id and the properties."""


def remove(
    world: World,
    resources: Any,
    described: Properties,
    names: Iterable[str],
    *,
    never_worked: bool = False,
) -> None:
    """Remove the resources with these logical ids, in this order. ``resources``: moto's map of the
    stack. ``described``: the part ``Resources`` of the template that had them.
    ``never_worked``: the stack's creation has failed."""
    from moto.cloudformation import parsing

    # All references are resolved while their resources exist.
    parsed = {name: parsing.parse_resource(described[name], resources) for name in names}
    for name, (_, resource, kind) in parsed.items():
        physical_id = getattr(resources[name], "physical_resource_id", "")  # a rule has none
        policy, given = described[name].get("DeletionPolicy"), resource["Properties"]
        if policy == "Retain" or (policy == "RetainExceptOnCreate" and not never_worked):
            add_event(resources, name, kind, "DELETE_SKIPPED", physical_id)
        else:
            with blame(name, kind, resources, "DELETE", physical_id):
                if kind == custom.TYPE:
                    custom.delete(world, resources["AWS::StackId"], name, physical_id, given)
                elif kind in _REMOVALS:
                    _REMOVALS[kind](world, physical_id, given)
                elif kind not in _UNHEEDED:
                    raise NotStaged(f"its removal; see {__name__}")
        del resources._parsed_resources[name]


def _by_id(service: str, operation: str, parameter: str, **more: Any) -> Removal:
    """A call that takes the physical id."""
    return lambda world, physical_id, _: getattr(world.client(service), operation)(
        **{parameter: physical_id}, **more
    )


def _rule(world: World, name: str, given: Properties) -> None:
    client = world.client("events")
    client.remove_targets(Rule=name, Ids=[target["Id"] for target in given["Targets"]])
    client.delete_rule(Name=name)


def _role(world: World, name: str, _: Properties) -> None:
    client = world.client("iam")
    for policy in client.list_role_policies(RoleName=name)["PolicyNames"]:
        client.delete_role_policy(RoleName=name, PolicyName=policy)
    client.delete_role(RoleName=name)


def _ingress(world: World, _: str, given: Properties) -> None:
    rule = {key: given[key] for key in ("IpProtocol", "FromPort", "ToPort")}
    if group := given.get("SourceSecurityGroupId"):
        rule["UserIdGroupPairs"] = [{"GroupId": group}]
    else:
        rule["IpRanges"] = [{"CidrIp": given["CidrIp"]}]
    ec2 = world.client("ec2")
    ec2.revoke_security_group_ingress(GroupId=given["GroupId"], IpPermissions=[rule])


_UNHEEDED = frozenset(
    {
        *("AWS::Lambda::Permission", "AWS::S3::BucketPolicy"),
        *("AWS::SNS::TopicPolicy", "AWS::SQS::QueuePolicy"),
    }
)
"""Nothing here asks a resource's own policy, so there is nothing to remove."""
_REMOVALS: dict[str, Removal] = {
    "AWS::CloudWatch::Alarm": lambda world, name, _: world.client("cloudwatch").delete_alarms(
        AlarmNames=[name]
    ),
    "AWS::CloudWatch::Dashboard": lambda world, name, _: world.client(
        "cloudwatch"
    ).delete_dashboards(DashboardNames=[name]),
    "AWS::CodeBuild::Project": _by_id("codebuild", "delete_project", "name"),
    "AWS::CodeDeploy::Application": _by_id("codedeploy", "delete_application", "applicationName"),
    "AWS::CodeDeploy::DeploymentGroup": lambda world, name, given: world.client(
        "codedeploy"
    ).delete_deployment_group(applicationName=given["ApplicationName"], deploymentGroupName=name),
    "AWS::DynamoDB::Table": _by_id("dynamodb", "delete_table", "TableName"),
    "AWS::EC2::SecurityGroup": _by_id("ec2", "delete_security_group", "GroupId"),
    "AWS::EC2::SecurityGroupIngress": _ingress,
    "AWS::Events::Rule": _rule,
    "AWS::IAM::Role": _role,
    "AWS::KMS::Key": _by_id("kms", "schedule_key_deletion", "KeyId", PendingWindowInDays=30),
    "AWS::Lambda::EventInvokeConfig": lambda world, _, given: world.client(
        "lambda"
    ).delete_function_event_invoke_config(FunctionName=given["FunctionName"]),
    "AWS::Lambda::Function": _by_id("lambda", "delete_function", "FunctionName"),
    "AWS::Lambda::LayerVersion": lambda world, arn, given: world.client(
        "lambda"
    ).delete_layer_version(LayerName=given["LayerName"], VersionNumber=int(arn.split(":")[-1])),
    "AWS::Logs::LogGroup": _by_id("logs", "delete_log_group", "logGroupName"),
    "AWS::S3::Bucket": _by_id("s3", "delete_bucket", "Bucket"),
    "AWS::Scheduler::Schedule": _by_id("scheduler", "delete_schedule", "Name"),
    "AWS::SNS::Subscription": _by_id("sns", "unsubscribe", "SubscriptionArn"),
    "AWS::SNS::Topic": _by_id("sns", "delete_topic", "TopicArn"),
    "AWS::SQS::Queue": _by_id("sqs", "delete_queue", "QueueUrl"),
    "AWS::StepFunctions::StateMachine": _by_id(
        "stepfunctions", "delete_state_machine", "stateMachineArn"
    ),
}
"""Type → how a resource of it is removed."""
