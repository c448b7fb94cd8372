"""The operator changes how many tasks a service should have."""

from __future__ import annotations

from awsstage.core.world import World
from quorumshift.names import Names


def scale(world: World, names: Names, count: int) -> None:
    """As in the console, or with ``aws ecs update-service``."""
    world.events.say("fault", f"an operator sets the desired count to {count}")
    world.client("ecs").update_service(
        cluster=names.cluster, service=names.service, desiredCount=count
    )
