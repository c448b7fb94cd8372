"""Gives a voter that answers late as much time as it would have on AWS.

A blue/green deployment is rolled back when two polls in a row miss a voter. On AWS they are half a
minute apart, and at a rehearsal's speed half a second. A process gets no faster, so the wait after
such a poll takes real time. A dead voter needs no time, and the clock stays fast for it.
"""

from __future__ import annotations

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
    """Return the real seconds that pass before a state of an execution: a poll's interval if the
    last one has missed voters, and all of them still listen on their Raft port."""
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
