"""Tests that every node of each example serves clients, whatever its role."""

import json

import pytest

from tests.servers.bench import until, write_in_background
from tests.servers.examples.cluster import ExampleBench
from tests.servers.handover import HandoverDriver
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow


@pytest.fixture
def outsider(bench: ExampleBench, monkeypatch: pytest.MonkeyPatch) -> str:
    """Start a task that hasn't joined, and whose DNS name lists only a follower."""
    monkeypatch.setenv("QUORUMSHIFT_PEERS", list_followers(bench)[0])
    bench.boot(bench.spare(3))
    return bench.spare(3)


def test_every_kind_of_node_serves_writes_and_reads(bench: ExampleBench, outsider: str) -> None:
    leader, (follower, removed) = bench.leader(), list_followers(bench)
    learner = bench.spare(0)
    bench.add_learner(learner)
    bench.remove(removed)
    for address in (leader, follower, learner, removed, outsider):
        assert bench.write("key", address, address)
        assert bench.read("key", address) == bench.read("key", leader) == address
        assert bench.read("missing", address) is None


def test_handover_fails_no_request_on_any_node(bench: ExampleBench) -> None:
    addresses = bench.running()
    results: list[tuple[int, bytes]] = []

    def write(number: int) -> None:
        via = addresses[number % len(addresses)]
        results.append(bench.request(via, "PUT", "/kv/key", b'{"value": "1"}'))

    with write_in_background(write, writers=4):
        HandoverDriver(bench).run()
    assert results
    assert [(status, body) for status, body in results if status != 200] == []


def test_request_waits_through_an_election(bench: ExampleBench, outsider: str) -> None:
    leader, (follower, _) = bench.leader(), list_followers(bench)
    assert bench.write("key", "1", outsider)
    bench.crash(leader)
    assert bench.read("key", outsider) == "1"
    assert bench.write("key", "2", follower)


def test_outsider_finds_the_new_leader_when_the_old_one_hangs(
    bench: ExampleBench, outsider: str
) -> None:
    leader, (follower, _) = bench.leader(), list_followers(bench)
    assert bench.write("key", "1", outsider)
    old = bench.status(leader)["id"]
    bench.freeze(leader)
    until(bench, "a new leader", lambda: bench.status(follower)["leader"] not in (old, None))
    assert bench.read("key", outsider) == "1"


def test_large_streamed_body_is_forwarded(bench: ExampleBench) -> None:
    follower, value = list_followers(bench)[0], "x" * 6 * 2**20
    body = json.dumps({"value": value}).encode()
    chunks = (body[start : start + 2**16] for start in range(0, len(body), 2**16))
    assert bench.request(follower, "PUT", "/kv/large", chunks)[0] == 200
    assert json.loads(bench.request(follower, "GET", "/kv/large")[1]) == {"value": value}


def test_service_port_has_no_admin_endpoints(bench: ExampleBench) -> None:
    for address in (bench.leader(), list_followers(bench)[0]):
        for method, path in (
            ("GET", "/raft/status"),
            ("GET", "/report"),
            ("POST", "/raft/checksum"),
            ("POST", "/member"),
        ):
            status, body = bench.request(address, method, path)
            assert status in (404, 405) or json.loads(body) == {"value": None}, path
