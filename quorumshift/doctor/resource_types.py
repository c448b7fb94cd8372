"""Lists the types of resource whose deletion we can detect: how to read one, and how to get it
back.

``doctor`` and ``install`` both use this table. ``tests/install/test_resource_types.py`` compares it
with the templates, and gives a reason for each type that is left out.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code, paginate
from quorumshift.adapters.aws.ecs.reader import find_service

ALARM = "AWS::CloudWatch::Alarm"
APPLICATION = "AWS::CodeDeploy::Application"
BUCKET = "AWS::S3::Bucket"
DEPLOYMENT_GROUP = "AWS::CodeDeploy::DeploymentGroup"
FUNCTION = "AWS::Lambda::Function"
LISTENER = "AWS::ElasticLoadBalancingV2::Listener"
LOG_GROUP = "AWS::Logs::LogGroup"
PROJECT = "AWS::CodeBuild::Project"
ROLE = "AWS::IAM::Role"
SCHEDULE = "AWS::Scheduler::Schedule"
SECRET = "AWS::SecretsManager::Secret"
STATE_MACHINE = "AWS::StepFunctions::StateMachine"
TOPIC = "AWS::SNS::Topic"
_ELB = "AWS::ElasticLoadBalancingV2"

_NOT_FOUND_CODES = (
    *("ApplicationDoesNotExistException", "AWS.SimpleQueueService.NonExistentQueue"),
    *("ClusterNotFoundException", "DeploymentGroupDoesNotExistException", "ListenerNotFound"),
    *("LoadBalancerNotFound", "NoSuchBucket", "NoSuchEntity", "NoSuchEntityException", "NotFound"),
    *("NotFoundException", "QueueDoesNotExist", "ResourceNotFoundException", "RuleNotFound"),
    *("StateMachineDoesNotExist", "TargetGroupNotFound"),
)

Description = Mapping[str, Any]
Reader = Callable[[Any, str], Description | None]
"""Takes a client and an ID. If the resource is gone, it returns ``None`` or raises AWS's error."""


class Recreation(Enum):
    """Whether ``install --restore-deleted`` can recreate a type of resource."""

    NEVER = auto()
    ALWAYS = auto()
    """The templates name the resource, so nothing that refers to it has to change."""
    UNLESS_TASKS_USE_IT = auto()
    """Recreating the resource can replace whatever refers to it."""


@dataclass(frozen=True, slots=True)
class ResourceType:
    """One row of the table.

    ``service``, ``action``: the boto3 client and the IAM action that ``read`` needs.
    ``arn``: what follows the partition in a resource's ARN. It's empty if the ID is the ARN.
    ``deletion_date``: the field that is set while a deletion is scheduled.
    ``cancel_deletion``: the AWS CLI commands that cancel it, which take the ID at their end.
    """

    service: str
    action: str
    read: Reader
    recreation: Recreation = Recreation.NEVER
    arn: str = ""
    deletion_date: str = ""
    cancel_deletion: tuple[str, ...] = ()


def _get(operation: str, parameter: str, key: str = "") -> Reader:
    """Return a reader for an operation that takes one ID. ``key`` selects part of the response."""

    def read(client: Any, name: str) -> Description:
        response = getattr(client, operation)(**{parameter: name})
        description: Description = response[key] if key else response
        return description

    return read


def _get_from_list(operation: str, parameter: str, key: str) -> Reader:
    """Return a reader for an operation that takes a list of IDs, and lists its results in ``key``.
    ECS keeps listing a deleted resource for a while."""

    def read(client: Any, name: str) -> Description | None:
        items = getattr(client, operation)(**{parameter: [name]}).get(key, ())
        return next((item for item in items if item.get("status") != "INACTIVE"), None)

    return read


def _read_service(ecs: EcsClient, arn: str) -> Description | None:
    *_, cluster, name = arn.split("/")  # the ARN ends in service/CLUSTER/NAME
    if ":" in cluster:  # ECS's older ARNs lack the cluster, so the service can't be looked up
        return {}
    service = find_service(ecs, cluster, name)
    return dict(service.described) if service else None


def _read_deployment_group(codedeploy: Any, path: str) -> Description:
    application, _, group = path.partition("/")
    return dict(
        codedeploy.get_deployment_group(applicationName=application, deploymentGroupName=group)
    )


def _read_log_group(logs: Any, name: str) -> Description | None:
    groups = paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=name)
    return next((group for group in groups if group["logGroupName"] == name), None)


def _read_public_access_block(s3: Any, bucket: str) -> Description:
    try:
        return dict(s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"])
    except ClientError as error:
        if aws_error_code(error) == "NoSuchPublicAccessBlockConfiguration":
            return {}
        raise


RESOURCE_TYPES: Mapping[str, ResourceType] = {
    ALARM: ResourceType(
        "cloudwatch",
        "cloudwatch:DescribeAlarms",
        _get_from_list("describe_alarms", "AlarmNames", "MetricAlarms"),
        Recreation.ALWAYS,
        "cloudwatch:{region}:{account}:alarm:{name}",
    ),
    APPLICATION: ResourceType(
        "codedeploy",
        "codedeploy:GetApplication",
        _get("get_application", "applicationName"),
        Recreation.ALWAYS,
    ),
    BUCKET: ResourceType(
        "s3",
        "s3:GetBucketPublicAccessBlock",
        _read_public_access_block,
        Recreation.UNLESS_TASKS_USE_IT,
        "s3:::{name}",
    ),
    DEPLOYMENT_GROUP: ResourceType(
        "codedeploy", "codedeploy:GetDeploymentGroup", _read_deployment_group, Recreation.ALWAYS
    ),
    "AWS::DynamoDB::Table": ResourceType(
        "dynamodb",
        "dynamodb:DescribeTable",
        _get("describe_table", "TableName"),
        Recreation.ALWAYS,
        "dynamodb:{region}:{account}:table/{name}",
    ),
    "AWS::Events::Rule": ResourceType(
        "events",
        "events:DescribeRule",
        _get("describe_rule", "Name"),
        Recreation.ALWAYS,
        "events:{region}:{account}:rule/{name}",
    ),
    FUNCTION: ResourceType(
        "lambda",
        # Lambda allows 100 of these calls a second, against 15 for most others (AWS Lambda
        # Developer Guide, "Lambda quotas").
        "lambda:GetFunction",
        _get("get_function", "FunctionName", "Configuration"),
        Recreation.ALWAYS,
        "lambda:{region}:{account}:function:{name}",
    ),
    "AWS::KMS::Key": ResourceType(
        "kms",
        "kms:DescribeKey",
        _get("describe_key", "KeyId", "KeyMetadata"),
        Recreation.UNLESS_TASKS_USE_IT,
        "kms:{region}:{account}:key/{name}",
        deletion_date="DeletionDate",
        cancel_deletion=("kms cancel-key-deletion --key-id", "kms enable-key --key-id"),
    ),
    LOG_GROUP: ResourceType(
        "logs",
        "logs:DescribeLogGroups",
        _read_log_group,
        Recreation.UNLESS_TASKS_USE_IT,
        "logs:{region}:{account}:log-group:{name}:*",
    ),
    PROJECT: ResourceType(
        "codebuild",
        "codebuild:BatchGetProjects",
        _get_from_list("batch_get_projects", "names", "projects"),
        Recreation.ALWAYS,
        "codebuild:{region}:{account}:project/{name}",
    ),
    "AWS::SQS::Queue": ResourceType(
        "sqs",
        "sqs:GetQueueAttributes",
        _get("get_queue_attributes", "QueueUrl"),
        Recreation.ALWAYS,
        "sqs:{region}:{account}:{basename}",
    ),
    ROLE: ResourceType(
        "iam",
        "iam:GetRole",
        _get("get_role", "RoleName", "Role"),
        Recreation.UNLESS_TASKS_USE_IT,
        "iam::{account}:role{path}{name}",
    ),
    SCHEDULE: ResourceType(
        "scheduler",
        "scheduler:GetSchedule",
        _get("get_schedule", "Name"),
        Recreation.ALWAYS,
        "scheduler:{region}:{account}:schedule/default/{name}",
    ),
    SECRET: ResourceType(
        "secretsmanager",
        "secretsmanager:DescribeSecret",
        _get("describe_secret", "SecretId"),
        deletion_date="DeletedDate",
        cancel_deletion=("secretsmanager restore-secret --secret-id",),
    ),
    STATE_MACHINE: ResourceType(
        "stepfunctions",
        "states:DescribeStateMachine",
        _get("describe_state_machine", "stateMachineArn"),
        Recreation.ALWAYS,
    ),
    TOPIC: ResourceType(
        "sns", "sns:GetTopicAttributes", _get("get_topic_attributes", "TopicArn"), Recreation.ALWAYS
    ),
    "AWS::ECS::Cluster": ResourceType(
        "ecs", "ecs:DescribeClusters", _get_from_list("describe_clusters", "clusters", "clusters")
    ),
    "AWS::ECS::Service": ResourceType("ecs", "ecs:DescribeServices", _read_service),
    **{
        f"{_ELB}::{name}": ResourceType(
            "elbv2",
            f"elasticloadbalancing:Describe{noun}s",
            _get_from_list(operation, f"{noun}Arns", f"{noun}s"),
        )
        for name, noun, operation in (
            ("Listener", "Listener", "describe_listeners"),
            ("ListenerRule", "Rule", "describe_rules"),
            ("LoadBalancer", "LoadBalancer", "describe_load_balancers"),
            ("TargetGroup", "TargetGroup", "describe_target_groups"),
        )
    },
}


def describe_resource(
    client: Callable[[str], Any], resource_type: str, name: str
) -> Description | None:
    """Return AWS's description of a resource, or ``None`` if it doesn't exist. Any other failure
    is raised. A deployment group's ``name`` is ``APPLICATION/GROUP``."""
    row = RESOURCE_TYPES[resource_type]
    try:
        return row.read(client(row.service), name)
    except ClientError as error:
        if aws_error_code(error) in _NOT_FOUND_CODES:
            return None
        raise


def is_scheduled_for_deletion(resource_type: str, description: Description) -> bool:
    """Whether the resource still exists, but is unusable until its deletion is cancelled."""
    return bool(description.get(RESOURCE_TYPES[resource_type].deletion_date))
