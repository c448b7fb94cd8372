"""On its way, the handover keeps the voters spread over the zones."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.forecast import Objective, reached
from tests.domain.handover.test_path import planned
from tests.domain.strategies import ETCD, fleet


def in_zones(size: int, shift: int) -> ClusterObservation:
    """As many blue tasks as green ones in three zones. ``shift``: by how many zones green begins
    later than blue."""
    seen = fleet(size, size, locked=" ".join(f"b{at}" for at in range(1, quorum(size) + 1)))
    nodes = [
        replace(node, zone="abc"[(at + (shift if at >= size else 0)) % size % 3])
        for at, node in enumerate(seen.nodes)
    ]
    return replace(seen, nodes=tuple(nodes))


@pytest.mark.parametrize("shift", [0, 1, 2])
@pytest.mark.parametrize("size", [3, 5, 7, 9])
def test_no_zone_holds_the_quorum_on_the_way(size: int, shift: int) -> None:
    """While an even number of nodes votes, three zones cannot always do that: one of them holds two
    of four votes."""
    seen = in_zones(size, shift)
    zone = {node.address: node.zone for node in seen.nodes}
    objective = Objective(Colour.GREEN, ETCD, Policy())
    while len(path := planned(seen).path) > 1:
        row = path[1]
        seen = reached(seen, row, objective)
        votes = Counter(zone[address] for address in row.voters)
        left = len(row.voters) - max(votes.values())
        assert left >= quorum(len(row.voters)) or len(row.voters) % 2 == 0, (row.step, votes)
