"""Tests today's packages together with those of 0.12.0, which keep their log in memory."""

import pytest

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


def test_backup_restores_on_the_other_release(cluster: Cluster) -> None:
    snapshot, _ = cluster.download_snapshot(cluster.find_leader())
    first, second = cluster.boot_spares(2)
    assert cluster.restore(first, snapshot) == 202
    cluster.add_voter(second, (first,))
    assert cluster.read_all(second) == {"order": "paid"}
    cluster.put("order", "shipped", second)
    assert cluster.read_all(first) == {"order": "shipped"}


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
