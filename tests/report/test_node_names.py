"""Short names over several looks."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.observation import Colour
from quorumshift.report.nodes import Nodes
from tests.domain.strategies import fleet


def test_no_two_nodes_have_one_name() -> None:
    """Though a blue task gets the address of a green one, and another green task starts."""
    first = fleet(1, 3)
    names = Nodes(first)
    blue, one, two, three = first.nodes
    reused = replace(one, colour=Colour.BLUE)
    names = Nodes(replace(first, nodes=(blue, reused, two, three)), names)
    another = replace(three, address="another")
    seen = replace(first, nodes=(blue, reused, two, three, another))
    names = Nodes(seen, names)
    assert [names[node.address] for node in seen.nodes] == ["b1", "b2", "g2", "g3", "g4"]
