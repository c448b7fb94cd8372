"""Test helpers for deployments of the sample service in which ECS itself shifts the traffic."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.server import EmbeddedAws
from awsstage.testing.service import PORT, SampleService, prepare_sample_service, until

ENDED = ("SUCCESSFUL", "STOPPED", "ROLLBACK_SUCCESSFUL", "ROLLBACK_FAILED")
SPEED = 600
"""Simulated seconds per real second, so a one-minute bake takes 0.1 s."""


@dataclass
class TrafficShiftingService:
    """A service that uses the ECS deployment controller, with shortcuts for API calls.

    ``stage``: the underlying sample service.
    ``production``, ``test``: the listener rules' ARNs.
    ``role``: the ARN of a role that allows everything.
    """

    stage: SampleService
    production: str
    test: str
    role: str

    @property
    def ecs(self) -> Any:
        return self.stage.ecs

    def balancer(self, **advanced: str) -> dict[str, Any]:
        """Return the service's ``loadBalancers`` entry, with overrides for its advanced
        configuration."""
        return {
            "targetGroupArn": self.stage.blue,
            "containerName": "app",
            "containerPort": PORT,
            "advancedConfiguration": {
                "alternateTargetGroupArn": self.stage.green,
                "productionListenerRule": self.production,
                "testListenerRule": self.test,
                "roleArn": self.role,
                **advanced,
            },
        }

    def create(self, **overrides: Any) -> str:
        """Create the service, and return the ARN of its first deployment."""
        response = self.ecs.create_service(
            **{
                "cluster": self.stage.name,
                "serviceName": self.stage.name,
                "taskDefinition": self.stage.definition(),
                "desiredCount": 1,
                "launchType": "FARGATE",
                "deploymentController": {"type": "ECS"},
                "deploymentConfiguration": {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0},
                "networkConfiguration": self.stage.network,
                "loadBalancers": [self.balancer()],
                **overrides,
            }
        )
        return str(response["service"]["currentServiceDeployment"])

    def update(self, **change: Any) -> str:
        """Update the service, and return the ARN of its newest deployment."""
        name = self.stage.name
        response = self.ecs.update_service(cluster=name, service=name, **change)
        return str(response["service"]["currentServiceDeployment"])

    def deploy(self, behaviour: str = "normal", **configuration: Any) -> str:
        """Start deploying a new ``tiny_task`` image with this behaviour, and return the
        deployment's ARN."""
        settings = {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0, **configuration}
        definition = self.stage.definition(behaviour)
        return self.update(taskDefinition=definition, deploymentConfiguration=settings)

    def look(self, deployment: str) -> dict[str, Any]:
        """Return a deployment's current description."""
        response = self.ecs.describe_service_deployments(serviceDeploymentArns=[deployment])
        return dict(response["serviceDeployments"][0])

    def at(self, deployment: str, stage: str) -> dict[str, Any]:
        """Wait until a deployment is in a lifecycle stage, and return its description."""
        until(lambda: self.look(deployment).get("lifecycleStage") == stage)
        return self.look(deployment)

    def end(self, deployment: str, status: str = "SUCCESSFUL") -> dict[str, Any]:
        """Wait for a deployment to end, assert that it has ``status``, and return its
        description."""
        until(lambda: self.look(deployment)["status"] in ENDED)
        description = self.look(deployment)
        assert description["status"] == status, description
        return description

    def stages(self, deployment: str) -> list[str]:
        """Return the lifecycle stages that a deployment has started, in order."""
        events = self.stage.world.events.all("deployment")
        deployment_events = [event for event in events if event.data["deployment"] == deployment]
        return [
            event.data["stage"]
            for event in deployment_events
            if event.text.endswith(f" {event.data['stage']} started")
        ]

    def weights(self, rule: str) -> tuple[int, int]:
        """Return a listener rule's weights for the blue and green target groups."""
        (description,) = self.stage.elb.describe_rules(RuleArns=[rule])["Rules"]
        groups = description["Actions"][0]["ForwardConfig"]["TargetGroups"]
        weights = {group["TargetGroupArn"]: group["Weight"] for group in groups}
        return weights[self.stage.blue], weights[self.stage.green]

    def weigh(self, rule: str, blue: int, green: int) -> None:
        """Set a listener rule's weights directly, as an operator would."""
        shares = [(self.stage.blue, blue), (self.stage.green, green)]
        groups = [{"TargetGroupArn": group, "Weight": weight} for group, weight in shares]
        action = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        self.stage.elb.modify_rule(RuleArn=rule, Actions=[action])

    def tasks(self, revision: str) -> list[dict[str, Any]]:
        """Return the tasks of the service revision with this ARN."""
        started_by = f"ecs-svc/{revision.rpartition('/')[2]}"
        return [task for task in self.stage.tasks() if task["startedBy"] == started_by]


def prepare_shifting_service(world: World, engine: EcsEngine, role: str) -> TrafficShiftingService:
    """Create the infrastructure and the production and test listener rules, but not yet the
    service."""
    sample = prepare_sample_service(world, engine)
    rules = []
    for listener in (sample.production, sample.test):
        groups = [
            {"TargetGroupArn": sample.blue, "Weight": 1},
            {"TargetGroupArn": sample.green, "Weight": 0},
        ]
        rule = sample.elb.create_rule(
            ListenerArn=listener,
            Priority=1,
            Conditions=[{"Field": "path-pattern", "Values": ["/*"]}],
            Actions=[{"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}],
        )
        rules.append(rule["Rules"][0]["RuleArn"])
    return TrafficShiftingService(sample, rules[0], rules[1], role)


@pytest.fixture(scope="module")
def service(world: World, aws: EmbeddedAws, role: str) -> Iterator[TrafficShiftingService]:
    """A deployed service that a module's tests share. Each test must leave no deployment
    running."""
    original_speed = world.speed
    world.speed = SPEED
    engine = next(engine for engine in aws.engines if isinstance(engine, EcsEngine))
    shared_service = prepare_shifting_service(world, engine, role)
    try:
        shared_service.end(shared_service.create())
        yield shared_service
        shared_service.stage.end()
    finally:
        world.speed = original_speed
