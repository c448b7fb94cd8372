"""A service with its load balancer: names are new each time, so that one stage serves all tests."""

from __future__ import annotations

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
from awsstage.ecs.tasks.protection import MOST_MINUTES
from awsstage.server import EmbeddedAws

MODULE = "awsstage.testing.tiny_task"
PORT = 8080
_listener_ports = itertools.count(18080, 2)


def until(holds: Callable[[], Any], seconds: float = 60.0) -> Any:
    """Wait until ``holds()`` is true and return it; fail loudly after ``seconds`` real ones."""
    deadline = time.monotonic() + seconds
    while not (found := holds()):
        assert time.monotonic() < deadline, f"did not happen within {seconds} s: {holds}"
        time.sleep(0.03)
    return found


@dataclass
class Stage:
    """One service. ``blue``, ``green``: ARNs of the target groups; ``production``, ``test``: of
    the listeners."""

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
        """The service's."""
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
        """Push an image and register a task definition with it; its ARN. ``None`` leaves a key
        of the container out."""
        tag = uuid.uuid4().hex[:8]
        image = images.push(
            self.world, self.name, tag, MODULE, {"VERSION": tag, "BEHAVIOUR": behaviour}
        )
        check = {
            "command": ["CMD-SHELL", f"curl -f http://localhost:{PORT}/health || exit 1"],
            "interval": 5,
            "retries": 2,
        }
        app = {
            "name": "app",
            "image": image,
            "portMappings": [{"containerPort": PORT}],
            "healthCheck": check,
            "stopTimeout": 2,
            **container,
        }
        described = self.ecs.register_task_definition(
            family=self.name,
            networkMode="awsvpc",
            requiresCompatibilities=["FARGATE"],
            cpu="256",
            memory="512",
            containerDefinitions=[{key: value for key, value in app.items() if value is not None}],
            **({"executionRoleArn": execution_role} if execution_role else {}),
        )
        return str(described["taskDefinition"]["taskDefinitionArn"])

    def create(
        self,
        desired: int = 1,
        controller: str = "CODE_DEPLOY",
        strategy: list[dict[str, Any]] | None = None,
        **definition: Any,
    ) -> None:
        """Create the service; its first tasks go behind blue."""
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
        """As EC2 describes them."""
        wanted = self.network["awsvpcConfiguration"]["subnets"]
        found = self.world.client("ec2").describe_subnets(SubnetIds=wanted)
        return list(found["Subnets"])

    def described(self) -> dict[str, Any]:
        """As DescribeServices answers it."""
        found = self.ecs.describe_services(cluster=self.name, services=[self.name])
        return dict(found["services"][0])

    def events(self, part: str) -> list[str]:
        """The messages of its events that contain ``part``, the newest first."""
        return [e["message"] for e in self.described()["events"] if part in e["message"]]

    def update(self, **change: Any) -> None:
        """As the operator does."""
        self.ecs.update_service(cluster=self.name, service=self.name, **change)

    def scale(self, desired: int) -> None:
        """As the operator does."""
        self.update(desiredCount=desired)

    def add_task_set(self, percent: float = 100.0, **more: Any) -> dict[str, Any]:
        """A second one, behind green, as CodeDeploy makes it."""
        made = self.ecs.create_task_set(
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
                **more,
            }
        )
        return dict(made["taskSet"])

    def steady(self) -> None:
        """Wait until all task sets are."""
        until(
            lambda: (
                (sets := self.task_sets())
                and all(s["stabilityStatus"] == "STEADY_STATE" for s in sets)
            )
        )

    def task_sets(self) -> list[dict[str, Any]]:
        described = self.ecs.describe_services(cluster=self.name, services=[self.name])
        return list(described["services"][0]["taskSets"])

    def tasks(self, **filters: Any) -> list[dict[str, Any]]:
        arns = self.ecs.list_tasks(cluster=self.name, serviceName=self.name, **filters)["taskArns"]
        if not arns:
            return []
        return list(self.ecs.describe_tasks(cluster=self.name, tasks=arns)["tasks"])

    def protect(
        self, tasks: list[str], on: bool = True, minutes: int = MOST_MINUTES
    ) -> dict[str, Any]:
        """By default for as long as ECS allows, so that it does not end while a test runs."""
        extra = {"expiresInMinutes": minutes} if on else {}
        return dict(
            self.ecs.update_task_protection(
                cluster=self.name, tasks=tasks, protectionEnabled=on, **extra
            )
        )

    def end(self) -> None:
        """Delete the service and wait until its tasks are gone."""
        self.ecs.delete_service(cluster=self.name, service=self.name, force=True)
        until(lambda: not self.tasks())


def address(task: dict[str, Any]) -> str:
    """The private address of a described task."""
    return next(
        str(detail["value"])
        for detail in task["attachments"][0]["details"]
        if detail["name"] == "privateIPv4Address"
    )


def stage(world: World, engine: EcsEngine) -> Stage:
    """Network, load balancer, target groups, listeners, cluster and log; no service yet."""
    name = f"svc-{uuid.uuid4().hex[:6]}"
    ec2, elb = world.client("ec2"), world.client("elbv2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnets = [
        ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.0.{n}.0/24", AvailabilityZone=f"us-east-1{z}")[
            "Subnet"
        ]["SubnetId"]
        for n, z in enumerate("ab")
    ]
    group = ec2.create_security_group(GroupName=name, Description=name, VpcId=vpc)["GroupId"]
    nat = ec2.create_nat_gateway(SubnetId=subnets[0], ConnectivityType="private")["NatGateway"]
    (table,) = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [vpc]}])[
        "RouteTables"
    ]
    way_out = {"DestinationCidrBlock": "0.0.0.0/0", "NatGatewayId": nat["NatGatewayId"]}
    ec2.create_route(RouteTableId=table["RouteTableId"], **way_out)
    balancer = elb.create_load_balancer(Name=name, Subnets=subnets, Type="application")
    groups = [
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
    for arn in groups:
        elb.modify_target_group_attributes(
            TargetGroupArn=arn,
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": "5"}],
        )
    port = next(_listener_ports)
    listeners = [
        elb.create_listener(
            LoadBalancerArn=balancer["LoadBalancers"][0]["LoadBalancerArn"],
            Protocol="HTTP",
            Port=port + n,
            DefaultActions=[
                {
                    "Type": "forward",
                    "ForwardConfig": {"TargetGroups": [{"TargetGroupArn": groups[0], "Weight": 1}]},
                }
            ],
        )["Listeners"][0]["ListenerArn"]
        for n in (0, 1)
    ]
    world.client("ecs").create_cluster(
        clusterName=name, capacityProviders=["FARGATE", "FARGATE_SPOT"]
    )
    network = {"awsvpcConfiguration": {"subnets": subnets, "securityGroups": [group]}}
    return Stage(world, engine, name, network, groups[0], groups[1], listeners[0], listeners[1])


@pytest.fixture
def engine(aws: EmbeddedAws) -> EcsEngine:
    """The embedded ECS, for its doors."""
    return next(engine for engine in aws.engines if isinstance(engine, EcsEngine))


@pytest.fixture
def service(world: World, engine: EcsEngine, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stage]:
    """All around a service, ten of AWS's minutes a second; the test creates it."""
    monkeypatch.setattr(world, "speed", 600)
    made = stage(world, engine)
    yield made
    made.end()
