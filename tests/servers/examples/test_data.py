"""Tests each example's snapshots, checksums and holds."""

import hashlib

import pytest

from tests.servers.bench import until, write_in_background
from tests.servers.examples.cluster import ExampleBench
from tests.servers.http.cluster import PORT
from tests.servers.http.contract import validate_response
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow


def test_snapshot_under_writes_has_its_hash_and_is_as_new_as_the_last_status(
    bench: ExampleBench,
) -> None:
    leader = bench.leader()
    with write_in_background(lambda number: bench.write(f"key-{number}", "1", leader)):
        for address in bench.voters * 5:
            applied = bench.status(address)["appliedIndex"]
            snapshot, index = bench.download_snapshot(address)
            assert index >= applied
            assert snapshot[-32:] == hashlib.sha256(snapshot[:-32]).digest()


def test_idle_node_without_a_quorum_sends_a_snapshot_with_only_the_state(
    bench: ExampleBench,
) -> None:
    leader, followers = bench.leader(), list_followers(bench)
    assert bench.write("order", "paid", leader)
    for follower in followers:
        bench.crash(follower)
    until(bench, "the loss of the leader", lambda: bench.status(leader)["leader"] is None)
    status = bench.status(leader)
    for _ in range(2):
        snapshot, index = bench.download_snapshot(leader)
        assert index >= status["appliedIndex"]
        assert b"paid" in snapshot
        assert status["id"].encode() not in snapshot


def test_stalled_download_blocks_neither_writes_nor_other_snapshots(bench: ExampleBench) -> None:
    leader = bench.leader()
    for number in range(16):  # more than the sockets can buffer
        assert bench.write(f"key-{number}", "x" * 2**20, leader)
    with bench.connect(leader, PORT) as connection:
        connection.request("GET", "/raft/snapshot")
        stalled = connection.getresponse()
        for value in ("first", "second", "third"):
            assert bench.write("later", value, leader)
            assert value.encode() in bench.download_snapshot(leader)[0]
        snapshot = stalled.read()
    assert snapshot[-32:] == hashlib.sha256(snapshot[:-32]).digest()
    assert b"later" not in snapshot


def test_members_agree_on_a_checksum_that_depends_only_on_the_state(bench: ExampleBench) -> None:
    leader = bench.leader()
    assert bench.status(leader)["checksum"] is None
    values = []
    for value in ("a", "b", "a"):
        assert bench.write("key", value, leader)
        first, *others = bench.compute_checksums(leader, bench.voters)
        assert others == [first, first]
        values.append(first["value"])
    assert values[0] == values[2] != values[1]
    validate_response("GET", "/raft/status", 200, bench.status(leader))


def test_node_that_is_not_the_leader_or_not_a_member_refuses(bench: ExampleBench) -> None:
    follower, spare = list_followers(bench)[0], bench.spare(0)
    assert bench.ask(follower, "POST", "/raft/checksum").status == 421
    assert bench.ask(spare, "POST", "/raft/checksum").status == 421
    assert bench.ask(spare, "GET", "/raft/snapshot").status == 503
    assert bench.hold(spare, paused=True) == 409


def test_hold_stays_on_its_node_and_cannot_pause_one_of_several_voters(bench: ExampleBench) -> None:
    leader, (follower, _) = bench.leader(), list_followers(bench)
    assert bench.hold(leader, "x" * 8192) == 204
    assert bench.hold(leader, "restoring") == 204
    assert bench.hold(leader, "other", paused=True) == 409
    assert bench.hold(leader, "x" * 8193) == 409
    assert bench.status(leader)["hold"] == {"note": "restoring", "paused": False}
    assert bench.status(follower)["hold"] is None
    assert bench.write("key", "1", follower)


def test_paused_node_serves_no_client_until_it_restarts_alone(bench: ExampleBench) -> None:
    leader, followers = bench.leader(), list_followers(bench)
    assert bench.write("order", "paid", leader)
    for follower in followers:
        bench.remove(follower)
    assert bench.hold(leader, "first", paused=True) == 204
    assert bench.hold(leader, "second", paused=True) == 204
    assert bench.hold(leader, "third") == 409

    status = bench.status(leader)
    assert (status["leader"], status["hold"]) == (None, {"note": "second", "paused": True})
    assert bench.request(leader, "GET", "/health")[0] == 200
    assert bench.request(leader, "GET", "/kv/order")[0] == 503
    assert not bench.write("order", "cancelled", leader)
    assert bench.ask(leader, "POST", "/raft/members", address=bench.spare(0)).status == 421
    assert b"paid" in bench.download_snapshot(leader)[0]

    assert bench.restart_alone(leader).status == 202
    assert bench.read("order", followers[0]) == "paid"
    assert bench.status(leader)["hold"] is None
