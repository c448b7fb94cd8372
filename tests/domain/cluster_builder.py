"""Builds a cluster observation from lists of addresses, using the product's own matching."""

from collections.abc import Mapping, Sequence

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
from quorumshift.domain.cluster.server_state import ServerState


def cluster(
    blue: Sequence[str] = ("b1", "b2", "b3"),
    green: Sequence[str] = (),
    voters: Sequence[str] | None = None,
    down: Sequence[str] = (),
    at: float = 1000.0,
    membership: MemberListSource = MemberListSource.CONFIRMED,
    leader: str | None = None,
    servers: Mapping[str, ServerState] | None = None,
) -> ClusterObservation:
    """Build an observation with a task at each ``blue`` and ``green`` address.

    ``voters`` defaults to the blue tasks. All voters respond except those in ``down``, and by
    default the first one that responds is the leader.
    """
    members = list(blue if voters is None else voters)
    leader_address = leader or next((address for address in members if address not in down), None)
    colours = {**dict.fromkeys(blue, Colour.BLUE), **dict.fromkeys(green, Colour.GREEN)}
    tasks = [
        Task(f"arn:task/{address}", address, colour, True) for address, colour in colours.items()
    ]
    view = RaftView(
        members=tuple(RaftMember(f"id-{address}", address, RaftRole.VOTER) for address in members),
        membership=membership,
        reports={
            address: MemberStatus(f"id-{address}", 7, f"id-{leader_address}", 100, 100)
            for address in members
            if address not in down
        },
        servers=servers or {},
    )
    return build_cluster_observation(at=at, tasks=tasks, desired=len(blue) or len(green), view=view)
