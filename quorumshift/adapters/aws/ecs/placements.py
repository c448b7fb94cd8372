"""Reads when the tasks were created, whether their instances are drained, and whether ECS waits to
rebalance them."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from quorumshift.adapters.aws.client import EcsClient, chunks
from quorumshift.adapters.aws.ecs.reader import describe_tasks, find_service, list_task_arns
from quorumshift.domain.maintenance.notices import DRAINING
from quorumshift.domain.maintenance.plan import Placement

_MAX_INSTANCES_PER_CALL = 100
_SUFFICIENT_ZONES = 3
_REBALANCING_EVENT = re.compile("AZ (balanced|Rebalanc)")
_BLOCKED_EVENT = re.compile("unable to AZ Rebalance .* unable to scale in|stopped AZ Rebalancing")


@dataclass(frozen=True, slots=True)
class EcsPlacements:
    """Implements ``ports.Placements``."""

    ecs: EcsClient
    cluster: str
    services: Sequence[str]

    def placements(self) -> tuple[Placement, ...]:
        """Read the placement of each task whose desired status is RUNNING."""
        list_running = partial(list_task_arns, self.ecs, self.cluster, desiredStatus="RUNNING")
        owners = {task: name for name in self.services for task in list_running(serviceName=name)}
        tasks = list(describe_tasks(self.ecs, self.cluster, list(owners), tags=True))
        instances = {arn for task in tasks if (arn := task.get("containerInstanceArn"))}
        draining = set(self._find_draining(sorted(instances)))
        # ECS rebalances within a service, so this doesn't apply if each node has its own.
        unbalanced = len(self.services) == 1 and bool(tasks) and self._is_rebalancing_blocked(tasks)
        return tuple(
            Placement(
                task=task["taskArn"],
                service=owners[task["taskArn"]],
                created=task["createdAt"].timestamp() if task.get("createdAt") else 0.0,
                draining=task.get("containerInstanceArn") in draining,
                unbalanced=unbalanced,
            )
            for task in tasks
        )

    def _is_rebalancing_blocked(self, tasks: Sequence[dict[str, Any]]) -> bool:
        """Whether the tasks are in too few zones, and ECS reports that it can't rebalance them.

        The newest rebalancing event decides, unless a task was created after it (ECS Developer
        Guide, "Availability Zone service rebalancing service event messages").
        """
        zones = {task.get("availabilityZone") for task in tasks}
        if len(zones) >= min(len(tasks), _SUFFICIENT_ZONES):
            return False
        service = find_service(self.ecs, self.cluster, self.services[0])
        events = service.described.get("events", ()) if service else ()  # newest first
        last = next(
            (event for event in events if _REBALANCING_EVENT.search(event["message"])), None
        )
        if last is None or not _BLOCKED_EVENT.search(last["message"]):
            return False
        return all(task["createdAt"] <= last["createdAt"] for task in tasks)

    def _find_draining(self, instances: Sequence[str]) -> Iterator[str]:
        for batch in chunks(instances, _MAX_INSTANCES_PER_CALL):
            response = self.ecs.describe_container_instances(
                cluster=self.cluster, containerInstances=batch
            )
            for instance in response["containerInstances"]:
                if instance.get("status") == DRAINING:
                    yield instance["containerInstanceArn"]
