"""Tests that ``quorumshift replace`` is recommended only where it can work."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.reconciler.repair import recommend_repair
from quorumshift.registry import server_kind
from tests.domain.handover.sketch import fleet


def recommend_for_hung_voter(
    *, reconcile=True, membership=MemberListSource.CONFIRMED, **third_node
):
    """Return the advice for three voters of which b3 doesn't respond. ``third_node`` overrides b3's
    fields."""
    observation = fleet(3, 0, locked="b1 b2 b3")
    *others, third = observation.nodes
    nodes = (*others, replace(third, report=None, **third_node))
    observation = replace(observation, nodes=nodes, membership=membership)
    return recommend_repair(
        observation, server_kind("etcd").capabilities(()), Policy(reconcile=reconcile)
    )


def test_replace_is_recommended_for_a_hung_voter():
    assert "`quorumshift replace b3`" in recommend_for_hung_voter()


@pytest.mark.parametrize(
    "change",
    [
        {"reconcile": False},  # voters aren't managed between deployments
        {"membership": MemberListSource.LOCAL},  # no quorum confirmed the member list
        {"task": None},  # the task has already stopped
        {"other_cluster": "is in another cluster"},
    ],
    ids=str,
)
def test_replace_is_not_recommended_if_it_would_not_help(change):
    assert recommend_for_hung_voter(**change) == ""
