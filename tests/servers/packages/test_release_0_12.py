"""Tests today's packages together with those of 0.12.0, which keep their log in memory."""

import pytest

from tests.servers.examples.cluster import TEST_RESTORE
from tests.servers.packages.cluster import Cluster
from tests.servers.packages.programs import build_old_server, build_server
from tests.servers.packages.writers import losing_no_write

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


@pytest.fixture(params=["upgrade", "downgrade"])
def releases(request, language: str) -> tuple[str, str]:
    """Return the program that runs first, and the one that follows it."""
    old, new = build_old_server(language), build_server(language)
    return (old, new) if request.param == "upgrade" else (new, old)


@pytest.fixture
def cluster(make_cluster, releases: tuple[str, str]) -> Cluster:
    """Return voters of the first release, whose spares will run the second."""
    cluster = make_cluster()
    cluster.program = releases[0]
    cluster.found(spares=0)
    cluster.put("order", "paid", cluster.voters[0])
    cluster.program = releases[1]
    return cluster


def test_handover_and_its_rollback_lose_no_write(cluster: Cluster) -> None:
    blue, green = cluster.voters, cluster.boot_spares()
    with losing_no_write(cluster, blue + green) as writers:
        cluster.download_snapshot(cluster.find_leader())
        cluster.hand_over(blue, green)
        writers.wait_for_more()
        cluster.assert_same_data(green)
        cluster.hand_over(green, blue)
        writers.addresses = blue
    cluster.assert_same_data(blue)


@pytest.mark.parametrize("releases", ["downgrade"], indirect=True)
def test_old_nodes_join_lead_and_exchange_backups(cluster: Cluster, releases) -> None:
    current = cluster.find_leader()
    cluster.compact_log()
    old, old_spare, old_joiner = cluster.boot_spares()
    cluster.program = releases[0]
    new, new_spare, new_joiner = cluster.boot_spares()

    cluster.change((current,), "POST", "/raft/members", address=old, acceptDataLoss=True)
    cluster.add_voter(old)
    cluster.make_leader(old)
    old_backup, checksums = cluster.back_up(old)
    assert checksums is None
    assert cluster.ask(old, "POST", TEST_RESTORE).status == 404
    cluster.add_voter(new, (old,))
    cluster.assert_same_data([old, current, new])

    backup, original = cluster.back_up(current)
    assert cluster.try_restore(new_spare, old_backup)[1]["reloaded"] == original
    for restored, snapshot, joiner in [
        (new_spare, old_backup, old_joiner),
        (old_spare, backup, new_joiner),
    ]:
        assert cluster.restore(restored, snapshot) == 202
        cluster.add_voter(joiner, (restored,))
        cluster.make_leader(joiner)
        assert cluster.read_all(joiner)["order"] == "paid"
        cluster.put("order", "shipped", restored)
        assert b"shipped" in cluster.download_snapshot(joiner)[0]


@pytest.mark.parametrize("releases", ["upgrade"], indirect=True)
def test_new_nodes_restart_in_the_middle_of_an_upgrade_and_after_it(cluster: Cluster) -> None:
    blue, green = cluster.voters, cluster.boot_spares()

    def crash_green(step: str) -> None:
        if step == "remove 2":
            cluster.crash_and_wait(*green[:2])

    with losing_no_write(cluster, green + blue) as writers:
        cluster.hand_over(blue, green, crash_green)
        writers.addresses = green
        for address in blue:
            cluster.crash(address)
        cluster.crash_and_wait(*green)
    cluster.assert_same_data(green)
