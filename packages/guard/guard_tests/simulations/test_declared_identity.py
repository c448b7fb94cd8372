"""Tests that the guard remembers the cluster ID that a declared server's ``members`` returns."""

from dataclasses import replace

import pytest

from guard_tests.crash import world
from guard_tests.crash.declared import DECLARATION
from guard_tests.crash.runs import ends
from guard_tests.simulations.scenarios import cluster, list_voters

pytestmark = pytest.mark.extended

__all__ = ["cluster"]
SHAPES = ["static,declared,outside", "pool,declared,outside", "pool-beside,declared,outside"]
EMPTY = {"cluster": "empty"}


@pytest.fixture(autouse=True)
def ask_for_the_cluster_id(monkeypatch):
    monkeypatch.setattr(world, "DECLARATION", replace(DECLARATION, members="/state#/cluster"))


def open_known_cluster(cluster, shape):
    cli = cluster(shape)
    cli.wait(610)  # the periodic reconciler sees the cluster
    return cli


@pytest.mark.parametrize("is_ready", [False, True], ids=["survivor unready", "survivor ready"])
@pytest.mark.parametrize("shape", SHAPES)
def test_the_last_node_with_the_data_stays_after_the_others_form_a_new_cluster(
    cluster, shape, is_ready
):
    cli = open_known_cluster(cluster, shape)
    survivor, *emptied = list_voters(cli)
    cli.world.server.overrides = {task.address: EMPTY for task in emptied}
    cli.world.server.overrides[survivor.address] = {"ready": is_ready}
    cli.somebody_deploys()
    cli.wait(300)
    assert survivor.running
    assert survivor.locked(cli.world.hub.now)
    status = cli.run(0, "status")
    assert "the cluster ID is empty instead of original" in status
    assert "quorumshift resume --accept-cluster" in status


def test_a_rebuilt_cluster_is_guarded_once_it_is_accepted(cluster):
    cli = open_known_cluster(cluster, SHAPES[0])
    cli.world.server.overrides = {task.address: EMPTY for task in list_voters(cli)}
    assert "instead of original" in cli.run(0, "status")
    cli.run(0, "resume --accept-cluster --yes")
    cli.wait(700)
    assert "instead of" not in cli.run(0, "status")
    cli.world.server.overrides = {}
    assert "the cluster ID is original instead of empty" in cli.run(0, "status")


def test_one_node_in_another_cluster_is_only_unready(cluster):
    cli = open_known_cluster(cluster, SHAPES[0])
    cli.world.server.overrides = {list_voters(cli)[0].address: EMPTY}
    status = cli.run(0, "status")
    assert "is in a different cluster" in status
    assert "--accept-cluster" not in status


def test_a_node_count_in_a_string_is_not_taken_for_a_cluster_id(cluster, monkeypatch):
    declaration = replace(DECLARATION, members="/state#to_string(members)")
    monkeypatch.setattr(world, "DECLARATION", declaration)
    cli = open_known_cluster(cluster, SHAPES[0])
    cli.world.server.overrides = {task.address: {"members": 4} for task in list_voters(cli)}
    assert "--accept-cluster" not in cli.run(0, "status")


@pytest.mark.parametrize("shape", SHAPES)
def test_a_cluster_that_keeps_its_id_is_deployed(shape):
    assert ends(shape, "") == ["Deployed"]
