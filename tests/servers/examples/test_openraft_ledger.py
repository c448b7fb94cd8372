"""Wires the Rust example's crate, unchanged, to a second state machine: the ledger in
``rust/ledger/``. A deposit that's applied twice shows in its balance."""

import contextlib
import hashlib
import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumshift.adapters.http import post
from tests.servers.bench import until, write_in_background
from tests.servers.examples.cluster import BOOTSTRAP_PORT, KV_PORT, ExampleBench
from tests.servers.examples.programs import RUST_SERVICES, build_rust_service
from tests.servers.handover import HandoverDriver
from tests.servers.member_ids import list_followers

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
LEDGER = RUST_SERVICES / "ledger"


class LedgerBench(ExampleBench):
    def send(self, address, method, path, body=None):
        """Send a request to the service port, and return the status and the JSON body."""
        with self.connect(address, KV_PORT) as connection:
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")

    def deposit(self, address, account, amount):
        return self.send(address, "POST", f"/accounts/{account}", amount)

    def balance(self, address, account):
        status, balance = self.send(address, "GET", f"/accounts/{account}")
        assert status == 200, balance
        return balance


@pytest.fixture
def ledger(tmp_path):
    with contextlib.closing(LedgerBench(tmp_path, build_rust_service("ledger"))) as bench:
        bench.found()
        yield bench


def test_the_wiring_takes_at_most_40_lines():
    """``main.rs`` has the trait's implementation, the API's handlers and the server."""
    assert len((LEDGER / "main.rs").read_text().splitlines()) <= 40
    assert "quorumshift" not in (LEDGER / "ledger.rs").read_text()


def test_a_write_returns_the_state_machines_output(ledger):
    follower, _ = list_followers(ledger)
    assert ledger.deposit(follower, "a", 5) == (200, 5)
    assert ledger.deposit(follower, "a", -6) == (200, None)  # an overdraft
    assert ledger.deposit(follower, "a", -2) == (200, 3)


def test_a_snapshot_restores_the_ledger_on_another_node(ledger):
    leader, spare = ledger.leader(), ledger.spare(0)
    ledger.deposit(leader, "a", 5)
    snapshot, _ = ledger.download_snapshot(leader)
    ledger.deposit(leader, "a", 1)

    assert json.loads(snapshot[:-32]) == {"a": 5}  # nothing but the state, and its hash
    assert ledger.restore(spare, snapshot) == 202
    assert ledger.compute_checksums(spare, (spare,))[0]["value"] == "5 in 1 accounts"
    assert (ledger.balance(spare, "a"), ledger.balance(leader, "a")) == (5, 6)


def test_a_handover_fails_no_deposit_and_applies_each_one_once(ledger):
    handover, statuses = HandoverDriver(ledger), []
    nodes = (*ledger.voters, *handover.green)

    def deposit(number):
        statuses.append(ledger.deposit(nodes[number % len(nodes)], "a", 1)[0])

    with write_in_background(deposit):
        until(ledger, "some deposits", lambda: len(statuses) > len(nodes))
        handover.run()
    for address in ledger.voters:
        ledger.crash(address)

    assert set(statuses) == {200}
    assert ledger.balance(handover.green[0], "a") == len(statuses)


def test_a_panic_while_loading_a_snapshot_leaves_the_task_ready_for_another(ledger):
    spare, state = ledger.spare(0), b"not JSON"
    assert ledger.restore(spare, state + hashlib.sha256(state).digest()) == 409
    assert "a careless team panics here" in ledger.read_log(spare)
    assert not ledger.describe(spare)["data"]
    assert ledger.restore(spare, ledger.download_snapshot(ledger.leader())[0]) == 202


def test_each_node_serves_a_local_route_itself_even_without_a_quorum(ledger):
    leader, (follower, other) = ledger.leader(), list_followers(ledger)
    ledger.deposit(leader, "a", 5)
    ledger.compute_checksums(leader, ledger.voters)  # so that the follower has applied the deposit
    for address in (leader, other):
        ledger.crash(address)

    code, (status, balance) = ledger.send(follower, "GET", "/local")
    assert (code, status["id"], balance) == (200, ledger.status(follower)["id"], 5)
    assert {member["address"] for member in status["members"]} == set(ledger.voters)


def test_a_leaders_job_moves_with_the_leadership(ledger):
    old, (new, _) = ledger.leader(), list_followers(ledger)
    until(ledger, "the job", lambda: "the job has started" in ledger.read_log(old))
    ledger.make_leader(new)
    until(ledger, "its end", lambda: "the job was cancelled" in ledger.read_log(old))
    until(ledger, "the next job", lambda: "the job has started" in ledger.read_log(new))
    assert "the job was cancelled" not in ledger.read_log(new)


def test_supervisor_answers_for_a_program_that_dies_before_it_serves(ledger, tmp_path):
    node, _ = list_followers(ledger)
    name = ledger.describe(node)["node"]
    (tmp_path / "fail-at-startup").touch()
    ledger.crash_server(node)
    until(ledger, "the loop", lambda: ledger.status(node).get("stuck") == "crashLoop")
    assert ledger.request(node, "GET", "/ready")[0] == 200
    assert ledger.describe(node)["data"]

    for task, status in (("another-task", 409), (name, 202)):
        assert post(node, BOOTSTRAP_PORT, "/retire", {"node": task}, 30).status == status
    assert ledger.wait_for_exit(node) != 0


def test_a_command_that_no_member_could_parse_never_reaches_the_log(ledger):
    leader = ledger.leader()
    before = ledger.status(leader)["lastIndex"]
    assert ledger.send(leader, "POST", "/not-a-number")[0] == 500
    assert ledger.status(leader)["lastIndex"] == before


def test_a_background_job_can_write(ledger):
    assert ledger.send(ledger.leader(), "POST", "/background")[0] == 200
    assert ledger.balance(ledger.leader(), "a") == 1


@pytest.mark.parametrize(
    ("path", "status", "balance"),
    [
        pytest.param("/wait", 200, 0, id="before-its-first-write"),
        pytest.param("/deposit-and-wait/a", 503, 1, id="after-a-write"),
    ],
)
def test_a_handler_that_loses_leadership_is_repeated_only_if_it_wrote_nothing(
    ledger, path, status, balance
):
    old, (new, follower) = ledger.leader(), list_followers(ledger)
    with ThreadPoolExecutor() as pool:
        response = pool.submit(ledger.send, follower, "POST", path)
        until(ledger, "the handler", lambda: "waiting for the gate" in ledger.read_log(old))
        ledger.make_leader(new)
        ledger.deposit(new, "gate", 1)
        assert response.result()[0] == status
    assert ledger.balance(new, "a") == balance


@pytest.mark.parametrize("fault", ["crash", "freeze"])
def test_a_write_is_not_repeated_if_the_leader_fails_before_it_responds(ledger, fault):
    leader, (follower, _) = ledger.leader(), list_followers(ledger)
    with ThreadPoolExecutor() as pool:
        response = pool.submit(ledger.send, follower, "POST", "/deposit-and-wait/a")
        until(ledger, "the handler", lambda: "waiting for the gate" in ledger.read_log(leader))
        getattr(ledger, fault)(leader)
        assert response.result() == (503, {"error": "the write may or may not have been made"})
    assert ledger.balance(follower, "a") == 1


@pytest.mark.parametrize("size", [10, 6_000_000], ids=["buffered", "streamed"])
def test_a_forwarded_request_keeps_its_method_path_host_and_chunked_body(ledger, size):
    path, body = "/mirror/../view?a=%20b", os.urandom(size)
    with ledger.connect(ledger.spare(0), KV_PORT) as connection:
        connection.request("PATCH", path, iter([body]), {"Host": "example.com"})
        response = connection.getresponse()
        assert response.headers["seen"] == f"PATCH {path} example.com"
        assert response.read() == body


def test_an_upgraded_connection_works_through_every_kind_of_node(ledger):
    request = (
        "GET /upgrade HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    )
    for address in (*ledger.voters, ledger.spare(0)):
        with socket.create_connection((address, KV_PORT), 10) as connection:
            connection.sendall(request.encode())
            with connection.makefile("rb") as reader:
                head = list(iter(reader.readline, b"\r\n"))
                connection.sendall(b"hello")
                assert head[0].startswith(b"HTTP/1.1 101")
                assert reader.read(5) == b"hello"
