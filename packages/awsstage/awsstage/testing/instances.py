"""A rolling service on container instances."""

from __future__ import annotations

from typing import Any

from awsstage.ecs.tasks.record import Instance
from awsstage.testing.service import PORT, Stage, until


class OnInstances:
    """``instances``: those of the stage's cluster, in its two zones in turn."""

    def __init__(self, stage: Stage, count: int) -> None:
        self.stage = stage
        self.instances: list[Instance] = []
        for _ in range(count):
            self.add()

    def add(self) -> Instance:
        """Launch one more."""
        stage, network = self.stage, self.stage.network["awsvpcConfiguration"]
        subnet = network["subnets"][len(self.instances) % 2]
        made = stage.engine.add_instance(stage.name, subnet, *network["securityGroups"])
        self.instances.append(made)
        return made

    def create(self, mode: str, desired: int, host_port: int) -> None:
        """Create the service. ``host_port``: 0 for a dynamic one."""
        stage, mapping = self.stage, {"containerPort": PORT, "hostPort": host_port}
        usual = stage.definition(portMappings=[mapping])
        found = stage.ecs.describe_task_definition(taskDefinition=usual)["taskDefinition"]
        stage.ecs.register_task_definition(
            family=stage.name,
            networkMode=mode,
            memory="512",
            containerDefinitions=found["containerDefinitions"],
        )
        stage.ecs.create_service(
            cluster=stage.name,
            serviceName=stage.name,
            taskDefinition=stage.name,
            desiredCount=desired,
            launchType="EC2",
        )

    def running(self, count: int) -> list[dict[str, Any]]:
        """Wait until so many tasks should run, and are healthy."""
        until(lambda: [t["healthStatus"] for t in self.stage.tasks()] == ["HEALTHY"] * count)
        return self.stage.tasks()

    def stopped(self) -> dict[str, str]:
        """ARN → reason."""
        tasks = self.stage.tasks(desiredStatus="STOPPED")
        return {one["taskArn"]: one["stoppedReason"] for one in tasks}

    def instance_of(self, task: dict[str, Any]) -> Instance:
        """Of a described task."""
        return next(one for one in self.instances if one.arn == task["containerInstanceArn"])

    def address_of(self, task: dict[str, Any]) -> str:
        """Of a task's instance, as EC2 has it."""
        ids = [self.instance_of(task).id]
        found = self.stage.world.client("ec2").describe_instances(InstanceIds=ids)
        return str(found["Reservations"][0]["Instances"][0]["PrivateIpAddress"])

    def drain(self, *tasks: dict[str, Any]) -> None:
        """The instances of these."""
        self.stage.ecs.update_container_instances_state(
            cluster=self.stage.name,
            containerInstances=[one["containerInstanceArn"] for one in tasks],
            status="DRAINING",
        )
