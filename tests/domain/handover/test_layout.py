"""The worked example in the description of the packed state."""

from __future__ import annotations

import re

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search import layout
from quorumshift.domain.handover.search.problem import Counts, Move, NodeGroup, Operation, Problem
from quorumshift.domain.handover.search.space import Space
from quorumshift.domain.handover.steps import LockCover

BLUE = NodeGroup(
    goal=False,
    colour=Colour.BLUE,
    healthy=True,
    learner=False,
    leads=True,
    fully_capable=True,
    refused=(),
    pinned=False,
    size=1,
)
GREEN = NodeGroup(
    goal=True,
    colour=Colour.GREEN,
    healthy=True,
    learner=False,
    leads=False,
    fully_capable=True,
    refused=(),
    pinned=False,
    size=2,
)
PROBLEM = Problem(
    groups=(BLUE, GREEN),
    budget=3,
    tolerance=0,
    minimum_voters=1,
    learners=1,
    leftover=0,
    transfer=True,
    removal=True,
    strict=False,
    cover=LockCover.QUORUM,
)
B1_AND_G1_VOTE = [Counts(voters=1, locked=1, others=0), Counts(voters=1, locked=1, others=1)]


def columns() -> tuple[int, int]:
    """The two states in the table, added up from their bits."""
    rows = re.findall(r"^ *(\d+)-(\d+) .* (\d+) +(\d+)$", layout.__doc__ or "", re.MULTILINE)
    bits = [bit for first, last, *_ in rows for bit in range(int(first), int(last) + 1)]
    assert bits == list(range(75)), "each bit stands in the table once"
    before, after = (sum(int(row[at]) << int(row[0]) for row in rows) for at in (2, 3))
    return before, after


def test_the_example_is_packed_as_the_table_says() -> None:
    before, _ = columns()
    assert Space(PROBLEM).pack(B1_AND_G1_VOTE) == before
    assert f"= {before};" in (layout.__doc__ or "")


def test_the_promotion_in_the_example_leads_to_the_second_column() -> None:
    before, after = columns()
    reached = {operation: state for operation, state, _ in Space(PROBLEM).edges(before, 0)}
    assert reached[Operation(Move.PROMOTE, 1, locked=True)] == after
