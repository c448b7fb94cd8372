"""A simulated AWS account that has nothing in it yet, not even the CDK's bootstrap stack."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from awsstage.cloudwatch.alarms import AlarmEngine
from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.quotas import NEW_ACCOUNT, Quotas
from awsstage.core.world import ACCOUNT, REGION
from awsstage.elb.engine import BalancerEngine
from awsstage.server import EmbeddedAws
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.stand_in_build import StandInBuilder
from tests.service_lifecycle.service import SPEED, TIMEOUT_SECONDS, TerminalRehearsal
from tests.service_lifecycle.terminal import Terminal


class EmptyAccount(TerminalRehearsal):
    """Enter it as a context manager. It can run the service in the terminal's configuration."""

    def __init__(
        self, terminal: Terminal, command: tuple[str, ...] = (), quotas: Quotas = NEW_ACCOUNT
    ) -> None:
        super().__init__(terminal, Options(3, 1, 50, SPEED, None, terminal.file, command=command))
        self.world.quotas = quotas
        # AWS doesn't document this, so assume the behaviour that makes removal harder.
        self.ecs.uncertain.protects_deleted = True

    def __enter__(self) -> EmptyAccount:
        world = self.world
        engines = [BalancerEngine(world), self.ecs, CodeDeployEngine(world), AlarmEngine(world)]
        self.aws = EmbeddedAws(world, engines)
        self.aws.schedules.hold(self.configuration.names.canary)
        self.aws.schedules.hold(self.configuration.names.pings)
        self.aws.schedules.keep_real_pace(self.configuration.names.backup)
        self.aws.builds.builder = StandInBuilder(world, self.program.command)
        self._exits.callback(self.aws.stop)
        self.aws.start()
        return self

    def push_image(self, tag: str) -> None:
        """Stand in for ``docker build`` and ``docker push``."""
        repository = self.configuration.names.repository
        self.program.push(self.world, repository, tag, tag.removeprefix("v"), "normal")

    def list_tasks(self) -> dict[str, bool]:
        """Return whether each running task is protected, by ARN."""
        return {task.arn: task.protected for task in self.ecs.tasks() if task.pid}

    def wait_until_no_vcpus_are_reported(self) -> None:
        """Wait until the stopped tasks no longer count in Fargate's usage metric, as ``doctor``
        advises. On AWS, an ``uninstall`` takes longer than that."""
        labels = {"Service": "Fargate", "Type": "Resource", "Resource": "vCPU"}
        labels["Class"] = "Standard/OnDemand"
        limit = LoadAwareTimeout(TIMEOUT_SECONDS, interval=1)
        while True:
            points = self.world.client("cloudwatch").get_metric_statistics(
                Namespace="AWS/Usage",
                MetricName="ResourceCount",
                Dimensions=[{"Name": name, "Value": value} for name, value in labels.items()],
                StartTime=time.time() - 60,
                EndTime=time.time() + 60,
                Period=120,
                Statistics=["Maximum"],
            )["Datapoints"]
            if not any(point["Maximum"] for point in points):
                return
            assert not limit.is_over(), points
            self._pause(1)

    def list_physical_ids(self) -> dict[tuple[str, str], str]:
        """Return the ID of every stack resource, by stack and logical ID. Layers are left out,
        because one gets a new version whenever its code moves to another bucket."""
        client = self.world.client("cloudformation")
        listing = client.get_paginator("list_stack_resources")
        return {
            (stack["StackName"], resource["LogicalResourceId"]): resource.get("PhysicalResourceId")
            for stack in client.describe_stacks()["Stacks"]
            for page in listing.paginate(StackName=stack["StackName"])
            for resource in page["StackResourceSummaries"]
            if resource["ResourceType"] != "AWS::Lambda::LayerVersion"
        }

    @contextmanager
    def expect_no_notification(self) -> Iterator[None]:
        """Subscribe to the service's topic, and check that only a test message arrives."""
        sns, sqs = self.world.client("sns"), self.world.client("sqs")
        topic = f"arn:aws:sns:{REGION}:{ACCOUNT}:{self.configuration.names.topic}"
        queue = sqs.create_queue(QueueName="pager")["QueueUrl"]
        sns.subscribe(
            TopicArn=topic,
            Protocol="sqs",
            Endpoint=f"arn:aws:sqs:{REGION}:{ACCOUNT}:pager",
            Attributes={"RawMessageDelivery": "true"},
        )
        sns.publish(TopicArn=topic, Message="test")
        yield
        messages = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10)["Messages"]
        bodies = [message["Body"] for message in messages]
        assert bodies == ["test"], bodies
