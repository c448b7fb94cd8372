"""Writes the IAM policies for installing one guard, and for being on call for it.

docs/reference/permissions.md names all that they reach beyond that guard.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from quorumshift.config import Configuration
from quorumshift.config.settings import evidence_group, guard_table
from quorumshift.install.arns import GuardArns
from quorumshift.install.kms_key import MANAGE
from quorumshift.install.lookups import LookedUp
from quorumshift.names import KEEP, RECONCILE, Names
from quorumshift.states import OBSERVE

Json = dict[str, Any]
INSTALL, ON_CALL, CLOUDFORMATION = ("install", "on-call", "cloudformation")
_OUR_TAGS = {"ForAllValues:StringLike": {"aws:TagKeys": "quorumshift:*"}}
_ANY = ["*"]


class Creation(NamedTuple):
    """What CloudFormation needs for the resources of one kind. ``first``: the action that creates
    one. ``actions``: all of them, on ``resources``."""

    first: str
    actions: str
    resources: list[str]


class Policies:
    """``prefix``: any ARN of the account and region, as ``Account.arn`` makes it.

    An action applies only to the ARNs of its own AWS service. So several services can share a
    statement, which saves some of the characters that IAM allows.
    """

    def __init__(
        self, configuration: Configuration, prefix: str, looked_up: LookedUp | None = None
    ) -> None:
        self.configuration = configuration
        self.prefix = prefix
        self._looked_up = looked_up or LookedUp()
        self._names = configuration.names
        self._arns = GuardArns(configuration, prefix)

    def of(self, kind: str) -> Json:
        """Return the policy document of one of the three kinds."""
        kinds = {INSTALL: self._install, ON_CALL: self._on_call, CLOUDFORMATION: self._stack}
        statements = [statement for statement in kinds[kind]() if statement["Resource"]]
        return {"Version": "2012-10-17", "Statement": statements}

    def creations(self) -> list[Creation]:
        """Return what the stack's named resources need."""
        names, arns = self._names, self._arns
        logs = [group + end for group in arns.log_groups() for end in (":*", "")]
        # Never the team's topic. The update that changes to it must still delete ours.
        own = Names(names.root, topic=self.configuration.given_names.topic).topic
        topic = arns.of("sns", "{}", own, f"{own}:*")
        return [
            Creation("iam:CreateRole", "iam:*Role*", arns.roles()),
            Creation("lambda:CreateFunction", "lambda:*", arns.functions() + arns.versions()),
            Creation("logs:CreateLogGroup", "logs:*", logs),
            Creation("states:CreateStateMachine", "states:*", arns.machines()),
            Creation("events:PutRule", "events:*", arns.rules()),
            Creation("scheduler:CreateSchedule", "scheduler:*", arns.schedules()),
            Creation("sqs:CreateQueue", "sqs:*", arns.of("sqs", "{}", names.undelivered)),
            Creation("sns:CreateTopic", "sns:*", topic),
            Creation("dynamodb:CreateTable", "dynamodb:*", arns.tables()),
            Creation("cloudwatch:PutMetricAlarm", "cloudwatch:*", arns.alarms()),
            Creation("cloudwatch:PutDashboard", "cloudwatch:*", arns.dashboard()),
        ]

    def _stack(self) -> Iterator[Json]:
        arns, creations = self._arns, self.creations()
        yield allow(
            " ".join(creation.actions for creation in creations),
            [arn for creation in creations for arn in creation.resources],
        )
        yield allow("s3:GetObject", arns.packages("{}/*"))
        yield allow("s3:*", arns.snapshots())
        yield allow("codebuild:*", arns.project())
        if (build := self.configuration.build).connection:
            yield allow(" ".join(build.connection_actions), [build.connection])
        yield from self._upload_key("kms:Decrypt")
        yield allow(MANAGE, arns.of("kms", "key/{}", *self._looked_up.keys))
        yield from self._security_groups()
        yield allow(
            "kms:CreateKey TagResource DescribeKey ec2:DescribeSecurityGroup* DescribeSubnets "
            "DescribeVpcs DescribeInstances DescribeNetworkInterfaces GetSecurityGroupsForVpc "
            "logs:DescribeLogGroups Describe*Policies states:ValidateStateMachineDefinition",
            _ANY,
        )

    def _upload_key(self, actions: str) -> Iterator[Json]:
        """The team's key may protect other data too. S3 names the object or its bucket."""
        if key := self.configuration.environment.upload_key:
            ours = self._arns.packages() + self._arns.packages("{}/*")
            yield allow(actions, [key], {"StringLike": {"kms:EncryptionContext:aws:s3:arn": ours}})

    def _security_groups(self) -> Iterator[Json]:
        """Ours has a tag that only CloudFormation can set. AmazonECS_FullAccess goes by it too."""
        adopt, arns = self.configuration.adopt, self._arns
        if adopt.service and (
            adopt.functions_security_group or not self.configuration.reaches_nodes
        ):
            return
        groups = arns.of("ec2", "security-group/{}", "*")
        # Each of these calls must be allowed on its group too.
        beside = arns.of("ec2", "{}", f"vpc/{adopt.vpc or '*'}", "security-group-rule/*")
        yield allow("ec2:CreateSecurityGroup AuthorizeSecurityGroup*", beside)
        yield allow("ec2:CreateSecurityGroup CreateTags", groups)
        ours = {"StringEquals": {"ec2:ResourceTag/aws:cloudformation:stack-name": self._stacks}}
        yield allow("ec2:*SecurityGroup* DeleteTags", groups, ours)
        of_tasks = filter(None, (adopt.tasks_security_group, *adopt.other_security_groups))
        yield allow("ec2:*SecurityGroupIngress", arns.of("ec2", "security-group/{}", *of_tasks))

    @property
    def _stacks(self) -> list[str]:
        others = () if self.configuration.adopt.service else ("network", "service")
        return [self._names.stack, *(f"{self._names.root}-{part}" for part in others)]

    def _install(self) -> Iterator[Json]:
        arns = self._arns
        if role := self.configuration.environment.cloudformation_role:
            yield _passing([role], "cloudformation")
            yield allow("cloudwatch:GetDashboard", arns.dashboard())
            yield from self._using_the_guard(KEEP)
        else:
            yield from self._stack()
        yield from self._upload_key("kms:GenerateDataKey Decrypt")
        yield allow("cloudformation:*", arns.of("cloudformation", "stack/{}/*", *self._stacks))
        yield allow(
            "s3:CreateBucket PutBucketTagging ListBucket PutObject GetObject DeleteObject "
            "DeleteBucket",
            arns.packages() + arns.packages("{}/*"),
        )
        yield from self._reading()
        yield self._on_tasks("ecs:UpdateTaskProtection")
        yield self._tagging()

    def _on_call(self) -> Iterator[Json]:
        names, adopt, arns = self._names, self.configuration.adopt, self._arns
        yield from self._reading()
        yield from self._using_the_guard()
        yield self._on_tasks("ecs:UpdateTaskProtection StopTask")
        yield self._tagging()
        yield allow(
            "ecs:UpdateService StopServiceDeployment "
            "states:StartExecution StopExecution cloudformation:GetTemplate ecr:BatchGetImage "
            "logs:GetLogEvents",
            [
                *arns.services(),
                *arns.services("service-deployment/{}/*"),
                *arns.of("states", "stateMachine:{}", names.deploy, names.handover),
                *arns.executions(),
                *arns.of("cloudformation", "stack/{}/*", names.stack),
                *arns.of("ecr", "repository/{}", names.repository),
                *arns.of("logs", "log-group:{}", *self._looked_up.streams),
            ],
        )
        families = arns.of("ecs", "task-definition/{}:*", *(self._looked_up.families or _ANY))
        yield allow("ecs:RegisterTaskDefinition TagResource", families)
        roles = [*filter(None, (adopt.task_role, adopt.execution_role, *adopt.other_roles))]
        if not adopt.service:
            roles = arns.generated_roles(f"{names.root}-service")
        yield _passing(roles, "ecs-tasks")
        if not self.configuration.cluster.services:
            yield from self._scaling()

    def _scaling(self) -> Iterator[Json]:
        """``replace`` suspends the scaling of a service that runs all nodes."""
        of_ecs = {"StringEquals": {"application-autoscaling:service-namespace": "ecs"}}
        yield allow("application-autoscaling:RegisterScalableTarget", _ANY, of_ecs)
        tagging = "application-autoscaling:TagResource UntagResource ListTagsForResource"
        yield allow(tagging, _ANY, _OUR_TAGS)
        via = {"Bool": {"aws:ViaAWSService": "true"}}
        yield allow("cloudwatch:PutMetricAlarm DeleteAlarms", _ANY, via)

    def _reading(self) -> Iterator[Json]:
        """``init``, ``doctor`` and ``list`` describe what the configuration does not name."""
        arns = self._arns
        yield allow(
            "ecs:Describe* List* GetTaskProtection ec2:DescribeInstances DescribeNatGateways "
            "DescribeRouteTables DescribeSecurityGroups DescribeSubnets DescribeVpc* "
            "ecr:DescribeImages DescribeRepositories cloudformation:DescribeStacks "
            "cloudwatch:DescribeAlarms lambda:GetAccountSettings logs:DescribeLogGroups "
            "application-autoscaling:Describe* iam:GetRole SimulatePrincipalPolicy "
            "ListOpenIDConnectProviders kms:DescribeKey GetKeyPolicy secretsmanager:DescribeSecret "
            "servicequotas:GetServiceQuota elasticloadbalancing:Describe*",
            _ANY,
        )
        functions = arns.of("lambda", "function:{}", "*-observe")
        for name in self.configuration.functions_of_checks:
            functions += (
                [name] if name.startswith("arn:") else arns.of("lambda", "function:{}", name)
            )
        yield allow(
            "lambda:GetFunction ssm:GetParameter states:DescribeExecution GetExecutionHistory",
            [
                *functions,
                *arns.of("ssm", "parameter/{}", "cdk-bootstrap/*"),
                *arns.executions(),
            ],
        )

    def _using_the_guard(self, *invoked: str) -> Iterator[Json]:
        """What the commands do with the stack's resources. Whoever may create those has it."""
        names, arns = self._names, self._arns
        yield allow("lambda:InvokeFunction", arns.functions(OBSERVE, RECONCILE, *invoked))
        yield allow(
            "lambda:GetFunction states:DescribeStateMachine ListExecutions dynamodb:GetItem "
            "PutItem logs:GetLogEvents CreateLogStream PutLogEvents sns:GetTopicAttributes "
            "ListSubscriptionsByTopic scheduler:GetSchedule codebuild:BatchGetProjects "
            "s3:GetBucketPublicAccessBlock ListBucket",
            [
                *arns.functions(),
                *arns.machines(),
                *arns.of("dynamodb", "table/{}", guard_table(names.store)),
                *arns.of("logs", "log-group:{}:*", evidence_group(names.store)),
                *arns.of("sns", "{}", names.topic),
                *arns.of("scheduler", "schedule/default/{}", names.canary),
                *arns.project(),
                *arns.snapshots(),
            ],
        )

    def _on_tasks(self, actions: str) -> Json:
        """A task's ARN names only its cluster. Only ECS's managed tag names its service."""
        ours = {"aws:ResourceTag/aws:ecs:serviceName": list(self.configuration.ecs_services)}
        return allow(actions, self._tasks, {"StringEqualsIfExists": ours})

    def _tagging(self) -> Json:
        return allow(
            "ecs:TagResource UntagResource", self._arns.services() + self._tasks, _OUR_TAGS
        )

    @property
    def _tasks(self) -> list[str]:
        return self._arns.of("ecs", "task/{}/*", self._names.cluster)


def _passing(roles: list[str], service: str) -> Json:
    only_to = {"StringEquals": {"iam:PassedToService": f"{service}.amazonaws.com"}}
    return allow("iam:PassRole", roles, only_to)


def allow(actions: str, resources: list[str], condition: Json | None = None) -> Json:
    """Return a statement. ``actions``: separated by spaces. One without a prefix has that of the
    one before it."""
    each_once = list(dict.fromkeys(_prefixed(actions.split())))
    statement: Json = {"Effect": "Allow", "Action": each_once, "Resource": resources}
    return statement | {"Condition": condition} if condition else statement


def _prefixed(words: Iterable[str]) -> Iterable[str]:
    service = ""
    for word in words:
        prefix, _, action = word.rpartition(":")
        service = prefix or service
        yield f"{service}:{action}"
