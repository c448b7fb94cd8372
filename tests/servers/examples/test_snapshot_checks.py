"""Tests ``/raft/test-restore`` and the index after a restore, on each example."""

import contextlib
import hashlib
import time
from collections.abc import Callable, Iterator
from http.client import HTTPConnection

import pytest

from tests.servers.bench import until
from tests.servers.examples.cluster import BOOTSTRAP_PORT, TEST_RESTORE, ExampleBench
from tests.servers.http.cluster import PORT, start_json_server
from tests.servers.http.contract import validate_response
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow


@contextlib.contextmanager
def unfinished_test(bench: ExampleBench, address: str, snapshot: bytes) -> Iterator[HTTPConnection]:
    """Send all but the last byte, and wait until the node counts as busy."""
    with bench.connect(address, PORT) as connection:
        headers = {"Content-Length": str(len(snapshot)), "Expect": "100-continue"}
        connection.request("POST", TEST_RESTORE, headers=headers)
        assert b" 100 " in connection.sock.recv(1000)  # the node has begun to read the body
        connection.send(snapshot[:-1])
        yield connection


def test_idle_node_reports_the_originals_checksums_and_stays_idle(bench: ExampleBench) -> None:
    leader, spare = bench.leader(), bench.spare(0)
    _, empty = bench.back_up(leader)
    assert bench.write("order", "paid", leader)
    snapshot, original = bench.back_up(leader)
    assert original != empty

    for body in (snapshot, [snapshot[:9], snapshot[9:]]):  # a list is sent in chunks
        assert bench.try_restore(spare, body) == (200, {"loaded": original, "reloaded": original})

    assert not bench.describe(spare)["data"]
    assert bench.ask(spare, "GET", "/raft/status").status == 503
    bench.add_voter(spare)


def test_node_that_has_seen_no_cluster_stays_fresh(make_bench: Callable[[], ExampleBench]) -> None:
    bench = make_bench()
    bench.boot(address := bench.voters[0])
    before = bench.describe(address)
    bench.try_restore(address, hashlib.sha256().digest())
    assert bench.describe(address) == before == {**before, "data": False, "fresh": True}


def test_bad_uploads_and_the_leader_are_refused(bench: ExampleBench) -> None:
    leader, spare = bench.leader(), bench.spare(0)
    assert bench.write("order", "paid", leader)
    snapshot, _ = bench.back_up(leader)
    for bad in (b"", snapshot[:-1], snapshot.replace(b"paid", b"void")):
        assert bench.try_restore(spare, bad)[0] == 400
    status, body = bench.try_restore(spare, b"secret" + hashlib.sha256(b"secret").digest())
    assert (status, body["stage"]) == (422, "load")
    assert bench.try_restore(leader, b"")[0] == 409
    assert bench.try_restore(spare, snapshot)[0] == 200


def test_follower_and_removed_member_keep_their_own_state(bench: ExampleBench) -> None:
    leader, (follower, removed) = bench.leader(), list_followers(bench)
    old, original = bench.back_up(leader)
    assert bench.write("order", "paid", leader)
    member = bench.remove(removed)
    for address in (follower, removed):
        assert bench.try_restore(address, old) == (200, {"loaded": original, "reloaded": original})
    assert bench.add_voter(removed, (leader,)) == member
    copies = bench.compute_checksums(leader, bench.voters)
    assert {(one["value"], one["since"]) for one in copies} == {(copies[0]["value"], 0)}


def test_one_test_runs_at_a_time_until_its_caller_hangs_up(bench: ExampleBench) -> None:
    spare, (snapshot, _) = bench.spare(0), bench.back_up(bench.leader())
    with unfinished_test(bench, spare, snapshot):
        assert bench.try_restore(spare, b"")[0] == 409
        assert not bench.describe(spare)["data"]
    until(bench, "the test's end", lambda: bench.try_restore(spare, b"")[0] == 400)


def test_node_that_is_receiving_a_restore_runs_no_test(bench: ExampleBench) -> None:
    spare = bench.spare(0)
    with bench.connect(spare, BOOTSTRAP_PORT) as connection:
        connection.request("POST", "/restore", b"x", {"Content-Length": "100"})
        until(bench, "the upload", lambda: bench.describe(spare)["data"])
        assert bench.try_restore(spare, b"")[0] == 409


def test_node_is_admitted_during_a_test(bench: ExampleBench) -> None:
    leader, spare = bench.leader(), bench.spare(0)
    snapshot, _ = bench.back_up(leader)
    assert bench.write("order", "paid", leader)
    with unfinished_test(bench, spare, snapshot) as connection:
        bench.add_voter(spare)
        connection.send(snapshot[-1:])
        assert connection.getresponse().status in (200, 409)
    bench.make_leader(spare)
    assert bench.read("order", spare) == "paid"


@pytest.mark.parametrize(
    ("limits", "status"),
    [({"Memory": 2048}, 400), ({"Memory": 1}, 413), ({}, 413)],
    ids=["room", "no room", "unknown"],
)
def test_follower_on_ecs_needs_the_memory_for_a_second_state(
    bench: ExampleBench, monkeypatch: pytest.MonkeyPatch, limits: dict[str, int], status: int
) -> None:
    def respond(_method: str, path: str, _body: None) -> tuple[int, dict[str, object]]:
        return 200, {"Limits": limits if path == "/task" else {}}

    new, metadata = bench.spare(3), bench.spare(4)
    with start_json_server(metadata, respond) as server, contextlib.ExitStack() as exits:
        exits.callback(server.shutdown)
        monkeypatch.setenv("ECS_CONTAINER_METADATA_URI_V4", f"http://{metadata}:{PORT}")
        bench.boot(new)
        assert bench.try_restore(new, b"")[0] == 400, "an idle node has nothing to lose"
        bench.add_learner(new)
        assert bench.try_restore(new, b"")[0] == status


def test_restored_log_continues_above_the_old_clusters_and_replicates(bench: ExampleBench) -> None:
    """A state machine may keep indexes as versions, and clients may hold them as fencing tokens."""
    old, first, second, joiner = bench.leader(), *map(bench.spare, range(3))
    assert bench.write("order", "paid", old)
    snapshot, _ = bench.back_up(old)
    for new in (first, second):
        assert bench.write("order", "later", old)
        used, now = bench.status(old)["lastIndex"], time.time_ns() // 1000
        assert bench.restore(new, snapshot) == 202
        assert used < now <= bench.status(new)["appliedIndex"] < 2**53
        old = new
    bench.add_voter(joiner, (second,))
    bench.make_leader(joiner)
    assert bench.read("order", joiner) == "paid"


def test_last_term_follows_the_last_entry(bench: ExampleBench) -> None:
    old, (new, _) = bench.leader(), list_followers(bench)
    before = bench.status(old)
    bench.make_leader(new)
    assert bench.write("order", "paid", new)
    after = bench.status(new)
    assert before["lastTerm"] < after["lastTerm"] == after["term"]
    validate_response("GET", "/raft/status", 200, after)
