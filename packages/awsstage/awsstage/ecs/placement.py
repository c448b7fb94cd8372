"""Chooses where tasks start and which ones stop first, to keep a service spread over its zones.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/update-service-parameters.html
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks.record import RUNNING, Place, TaskRecord


def fetch_places(world: World, network: Mapping[str, Any]) -> tuple[Place, ...]:
    """Return the subnets of a ``networkConfiguration`` with their zones, in the same order."""
    subnets = network.get("awsvpcConfiguration", {}).get("subnets", [])
    if not subnets:
        return ()
    described = world.client("ec2").describe_subnets(SubnetIds=subnets)["Subnets"]
    zones = {subnet["SubnetId"]: subnet["AvailabilityZone"] for subnet in described}
    return tuple(Place(subnet, zones[subnet]) for subnet in subnets)


def choose_emptiest(candidates: Sequence[Place], tasks: Iterable[TaskRecord]) -> Place:
    """Choose the zone, and then the subnet, that has the fewest of the service's ``tasks``."""
    occupied = [task.place for task in tasks]
    zone_counts = Counter(place.zone for place in occupied)
    subnet_counts = Counter(occupied)
    return min(candidates, key=lambda place: (zone_counts[place.zone], subnet_counts[place]))


def choose_tasks_to_stop(
    candidates: Iterable[TaskRecord], tasks: Iterable[TaskRecord], count: int
) -> list[TaskRecord]:
    """Choose up to ``count`` of the ``candidates`` for a scale-in to stop, in order.

    Tasks that aren't running yet come first, then tasks in the zone that has the most of the
    service's ``tasks``. AWS doesn't document the order within a zone. The simulator picks the
    oldest task, which a cluster is most likely to need.
    """
    remaining = list(candidates)
    zone_counts = Counter(task.place.zone for task in tasks)
    chosen: list[TaskRecord] = []
    while remaining and len(chosen) < count:
        task = min(
            remaining,
            key=lambda task: (
                task.last_status == RUNNING,
                -zone_counts[task.place.zone],
                task.number,
            ),
        )
        remaining.remove(task)
        zone_counts[task.place.zone] -= 1
        chosen.append(task)
    return chosen
