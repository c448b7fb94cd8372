"""Gives blue's users a limited time to disconnect before blue stops."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy

PAUSE_SECONDS = 15
"""The pause between two observations, in the deployment's seconds."""
LATEST_SECONDS = 2100.0
"""After this time the handover waits for no user any more, in real seconds since it began.
CodeDeploy wants an answer within an hour, and some of it is kept for what may still go wrong."""


@dataclass(frozen=True, slots=True)
class DrainWait:
    """Whether to wait for blue's users."""

    text: str
    """How many users there are and how long it has waited; empty: the policy requires no wait, or
    no node reports its users."""
    pause: int
    """Seconds until the next observation; 0: do not wait any longer."""


def drain_wait(seen: ClusterObservation, policy: Policy, waited: int, lasted: float) -> DrainWait:
    """Whether to wait for blue's users, now that blue could stop.

    ``waited``: all pauses for users so far, in the deployment's seconds. They are counted, not
    measured: ``seen.at`` and ``lasted``, the time since the handover began, are the cluster's
    seconds, and in a rehearsal a deployment runs faster than its cluster.
    """
    users = users_of_blue(seen)
    longest = policy.drain_minutes * 60
    if users is None or not longest:
        return DrainWait("", 0)
    text = f"{users:,} user{' is' if users == 1 else 's are'} still connected to blue"
    text += f" (limit {policy.drain_connections:,}); waited {waited / 60:.1f} of {longest / 60:.0f}"
    left = max(0, longest - waited) if users > policy.drain_connections else 0
    if left and lasted >= LATEST_SECONDS:
        return DrainWait(f"{text} min, and the deployment must have its answer now.", 0)
    return DrainWait(f"{text} min.", min(PAUSE_SECONDS, left))


def users_of_blue(seen: ClusterObservation) -> int | None:
    """Return how many users are connected to blue tasks; ``None``: no task reports it."""
    reported = [
        node.connections
        for node in seen.nodes
        if node.colour is Colour.BLUE and node.connections is not None
    ]
    return sum(reported) if reported else None
