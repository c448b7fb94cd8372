"""A load-balanced sample ECS service for tests. Each has unique names, so tests can share a
simulation."""

import itertools
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecr import images
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.protection import MAX_PROTECTION_MINUTES
from awsstage.server import EmbeddedAws

MODULE = "awsstage.testing.tiny_task"
PORT = 8080
_listener_ports = itertools.count(18080, 2)


def until(predicate: Callable[[], Any], seconds: float = 60.0) -> Any:
    """Wait until ``predicate()`` is truthy, and return its result. Fail after ``seconds`` of real
    time."""
    deadline = time.monotonic() + seconds
    while not (result := predicate()):
        assert time.monotonic() < deadline, f"did not happen within {seconds} s: {predicate}"
        time.sleep(0.03)
    return result


@dataclass
class SampleService:
    """An ECS service and its infrastructure, with shortcuts for API calls.

    ``name``: the name of the service, its cluster and its task definition family.
    ``blue``, ``green``: the target groups' ARNs.
    ``production``, ``test``: the listeners' ARNs.
    """

    world: World
    engine: EcsEngine
    name: str
    network: dict[str, Any]
    blue: str
    green: str
    production: str
    test: str

    @property
    def arn(self) -> str:
        return f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/{self.name}/{self.name}"

    @property
    def ecs(self) -> Any:
        return self.world.client("ecs")

    @property
    def elb(self) -> Any:
        return self.world.client("elbv2")

    def definition(
        self, behaviour: str = "normal", execution_role: str = "", **container: Any
    ) -> str:
        """Push a ``tiny_task`` image with this behaviour, register a task definition for it, and
        return the ARN. ``container`` overrides keys of the container definition, and ``None``
        removes a key."""
        tag = uuid.uuid4().hex[:8]
        image = images.push(
            self.world, self.name, tag, MODULE, {"VERSION": tag, "BEHAVIOUR": behaviour}
        )
        health_check = {
            "command": ["CMD-SHELL", f"curl -f http://localhost:{PORT}/health || exit 1"],
            "interval": 5,
            "retries": 2,
        }
        app = {
            "name": "app",
            "image": image,
            "portMappings": [{"containerPort": PORT}],
            "healthCheck": health_check,
            "stopTimeout": 2,
            **container,
        }
        response = self.ecs.register_task_definition(
            family=self.name,
            networkMode="awsvpc",
            requiresCompatibilities=["FARGATE"],
            cpu="256",
            memory="512",
            containerDefinitions=[{key: value for key, value in app.items() if value is not None}],
            **({"executionRoleArn": execution_role} if execution_role else {}),
        )
        return str(response["taskDefinition"]["taskDefinitionArn"])

    def create(
        self,
        desired: int = 1,
        controller: str = "CODE_DEPLOY",
        strategy: list[dict[str, Any]] | None = None,
        **definition: Any,
    ) -> None:
        """Create the service, with its tasks in the blue target group."""
        launch = {"capacityProviderStrategy": strategy} if strategy else {"launchType": "FARGATE"}
        self.ecs.create_service(
            cluster=self.name,
            serviceName=self.name,
            taskDefinition=self.definition(**definition),
            desiredCount=desired,
            deploymentController={"type": controller},
            networkConfiguration=self.network,
            loadBalancers=[
                {"targetGroupArn": self.blue, "containerName": "app", "containerPort": PORT}
            ],
            **launch,
        )

    def subnets(self) -> list[dict[str, Any]]:
        """Return the service's subnets from DescribeSubnets."""
        subnet_ids = self.network["awsvpcConfiguration"]["subnets"]
        response = self.world.client("ec2").describe_subnets(SubnetIds=subnet_ids)
        return list(response["Subnets"])

    def described(self) -> dict[str, Any]:
        """Return the service from DescribeServices."""
        response = self.ecs.describe_services(cluster=self.name, services=[self.name])
        return dict(response["services"][0])

    def events(self, part: str) -> list[str]:
        """Return the service's event messages that contain ``part``, newest first."""
        return [e["message"] for e in self.described()["events"] if part in e["message"]]

    def update(self, **change: Any) -> None:
        self.ecs.update_service(cluster=self.name, service=self.name, **change)

    def scale(self, desired: int) -> None:
        self.update(desiredCount=desired)

    def add_task_set(self, percent: float = 100.0, **overrides: Any) -> dict[str, Any]:
        """Create a second task set in the green target group, as CodeDeploy does."""
        response = self.ecs.create_task_set(
            **{
                "cluster": self.name,
                "service": self.name,
                "taskDefinition": self.definition(),
                "externalId": "d-ABCDEFGHI",
                "networkConfiguration": self.network,
                "launchType": "FARGATE",
                "loadBalancers": [
                    {"targetGroupArn": self.green, "containerName": "app", "containerPort": PORT}
                ],
                "scale": {"value": percent, "unit": "PERCENT"},
                **overrides,
            }
        )
        return dict(response["taskSet"])

    def steady(self) -> None:
        """Wait until the service has task sets, and all are in a steady state."""
        until(
            lambda: (
                (sets := self.task_sets())
                and all(s["stabilityStatus"] == "STEADY_STATE" for s in sets)
            )
        )

    def task_sets(self) -> list[dict[str, Any]]:
        response = self.ecs.describe_services(cluster=self.name, services=[self.name])
        return list(response["services"][0]["taskSets"])

    def tasks(self, **filters: Any) -> list[dict[str, Any]]:
        """Describe the service's tasks. ``filters`` is passed to ListTasks."""
        arns = self.ecs.list_tasks(cluster=self.name, serviceName=self.name, **filters)["taskArns"]
        if not arns:
            return []
        return list(self.ecs.describe_tasks(cluster=self.name, tasks=arns)["tasks"])

    def protect(
        self, tasks: list[str], on: bool = True, minutes: int = MAX_PROTECTION_MINUTES
    ) -> dict[str, Any]:
        """Turn task protection on or off. It lasts as long as ECS allows by default, so that it
        doesn't expire during a test."""
        expiry = {"expiresInMinutes": minutes} if on else {}
        return dict(
            self.ecs.update_task_protection(
                cluster=self.name, tasks=tasks, protectionEnabled=on, **expiry
            )
        )

    def end(self) -> None:
        """Delete the service and wait until its tasks are gone."""
        self.ecs.delete_service(cluster=self.name, service=self.name, force=True)
        until(lambda: not self.tasks())


def address(task: dict[str, Any]) -> str:
    """Return the private address of a task from DescribeTasks."""
    return next(
        str(detail["value"])
        for detail in task["attachments"][0]["details"]
        if detail["name"] == "privateIPv4Address"
    )


def prepare_sample_service(world: World, engine: EcsEngine) -> SampleService:
    """Create a network, load balancer, target groups, listeners and cluster, but not yet the
    service."""
    name = f"svc-{uuid.uuid4().hex[:6]}"
    ec2 = world.client("ec2")
    elb = world.client("elbv2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnets = [
        ec2.create_subnet(
            VpcId=vpc, CidrBlock=f"10.0.{index}.0/24", AvailabilityZone=f"us-east-1{zone}"
        )["Subnet"]["SubnetId"]
        for index, zone in enumerate("ab")
    ]
    security_group = ec2.create_security_group(GroupName=name, Description=name, VpcId=vpc)[
        "GroupId"
    ]
    nat = ec2.create_nat_gateway(SubnetId=subnets[0], ConnectivityType="private")["NatGateway"]
    vpc_filter = {"Name": "vpc-id", "Values": [vpc]}
    (table,) = ec2.describe_route_tables(Filters=[vpc_filter])["RouteTables"]
    default_route = {"DestinationCidrBlock": "0.0.0.0/0", "NatGatewayId": nat["NatGatewayId"]}
    ec2.create_route(RouteTableId=table["RouteTableId"], **default_route)
    balancer = elb.create_load_balancer(Name=name, Subnets=subnets, Type="application")
    target_groups = [
        elb.create_target_group(
            Name=f"{name}-{colour}",
            Protocol="HTTP",
            Port=PORT,
            VpcId=vpc,
            TargetType="ip",
            HealthCheckPath="/health",
            HealthCheckIntervalSeconds=10,
            HealthyThresholdCount=2,
        )["TargetGroups"][0]["TargetGroupArn"]
        for colour in ("blue", "green")
    ]
    for arn in target_groups:
        elb.modify_target_group_attributes(
            TargetGroupArn=arn,
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": "5"}],
        )
    port = next(_listener_ports)
    listeners = [
        elb.create_listener(
            LoadBalancerArn=balancer["LoadBalancers"][0]["LoadBalancerArn"],
            Protocol="HTTP",
            Port=port + index,
            DefaultActions=[
                {
                    "Type": "forward",
                    "ForwardConfig": {
                        "TargetGroups": [{"TargetGroupArn": target_groups[0], "Weight": 1}]
                    },
                }
            ],
        )["Listeners"][0]["ListenerArn"]
        for index in (0, 1)
    ]
    world.client("ecs").create_cluster(
        clusterName=name, capacityProviders=["FARGATE", "FARGATE_SPOT"]
    )
    network = {"awsvpcConfiguration": {"subnets": subnets, "securityGroups": [security_group]}}
    return SampleService(
        world, engine, name, network, target_groups[0], target_groups[1], listeners[0], listeners[1]
    )


@pytest.fixture
def engine(aws: EmbeddedAws) -> EcsEngine:
    """The ECS engine, for the controls that the AWS API doesn't offer, such as injecting faults."""
    return next(engine for engine in aws.engines if isinstance(engine, EcsEngine))


@pytest.fixture
def service(
    world: World, engine: EcsEngine, monkeypatch: pytest.MonkeyPatch
) -> Iterator[SampleService]:
    """The infrastructure for a service, at ten simulated minutes per second. The test calls
    ``create``."""
    monkeypatch.setattr(world, "speed", 600)
    sample = prepare_sample_service(world, engine)
    yield sample
    sample.end()
