"""The same cluster has the same name, and another one has another."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Membership, RaftRole
from quorumshift.domain.cluster.state import fingerprint
from tests.domain.strategies import fleet

WELL = fleet(3, 1)
LOST = replace(fleet(5, 0, gone="b3 b4", silent="b5"), membership=Membership.LOCAL)


@pytest.mark.parametrize("seen", [WELL, LOST])
def test_the_name_is_short_and_the_same_in_any_order_of_the_nodes(seen: ClusterObservation) -> None:
    assert re.fullmatch("[0-9a-f]{16}", fingerprint(seen))
    assert fingerprint(replace(seen, nodes=seen.nodes[::-1])) == fingerprint(seen)


@pytest.mark.parametrize(
    ("seen", "changed"),
    [
        (WELL, {"raft_id": "other"}),
        (WELL, {"task": "other"}),
        (WELL, {"report": None}),
        (WELL, {"role": RaftRole.LEARNER}),
        (LOST, {"raft_id": "other"}),
    ],
)
def test_one_changed_voter_changes_the_name(
    seen: ClusterObservation, changed: dict[str, Any]
) -> None:
    first, *others = seen.nodes
    other = replace(seen, nodes=(replace(first, **changed), *others))
    assert fingerprint(other) != fingerprint(seen)


def test_it_counts_which_voters_are_gone_and_not_only_how_many() -> None:
    other = replace(LOST, nodes=fleet(5, 0, gone="b3 b5", silent="b4").nodes)
    assert fingerprint(other) != fingerprint(LOST)
