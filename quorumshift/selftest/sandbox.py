"""Creates the resources of a self-test. Each is noted for removal before it is created."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

from quorumshift.adapters.aws.account import Account
from quorumshift.domain.request.images import private_registry, repository_of
from quorumshift.ports.system import Clock
from quorumshift.probe.sandbox.infrastructure import Workload, allowing, once_role_is_known
from quorumshift.probe.sandbox.service import EcsSandbox
from quorumshift.selftest.inbox import Inbox
from quorumshift.selftest.names import TAG, RunNames
from quorumshift.selftest.network import Network
from quorumshift.selftest.nodes import Nodes
from quorumshift.selftest.observation import Version
from quorumshift.selftest.program import Program
from quorumshift.selftest.removal import Remover

LIMIT_SECONDS = 100 * 60
"""After this time schedules scale the services to zero, even if the command was killed."""
EXIT_SECONDS = 5 * 60
"""So much later each task exits by itself, because a locked one outlasts a scale-in. The rest of
two hours is room for a wrong clock."""


class Sandbox:
    """``ends_at``: when its services are scaled to zero, in epoch seconds."""

    def __init__(
        self, account: Account, remover: Remover, clock: Clock, tell: Callable[[str], None]
    ) -> None:
        self._account = account
        self._remover = remover
        self._client = remover.client
        self._clock = clock
        self._tell = tell
        self.names: RunNames = remover.names
        self.ends_at = clock.now() + LIMIT_SECONDS

    def build(self, network: Network, image: str) -> Nodes:
        """Create the cluster and its services. No service exists before its time limit does."""
        self._create_cluster()
        group = self._create_security_group(network.vpc)
        program = Program(image, self.ends_at + EXIT_SECONDS, self._create_execution_role(image))
        self._create_time_limit()
        nodes = Nodes(self._client("ecs"), self.names.root, program, self._clock)
        self._remover.expect(self._remover.tasks())
        for service in self.names.services:
            register = partial(nodes.register, service, Version.FIRST)
            revision = self._remover.create(self._remover.family(service), register)
            self._create_service(service, revision, network, group)
        return nodes

    def build_blue_green(self, kind: type[EcsSandbox], network: Network, image: str) -> EcsSandbox:
        """Create the cluster, its time limit, and a probe's service with its load balancer."""
        names = self.names
        self._create_cluster()
        role = self._create_execution_role(image)
        self._create_time_limit()
        service = kind(
            self._client,
            names.root,
            names.services[0],
            self._remover.of_probes,
            self._clock,
            workload=Workload(image, role, network.public, ((TAG, names.kind),)),
        )
        service.build(network.subnets)
        return service

    def expect_guard(self) -> None:
        """Note that ``install`` is about to create the guard."""
        self._remover.expect(self._remover.guard())

    def subscribe(self) -> Inbox:
        """Create a queue, and subscribe it to the guard's topic."""
        sqs, names = self._client("sqs"), self.names
        topic = self._account.arn("sns", names.guard.topic)
        queue = self._account.arn("sqs", names.queue)
        from_topic = {
            "Principal": {"Service": "sns.amazonaws.com"},
            "Action": "sqs:SendMessage",
            "Resource": queue,
            "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
        }
        attributes = {"Policy": allowing(from_topic)}
        create = partial(sqs.create_queue, QueueName=names.queue, Attributes=attributes)
        url = self._remover.create(self._remover.queue(), create)["QueueUrl"]
        self._client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
        return Inbox(sqs, url, self._tell)

    def _create_cluster(self) -> None:
        create = partial(
            self._client("ecs").create_cluster,
            clusterName=self.names.root,
            tags=[{"key": TAG, "value": self.names.kind}],
            # As an account's default it would cost more than the tasks, and leave a log group.
            settings=[{"name": "containerInsights", "value": "disabled"}],
        )
        # An account's first cluster makes ECS's own role (aws/containers-roadmap#2614).
        self._remover.create(self._remover.cluster(), self._patiently(create))

    def _create_security_group(self, vpc: str) -> str:
        tags = [{"Key": TAG, "Value": self.names.kind}]
        create = partial(
            self._client("ec2").create_security_group,
            GroupName=self.names.root,
            Description="Temporary group for the tasks of quorumshift selftest",
            VpcId=vpc,
            TagSpecifications=[{"ResourceType": "security-group", "Tags": tags}],
        )
        group = str(self._remover.create(self._remover.security_group(), create)["GroupId"])
        if not self.names.quick:  # `doctor` expects that nodes can reach each other
            each_other = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": group}]}
            admit = self._client("ec2").authorize_security_group_ingress
            admit(GroupId=group, IpPermissions=[each_other])
        return group

    def _create_execution_role(self, image: str) -> str:
        """Create the role that pulls from a private ECR, and return its ARN; empty: none needed."""
        if not (registry := private_registry(image.partition("/")[0])):
            return ""
        name = repository_of(image).partition("/")[2]
        where = f"arn:{self._partition()}:ecr:{registry.region}:{registry.account}"
        pull = ["BatchGetImage", "BatchCheckLayerAvailability", "GetDownloadUrlForLayer"]
        return self._create_role(
            self.names.execution_role,
            "ecs-tasks",
            {"Action": "ecr:GetAuthorizationToken", "Resource": "*"},
            {"Action": [f"ecr:{verb}" for verb in pull], "Resource": f"{where}:repository/{name}"},
        )

    def _create_time_limit(self) -> None:
        names = self.names
        services = self._account.arn("ecs", f"service/{names.root}/*")
        scaling = {"Action": "ecs:UpdateService", "Resource": services}
        role = self._create_role(names.schedule_role, "scheduler", scaling)
        target = f"arn:{self._partition()}:scheduler:::aws-sdk:ecs:updateService"
        moment = datetime.fromtimestamp(self.ends_at, UTC)
        for service in names.services:
            request = {"Cluster": names.root, "Service": service, "DesiredCount": 0}
            create = partial(
                self._client("scheduler").create_schedule,
                Name=service,
                ScheduleExpression=f"at({moment:%Y-%m-%dT%H:%M:%S})",
                FlexibleTimeWindow={"Mode": "OFF"},
                Target={"Arn": target, "RoleArn": role, "Input": json.dumps(request)},
            )
            self._remover.create(self._remover.schedule(service), self._patiently(create))

    def _create_role(self, name: str, trusted: str, *grants: dict[str, Any]) -> str:
        iam = self._client("iam")
        trust = {
            "Action": "sts:AssumeRole",
            "Principal": {"Service": f"{trusted}.amazonaws.com"},
            "Condition": {"StringEquals": {"aws:SourceAccount": self._account.id}},
        }
        create = partial(iam.create_role, RoleName=name, AssumeRolePolicyDocument=allowing(trust))
        role = self._remover.create(self._remover.role(name), create)["Role"]
        iam.put_role_policy(RoleName=name, PolicyName=name, PolicyDocument=allowing(*grants))
        return str(role["Arn"])

    def _create_service(self, service: str, revision: str, network: Network, group: str) -> None:
        placement = {
            "subnets": list(network.subnets),
            "securityGroups": [group],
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
            # `init` reads it, so that nothing of the guard is protected from deletion.
            tags=[{"key": "Environment", "value": "test"}],
        )
        self._remover.create(self._remover.service(service), self._patiently(create))

    def _patiently(self, create: Callable[[], Any]) -> Callable[[], Any]:
        return partial(once_role_is_known, create, self._clock)

    def _partition(self) -> str:
        return self._account.arn("", "").split(":")[1]
