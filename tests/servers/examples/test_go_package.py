"""Tests the Go example's ``quorumshift`` package with the other state machines in ``go/``."""

import contextlib
import hashlib
import http.client
import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.servers.bench import retry_while_transient, until, write_in_background
from tests.servers.examples.cluster import BOOTSTRAP_PORT, KV_PORT, ExampleBench
from tests.servers.examples.programs import GO_SERVICES, build_go_service
from tests.servers.handover import HandoverDriver
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow
type Start = Callable[..., ExampleBench]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Return a function that founds a cluster of a service, whose ``broken`` methods panic."""
    with contextlib.ExitStack() as exits:

        def found(service: str = "awkward", broken: str = "") -> ExampleBench:
            monkeypatch.setenv("BROKEN", broken)
            bench = ExampleBench(tmp_path, build_go_service(service))
            exits.callback(bench.close)
            bench.found()
            return bench

        yield found


def count(bench: ExampleBench, via: str) -> int:
    return int(bench.request(via, "GET", "/count")[1])


@contextlib.contextmanager
def open_request(bench: ExampleBench, via: str, path: str) -> Iterator[http.client.HTTPConnection]:
    """Start a streamed request, and wait until the leader's handler reads its body."""
    leader = bench.leader()
    with bench.connect(via, KV_PORT) as connection:
        connection.request("POST", path, headers={"Transfer-Encoding": "chunked"})
        connection.send(b"1\r\nx\r\n")
        until(bench, "the handler", lambda: "waiting for the body" in bench.read_log(leader))
        yield connection


def finish(connection: http.client.HTTPConnection) -> http.client.HTTPResponse:
    connection.send(b"0\r\n\r\n")
    return connection.getresponse()


def test_ledger_needs_at_most_40_lines_of_wiring() -> None:
    files = {file.name: file.read_text() for file in (GO_SERVICES / "ledger").iterdir()}
    assert len(files.pop("wiring.go").splitlines()) <= 40
    assert not any("/quorumshift" in text or "Checksum" in text for text in files.values())


def test_ledger_counts_each_deposit_once_through_a_handover_and_a_restore(start: Start) -> None:
    bench = start("ledger")
    addresses, green, spare = bench.running(), bench.spare(0), bench.spare(3)
    statuses: list[int] = []

    def deposit(via: str, amount: int) -> tuple[int, bytes]:
        return bench.request(via, "POST", f"/?account=ada&amount={amount}")

    assert deposit(green, 1000) == (200, b"1000")
    bench.download_snapshot(bench.leader())  # so that the new nodes join from a snapshot
    with write_in_background(lambda n: statuses.append(deposit(addresses[n % 6], 1)[0]), writers=4):
        HandoverDriver(bench).run()
    expected = (200, str(1000 + len(statuses)).encode())
    assert set(statuses) == {200}
    assert deposit(green, 0) == expected

    snapshot, _ = bench.download_snapshot(green)
    for address in addresses:
        bench.crash(address)
    bench.boot(spare)
    assert bench.restore(spare, snapshot) == 202
    assert deposit(spare, 0) == expected


@pytest.mark.parametrize("via_follower", [False, True], ids=["direct", "forwarded"])
def test_request_without_an_effect_moves_to_the_new_leader(
    start: Start, via_follower: bool
) -> None:
    bench = start()
    leader, (follower, new) = bench.leader(), list_followers(bench)
    with open_request(bench, follower if via_follower else leader, "/read-add") as connection:
        bench.make_leader(new)
        response = finish(connection)
        assert (response.status, response.headers["Failed"]) == (200, None)
    assert count(bench, new) == 1


def test_request_that_has_written_a_command_is_not_repeated(start: Start) -> None:
    bench = start()
    follower, new = list_followers(bench)
    with open_request(bench, follower, "/add-read-add") as connection:
        bench.make_leader(new)
        assert finish(connection).status == 503
    assert count(bench, new) == 1


def test_write_is_not_repeated_if_the_leader_dies_before_responding(start: Start) -> None:
    bench = start()
    follower, _ = list_followers(bench)
    assert bench.request(follower, "POST", "/add-exit")[0] == 502
    assert count(bench, follower) == 1


def test_open_request_finishes_after_sigterm(start: Start) -> None:
    bench = start()
    outsider = bench.spare(0)
    with open_request(bench, outsider, "/read-add") as connection:
        bench.terminate(outsider)
        until(bench, "the signal", lambda: "SIGTERM" in bench.read_log(outsider))
        assert finish(connection).status == 200
    assert bench.wait_for_exit(outsider) == 0


def test_forwarding_passes_the_load_balancers_headers_and_an_upgrade(start: Start) -> None:
    bench = start()
    with bench.connect(bench.spare(0), KV_PORT) as connection:
        headers = {"Host": "example.com", "X-Forwarded-For": "192.0.2.1"}
        connection.request("GET", "/origin?a;b", headers=headers)
        assert connection.getresponse().read() == b"example.com 192.0.2.1 a;b"
        headers = {"Connection": "Upgrade", "Upgrade": "websocket"}
        connection.request("GET", "/upgrade", headers=headers)
        assert connection.getresponse().status == 101
        connection.sock.sendall(b"ping")
        assert connection.sock.recv(4) == b"ping"


def test_restarting_alone_does_not_depend_on_the_snapshot_code(start: Start) -> None:
    bench = start()
    survivor, followers = bench.leader(), list_followers(bench)
    for _ in range(2):
        bench.download_snapshot(survivor)
        assert bench.request(survivor, "POST", "/add")[0] == 200
    for follower in followers:
        bench.crash(follower)
    until(bench, "the restart", lambda: bench.restart_alone(survivor).status == 202)
    assert count(bench, survivor) == 2


def test_node_that_cannot_load_a_snapshot_keeps_running_and_gets_no_vote(start: Start) -> None:
    bench = start(broken="Restore")
    leader, new = bench.leader(), bench.spare(0)
    assert bench.restore(new, hashlib.sha256().digest()) == 409
    assert not bench.describe(new)["data"]

    assert bench.request(leader, "POST", "/add")[0] == 200
    bench.download_snapshot(leader)
    retry_while_transient(bench, lambda: bench.control.admit(new, bench.voters))
    until(bench, "its attempt", lambda: "failed to restore" in bench.read_log(new))
    learner = bench.status(leader)["members"][-1]["id"]
    assert (
        "hasn't caught up" in bench.ask(leader, "POST", f"/raft/members/{learner}/promote").message
    )


@pytest.mark.parametrize("method", ["Snapshot", "Persist"])
def test_panic_in_a_snapshot_or_a_checksum_stops_no_node(start: Start, method: str) -> None:
    bench = start(broken=f"Checksum {method}")
    leader = bench.leader()
    assert bench.ask(leader, "POST", "/raft/checksum").status == 204
    refusal = bench.ask(leader, "GET", "/raft/snapshot")
    assert (refusal.status, f"planted in {method}" in refusal.message) == (503, True)
    assert count(bench, leader) == 0
    assert bench.status(leader)["checksum"] is None


def test_supervisor_answers_for_a_program_that_dies_before_it_calls_run(
    start: Start, tmp_path: Path
) -> None:
    bench = start()
    node = bench.voters[0]
    task = bench.describe(node)["node"]

    def retire(task: str) -> int:
        with bench.connect(node, BOOTSTRAP_PORT) as connection:
            connection.request("POST", "/retire", json.dumps({"node": task}))
            return connection.getresponse().status

    (tmp_path / "fail-before-run").touch()
    bench.crash_server(node)
    until(bench, "its crash loop", lambda: bench.describe(node).get("stuck"))
    assert bench.request(node, "GET", "/health")[0] == 200
    assert bench.request(node, "POST", "/member")[0] == 503
    assert bench.status(node)["stuck"] == "crashLoop"
    assert bench.describe(node)["data"]
    assert (retire("another-task"), retire(task)) == (409, 202)

    (tmp_path / "fail-before-run").unlink()
    until(bench, "its server", lambda: "waiting to be admitted" in bench.status(node)["error"])
    assert not bench.describe(node)["data"]
