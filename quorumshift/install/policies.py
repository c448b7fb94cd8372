"""Writes the IAM policies for installing one guard, and for being on call for it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from quorumshift.config import Configuration
from quorumshift.config.settings import evidence_group, guard_table
from quorumshift.names import KEEP, RECONCILE
from quorumshift.states import OBSERVE

Json = dict[str, Any]
INSTALL, ON_CALL, CLOUDFORMATION = ("install", "on-call", "cloudformation")
_KEPT_OF_A_NAME = 24
"""CloudFormation cuts the stack's name short in the names that it generates."""


class Creation(NamedTuple):
    """What CloudFormation needs for the resources of one AWS service. ``first``: the action that
    creates one. ``actions``: all of them, on ``resources``."""

    first: str
    actions: str
    resources: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Policies:
    """``prefix``: any ARN of the account and region, as ``Account.arn`` makes it."""

    configuration: Configuration
    prefix: str

    def of(self, kind: str) -> Json:
        """Return the policy document of one of the three kinds."""
        statements = {INSTALL: self._install, ON_CALL: self._on_call, CLOUDFORMATION: self._stack}
        return {"Version": "2012-10-17", "Statement": statements[kind]()}

    def creations(self) -> list[Creation]:
        """Return what the stack's resources need."""
        names, arn = self.configuration.names, self._arn
        root, generated = names.root, f"{names.stack[:_KEPT_OF_A_NAME]}*"
        functions = (f"function:{root}-*", f"layer:{root}-libraries*")
        logs = (f"/aws/*/{root}-*", f"/aws/*/{root}:*", f"/quorumshift/{names.store}/*")
        watching = (f"alarm:{root}-*", f"dashboard/{root}")
        return [
            Creation(
                "iam:CreateRole", "iam:*Role*", (self._role(generated), self._role(f"{root}-*"))
            ),
            Creation(
                "lambda:CreateFunction", "lambda:*", tuple(arn("lambda", n) for n in functions)
            ),
            Creation("logs:CreateLogGroup", "logs:*", tuple(map(self._log_group, logs))),
            Creation("states:CreateStateMachine", "states:*", (self._machine("*"),)),
            Creation("events:PutRule", "events:*", (arn("events", f"rule/{root}-*"),)),
            Creation(
                "scheduler:CreateSchedule",
                "scheduler:*",
                (arn("scheduler", f"schedule/default/{root}-*"),),
            ),
            Creation("sqs:CreateQueue", "sqs:*", (arn("sqs", f"{root}-*"),)),
            Creation("sns:CreateTopic", "sns:*", (arn("sns", f"{names.topic}*"),)),
            Creation(
                "dynamodb:CreateTable",
                "dynamodb:*",
                (arn("dynamodb", f"table/quorumshift-{names.store}-*"),),
            ),
            Creation(
                "cloudwatch:PutMetricAlarm",
                "cloudwatch:*",
                (arn("cloudwatch", watching[0]), arn("cloudwatch", watching[1], region="")),
            ),
        ]

    def _stack(self) -> list[Json]:
        """AWS makes the ids of keys and security groups, so no name can limit those."""
        names, keys = self.configuration.names, self.configuration
        found = [_allow(one.actions, *one.resources) for one in self.creations()]
        found.append(_allow("s3:GetObject", f"{self._bucket}/*"))
        if keys.raft.snapshot_days:
            found.append(_allow("s3:*", self._s3(f"{names.stack[:_KEPT_OF_A_NAME]}*")))
        if keys.build.repository:
            found.append(_allow("codebuild:*", self._arn("codebuild", f"project/{names.project}")))
        if key := keys.environment.upload_key:
            found.append(_allow("kms:Decrypt", key))
        ours = {"StringEquals": {"aws:ResourceTag/service": names.root}}
        return [
            *found,
            _allow("kms:*", self._arn("kms", "key/*")) | {"Condition": ours},
            _allow(
                "kms:CreateKey TagResource ec2:Describe* GetSecurityGroupsForVpc CreateTags "
                "CreateSecurityGroup DeleteSecurityGroup AuthorizeSecurityGroup* "
                "RevokeSecurityGroup* logs:Describe* states:ValidateStateMachineDefinition",
                "*",
            ),
        ]

    def _install(self) -> list[Json]:
        """It names no ECS service: with nine of them it would be larger than IAM allows."""
        names, environment = self.configuration.names, self.configuration.environment
        role, key = environment.cloudformation_role, environment.upload_key
        return [
            *([_allow("iam:PassRole", role)] if role else self._stack()),
            *([_allow("kms:GenerateDataKey Decrypt", key)] if key else []),
            _allow("cloudformation:*", self._arn("cloudformation", f"stack/{names.root}-*")),
            _allow(
                "s3:CreateBucket PutBucketTagging ListBucket PutObject GetObject DeleteObject "
                "DeleteBucket",
                self._bucket,
                f"{self._bucket}/*",
            ),
            _allow("lambda:InvokeFunction", self._function(KEEP)),
            *self._reading(),
            *self._unlocking([self._arn("ecs", f"service/{names.cluster}/*")]),
        ]

    def _on_call(self) -> list[Json]:
        names, adopt, arn = self.configuration.names, self.configuration.adopt, self._arn
        roles = [*filter(None, (adopt.task_role, adopt.execution_role, *adopt.other_roles))]
        roles = roles if adopt.service else [self._role(f"{names.root[:_KEPT_OF_A_NAME]}*")]
        to_tasks = {"StringEquals": {"iam:PassedToService": "ecs-tasks.amazonaws.com"}}
        deployments = arn("ecs", f"service-deployment/{names.cluster}/*")
        found = [
            *self._reading(),
            *self._unlocking(self._services),
            _allow("states:StartExecution StopExecution", *self._executions),
            _allow("ecs:UpdateService StopServiceDeployment", *self._services, deployments),
            _allow("ecs:StopTask", self._tasks),
            _allow("ecs:RegisterTaskDefinition", "*"),
            _allow("ecs:TagResource", arn("ecs", "task-definition/*")),
            *([_allow("iam:PassRole", *roles) | {"Condition": to_tasks}] if roles else []),
        ]
        if self.configuration.cluster.services:
            return found
        # `replace` suspends the scaling of a service that runs all nodes.
        scaling = "application-autoscaling:*ScalableTarget* *TagResource UntagResource List*"
        via = {"Bool": {"aws:ViaAWSService": "true"}}
        alarms = _allow("cloudwatch:PutMetricAlarm DeleteAlarms", "*") | {"Condition": via}
        return [*found, _allow(scaling, "*"), alarms]

    def _reading(self) -> list[Json]:
        """For ``status``, ``list``, ``report`` and ``doctor``."""
        return [
            _allow(
                "ecs:Describe* List* GetTaskProtection ec2:Describe* ecr:Describe* BatchGetImage "
                "cloudformation:DescribeStacks cloudwatch:DescribeAlarms lambda:GetFunction "
                "GetFunctionConfiguration GetAccountSettings logs:GetLogEvents DescribeLogGroups "
                "application-autoscaling:Describe* iam:GetRole SimulatePrincipalPolicy "
                "ListOpenIDConnectProviders kms:DescribeKey GetKeyPolicy "
                "secretsmanager:DescribeSecret servicequotas:GetServiceQuota scheduler:GetSchedule "
                "sns:GetTopicAttributes ListSubscriptionsByTopic codebuild:BatchGetProjects "
                "events:DescribeRule elasticloadbalancing:Describe* s3:GetBucketPublicAccessBlock",
                "*",
            ),
            _allow("ssm:GetParameter", self._arn("ssm", "parameter/cdk-bootstrap/*")),
            _allow(
                "cloudformation:GetTemplate",
                self._arn("cloudformation", f"stack/{self.configuration.names.stack}/*"),
            ),
            _allow("states:Describe* ListExecutions GetExecutionHistory", *self._executions),
            _allow("lambda:InvokeFunction", self._function(OBSERVE)),
        ]

    def _unlocking(self, services: list[str]) -> list[Json]:
        store = self.configuration.names.store
        return [
            _allow("ecs:TagResource UntagResource", *services, self._tasks),
            _allow("ecs:UpdateTaskProtection", self._tasks),
            _allow(
                "dynamodb:GetItem PutItem", self._arn("dynamodb", f"table/{guard_table(store)}")
            ),
            _allow(
                "logs:CreateLogStream PutLogEvents", self._log_group(f"{evidence_group(store)}:*")
            ),
            _allow("lambda:InvokeFunction", self._function(RECONCILE)),
        ]

    def _arn(self, service: str, resource: str, region: str | None = None) -> str:
        _, partition, _, own, account, *_ = self.prefix.split(":")
        return f"arn:{partition}:{service}:{own if region is None else region}:{account}:{resource}"

    def _role(self, name: str) -> str:
        return self._arn("iam", f"role/{name}", region="")

    def _log_group(self, name: str) -> str:
        return self._arn("logs", f"log-group:{name}")

    def _function(self, name: str) -> str:
        return self._arn("lambda", f"function:{self.configuration.names.function(name)}")

    def _machine(self, name: str) -> str:
        return self._arn("states", f"stateMachine:{self.configuration.names.root}-{name}")

    def _s3(self, name: str) -> str:
        return f"arn:{self.prefix.split(':')[1]}:s3:::{name}"

    @property
    def _bucket(self) -> str:
        region, account = self.prefix.split(":")[3:5]
        return self._s3(f"{self.configuration.names.root}-guard-{account}-{region}")

    @property
    def _executions(self) -> list[str]:
        names = self.configuration.names
        machines = (names.deploy, names.handover, names.pings)
        kinds = ("stateMachine:{}", "execution:{}:*")
        return [self._arn("states", kind.format(one)) for one in machines for kind in kinds]

    @property
    def _services(self) -> list[str]:
        cluster = self.configuration.names.cluster
        return [self._arn("ecs", f"service/{cluster}/{n}") for n in self.configuration.ecs_services]

    @property
    def _tasks(self) -> str:
        return self._arn("ecs", f"task/{self.configuration.names.cluster}/*")


def _allow(actions: str, *resources: str) -> Json:
    """``actions``: separated by spaces. One without a prefix has that of the one before it."""
    return {"Effect": "Allow", "Action": [*_prefixed(actions.split())], "Resource": [*resources]}


def _prefixed(words: Iterable[str]) -> Iterable[str]:
    service = ""
    for word in words:
        prefix, _, action = word.rpartition(":")
        service = prefix or service
        yield f"{service}:{action}"
