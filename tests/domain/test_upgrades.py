"""Tests how an irreversible upgrade is detected from the releases that the members report."""

from dataclasses import replace

import pytest

from quorumshift.domain.upgrades import (
    MINOR,
    IrreversibleUpgrades,
    compare_releases,
    explain_refused_upgrade,
)
from tests.domain.cluster_builder import cluster

ETCD = IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False)
OLD, PATCHED, NEXT, UNKNOWN = (3, 5, 9), (3, 5, 30), (3, 6, 0), ()


def explain(releases, voters=("b1", "b2", "b3")):
    """``releases`` lists what the nodes b1, b2, b3 and g1 report."""
    seen = cluster(green=["g1"], voters=voters, leader=voters[0])
    report = next(node.report for node in seen.nodes if node.report)
    by_address = dict(zip(("b1", "b2", "b3", "g1"), releases, strict=True))
    nodes = tuple(
        replace(node, report=replace(report, release=by_address[node.address]))
        for node in seen.nodes
    )
    old, new = compare_releases(replace(seen, nodes=nodes))
    return explain_refused_upgrade(ETCD, old, new, is_marked=False)


@pytest.mark.parametrize(
    ("releases", "is_irreversible"),
    [
        pytest.param((OLD, OLD, OLD, NEXT), True, id="minor upgrade"),
        pytest.param((NEXT, NEXT, OLD, NEXT), True, id="one old voter holds the cluster back"),
        pytest.param((UNKNOWN, OLD, OLD, NEXT), True, id="one voter reports no release"),
        pytest.param((OLD, OLD, OLD, PATCHED), False, id="patch upgrade"),
        pytest.param((NEXT, NEXT, NEXT, OLD), False, id="downgrade"),
    ],
)
def test_green_is_compared_with_the_oldest_blue_voter(releases, is_irreversible):
    assert ("--irreversible" in explain(releases)) is is_irreversible


def test_an_upgrade_is_not_reversed_after_the_last_blue_voter_has_left():
    assert explain((OLD, OLD, OLD, NEXT), voters=("g1",)) == ""
