"""Builds the IAM policies for one guard's installer, on-call operator and CloudFormation role.

docs/reference/permissions.md lists everything that they allow beyond that guard's resources.
"""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from quorumshift.config import Configuration
from quorumshift.config.github_trust import ISSUER
from quorumshift.config.settings import evidence_group, guard_table
from quorumshift.doctor.inventory import list_stack_names
from quorumshift.install.arns import GuardArns
from quorumshift.install.kms_key import MANAGE_KEY_ACTIONS
from quorumshift.install.lookups import DiscoveredResources
from quorumshift.names import KEEP, RECONCILE, RECOVER, Names
from quorumshift.states import OBSERVE, SAVE_SNAPSHOT

Json = dict[str, Any]
INSTALL, ON_CALL, CLOUDFORMATION = ("install", "on-call", "cloudformation")
_OUR_TAGS = {"ForAllValues:StringLike": {"aws:TagKeys": "quorumshift:*"}}
_ANY = ["*"]


class ResourcePermissions(NamedTuple):
    """The permissions that CloudFormation needs for one kind of resource.

    ``create_action``: the action that creates such a resource.
    ``actions``: all the actions that are needed on ``resources``.
    """

    create_action: str
    actions: str
    resources: list[str]


class Policies:
    """Builds the policy documents for one guard.

    ``prefix`` is any ARN in the guard's account and region, such as one from ``Account.arn``.

    An action applies only to the ARNs of its own AWS service. So several services can share a
    statement, which helps to stay within IAM's size limit.
    """

    def __init__(
        self,
        configuration: Configuration,
        prefix: str,
        looked_up: DiscoveredResources | None = None,
    ) -> None:
        self.configuration = configuration
        self.prefix = prefix
        self._looked_up = looked_up or DiscoveredResources()
        self._names = configuration.names
        self._arns = GuardArns(configuration, prefix)

    def build_document(self, kind: str) -> Json:
        """Return the policy for ``INSTALL``, ``ON_CALL`` or ``CLOUDFORMATION``."""
        builders = {
            INSTALL: self._allow_installing,
            ON_CALL: self._allow_on_call,
            CLOUDFORMATION: self._allow_managing_stack,
        }
        statements = [statement for statement in builders[kind]() if statement["Resource"]]
        return {"Version": "2012-10-17", "Statement": statements}

    def list_resource_permissions(self) -> list[ResourcePermissions]:
        """Return the permissions that CloudFormation needs for each kind of named resource."""
        names, arns = self._names, self._arns
        logs = [group + suffix for group in arns.log_groups() for suffix in (":*", "")]
        # Always our own topic, never an adopted one: the update that adopts one must delete ours.
        # So use `given_names`, the [names] table as written. `Names` fills in the default.
        guard_topic = Names(names.root, topic=self.configuration.given_names.topic).topic
        topic = arns.build("sns", "{}", guard_topic, f"{guard_topic}:*")
        return [
            ResourcePermissions("iam:CreateRole", "iam:*Role*", arns.roles()),
            ResourcePermissions(
                "lambda:CreateFunction", "lambda:*", arns.functions() + arns.layer_and_versions()
            ),
            ResourcePermissions("logs:CreateLogGroup", "logs:*", logs),
            ResourcePermissions("states:CreateStateMachine", "states:*", arns.state_machines()),
            ResourcePermissions("events:PutRule", "events:*", arns.rules()),
            ResourcePermissions("scheduler:CreateSchedule", "scheduler:*", arns.schedules()),
            ResourcePermissions(
                "sqs:CreateQueue", "sqs:*", arns.build("sqs", "{}", names.undelivered)
            ),
            ResourcePermissions("sns:CreateTopic", "sns:*", topic),
            ResourcePermissions("dynamodb:CreateTable", "dynamodb:*", arns.tables()),
            ResourcePermissions("cloudwatch:PutMetricAlarm", "cloudwatch:*", arns.alarms()),
            ResourcePermissions("cloudwatch:PutDashboard", "cloudwatch:*", arns.dashboard()),
        ]

    def _allow_managing_stack(self) -> Iterator[Json]:
        """Yield the statements for creating, updating and deleting the stack's resources."""
        arns, permissions = self._arns, self.list_resource_permissions()
        yield allow(
            " ".join(permission.actions for permission in permissions),
            [arn for permission in permissions for arn in permission.resources],
        )
        yield allow("s3:GetObject", arns.package_bucket("{}/*"))
        yield allow("s3:*", arns.snapshot_bucket())
        yield allow("codebuild:*", arns.project())
        if (build := self.configuration.build).connection:
            yield allow(" ".join(build.connection_actions), [build.connection])
        yield from self._allow_upload_key("kms:Decrypt")
        yield allow(MANAGE_KEY_ACTIONS, arns.build("kms", "key/{}", *self._looked_up.keys))
        yield from self._allow_security_groups()
        yield allow(
            "kms:CreateKey TagResource DescribeKey ec2:DescribeSecurityGroup* DescribeSubnets "
            "DescribeVpcs DescribeInstances DescribeNetworkInterfaces GetSecurityGroupsForVpc "
            "logs:DescribeLogGroups Describe*Policies states:ValidateStateMachineDefinition",
            _ANY,
        )

    def _allow_upload_key(self, actions: str) -> Iterator[Json]:
        """Allow ``actions`` on the team's KMS key for uploads, but only for our package bucket.

        The key may protect other data too. S3's encryption context names the object or its bucket.
        """
        if key := self.configuration.environment.upload_key:
            bucket_arns = self._arns.package_bucket() + self._arns.package_bucket("{}/*")
            yield allow(
                actions, [key], {"StringLike": {"kms:EncryptionContext:aws:s3:arn": bucket_arns}}
            )

    def _allow_security_groups(self) -> Iterator[Json]:
        """Allow managing the stacks' security groups, if any, and the ingress rules of the tasks'
        groups.

        Our groups are identified by a tag that only CloudFormation can set. The
        AmazonECS_FullAccess policy relies on that tag too.
        """
        adopt, arns = self.configuration.adopt, self._arns
        # No group is created if the team supplies one, or if no Lambda function calls the tasks.
        if adopt.service and (
            adopt.functions_security_group or not self.configuration.reaches_nodes
        ):
            return
        groups = arns.build("ec2", "security-group/{}", "*")
        # Each of these calls must be allowed on its group too.
        vpc_and_rules = arns.build("ec2", "{}", f"vpc/{adopt.vpc or '*'}", "security-group-rule/*")
        yield allow("ec2:CreateSecurityGroup AuthorizeSecurityGroup*", vpc_and_rules)
        yield allow("ec2:CreateSecurityGroup CreateTags", groups)
        only_our_stacks = {
            "StringEquals": {"ec2:ResourceTag/aws:cloudformation:stack-name": self._stack_names}
        }
        yield allow("ec2:*SecurityGroup* DeleteTags", groups, only_our_stacks)
        task_groups = filter(None, (adopt.tasks_security_group, *adopt.other_security_groups))
        yield allow(
            "ec2:*SecurityGroupIngress", arns.build("ec2", "security-group/{}", *task_groups)
        )

    @property
    def _stack_names(self) -> list[str]:
        """The guard's stack, and the network and service stacks unless it adopts an existing
        service."""
        if self.configuration.adopt.service:
            return [self._names.stack]
        return sorted(list_stack_names(self._names.root))

    @property
    def _stack_arns(self) -> list[str]:
        return self._arns.build("cloudformation", "stack/{}/*", *self._stack_names)

    def _allow_installing(self) -> Iterator[Json]:
        """Yield the installer's statements. Without a CloudFormation role, the installer also needs
        the permissions for the stack's resources."""
        arns = self._arns
        if role := self.configuration.environment.cloudformation_role:
            yield _allow_passing_roles([role], "cloudformation")
            yield allow("cloudwatch:GetDashboard", arns.dashboard())
            # `install` invokes the periodic reconciler, and saves the first and the final snapshot.
            # `uninstall` stops the writes of a service that it deletes.
            saver = [SAVE_SNAPSHOT] if self.configuration.raft.snapshot_days else []
            if saver and not self.configuration.adopt.service:
                saver.append(RECOVER)
            yield from self._allow_using_guard(KEEP, *saver)
        else:
            yield from self._allow_managing_stack()
        yield from self._allow_upload_key("kms:GenerateDataKey Decrypt")
        yield allow("cloudformation:*", self._stack_arns)
        if self.configuration.build.repository:
            repository = arns.build("ecr", "repository/{}", self._names.repository)
            yield allow("ecr:CreateRepository TagResource", repository)
        if self.configuration.github.repository:
            provider = arns.build("iam", "oidc-provider/{}", ISSUER)
            yield allow("iam:CreateOpenIDConnectProvider", provider)
        yield allow(
            "s3:CreateBucket PutBucketTagging ListBucket PutObject GetObject DeleteObject "
            "DeleteBucket",
            arns.package_bucket() + arns.package_bucket("{}/*"),
        )
        yield from self._allow_reading()
        yield self._allow_on_tasks("ecs:UpdateTaskProtection")
        yield self._allow_tagging()

    def _allow_on_call(self) -> Iterator[Json]:
        """Yield the statements for inspecting, deploying, rolling back and repairing the
        cluster."""
        names, adopt, arns = self._names, self.configuration.adopt, self._arns
        yield from self._allow_reading()
        yield from self._allow_using_guard()
        yield self._allow_on_tasks("ecs:UpdateTaskProtection StopTask")
        yield self._allow_tagging()
        yield allow(
            "ecs:UpdateService StopServiceDeployment "
            "states:StartExecution StopExecution cloudformation:GetTemplate ListStackResources "
            "ecr:BatchGetImage logs:GetLogEvents",
            [
                *arns.services(),
                *arns.services("service-deployment/{}/*"),
                *arns.build("states", "stateMachine:{}", names.deploy, names.handover),
                *arns.executions(),
                *self._stack_arns,
                *arns.build("ecr", "repository/{}", names.repository),
                *arns.build("logs", "log-group:{}", *self._looked_up.streams),
            ],
        )
        # In its own statement, because it applies to a whole log group, which may be shared.
        groups = sorted({stream.partition(":")[0] for stream in self._looked_up.streams})
        yield allow("logs:DescribeLogStreams", arns.build("logs", "log-group:{}:*", *groups))
        families = arns.build("ecs", "task-definition/{}:*", *(self._looked_up.families or _ANY))
        yield allow("ecs:RegisterTaskDefinition TagResource", families)
        roles = [*filter(None, (adopt.task_role, adopt.execution_role, *adopt.other_roles))]
        if not adopt.service:
            roles = arns.generated_roles(f"{names.root}-service")
        yield _allow_passing_roles(roles, "ecs-tasks")
        if not self.configuration.cluster.services:  # one service runs all nodes
            yield from self._allow_suspending_scaling()

    def _allow_suspending_scaling(self) -> Iterator[Json]:
        """Allow ``quorumshift replace`` to suspend auto scaling of a service that runs all
        nodes."""
        # A scalable target's ARN doesn't include its service, so these apply to any resource.
        only_ecs = {"StringEquals": {"application-autoscaling:service-namespace": "ecs"}}
        yield allow("application-autoscaling:RegisterScalableTarget", _ANY, only_ecs)
        tagging = "application-autoscaling:TagResource UntagResource ListTagsForResource"
        yield allow(tagging, _ANY, _OUR_TAGS)
        only_via_aws = {"Bool": {"aws:ViaAWSService": "true"}}
        yield allow("cloudwatch:PutMetricAlarm DeleteAlarms", _ANY, only_via_aws)

    def _allow_reading(self) -> Iterator[Json]:
        """Yield the read-only statements. Most apply to any resource, because ``init``, ``doctor``
        and ``list`` describe resources that the configuration doesn't name."""
        arns = self._arns
        yield allow(
            "ecs:Describe* List* GetTaskProtection ec2:DescribeInstances DescribeNatGateways "
            "DescribeRouteTables DescribeSecurityGroups DescribeSubnets DescribeVpc* "
            "DescribeNetworkInterfaces DescribeAddresses "
            "ecr:DescribeImages DescribeRepositories cloudformation:DescribeStacks ListStacks "
            "cloudwatch:DescribeAlarms GetMetricStatistics lambda:GetAccountSettings "
            "logs:DescribeLogGroups iam:GetOpenIDConnectProvider "
            "application-autoscaling:Describe* iam:GetRole SimulatePrincipalPolicy "
            "GetAccountSummary ListOpenIDConnectProviders kms:DescribeKey GetKeyPolicy "
            "secretsmanager:DescribeSecret dynamodb:DescribeTable events:DescribeRule "
            "sqs:GetQueueAttributes servicequotas:GetServiceQuota elasticloadbalancing:Describe*",
            _ANY,
        )
        # The CLI discovers other guards through their Observe functions.
        functions = arns.build("lambda", "function:{}", "*-observe")
        for name in self.configuration.functions_of_checks:
            functions += (
                [name] if name.startswith("arn:") else arns.build("lambda", "function:{}", name)
            )
        yield allow(
            "lambda:GetFunction ssm:GetParameter states:DescribeExecution GetExecutionHistory",
            [
                *functions,
                *arns.build("ssm", "parameter/{}", "cdk-bootstrap/*"),
                *arns.executions(),
            ],
        )

    def _allow_using_guard(self, *extra_functions: str) -> Iterator[Json]:
        """Allow the calls that commands make to the guard's resources.

        Anyone who may create those resources already has these permissions.
        """
        names, arns = self._names, self._arns
        yield allow("lambda:InvokeFunction", arns.functions(OBSERVE, RECONCILE, *extra_functions))
        yield allow(
            "lambda:GetFunction states:DescribeStateMachine ListExecutions dynamodb:GetItem "
            "PutItem logs:GetLogEvents CreateLogStream PutLogEvents sns:GetTopicAttributes "
            "ListSubscriptionsByTopic scheduler:GetSchedule codebuild:BatchGetProjects "
            "s3:GetBucketPublicAccessBlock ListBucket",
            [
                *arns.functions(),
                *arns.state_machines(),
                *arns.build("dynamodb", "table/{}", guard_table(names.store)),
                *arns.build("logs", "log-group:{}:*", evidence_group(names.store)),
                *arns.build("sns", "{}", names.topic),
                *arns.schedules(),
                *arns.project(),
                *arns.snapshot_bucket(),
            ],
        )

    def _allow_on_tasks(self, actions: str) -> Json:
        """Allow ``actions`` on the cluster's tasks, except those tagged as another service's.

        A task's ARN names only its cluster, so the service can be identified only by ECS's managed
        tag.
        """
        service_tag = {"aws:ResourceTag/aws:ecs:serviceName": list(self.configuration.ecs_services)}
        return allow(actions, self._task_arns, {"StringEqualsIfExists": service_tag})

    def _allow_tagging(self) -> Json:
        return allow(
            "ecs:TagResource UntagResource", self._arns.services() + self._task_arns, _OUR_TAGS
        )

    @property
    def _task_arns(self) -> list[str]:
        return self._arns.build("ecs", "task/{}/*", self._names.cluster)


def _allow_passing_roles(roles: list[str], service: str) -> Json:
    only_to = {"StringEquals": {"iam:PassedToService": f"{service}.amazonaws.com"}}
    return allow("iam:PassRole", roles, only_to)


def allow(actions: str, resources: list[str], condition: Json | None = None) -> Json:
    """Build an Allow statement from space-separated ``actions``.

    An action without a service prefix inherits the previous one, as in ``s3:GetObject PutObject``.
    """
    unique_actions = list(dict.fromkeys(_add_service_prefixes(actions.split())))
    statement: Json = {"Effect": "Allow", "Action": unique_actions, "Resource": resources}
    return statement | {"Condition": condition} if condition else statement


def _add_service_prefixes(words: Iterable[str]) -> Iterable[str]:
    service = ""
    for word in words:
        prefix, _, action = word.rpartition(":")
        service = prefix or service
        yield f"{service}:{action}"
