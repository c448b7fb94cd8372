"""Keeps a task's Cloud Map registration in step with its state."""

from collections.abc import Iterable, Mapping

from awsstage.cloudmap.registry import ADDRESS_ATTRIBUTE, CloudMap
from awsstage.core.world import REGION
from awsstage.ecs.tasks.record import HEALTHY, RUNNING, TaskRecord


def update_registration(
    cloud_map: CloudMap, registries: Iterable[Mapping[str, str]], task: TaskRecord
) -> None:
    """Register a running task with the attributes that ECS sets. Deregister a task that isn't
    running, or has been told to stop."""
    attributes = {
        ADDRESS_ATTRIBUTE: task.address,
        "AVAILABILITY_ZONE": task.place.zone,
        "REGION": REGION,
        "ECS_CLUSTER_NAME": task.cluster_arn.rpartition("/")[2],
        "ECS_SERVICE_NAME": task.service,
        "ECS_TASK_DEFINITION_FAMILY": task.task_definition["family"],
    }
    healthy = task.health == HEALTHY or not task.container.get("healthCheck")
    for registry in registries:
        if task.wanted and task.last_status == RUNNING:
            cloud_map.register(registry["registryArn"], task.id, attributes, healthy)
        else:
            cloud_map.deregister(registry["registryArn"], task.id)
