"""Creates a self-test's temporary resources, registering each for cleanup before it's created."""

import json
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

from quorumshift.adapters.aws.account import Account
from quorumshift.domain.request.images import parse_ecr_host, repository_of
from quorumshift.ports.system import Clock
from quorumshift.probe.sandbox.infrastructure import (
    Workload,
    build_allow_policy,
    retry_until_role_propagates,
)
from quorumshift.probe.sandbox.service import EcsSandbox
from quorumshift.selftest.inbox import Inbox
from quorumshift.selftest.names import TAG, RunNames
from quorumshift.selftest.network import Network
from quorumshift.selftest.nodes import Nodes
from quorumshift.selftest.observation import Version
from quorumshift.selftest.program import Program
from quorumshift.selftest.removal import Remover

LIMIT_SECONDS = 100 * 60
"""After this time, schedules scale the services to zero, even if the command was killed."""
EXIT_SECONDS = 5 * 60
"""How long after the time limit each task exits automatically, because a locked task survives
scale-in. Users are promised two hours in total, which leaves a margin for clock skew."""


class Sandbox:
    """Creates one run's resources. ``ends_at`` is its time limit, in epoch seconds."""

    def __init__(
        self,
        account: Account,
        remover: Remover,
        clock: Clock,
        report_progress: Callable[[str], None],
    ) -> None:
        self._account = account
        self._remover = remover
        self._client = remover.client
        self._clock = clock
        self._report_progress = report_progress
        self.names: RunNames = remover.names
        self.ends_at = clock.now() + LIMIT_SECONDS

    def build(self, network: Network, image: str) -> Nodes:
        """Create the ECS cluster and one service per node, and return the object that controls
        them.

        The time limit is scheduled first, so that no service ever exists without one.
        """
        self._create_cluster()
        security_group = self._create_security_group(network.vpc)
        program = Program(
            image,
            exits_at=self.ends_at + EXIT_SECONDS,
            execution_role=self._create_execution_role(image),
        )
        self._create_time_limit()
        nodes = Nodes(self._client("ecs"), self.names.root, program, self._clock)
        self._remover.track(self._remover.tasks_resource())
        for service in self.names.services:
            register = partial(nodes.register_revision, service, Version.FIRST)
            revision = self._remover.create(self._remover.family_resource(service), register)
            self._create_service(service, revision, network, security_group)
        return nodes

    def build_blue_green(
        self, sandbox_class: type[EcsSandbox], network: Network, image: str
    ) -> EcsSandbox:
        """Create the cluster, its time limit, and a probe's service with its load balancer."""
        names = self.names
        self._create_cluster()
        role = self._create_execution_role(image)
        self._create_time_limit()
        service = sandbox_class(
            self._client,
            names.root,
            names.services[0],
            self._remover.probe_removals,
            self._clock,
            workload=Workload(
                image, execution_role=role, public=network.public, group_tags=((TAG, names.kind),)
            ),
        )
        service.build(network.subnets)
        return service

    def track_guard(self) -> None:
        """Register the guard for cleanup, before ``install`` creates it."""
        self._remover.track(self._remover.guard_resource())

    def subscribe(self) -> Inbox:
        """Create a queue, and subscribe it to the guard's topic."""
        sqs = self._client("sqs")
        names = self.names
        topic = self._account.arn("sns", names.guard.topic)
        queue = self._account.arn("sqs", names.queue)
        send_permission = {
            "Principal": {"Service": "sns.amazonaws.com"},
            "Action": "sqs:SendMessage",
            "Resource": queue,
            "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
        }
        attributes = {"Policy": build_allow_policy(send_permission)}
        create = partial(sqs.create_queue, QueueName=names.queue, Attributes=attributes)
        url = self._remover.create(self._remover.queue_resource(), create)["QueueUrl"]
        self._client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
        return Inbox(sqs, url, self._report_progress)

    def _create_cluster(self) -> None:
        create = partial(
            self._client("ecs").create_cluster,
            clusterName=self.names.root,
            tags=[{"key": TAG, "value": self.names.kind}],
            # The account may enable Container Insights by default, which would cost more than the
            # tasks and leave a log group behind.
            settings=[{"name": "containerInsights", "value": "disabled"}],
        )
        # An account's first cluster creates ECS's service-linked role, which has to propagate
        # (aws/containers-roadmap#2614).
        self._remover.create(self._remover.cluster_resource(), self._with_role_retries(create))

    def _create_security_group(self, vpc: str) -> str:
        """Create the tasks' security group, and return its ID."""
        tags = [{"Key": TAG, "Value": self.names.kind}]
        create = partial(
            self._client("ec2").create_security_group,
            GroupName=self.names.root,
            Description="Temporary group for the tasks of quorumshift selftest",
            VpcId=vpc,
            TagSpecifications=[{"ResourceType": "security-group", "Tags": tags}],
        )
        security_group = str(
            self._remover.create(self._remover.security_group_resource(), create)["GroupId"]
        )
        # A full test installs a guard, and `doctor` then expects that nodes can reach each other.
        if not self.names.quick:
            within_group = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": security_group}]}
            authorize_ingress = self._client("ec2").authorize_security_group_ingress
            authorize_ingress(GroupId=security_group, IpPermissions=[within_group])
        return security_group

    def _create_execution_role(self, image: str) -> str:
        """Create a role that can pull ``image``, and return its ARN. Return an empty string if the
        image isn't in a private ECR registry, and so needs no role."""
        if not (registry := parse_ecr_host(image.partition("/")[0])):
            return ""
        repository = repository_of(image).partition("/")[2]
        arn_prefix = f"arn:{self._get_partition()}:ecr:{registry.region}:{registry.account}"
        pull_actions = ["BatchGetImage", "BatchCheckLayerAvailability", "GetDownloadUrlForLayer"]
        return self._create_role(
            self.names.execution_role,
            "ecs-tasks",
            {"Action": "ecr:GetAuthorizationToken", "Resource": "*"},
            {
                "Action": [f"ecr:{verb}" for verb in pull_actions],
                "Resource": f"{arn_prefix}:repository/{repository}",
            },
        )

    def _create_time_limit(self) -> None:
        """Create an EventBridge schedule for each service that scales it to zero at ``ends_at``."""
        names = self.names
        services_arn = self._account.arn("ecs", f"service/{names.root}/*")
        scale_permission = {"Action": "ecs:UpdateService", "Resource": services_arn}
        role = self._create_role(names.schedule_role, "scheduler", scale_permission)
        target = f"arn:{self._get_partition()}:scheduler:::aws-sdk:ecs:updateService"
        end_time = datetime.fromtimestamp(self.ends_at, UTC)
        for service in names.services:
            request = {"Cluster": names.root, "Service": service, "DesiredCount": 0}
            create = partial(
                self._client("scheduler").create_schedule,
                Name=service,
                ScheduleExpression=f"at({end_time:%Y-%m-%dT%H:%M:%S})",
                FlexibleTimeWindow={"Mode": "OFF"},
                Target={"Arn": target, "RoleArn": role, "Input": json.dumps(request)},
            )
            self._remover.create(
                self._remover.schedule_resource(service), self._with_role_retries(create)
            )

    def _create_role(self, name: str, trusted_service: str, *statements: dict[str, Any]) -> str:
        """Create a role that an AWS service can assume for this account, and return its ARN."""
        iam = self._client("iam")
        trust = {
            "Action": "sts:AssumeRole",
            "Principal": {"Service": f"{trusted_service}.amazonaws.com"},
            "Condition": {"StringEquals": {"aws:SourceAccount": self._account.id}},
        }
        create = partial(
            iam.create_role, RoleName=name, AssumeRolePolicyDocument=build_allow_policy(trust)
        )
        role = self._remover.create(self._remover.role_resource(name), create)["Role"]
        iam.put_role_policy(
            RoleName=name, PolicyName=name, PolicyDocument=build_allow_policy(*statements)
        )
        return str(role["Arn"])

    def _create_service(
        self, service: str, revision: str, network: Network, security_group: str
    ) -> None:
        """Create one node: a 0/100 Fargate service with a single task."""
        placement = {
            "subnets": list(network.subnets),
            "securityGroups": [security_group],
            "assignPublicIp": "ENABLED" if network.public else "DISABLED",
        }
        create = partial(
            self._client("ecs").create_service,
            cluster=self.names.root,
            serviceName=service,
            clientToken=service,
            taskDefinition=revision,
            desiredCount=1,
            launchType="FARGATE",
            networkConfiguration={"awsvpcConfiguration": placement},
            deploymentConfiguration={"minimumHealthyPercent": 0, "maximumPercent": 100},
            availabilityZoneRebalancing="DISABLED",
            # This tag makes `init` configure a guard without deletion protection.
            tags=[{"key": "Environment", "value": "test"}],
        )
        self._remover.create(
            self._remover.service_resource(service), self._with_role_retries(create)
        )

    def _with_role_retries(self, create: Callable[[], Any]) -> Callable[[], Any]:
        """Wrap ``create`` so that it's retried while a new IAM role propagates."""
        return partial(retry_until_role_propagates, create, self._clock)

    def _get_partition(self) -> str:
        """Return the account's AWS partition, such as ``aws`` or ``aws-cn``."""
        return self._account.arn("", "").split(":")[1]
