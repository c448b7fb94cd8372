"""Tests nodes that can't use the data on their disk: crash loops, and snapshots that lose data."""

import pytest

from tests.servers.packages.cluster import Cluster, Trait, build_snapshot

pytestmark = pytest.mark.slow
DATA = {"order": "paid", "other": "kept"}


@pytest.fixture
def cluster(make_cluster) -> Cluster:
    cluster = make_cluster()
    cluster.found_from(DATA)
    return cluster


def get_stuck(cluster: Cluster, trait: Trait, addresses: tuple[str, ...]) -> list[str]:
    cluster.set_trait(trait, addresses)
    cluster.crash_server(*addresses)
    return cluster.wait_for_field("stuck", addresses)


def retire(cluster: Cluster, address: str) -> None:
    """A request may arrive just as the server tries again, and crashes."""
    node = cluster.describe(address)["node"]
    cluster.wait_for("/retire", lambda: cluster.recover(address, "/retire", node=node) == 202)


def test_task_in_a_crash_loop_ends_if_the_others_have_a_quorum(cluster: Cluster) -> None:
    _, (looping, _) = cluster.split_roles()
    cluster.set_trait(Trait.EXITS_ON_LOAD, [looping])
    cluster.crash_server(looping)
    cluster.wait_for("its exit", lambda: looping not in cluster.running())
    assert cluster.wait_for_exit(looping) != 0


def test_tasks_in_a_crash_loop_keep_the_only_copies_until_they_can_load_them(
    cluster: Cluster,
) -> None:
    cluster.put("last", "acknowledged", cluster.voters[0])
    assert get_stuck(cluster, Trait.EXITS_ON_LOAD, cluster.voters) == ["crashLoop"] * 3

    def check() -> None:
        assert sorted(cluster.running()) == sorted(cluster.voters)

    cluster.keep_checking(check)
    for address in cluster.voters:
        assert cluster.call(address, "GET", "/health")[0] == 200
        assert cluster.describe(address)["data"]
    cluster.set_trait(Trait.EXITS_ON_LOAD, cluster.voters, on=False)
    assert cluster.read_all(cluster.voters[0]) == DATA | {"last": "acknowledged"}
    cluster.wait_for(
        "a stable run", lambda: all("stuck" not in cluster.status(one) for one in cluster.voters)
    )


def test_survivor_is_restarted_alone_while_the_others_loop(cluster: Cluster) -> None:
    survivor, looping = cluster.split_roles()
    cluster.put("last", "acknowledged", survivor)
    get_stuck(cluster, Trait.EXITS_ON_LOAD, tuple(looping))
    assert cluster.recover(survivor, "/retire", node=cluster.describe(survivor)["node"]) == 409
    assert cluster.recover(looping[0], "/retire", node="another-task") == 409

    for address in looping:
        retire(cluster, address)
        assert not cluster.describe(address)["data"]
        assert "stuck" not in cluster.check_status(address)
    cluster.wait_for("the restart alone", lambda: cluster.restart_alone(survivor).status == 202)
    cluster.set_trait(Trait.EXITS_ON_LOAD, looping, on=False)
    cluster.admit_all(looping, survivor)
    cluster.assert_same_data(cluster.voters)
    assert cluster.read_all(looping[0]) == DATA | {"last": "acknowledged"}


def test_retired_nodes_never_resume_and_accept_a_restore(cluster: Cluster) -> None:
    first, *others = cluster.voters
    get_stuck(cluster, Trait.EXITS_ON_LOAD, cluster.voters)
    for address in cluster.voters:
        retire(cluster, address)
    cluster.set_trait(Trait.EXITS_ON_LOAD, cluster.voters, on=False)

    def check() -> None:
        assert not any(cluster.describe(address)["data"] for address in cluster.voters)

    cluster.keep_checking(check)
    assert cluster.restore(first, build_snapshot({"order": "restored"})) == 202
    cluster.admit_all(others, first)
    assert cluster.read_all(others[0]) == {"order": "restored"}


def test_snapshot_that_loads_without_a_key_is_served_only_if_the_loss_is_accepted(
    cluster: Cluster,
) -> None:
    first, *others = cluster.voters
    assert get_stuck(cluster, Trait.LOSSY_LOAD, cluster.voters) == ["badSnapshot"] * 3
    member = cluster.check_status(first)["id"]
    assert cluster.call(first, "GET", "/all")[0] == 503
    assert cluster.call(first, "GET", "/health")[0] == 200
    assert cluster.recover(first, "/restart-alone", raftId=member) == 409

    for address in others:
        retire(cluster, address)
    assert cluster.recover(first, "/restart-alone", raftId=member, acceptDataLoss=True) == 202
    assert cluster.read_all(first) == {"other": "kept"}


def test_restart_falls_back_on_the_snapshot_before_a_lossy_one(cluster: Cluster) -> None:
    cluster.put("last", "acknowledged", cluster.voters[0])
    cluster.set_trait(Trait.LOSSY_SAVE, cluster.voters)
    for address in cluster.voters:
        cluster.download_snapshot(address)
    cluster.crash_and_wait(*cluster.voters)
    assert cluster.read_all(cluster.voters[0]) == DATA | {"last": "acknowledged"}
