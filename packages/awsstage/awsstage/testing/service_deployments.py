"""A :class:`Stage`'s service that ECS itself deploys, with rules for both kinds of traffic."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.server import EmbeddedAws
from awsstage.testing.service import PORT, Stage, stage, until

ENDED = ("SUCCESSFUL", "STOPPED", "ROLLBACK_SUCCESSFUL", "ROLLBACK_FAILED")
SPEED = 600
"""AWS's seconds in a real one: a minute of baking is 0.1 s."""


@dataclass
class Shifting:
    """``production``, ``test``: ARNs of the rules. ``role``: may do everything."""

    stage: Stage
    production: str
    test: str
    role: str

    @property
    def ecs(self) -> Any:
        return self.stage.ecs

    def balancer(self, **advanced: str) -> dict[str, Any]:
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

    def create(self, **more: Any) -> str:
        """Create the service; the ARN of its first deployment."""
        made = self.ecs.create_service(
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
                **more,
            }
        )
        return str(made["service"]["currentServiceDeployment"])

    def update(self, **change: Any) -> str:
        """Update it; the ARN of its newest deployment."""
        name = self.stage.name
        made = self.ecs.update_service(cluster=name, service=name, **change)
        return str(made["service"]["currentServiceDeployment"])

    def deploy(self, behaviour: str = "normal", **configuration: Any) -> str:
        """Another task definition; the ARN of the deployment."""
        asked = {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0, **configuration}
        definition = self.stage.definition(behaviour)
        return self.update(taskDefinition=definition, deploymentConfiguration=asked)

    def look(self, deployment: str) -> dict[str, Any]:
        found = self.ecs.describe_service_deployments(serviceDeploymentArns=[deployment])
        return dict(found["serviceDeployments"][0])

    def at(self, deployment: str, stage: str) -> dict[str, Any]:
        """Wait until it is at this stage."""
        until(lambda: self.look(deployment).get("lifecycleStage") == stage)
        return self.look(deployment)

    def end(self, deployment: str, status: str = "SUCCESSFUL") -> dict[str, Any]:
        """Wait for its end, which must be this."""
        until(lambda: self.look(deployment)["status"] in ENDED)
        found = self.look(deployment)
        assert found["status"] == status, found
        return found

    def stages(self, deployment: str) -> list[str]:
        """Those that have begun, in order."""
        events = self.stage.world.events.all("deployment")
        mine = [event for event in events if event.data["deployment"] == deployment]
        return [
            event.data["stage"]
            for event in mine
            if event.text.endswith(f" {event.data['stage']} started")
        ]

    def weights(self, rule: str) -> tuple[int, int]:
        """Of the target groups blue and green."""
        (found,) = self.stage.elb.describe_rules(RuleArns=[rule])["Rules"]
        groups = found["Actions"][0]["ForwardConfig"]["TargetGroups"]
        weights = {group["TargetGroupArn"]: group["Weight"] for group in groups}
        return weights[self.stage.blue], weights[self.stage.green]

    def weigh(self, rule: str, blue: int, green: int) -> None:
        """As the operator does."""
        shares = [(self.stage.blue, blue), (self.stage.green, green)]
        groups = [{"TargetGroupArn": group, "Weight": weight} for group, weight in shares]
        action = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        self.stage.elb.modify_rule(RuleArn=rule, Actions=[action])

    def tasks(self, revision: str) -> list[dict[str, Any]]:
        """The tasks of a service revision."""
        started_by = f"ecs-svc/{revision.rpartition('/')[2]}"
        return [task for task in self.stage.tasks() if task["startedBy"] == started_by]


def shifting(world: World, engine: EcsEngine, role: str) -> Shifting:
    """All around a service; none yet."""
    made = stage(world, engine)
    rules = []
    for listener in (made.production, made.test):
        groups = [
            {"TargetGroupArn": made.blue, "Weight": 1},
            {"TargetGroupArn": made.green, "Weight": 0},
        ]
        rule = made.elb.create_rule(
            ListenerArn=listener,
            Priority=1,
            Conditions=[{"Field": "path-pattern", "Values": ["/*"]}],
            Actions=[{"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}],
        )
        rules.append(rule["Rules"][0]["RuleArn"])
    return Shifting(made, rules[0], rules[1], role)


@pytest.fixture(scope="module")
def service(world: World, aws: EmbeddedAws, role: str) -> Iterator[Shifting]:
    """One service for all tests of a module, deployed once; each test leaves it idle."""
    speed, world.speed = world.speed, SPEED
    engine = next(engine for engine in aws.engines if isinstance(engine, EcsEngine))
    made = shifting(world, engine, role)
    try:
        made.end(made.create())
        yield made
        made.stage.end()
    finally:
        world.speed = speed
