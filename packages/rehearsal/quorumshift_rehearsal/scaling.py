"""Simulates an operator who scales the service."""

from awsstage.core.world import World
from quorumshift.names import Names


def set_desired_count(world: World, names: Names, count: int) -> None:
    """Change the desired count directly in ECS, as the console or ``aws ecs update-service``
    would."""
    world.events.say("fault", f"an operator sets the desired count to {count}")
    world.client("ecs").update_service(
        cluster=names.cluster, service=names.service, desiredCount=count
    )
