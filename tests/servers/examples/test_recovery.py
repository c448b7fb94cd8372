"""Tests ``/restart-alone`` and ``/restore`` on each example, and how other nodes rejoin."""

import hashlib
import http.client
from collections.abc import Callable

import pytest

from quorumshift.domain.errors import ChangeRefused
from tests.servers.bench import retry_while_transient, until, write_in_background
from tests.servers.examples.cluster import BOOTSTRAP_PORT, ExampleBench
from tests.servers.member_ids import UNKNOWN_MEMBER_ID, list_followers

pytestmark = pytest.mark.slow


def take_snapshot(bench: ExampleBench) -> bytes:
    """Return a snapshot in which ``order`` is ``paid``."""
    assert bench.write("order", "paid", bench.leader())
    return bench.download_snapshot(bench.leader())[0]


def send_all_but_the_last_byte(connection: http.client.HTTPConnection, snapshot: bytes) -> None:
    connection.request("POST", "/restore", snapshot[:-1], {"Content-Length": str(len(snapshot))})


def wait_for_no_leader(bench: ExampleBench, address: str) -> None:
    until(bench, "the loss of the leader", lambda: bench.status(address)["leader"] is None)


def test_last_survivor_restarts_with_every_acknowledged_write(bench: ExampleBench) -> None:
    """The survivor may not have heard that the last write was committed."""
    leader, (survivor, other) = bench.leader(), list_followers(bench)
    bench.crash(other)
    assert bench.write("early", "1", leader)
    bench.download_snapshot(survivor)
    assert bench.write("last", "2", leader)
    bench.crash(leader)
    wait_for_no_leader(bench, survivor)
    before = bench.status(survivor)
    assert bench.request(survivor, "GET", "/health")[0] == 200

    assert bench.restart_alone(survivor, UNKNOWN_MEMBER_ID).status == 409
    assert bench.restart_alone(survivor).status == 202

    after = bench.status(survivor)
    assert (after["cluster"], after["leader"]) == (before["cluster"], before["id"])
    assert after["term"] >= before["term"]
    bench.add_voter(bench.spare(0), (survivor,))
    bench.make_leader(bench.spare(0))
    assert [bench.read(key, bench.spare(0)) for key in ("early", "last")] == ["1", "2"]


def test_restart_is_refused_with_a_quorum_and_on_a_node_that_is_not_a_member(
    bench: ExampleBench,
) -> None:
    leader, (follower, removed) = bench.leader(), list_followers(bench)
    assert bench.restart_alone(leader).status == 409
    assert bench.restart_alone(follower).status == 409
    assert bench.restart_alone(bench.spare(0), UNKNOWN_MEMBER_ID).status == 409
    assert bench.restart_alone(removed, bench.remove(removed)).status == 409


def test_restart_is_refused_during_an_election(bench: ExampleBench) -> None:
    leader, (follower, _) = bench.leader(), list_followers(bench)
    bench.crash(leader)
    assert bench.restart_alone(follower).status == 409


def test_second_survivor_with_a_longer_log_rejoins_without_disturbing_the_first(
    make_bench: Callable[[int], ExampleBench],
) -> None:
    bench = make_bench(5)
    bench.found()
    first, second, *lost = bench.voters
    assert bench.write("shared", "1", second)
    bench.make_leader(second)
    bench.compute_checksums(second, bench.voters)
    bench.freeze(first)
    for number in range(200):
        assert bench.write("only-on-second", str(number), second)
    bench.freeze(second)
    for address in lost:
        bench.crash(address)
    bench.thaw(first)
    until(bench, "the restart", lambda: bench.restart_alone(first).status == 202)

    bench.thaw(second)
    wait_for_no_leader(bench, second)
    restarted, old = bench.status(first), bench.status(second)
    assert old["lastIndex"] > restarted["lastIndex"]

    assert bench.write("after", "2", second)  # forwarded, although it still has its old log
    assert bench.describe(second)["data"]
    assert bench.add_voter(second, (first,)) != old["id"]

    one, other = bench.compute_checksums(first, (first, second))
    assert one["value"] == other["value"]
    assert bench.status(first)["term"] == restarted["term"]
    assert [bench.read(key, second) for key in ("shared", "after")] == ["1", "2"]


def test_restored_node_is_a_new_cluster_that_must_pause_before_another_admits_it(
    bench: ExampleBench,
) -> None:
    leader, spare = bench.leader(), bench.spare(0)
    snapshot = take_snapshot(bench)
    (original,) = bench.compute_checksums(leader, (leader,))
    assert bench.write("order", "shipped", leader)

    assert bench.restore(spare, snapshot) == 202
    restored = bench.status(spare)
    assert restored["cluster"] != bench.status(leader)["cluster"]
    assert [member["id"] for member in restored["members"]] == [restored["leader"]]
    assert snapshot == bench.download_snapshot(spare)[0]
    assert bench.compute_checksums(spare, (spare,))[0]["value"] == original["value"]

    with pytest.raises(ChangeRefused):
        retry_while_transient(bench, lambda: bench.control.admit(spare, bench.voters))
    assert bench.read("order", spare) == "paid"

    assert bench.hold(spare, paused=True) == 204
    assert bench.add_voter(spare) != restored["id"]
    assert bench.status(spare)["hold"] is None
    bench.make_leader(spare)
    assert bench.read("order", spare) == "shipped"


def test_restore_refuses_a_member_and_a_bad_snapshot_and_then_accepts_a_good_one(
    bench: ExampleBench,
) -> None:
    spare, snapshot = bench.spare(0), take_snapshot(bench)
    assert bench.restore(list_followers(bench)[0], snapshot) == 409
    unreadable = b"not a state" + hashlib.sha256(b"not a state").digest()
    for bad in (b"", snapshot[:-1], snapshot.replace(b"paid", b"void"), unreadable):
        assert bench.restore(spare, bad) == 409
        assert not bench.describe(spare)["data"]
    assert bench.restore(spare, snapshot) == 202
    assert bench.restore(spare, snapshot) == 409


def test_unfinished_upload_counts_as_data_until_it_breaks_off(bench: ExampleBench) -> None:
    leader, spare, snapshot = bench.leader(), bench.spare(0), take_snapshot(bench)
    with bench.connect(spare, BOOTSTRAP_PORT) as connection:
        send_all_but_the_last_byte(connection, snapshot)
        until(bench, "the upload", lambda: bench.describe(spare)["data"])
        assert bench.restore(spare, snapshot) == 409
        assert bench.ask(leader, "POST", "/raft/members", address=spare).status in (409, 503)
        assert bench.ask(spare, "GET", "/raft/status").status == 503
    until(bench, "the upload's end", lambda: not bench.describe(spare)["data"])
    bench.add_voter(spare)


def test_damaged_upload_leaves_a_removed_member_as_it_was(bench: ExampleBench) -> None:
    removed, snapshot = list_followers(bench)[0], take_snapshot(bench)
    member = bench.remove(removed)
    assert bench.restore(removed, snapshot[1:]) == 409
    assert bench.add_learner(removed, (bench.leader(),)) == member


def test_working_clusters_data_is_replaced_while_every_node_keeps_serving(
    bench: ExampleBench,
) -> None:
    """These are the steps of ``quorumshift recover``."""
    old, (new, other) = bench.leader(), list_followers(bench)
    snapshot = take_snapshot(bench)
    assert bench.write("order", "deleted", old)
    results: list[bool] = []

    def write(number: int) -> None:
        results.append(bench.write("traffic", str(number), bench.voters[number % 3]))

    with write_in_background(write), bench.connect(new, BOOTSTRAP_PORT) as connection:
        assert bench.hold(old, "restoring") == 204
        bench.remove(new)
        bench.remove(other)
        send_all_but_the_last_byte(connection, snapshot)
        until(bench, "the upload", lambda: bench.describe(new)["data"])
        assert bench.read("order", new) == "deleted"
        assert bench.hold(old, "restoring", paused=True) == 204
        connection.send(snapshot[-1:])
        assert connection.getresponse().status == 202
        assert [bench.read("order", address) for address in bench.voters] == ["paid"] * 3
        bench.add_voter(other, (new,))
        bench.add_voter(old, (new,))

    assert set(results) == {True}
    assert len({one["value"] for one in bench.compute_checksums(new, bench.voters)}) == 1
