"""Tests that no acknowledged write is lost when every server dies at once."""

import pytest

from tests.servers.examples.cluster import BOOTSTRAP_PORT
from tests.servers.examples.process_tree import has_ended
from tests.servers.packages.cluster import MIB, Cluster, parse_snapshot
from tests.servers.packages.writers import losing_no_write

pytestmark = pytest.mark.slow


@pytest.mark.seam("raft-package")
def test_crash_of_every_server_keeps_the_data_the_identity_and_the_health(cluster: Cluster) -> None:
    def read_identities() -> list[object]:
        nodes = [cluster.describe(address)["node"] for address in cluster.voters]
        return [*nodes, *cluster.wait_for_field("id", cluster.voters)]

    before = read_identities()
    with losing_no_write(cluster, cluster.voters):
        cluster.crash_server(*cluster.voters)
        assert [cluster.call(one, "GET", "/health")[0] for one in cluster.voters] == [200] * 3
        assert all(cluster.describe(address)["data"] for address in cluster.voters)

    cluster.assert_same_data(cluster.voters)
    assert read_identities() == before
    assert [cluster.check_status(address)["restarts"] for address in cluster.voters] == [1] * 3


def test_ten_crashes_lose_nothing_even_during_a_handover_and_a_restore(cluster: Cluster) -> None:
    blue, green = cluster.voters, cluster.boot_spares()
    with losing_no_write(cluster, blue) as writers:
        for crash in range(8):
            cluster.crash_and_wait(*blue)
            writers.wait_for_more(200)
            if crash % 3 == 1:  # later restarts load a snapshot
                cluster.put("large", "x" * MIB, blue[0])
                cluster.wait_for_field("leader", blue)
                cluster.compact_log()

        writers.addresses = green + blue
        cluster.hand_over(blue, green, lambda step: step == "promote 2" and crash_members(cluster))
        writers.addresses = green
        for address in blue:
            cluster.crash(address)
        writers.wait_for_more()

        # The snapshot is from after the pause, so the restore must keep every write too.
        old, new, other = green
        pause_alone(cluster, old, (new, other))
        assert cluster.restore(new, cluster.download_snapshot(old)[0]) == 202
        crash_members(cluster)
        cluster.admit_all((other, old), new)
    cluster.assert_same_data(green)


@pytest.mark.parametrize(
    "moments", [("admit 1", "remove 2"), ("promote 1", "promote 3")], ids=" and ".join
)
def test_handover_finishes_after_every_member_crashed(
    cluster: Cluster, moments: tuple[str, ...]
) -> None:
    blue, green = cluster.voters, cluster.boot_spares()
    with losing_no_write(cluster, green + blue) as writers:
        cluster.hand_over(blue, green, lambda step: step in moments and crash_members(cluster))
        writers.addresses = green
        for address in blue:
            cluster.crash(address)
    cluster.assert_same_data(green)
    assert any(cluster.status(address)["restarts"] for address in green)


def test_crash_during_an_upload_keeps_the_pause_and_allows_another_restore(
    cluster: Cluster,
) -> None:
    old, new, other = cluster.voters
    snapshot, _ = cluster.download_snapshot(cluster.find_leader())
    cluster.put("order", "deleted", old)
    pause_alone(cluster, old, (new, other))
    with cluster.connect(new, BOOTSTRAP_PORT) as upload:
        upload.request("POST", "/restore", snapshot[:-1], {"Content-Length": str(len(snapshot))})
        cluster.wait_for("the upload", lambda: cluster.describe(new)["data"])
        cluster.crash_server(old, new)

    assert cluster.wait_for_field("hold", [old]) == [{"note": "restoring", "paused": True}]
    assert not cluster.write("order", "written while paused", old)
    assert parse_snapshot(cluster.download_snapshot(old)[0])["order"] == "deleted"
    cluster.boot(new)  # as ECS would, if the task has ended
    cluster.wait_for("the restore", lambda: cluster.restore(new, snapshot) == 202)
    cluster.admit_all((other, old), new)
    assert cluster.read_all(old)["order"] == "paid"


def test_restarted_survivor_can_be_backed_up_and_recovered_without_a_quorum(
    cluster: Cluster,
) -> None:
    survivor, followers = cluster.split_roles()
    assert cluster.write("last", "acknowledged", survivor)
    for address in followers:
        cluster.crash(address)
    cluster.crash_and_wait(survivor)
    cluster.wait_for_field("members", [survivor])

    assert cluster.check_status(survivor)["leader"] is None
    expected = {"order": "paid", "last": "acknowledged"}
    assert parse_snapshot(cluster.download_snapshot(survivor)[0]) == expected
    assert cluster.restart_alone(survivor).status == 202
    cluster.crash_and_wait(survivor)
    assert cluster.read_all(survivor) == expected


def test_server_dies_with_its_supervisor_and_its_log_is_never_reused(cluster: Cluster) -> None:
    node = cluster.voters[1]
    supervisor, server = cluster.processes(node).members()
    supervisor.kill()
    cluster.wait_for("the server's end", lambda: has_ended(server))
    cluster.wait_for_exit(node)

    cluster.boot(node)
    described = cluster.describe(node)
    assert (described["data"], described["fresh"]) == (False, True)


def test_crash_of_a_server_without_data_ends_the_task(make_cluster) -> None:
    cluster = make_cluster()
    (node,) = cluster.boot_spares(1)
    cluster.crash_server(node)
    assert cluster.wait_for_exit(node) != 0


def crash_members(cluster: Cluster) -> None:
    """A server without data would end its task, so this leaves those alone."""
    cluster.crash_and_wait(*(one for one in cluster.running() if cluster.describe(one)["data"]))


def pause_alone(cluster: Cluster, leader: str, others: tuple[str, ...]) -> None:
    """Take the first steps of ``recover --overwrite``."""
    members = (leader, *others)
    leader_id, *other_ids = cluster.wait_for_field("id", members)
    if cluster.find_leader(members) != leader:
        cluster.change(members, "POST", "/raft/leader", id=leader_id)
    for member in other_ids:
        cluster.change((leader,), "DELETE", f"/raft/members/{member}")
    assert cluster.hold(leader, "restoring", paused=True) == 204
