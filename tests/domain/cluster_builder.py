"""Observations of a service in a line or two."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)


def cluster(
    blue: Sequence[str] = ("b1", "b2", "b3"),
    green: Sequence[str] = (),
    voters: Sequence[str] | None = None,
    down: Sequence[str] = (),
    at: float = 1000.0,
    membership: MemberListSource = MemberListSource.CONFIRMED,
    leader: str | None = None,
) -> ClusterObservation:
    """Tasks are addresses. ``voters`` are members (default: blue), and all of them answer except
    those in ``down``."""
    members = list(blue if voters is None else voters)
    leading = leader or next((one for one in members if one not in down), None)
    colours = {**dict.fromkeys(blue, Colour.BLUE), **dict.fromkeys(green, Colour.GREEN)}
    tasks = [Task(f"arn:task/{one}", one, colour, True) for one, colour in colours.items()]
    view = RaftView(
        members=tuple(RaftMember(f"id-{one}", one, RaftRole.VOTER) for one in members),
        membership=membership,
        reports={
            one: MemberStatus(f"id-{one}", 7, f"id-{leading}", 100, 100)
            for one in members
            if one not in down
        },
    )
    return build_cluster_observation(at=at, tasks=tasks, desired=len(blue) or len(green), view=view)
