"""Builds the IAM statement for each action: its resources and conditions.

A role lists actions (``quorumshift/function_specs.py``). This module says on which resources, and
each module in ``infra/engines`` does so for its engine's actions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from aws_cdk import ArnFormat, Stack

from quorumshift.config.adopt import Adopt
from quorumshift.config.settings import bootstrap_table, evidence_group, owner_table
from quorumshift.domain.cluster.replacement import TAG as REPLACEMENT_TAG
from quorumshift.domain.deployment.scaling_suspension import TAG as SUSPENDED_TAG
from quorumshift.domain.handover.lock_record import TAG as LOCK_TAG
from quorumshift.domain.request.images import parse_ecr_host
from quorumshift.function_specs import (
    LIST_DEPLOYS,
    READ_BUILD_LOG,
    READ_DEPLOY,
    READ_DEPLOY_HISTORY,
    READ_OWNER,
    TAG_A_TASK,
    WRITE_OWNER,
    strip_grant_suffix,
)
from quorumshift.names import Names

from ..resources import parse_balancer_name
from .actions import WITHOUT_RESOURCE

_CHECKED_BY_SCALING = {
    "Effect": "Allow",
    "Action": ["cloudwatch:DeleteAlarms", "cloudwatch:DescribeAlarms", "cloudwatch:PutMetricAlarm"],
    "Resource": "*",
}
"""RegisterScalableTarget tries these in its caller's name, and fails if one is denied (Application
Auto Scaling User Guide, "Permissions validation for API calls on target resources")."""
_VIA_SERVICE = {"Condition": {"Bool": {"aws:ViaAWSService": "true"}}}
"""Keeps the function itself from changing an alarm."""


@dataclass(frozen=True, slots=True)
class Arns:
    """The ARNs of a service's resources, made from names. So no resource depends on another one
    only because it needs its ARN. ``per_node``: ``cluster.services``."""

    stack: Stack
    names: Names
    per_node: tuple[str, ...] = ()

    @property
    def service_names(self) -> tuple[str, ...]:
        """The names of the ECS services that run the nodes."""
        return self.per_node or (self.names.service,)

    def state_machine(self, name: str) -> str:
        """The ARN of a state machine."""
        return self.of("states", "stateMachine", name, ":")

    def executions(self, name: str) -> str:
        """The ARN pattern of all executions of a state machine."""
        return self.of("states", "execution", f"{name}:*", ":")

    def service(self) -> str:
        """The ARN of the ECS service."""
        return self.of("ecs", "service", f"{self.names.cluster}/{self.names.service}")

    def services(self) -> list[str]:
        """The ECS services that run the nodes."""
        cluster = self.names.cluster
        return [self.of("ecs", "service", f"{cluster}/{one}") for one in self.service_names]

    def cluster(self) -> str:
        """The ARN of the ECS cluster."""
        return self.of("ecs", "cluster", self.names.cluster)

    def tasks(self) -> str:
        """The ARN pattern of the cluster's tasks."""
        return self.of("ecs", "task", f"{self.names.cluster}/*")

    def task_definitions(self) -> str:
        """All revisions of the service's family. With a service for each node, only ECS knows
        the families."""
        family = "*" if self.per_node else self.names.family
        return self.of("ecs", "task-definition", f"{family}:*")

    def scalable_targets(self) -> str:
        """The ARN pattern of all scalable targets, because AWS chooses their ids."""
        return self.of("application-autoscaling", "scalable-target", "*")

    def function(self, state: str) -> str:
        """The ARN of the Lambda function of a state or hook."""
        return self.of("lambda", "function", self.names.function(state), ":")

    def own_function(self, which: str) -> str:
        """The ARN of a team's own function, given by name or ARN, with or without an alias."""
        if which.startswith("arn:"):
            return which
        return self.of("lambda", "function", which, ":")

    def bucket(self, bucket: str) -> str:
        """The ARN of an S3 bucket."""
        return self.stack.format_arn(service="s3", region="", account="", resource=bucket)

    def objects(self, bucket: str, prefix: str = "") -> str:
        """The ARN pattern of the objects in an S3 bucket whose names begin so."""
        return self.stack.format_arn(
            service="s3", region="", account="", resource=bucket, resource_name=f"{prefix}*"
        )

    def bootstrap_table(self) -> str:
        """The ARN of the table that records the bootstrap."""
        return self.of("dynamodb", "table", bootstrap_table(self.names.store))

    def listener_rules(self, adopt: Adopt) -> list[str]:
        """The ARN patterns of the service's listener rules. AWS chooses the id of a listener that
        the stacks create, so its pattern covers all rules of the load balancer."""
        balancer = f"app/{self.names.balancer}"
        if adopt.load_balancer:
            balancer = parse_balancer_name(adopt.load_balancer)
        listeners = (adopt.production_listener, adopt.test_listener)
        paths = {one.partition(":listener/")[2] or balancer for one in listeners}
        return [
            self.of("elasticloadbalancing", "listener-rule", f"{one}/*") for one in sorted(paths)
        ]

    def repository(self) -> str:
        """The ARN of the ECR repository."""
        return self.of("ecr", "repository", self.names.repository)

    def allowed_repositories(self, entries: Iterable[str]) -> list[str]:
        """The ARN patterns of the private ECR repositories in ``images.allow``."""
        return [
            self.stack.format_arn(
                service="ecr",
                region=registry.region,
                account=registry.account,
                resource="repository",
                resource_name=name,
            )
            for host, _, name in (entry.partition("/") for entry in entries)
            if (registry := parse_ecr_host(host))
        ]

    def project(self) -> str:
        """The ARN of the CodeBuild project."""
        return self.of("codebuild", "project", self.names.project)

    def topic(self) -> str:
        """The ARN of the SNS topic."""
        return self.stack.format_arn(service="sns", resource=self.names.topic)

    def schedule_group(self) -> str:
        """The ARN of the default schedule group."""
        return self.of("scheduler", "schedule-group", "default")

    def undelivered(self) -> str:
        """The ARN of the dead-letter queue."""
        return self.stack.format_arn(service="sqs", resource=self.names.undelivered)

    def waits(self) -> str:
        """The ARN of the queue of task tokens."""
        return self.stack.format_arn(service="sqs", resource=self.names.waits)

    def log_streams(self, group: str) -> str:
        """The ARN pattern of a log group's streams."""
        return self.of("logs", "log-group", f"{group}:*", ":")

    def secret(self, which: str) -> str:
        """The ARN of a secret, given by name or ARN. Secrets Manager adds a hyphen and six random
        characters to the name (AWS Secrets Manager User Guide, "Example: Permission to read one
        secret")."""
        if which.startswith("arn:"):
            return which
        ending = f"{which}-??????"
        return self.of("secretsmanager", "secret", ending, ":")

    def of(self, service: str, resource: str, name: str, separator: str = "/") -> str:
        """The ARN of a resource in this account and region."""
        form = ArnFormat.SLASH_RESOURCE_NAME if separator == "/" else ArnFormat.COLON_RESOURCE_NAME
        return self.stack.format_arn(
            service=service, resource=resource, resource_name=name, arn_format=form
        )


class Grants:
    """Makes IAM statements for actions.

    ``task_roles``: the ARNs of the roles of tasks. ``secrets``: names or ARNs of the secrets that
    functions need to ask nodes. ``of_engine``: the statements of the engine's own actions.
    ``alarms_via_service``: the key of ``[scaling]``.
    """

    def __init__(
        self,
        arns: Arns,
        task_roles: Iterable[str],
        secrets: Iterable[str] = (),
        of_engine: Mapping[str, dict[str, Any]] | None = None,
        *,
        alarms_via_service: bool = True,
    ) -> None:
        self.arns = arns
        self._of_engine = of_engine or {}
        self._resources = {
            **_resources(arns),
            "iam:PassRole": list(task_roles),
            "secretsmanager:GetSecretValue": [arns.secret(secret) for secret in secrets],
        }
        self._conditions = _conditions(arns)
        self._of_scaling = _CHECKED_BY_SCALING | (_VIA_SERVICE if alarms_via_service else {})

    def statements(self, actions: Iterable[str]) -> list[dict[str, Any]]:
        """Return one statement per action, plus those that registering a scalable target needs."""
        # Tasks on EC2 need no role, and IAM refuses a statement without a resource.
        wanted = sorted({action for action in actions if self._resources.get(action) != []})
        scales = "application-autoscaling:RegisterScalableTarget" in wanted
        return [*map(self._statement, wanted), *([self._of_scaling] if scales else [])]

    def _statement(self, action: str) -> dict[str, Any]:
        if action in self._of_engine:
            return self._of_engine[action]
        if action in WITHOUT_RESOURCE:
            return allow(action, "*")
        statement = allow(strip_grant_suffix(action), *self._resources[action])
        conditions = self._conditions.get(action)
        return statement | {"Condition": conditions} if conditions else statement


def _resources(arns: Arns) -> dict[str, list[str]]:
    evidence = evidence_group(arns.names.store)
    owner = arns.of("dynamodb", "table", owner_table(arns.names.store))
    return {
        "application-autoscaling:ListTagsForResource": [arns.scalable_targets()],
        "application-autoscaling:RegisterScalableTarget": [arns.scalable_targets()],
        "application-autoscaling:TagResource": [arns.scalable_targets()],
        "application-autoscaling:UntagResource": [arns.scalable_targets()],
        "codebuild:BatchGetBuilds": [arns.project()],
        "codebuild:BatchGetProjects": [arns.project()],
        "codebuild:ListBuildsForProject": [arns.project()],
        "codebuild:StartBuild": [arns.project()],
        "codebuild:StopBuild": [arns.project()],
        READ_BUILD_LOG: [arns.log_streams(arns.names.build_log_group)],
        "dynamodb:GetItem": [arns.bootstrap_table()],
        "dynamodb:PutItem": [arns.bootstrap_table()],
        READ_OWNER: [owner],
        WRITE_OWNER: [owner],
        "ecr:BatchGetImage": [arns.repository()],
        "ecr:DescribeImages": [arns.repository()],
        "ecr:DescribeRepositories": [arns.repository()],
        "ecs:DescribeContainerInstances": [
            arns.of("ecs", "container-instance", f"{arns.names.cluster}/*")
        ],
        "ecs:DescribeServices": arns.services(),
        "ecs:DescribeTasks": [arns.tasks()],
        "ecs:GetTaskProtection": [arns.tasks()],
        "ecs:ListTasks": ["*"],
        "ecs:TagResource": [arns.task_definitions()],
        TAG_A_TASK: [arns.tasks()],
        "ecs:StopTask": [arns.tasks()],
        "ecs:UntagResource": [arns.tasks(), *([] if arns.per_node else [arns.service()])],
        "ecs:UpdateService": arns.services(),
        "ecs:UpdateTaskProtection": [arns.tasks()],
        "logs:CreateLogStream": [arns.log_streams(evidence)],
        "logs:GetLogEvents": [arns.log_streams(evidence)],
        "logs:PutLogEvents": [arns.log_streams(evidence)],
        "sns:Publish": [arns.topic()],
        "sqs:ReceiveMessage": [arns.waits()],
        "states:DescribeExecution": [arns.executions(arns.names.handover)],
        READ_DEPLOY: [arns.executions(arns.names.deploy)],
        READ_DEPLOY_HISTORY: [arns.executions(arns.names.deploy)],
        LIST_DEPLOYS: [arns.state_machine(arns.names.deploy)],
        "states:ListExecutions": [arns.state_machine(arns.names.handover)],
        "states:RedriveExecution": [arns.executions(arns.names.handover)],
        "states:StartExecution": [arns.state_machine(arns.names.handover)],
    }


def _conditions(arns: Arns) -> dict[str, dict[str, Any]]:
    own_tag = {"ForAllValues:StringLike": {"aws:TagKeys": [f"{SUSPENDED_TAG}*"]}}
    lock_tag = {"ForAllValues:StringLike": {"aws:TagKeys": [f"{LOCK_TAG}*"]}}
    return {
        TAG_A_TASK: lock_tag,
        "ecs:UntagResource": {
            "ForAllValues:StringLike": {"aws:TagKeys": [f"{LOCK_TAG}*", f"{REPLACEMENT_TAG}*"]}
        },
        "application-autoscaling:TagResource": own_tag,
        "application-autoscaling:UntagResource": own_tag,
        "application-autoscaling:RegisterScalableTarget": {
            "StringEquals": {
                "application-autoscaling:service-namespace": "ecs",
                "application-autoscaling:scalable-dimension": "ecs:service:DesiredCount",
            }
        },
        # Its resource type is the container instance, which Fargate does not have. So a
        # condition names the cluster (Amazon ECS Developer Guide, "Identity-based policy
        # examples", "List tasks in a cluster").
        "ecs:ListTasks": {"ArnEquals": {"ecs:cluster": arns.cluster()}},
        # A task's ARN names only its cluster. Its service shows only in a tag that ECS sets for
        # services with managed tags, which ours may lack.
        "ecs:StopTask": {
            "StringEqualsIfExists": {
                "aws:ResourceTag/aws:ecs:serviceName": _one_or_all(arns.service_names)
            }
        },
        "ecs:TagResource": {"StringEquals": {"ecs:CreateAction": "RegisterTaskDefinition"}},
        "iam:PassRole": {"StringEquals": {"iam:PassedToService": "ecs-tasks.amazonaws.com"}},
    }


def to_decrypt(*secrets: str) -> dict[str, Any]:
    """A statement for reading these secrets (ARNs) if they are under a key of the team's own. The
    configuration does not name the key, and only Secrets Manager can use the grant (AWS Secrets
    Manager User Guide, "Permissions for the KMS key")."""
    return allow("kms:Decrypt", "*") | {
        "Condition": {
            "StringLike": {
                "kms:ViaService": "secretsmanager.*.amazonaws.com*",
                "kms:EncryptionContext:SecretARN": _one_or_all(secrets),
            }
        }
    }


def to_encrypt_for(topic: str) -> dict[str, Any]:
    """A statement for publishing to the team's topic (ARN) if that has a key, which the
    configuration does not name."""
    return {
        "Effect": "Allow",
        "Action": ["kms:Decrypt", "kms:GenerateDataKey*"],
        "Resource": "*",
        "Condition": {"StringEquals": {"kms:EncryptionContext:aws:sns:topicArn": topic}},
    }


def allow(action: str, *resources: str) -> dict[str, Any]:
    """A statement that allows one action."""
    return {"Effect": "Allow", "Action": action, "Resource": _one_or_all(resources)}


def joined(statements: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """Join the statements that differ only in their actions. A role's inline policies may have
    10,240 characters (IAM User Guide, "IAM and AWS STS character limits")."""
    found: dict[str, dict[str, Any]] = {}
    for statement in statements:
        rest = {key: value for key, value in statement.items() if key != "Action"}
        actions = found.setdefault(repr(rest), {**rest, "Action": []})["Action"]
        given = statement["Action"]
        actions += [given] if isinstance(given, str) else given
    return [{**one, "Action": sorted({*one["Action"]})} for one in found.values()]


def _one_or_all(values: Sequence[str]) -> str | list[str]:
    return values[0] if len(values) == 1 else list(values)


def not_by_its_code(actions: Iterable[str], *functions: str) -> dict[str, Any]:
    """Deny these actions to the function's code, but not to Lambda itself: only the code's calls
    have the condition key (Lambda Developer Guide, "Giving Lambda functions access to resources in
    an Amazon VPC", "Security best practices")."""
    return {
        "Effect": "Deny",
        "Action": list(actions),
        "Resource": "*",
        "Condition": {"ArnEquals": {"lambda:SourceFunctionArn": _one_or_all(functions)}},
    }
