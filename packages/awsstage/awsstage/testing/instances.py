"""Test helpers for a service with rolling deployments on EC2 container instances."""

from typing import Any

from awsstage.ecs.tasks.record import Instance
from awsstage.testing.service import PORT, SampleService, until


class OnInstances:
    """Runs the sample service ``stage`` on ``count`` instances, which alternate between its two
    zones."""

    def __init__(self, stage: SampleService, count: int) -> None:
        self.stage = stage
        self.instances: list[Instance] = []
        for _ in range(count):
            self.add()

    def add(self) -> Instance:
        """Launch another container instance."""
        stage = self.stage
        network = self.stage.network["awsvpcConfiguration"]
        subnet = network["subnets"][len(self.instances) % 2]
        instance = stage.engine.add_instance(stage.name, subnet, *network["securityGroups"])
        self.instances.append(instance)
        return instance

    def create(self, mode: str, desired: int, host_port: int) -> None:
        """Create the service with the network mode ``mode``. A ``host_port`` of 0 means a dynamic
        port."""
        stage = self.stage
        mapping = {"containerPort": PORT, "hostPort": host_port}
        fargate_arn = stage.definition(portMappings=[mapping])
        definition = stage.ecs.describe_task_definition(taskDefinition=fargate_arn)[
            "taskDefinition"
        ]
        stage.ecs.register_task_definition(
            family=stage.name,
            networkMode=mode,
            memory="512",
            containerDefinitions=definition["containerDefinitions"],
        )
        stage.ecs.create_service(
            cluster=stage.name,
            serviceName=stage.name,
            taskDefinition=stage.name,
            desiredCount=desired,
            launchType="EC2",
        )

    def running(self, count: int) -> list[dict[str, Any]]:
        """Wait until the service has exactly ``count`` tasks, all healthy, and return them."""
        until(lambda: [t["healthStatus"] for t in self.stage.tasks()] == ["HEALTHY"] * count)
        return self.stage.tasks()

    def stopped(self) -> dict[str, str]:
        """Return each stopped task's stop reason, by task ARN."""
        tasks = self.stage.tasks(desiredStatus="STOPPED")
        return {task["taskArn"]: task["stoppedReason"] for task in tasks}

    def instance_of(self, task: dict[str, Any]) -> Instance:
        """Return the instance that runs a task from DescribeTasks."""
        return next(
            instance for instance in self.instances if instance.arn == task["containerInstanceArn"]
        )

    def address_of(self, task: dict[str, Any]) -> str:
        """Return the private address that EC2 reports for a task's instance."""
        ids = [self.instance_of(task).id]
        response = self.stage.world.client("ec2").describe_instances(InstanceIds=ids)
        return str(response["Reservations"][0]["Instances"][0]["PrivateIpAddress"])

    def drain(self, *tasks: dict[str, Any]) -> None:
        """Start draining the instances that run these tasks."""
        self.stage.ecs.update_container_instances_state(
            cluster=self.stage.name,
            containerInstances=[task["containerInstanceArn"] for task in tasks],
            status="DRAINING",
        )
