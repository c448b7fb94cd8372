"""Gives a slow voter as much time to respond as it would have on AWS.

A blue/green deployment is rolled back if a voter misses two polls in a row. Polls are half a minute
apart on AWS, but only half a second in a rehearsal. Servers don't speed up with the clock, so the
wait after a missed poll uses real time. A dead voter won't recover, so it gets no extra time.
"""

from collections.abc import Mapping
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks.health import is_listening
from quorumshift.config import Configuration
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.states import WAIT_FOR_DEPLOYMENT


def delay_for_late_voters(
    world: World, configuration: Configuration, state: str, data: Mapping[str, Any]
) -> float:
    """Return the real seconds to wait before an execution enters ``state``. This is one poll
    interval if voters missed the last poll and all of them still listen on their Raft port, and
    otherwise 0."""
    if state != WAIT_FOR_DEPLOYMENT:
        return 0
    if not (cluster := get_mapping(get_mapping(data, "observation"), "cluster")):
        return 0
    port, seconds = configuration.raft.port, configuration.deployment.poll_seconds
    missed = [node for node in from_json(ClusterObservation, cluster).voters if not node.report]
    if not missed or not all(node.task and is_listening(node.address, [port]) for node in missed):
        return 0
    late = ", ".join(node.address for node in missed)
    world.events.say(
        "stage", f"{late} did not respond in time; polling again in {seconds} s, as on AWS"
    )
    return seconds
