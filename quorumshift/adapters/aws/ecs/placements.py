"""Reads when the tasks were created, whether their instances are drained, and whether ECS waits to
rebalance them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.adapters.aws.ecs.service import TaskLocks, find
from quorumshift.domain.maintenance.notices import DRAINING
from quorumshift.domain.maintenance.plan import Placement

_AT_ONCE = 100
"""The most instances that one call of DescribeContainerInstances takes."""
_ZONES = 3
_ABOUT_BALANCE = re.compile("AZ (balanced|Rebalanc)")
_BLOCKED = re.compile("unable to AZ Rebalance .* unable to scale in|stopped AZ Rebalancing")


@dataclass(frozen=True, slots=True)
class EcsPlacements:
    """Implements ``ports.Placements``."""

    ecs: Any
    cluster: str
    services: Sequence[str]

    def placements(self) -> tuple[Placement, ...]:
        """Of the tasks that should run."""
        which: dict[str, Any] = {"cluster": self.cluster, "desiredStatus": "RUNNING"}
        owners = {
            task: service
            for service in self.services
            for task in paginate(self.ecs.list_tasks, "taskArns", serviceName=service, **which)
        }
        tasks = list(TaskLocks(self.ecs, self.cluster).described(list(owners)))
        instances = {arn for one in tasks if (arn := one.get("containerInstanceArn"))}
        draining = set(self._draining(sorted(instances)))
        unbalanced = len(self.services) == 1 and bool(tasks) and self._is_unbalanced(tasks)
        return tuple(
            Placement(
                task=one["taskArn"],
                service=owners[one["taskArn"]],
                created=one["createdAt"].timestamp() if one.get("createdAt") else 0.0,
                draining=one.get("containerInstanceArn") in draining,
                unbalanced=unbalanced,
            )
            for one in tasks
        )

    def _is_unbalanced(self, tasks: Sequence[dict[str, Any]]) -> bool:
        """By the service's newest event about that, unless a task has started since (ECS Developer
        Guide, "Availability Zone service rebalancing service event messages")."""
        if len({one.get("availabilityZone") for one in tasks}) >= min(len(tasks), _ZONES):
            return False
        events = (find(self.ecs, self.cluster, self.services[0]) or {}).get("events") or ()
        last = next((one for one in events if _ABOUT_BALANCE.search(one["message"])), None)
        if last is None or not _BLOCKED.search(last["message"]):
            return False
        return all(one["createdAt"] <= last["createdAt"] for one in tasks)

    def _draining(self, instances: Sequence[str]) -> Iterator[str]:
        for some in chunks(instances, _AT_ONCE):
            found = self.ecs.describe_container_instances(
                cluster=self.cluster, containerInstances=some
            )
            for one in found["containerInstances"]:
                if one.get("status") == DRAINING:
                    yield one["containerInstanceArn"]
