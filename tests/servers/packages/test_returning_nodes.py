"""Tests that a node whose server was down never serves or revives a cluster that has moved on."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.servers.packages.cluster import Cluster, build_snapshot
from tests.servers.packages.namespaces import in_namespaces, publish_name

pytestmark = pytest.mark.slow


def assert_never_revived(cluster: Cluster, returning: Sequence[str]) -> None:
    """The nodes may forward to the new cluster, but never lead, or serve the old value."""
    cluster.wait_for_field("restarts", returning)
    cluster.wait_for_field("members", returning)

    def check() -> None:
        assert [cluster.status(address).get("leader") for address in returning] == [None, None]

    cluster.keep_checking(check)
    for address in returning:
        assert cluster.call(address, "GET", "/kv/order") != (200, {"value": "paid"})
    check()


def test_two_nodes_that_missed_their_removal_find_out(make_cluster) -> None:
    cluster = make_cluster(5)
    cluster.found(spares=0)
    leader, (*removed, _, _) = cluster.split_roles()
    members = cluster.wait_for_field("id", removed)
    with cluster.servers_down(*removed):
        for member in members:
            cluster.change((leader,), "DELETE", f"/raft/members/{member}")
        cluster.put("order", "shipped", leader)

    for address in removed:
        cluster.wait_for("the news", lambda one=address: not cluster.describe(one)["data"])
        assert "members" not in cluster.check_status(address)
    cluster.admit_all(removed, cluster.find_leader())
    cluster.assert_same_data(cluster.voters)


@pytest.mark.seam("raft-package")
def test_two_nodes_that_missed_a_restart_alone_do_not_form_a_quorum(cluster: Cluster) -> None:
    survivor, returning = cluster.split_roles()
    with cluster.servers_down(*returning):
        restart_alone_and_write(cluster, survivor)

    assert_never_revived(cluster, returning)
    cluster.admit_all(returning, survivor)
    cluster.assert_same_data(cluster.voters)
    assert cluster.read_all(returning[0])["order"] == "shipped"


def test_two_nodes_wait_while_the_node_that_restarted_alone_is_silent(cluster: Cluster) -> None:
    survivor, returning = cluster.split_roles()
    with cluster.servers_down(*returning):
        restart_alone_and_write(cluster, survivor)
        cluster.freeze(survivor)

    assert_never_revived(cluster, returning)
    cluster.thaw(survivor)
    cluster.admit_all(returning, survivor)
    assert cluster.read_all(returning[0])["order"] == "shipped"


def test_restart_alone_is_remembered_after_every_server_crashed_again(cluster: Cluster) -> None:
    """Every old voter responds, as it does after an ordinary crash of all servers."""
    survivor, returning = cluster.split_roles()
    with cluster.servers_down(*returning):
        restart_alone_and_write(cluster, survivor)
        cluster.crash_server(survivor)

    assert_never_revived(cluster, returning)
    assert cluster.read_all(survivor)["order"] == "shipped"


def test_node_that_was_down_does_not_join_one_that_was_frozen_during_a_restart_alone(
    cluster: Cluster,
) -> None:
    """The frozen node never crashed, so it still runs a member of the old cluster."""
    survivor, (frozen, down) = cluster.split_roles()
    with cluster.servers_down(down):
        cluster.freeze(frozen)
        restart_alone_and_write(cluster, survivor)
        cluster.thaw(frozen)

    cluster.wait_for("its timeout", lambda: cluster.status(frozen)["leader"] is None)
    cluster.wait_for_field("restarts", [down])

    def check() -> None:
        assert [cluster.status(one).get("leader") for one in (frozen, down)] == [None, None]

    cluster.keep_checking(check)


def test_two_nodes_that_missed_a_restore_do_not_form_a_quorum(cluster: Cluster) -> None:
    """They have never heard of the restored node, and can't know that the third voter is gone."""
    lost, returning = cluster.split_roles()
    (restored,) = cluster.boot_spares(1)
    with cluster.servers_down(*returning):
        cluster.crash(lost)
        assert cluster.restore(restored, build_snapshot({"order": "restored"})) == 202

    assert_never_revived(cluster, returning)
    cluster.admit_all(returning, restored)
    cluster.assert_same_data([restored, *returning])
    assert cluster.read_all(returning[0]) == {"order": "restored"}


def test_one_restarted_node_rejoins_its_working_cluster(cluster: Cluster) -> None:
    leader, (returning, lost) = cluster.split_roles()
    with cluster.servers_down(returning):
        cluster.put("order", "shipped", leader)
        cluster.crash(lost)
    assert cluster.read_all(returning)["order"] == "shipped"


@in_namespaces
def test_two_nodes_resume_once_dns_no_longer_lists_the_third(program: str, folder: Path) -> None:
    cluster = found_with_dns(program, folder)
    lost, returning = cluster.split_roles()
    with cluster.servers_down(*returning):
        cluster.crash(lost)

    assert_never_revived(cluster, returning)
    publish_name(returning)
    assert cluster.read_all(returning[0])["order"] == "paid"


@in_namespaces
def test_two_nodes_do_not_resume_if_dns_lists_a_restored_node(program: str, folder: Path) -> None:
    cluster = found_with_dns(program, folder)
    lost, returning = cluster.split_roles()
    (restored,) = cluster.boot_spares(1)
    with cluster.servers_down(*returning):
        cluster.crash(lost)
        publish_name([restored, *returning])
        assert cluster.restore(restored, build_snapshot({"order": "restored"})) == 202

    assert_never_revived(cluster, returning)
    assert cluster.read_all(returning[0]) == {"order": "restored"}


def restart_alone_and_write(cluster: Cluster, survivor: str) -> None:
    cluster.wait_for("the restart alone", lambda: cluster.restart_alone(survivor).status == 202)
    cluster.put("order", "shipped", survivor)


def found_with_dns(program: str, folder: Path) -> Cluster:
    cluster = Cluster(folder, program)
    cluster.variables["QUORUMSHIFT_PEERS"] = publish_name(cluster.voters)
    cluster.found(spares=0)
    cluster.put("order", "paid", cluster.voters[0])
    return cluster
