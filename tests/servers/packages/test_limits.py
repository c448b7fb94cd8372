"""Tests that no amount of data or of open requests takes a node past its memory or its disk."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.servers.examples.cluster import KV_PORT
from tests.servers.packages.cluster import MIB, Cluster
from tests.servers.packages.namespaces import in_namespaces, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]
STARTER_MIB = 512
LARGE = "x" * MIB


@pytest.fixture
def cluster(make_cluster) -> Iterator[Cluster]:
    """Return voters with the starter's memory. The test fails if a node ever exceeds it."""
    cluster = make_cluster()
    cluster.variables["QUORUMSHIFT_MEMORY_MIB"] = str(STARTER_MIB)
    cluster.found(spares=0)
    cluster.put("order", "paid", cluster.voters[0])
    peaks, done = dict.fromkeys(cluster.voters, 0), threading.Event()

    def watch() -> None:
        # Few machines delegate a cgroup, and RLIMIT_DATA also counts what is only reserved.
        while not done.wait(0.05):
            for address in cluster.running():
                used = cluster.processes(address).read_memory("RssAnon") // MIB
                peaks[address] = max(peaks.get(address, 0), used)

    watcher = threading.Thread(target=watch)
    watcher.start()
    yield cluster
    done.set()
    watcher.join()
    print(f"peak MiB: {peaks}")
    assert all(peaks.values())
    assert max(peaks.values()) <= STARTER_MIB, peaks


def fill(cluster: Cluster, resource: str, most_mib: int) -> int:
    """Write large values until the leader refuses one for lack of room, and return their number."""
    written = 0
    for _ in range(2 * most_mib):
        leader = cluster.find_leader()
        code, body = cluster.call(leader, "PUT", f"/kv/large-{written}", {"value": LARGE})
        if code == 200:
            written += 1
        elif resource in str(body) and cluster.check_status(leader).get("full") == resource:
            return written
    raise AssertionError(f"the cluster accepted {written} MiB, and never reported being full")


def has_large_value(cluster: Cluster, number: int, via: str) -> bool:
    return cluster.call(via, "GET", f"/kv/large-{number}") == (200, {"value": LARGE})


def assert_nobody_crashed(cluster: Cluster) -> None:
    assert [cluster.status(address).get("restarts", 0) for address in cluster.voters] == [0] * 3


def test_overwriting_one_key_needs_bounded_memory_and_disk(
    cluster: Cluster, tmp_path: Path
) -> None:
    for _ in range(STARTER_MIB + 100):
        leader = cluster.find_leader()
        assert "full" not in cluster.status(leader)
        cluster.put("document", LARGE, leader)
    assert_nobody_crashed(cluster)
    files = (file.lstat() for file in tmp_path.rglob("*"))
    assert sum(file.st_blocks * 512 for file in files) < 3 * STARTER_MIB * MIB * 2 / 3


def test_growing_data_ends_in_refused_writes_while_everything_else_works(cluster: Cluster) -> None:
    written = fill(cluster, "memory", STARTER_MIB)
    print(f"full after {written} MiB")
    assert written > STARTER_MIB / 4
    leader, (follower, _) = cluster.split_roles()
    assert not cluster.status(leader).get("alarms")
    assert has_large_value(cluster, written - 1, follower)
    snapshot, _ = cluster.download_snapshot(leader)
    (idle,) = cluster.boot_spares(1)
    assert cluster.try_restore(idle, snapshot)[0] == 200
    assert_nobody_crashed(cluster)

    cluster.crash_and_wait(*cluster.voters)
    assert cluster.read_all(follower)["order"] == "paid"

    # The first step of the deployment that adds memory.
    cluster.variables["QUORUMSHIFT_MEMORY_MIB"] = str(2 * STARTER_MIB)
    (larger,) = cluster.boot_spares(1)
    cluster.add_voter(larger)
    cluster.assert_same_data([*cluster.voters, larger])
    assert "full" not in cluster.status(larger)


@pytest.mark.parametrize("request_line", ["POST /private", "PUT /kv/upload"])
def test_unfinished_uploads_fill_no_node(cluster: Cluster, request_line: str) -> None:
    leader, (follower, _) = cluster.split_roles()
    headers = "Host: test\r\nContent-Type: application/json\r\nContent-Length: 4000000"
    upload = f'{request_line} HTTP/1.1\r\n{headers}\r\n\r\n{{"value": "'.encode() + b"x" * 3_999_000
    with contextlib.ExitStack() as connections:
        for address in (leader, follower) * 160:
            with contextlib.suppress(OSError):  # the node may refuse or delay them
                connection = socket.create_connection((address, KV_PORT), timeout=0.2)
                connections.enter_context(connection).sendall(upload)
        assert cluster.call(leader, "GET", "/health")[0] == 200
        assert cluster.read_all(follower) == {"order": "paid"}
    cluster.put("large", LARGE, follower)
    assert_nobody_crashed(cluster)


def test_huge_command_is_refused(cluster: Cluster) -> None:
    leader = cluster.find_leader()
    assert cluster.call(leader, "PUT", "/kv/huge", {"value": LARGE * 300})[0] != 200
    cluster.put("order", "shipped", leader)
    assert_nobody_crashed(cluster)


@in_namespaces
def test_writes_are_refused_before_the_disk_is_full(program: str, folder: Path) -> None:
    disk_mib, disk = 1024, folder / "disk"
    disk.mkdir()
    run(f"mount -t tmpfs -o size={disk_mib}m none {disk}")
    cluster = Cluster(folder, program, size=1)
    cluster.variables["TMPDIR"] = str(disk)
    cluster.found(spares=0)
    (node,) = cluster.voters

    written = fill(cluster, "disk", disk_mib)

    print(f"full after {written} MiB")
    assert written > disk_mib / 20
    assert len(cluster.download_snapshot(node)[0]) > written * MIB
    cluster.crash_and_wait(node)
    cluster.read_all(node)
    assert has_large_value(cluster, written - 1, node)
