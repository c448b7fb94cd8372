"""Tests the etcd adapter with unresponsive nodes, servers that aren't etcd, error responses and
reused addresses.

``block.task(n)`` is a free loopback address, and "77" is an ID that no member has. A view's
``unsupported`` lists problems that an operator must fix, and ``unknown`` explains why the member
list isn't confirmed.
"""

import contextlib
import json
import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.block import Block, take_block
from quorumshift.adapters.http import post
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    RaftRole,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused, InvalidConfiguration, Transient
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.sample import SETTINGS, build_raft_client
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient, until
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.etcd.fake_servers import (
    PORT,
    build_http_response,
    read_http_request,
    run_fake_server,
)

pytestmark = pytest.mark.extended

TIMEOUT = 0.25
LONG_TIMEOUT = 10.0
"""For nodes that are expected to respond, so that a busy machine doesn't cause a timeout."""
ConnectionHandler = Callable[[socket.socket], None]


@pytest.fixture
def block() -> Iterator[Block]:
    address_block = take_block()
    with contextlib.closing(address_block.lock):
        yield address_block


@pytest.fixture
def waits(monkeypatch: pytest.MonkeyPatch) -> dict[str, float]:
    """The seconds spent waiting for data from each address. Each wait is capped at the socket's
    timeout, to exclude delays on a busy machine."""
    seconds: dict[str, float] = defaultdict(float)
    receive = socket.socket.recv_into

    def timed_receive(connection: socket.socket, *into: Any) -> int:
        began, address, port = time.monotonic(), "", 0
        with contextlib.suppress(OSError):  # one that was reset has no peer
            address, port = connection.getpeername()
        try:
            return receive(connection, *into)
        finally:
            took = time.monotonic() - began
            if port == PORT:
                seconds[address] += min(took, connection.gettimeout() or took)

    monkeypatch.setattr(socket.socket, "recv_into", timed_receive)
    return seconds


def respond_with(data: bytes) -> ConnectionHandler:
    def talk(connection: socket.socket) -> None:
        read_http_request(connection)
        connection.sendall(data)

    return talk


def never_respond(connection: socket.socket) -> None:
    while connection.recv(4096):
        pass


def respond_byte_by_byte(connection: socket.socket) -> None:
    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
    while True:
        connection.sendall(b" ")
        time.sleep(0.05)


def close_without_response(connection: socket.socket) -> None:
    connection.recv(1)


NOT_ETCD: dict[str, ConnectionHandler] = {
    "closes": close_without_response,
    "silent": never_respond,
    "drips": respond_byte_by_byte,
    "ssh": respond_with(b"SSH-2.0-OpenSSH_9.2\r\n"),
    "binary": respond_with(bytes(range(256)) * 40),
    "page": respond_with(build_http_response(200, b"<html>hello</html>")),
    "half": respond_with(b'HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\n{"header"'),
    "list": respond_with(build_http_response(200, b"[1, 2]")),
    "deep": respond_with(build_http_response(200, b"[" * 200_000)),
    "no-etcd": respond_with(build_http_response(200, b'{"status": "ok"}')),
    "odd-ids": respond_with(
        build_http_response(200, b'{"header": {"member_id": "x"}, "members": [{"ID": []}]}')
    ),
    "not-found": respond_with(build_http_response(404, b'{"message": "member not found"}')),
}


@pytest.mark.parametrize("talk", NOT_ETCD.values(), ids=NOT_ETCD.keys())
def test_non_etcd_server_counts_as_unreachable_and_changes_raise_transient(
    block: Block, talk: ConnectionHandler, waits: dict[str, float]
) -> None:
    raft, address = EtcdRaft(timeout=TIMEOUT), block.task(0)
    with run_fake_server(address, talk):
        view = raft.observe([address])

        assert (view.members, view.membership, view.reports) == ((), MemberListSource.UNKNOWN, {})
        assert len(view.unknown) == 1
        assert address in view.unknown[0]
        assert waits[address] < 3.0  # without a deadline, "drips" would take an hour
        for change in (raft.promote, raft.remove, raft.transfer, raft.admit):
            with pytest.raises(Transient, match=address):
                change("127.0.0.9" if change == raft.admit else "77", [address])


def respond_with_etcd_error(status: int, code: int, message: str) -> ConnectionHandler:
    body = {"error": message, "code": code, "message": message}
    return respond_with(build_http_response(status, json.dumps(body).encode()))


@pytest.mark.parametrize(
    ("status", "message", "error", "advice"),
    [
        (503, "etcdserver: unhealthy cluster", Transient, "5 s"),
        (503, "etcdserver: request timed out", Transient, "and retry"),
        (503, "etcdserver: leader changed", Transient, "and retry"),
        (429, "etcdserver: too many requests", Transient, "and retry"),
        (
            400,
            "etcdserver: re-configuration failed due to not enough started members",
            Transient,
            "the unnamed member",
        ),
        (400, "etcdserver: too many learner members in cluster", ChangeRefused, "learner first"),
        (401, "etcdserver: permission denied", ChangeRefused, "log"),
    ],
)
def test_etcd_errors_are_classified_as_transient_or_permanent_with_advice(
    block: Block, status: int, message: str, error: type[Exception], advice: str
) -> None:
    address = block.task(0)
    with (
        run_fake_server(address, respond_with_etcd_error(status, 14, message)),
        pytest.raises(error, match=advice) as raised,
    ):
        EtcdRaft(timeout=LONG_TIMEOUT).admit("10.1.2.3", [address])
    assert f"Cannot add 10.1.2.3 as a learner: {address}" in str(raised.value)
    assert message in str(raised.value)


def test_unhealthy_cluster_refusal_is_not_retried_on_another_node(block: Block) -> None:
    asked = []

    def other(connection: socket.socket) -> None:
        asked.append(read_http_request(connection)[0])

    unhealthy = respond_with_etcd_error(503, 14, "etcdserver: unhealthy cluster")
    with (
        run_fake_server(block.task(0), unhealthy),
        run_fake_server(block.task(1), other),
        pytest.raises(Transient),
    ):
        EtcdRaft(timeout=LONG_TIMEOUT).admit("10.1.2.3", [block.task(0), block.task(1)])
    assert [path for path in asked if path.endswith("/add")] == []


@pytest.mark.slow
def test_unresponsive_nodes_are_queried_in_parallel_within_a_single_timeout(
    etcd: EtcdBench, waits: dict[str, float], monkeypatch: pytest.MonkeyPatch
) -> None:
    frozen = [etcd.spare(number) for number in range(6)]
    together = threading.Barrier(len(frozen), timeout=60)  # breaks if one is asked after another
    send = EtcdClient.post

    def asked(client: EtcdClient, address: str, path: str, body: Any, seconds: float) -> Any:
        if address in frozen:
            together.wait()
        return send(client, address, path, body, seconds if address in frozen else LONG_TIMEOUT)

    monkeypatch.setattr(EtcdClient, "post", asked)
    raft = EtcdRaft(timeout=1.0)
    with contextlib.ExitStack() as stack:
        for address in frozen:
            stack.enter_context(run_fake_server(address, never_respond))
        began = time.monotonic()
        view = raft.observe([*frozen, *etcd.voters])
        took = time.monotonic() - began

    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == set(etcd.voters)
    assert took >= 1.0
    assert max(waits[address] for address in frozen) <= 1.0


@pytest.mark.slow
def test_frozen_voter_does_not_block_requests_to_the_other_voters(etcd: EtcdBench) -> None:
    frozen, *rest = etcd.voters
    members = get_ids_by_address(etcd.control.observe(etcd.voters))
    etcd.freeze(frozen)
    deadline = time.monotonic() + 60
    while (view := etcd.control.observe(etcd.voters)).membership is not MemberListSource.CONFIRMED:
        assert time.monotonic() < deadline, view.unknown  # an election may be needed first
    assert set(view.reports) == set(rest)
    assert get_ids_by_address(view) == members
    with pytest.raises(ChangeRefused, match="not found"):
        etcd.control.promote("77", etcd.voters)  # the frozen one is asked first


@pytest.mark.slow
def test_etcd_allows_removing_a_healthy_voter_while_another_is_frozen(etcd: EtcdBench) -> None:
    """The removal loses the quorum, so the planner must count healthy voters itself instead of
    relying on etcd's check."""
    raft = EtcdRaft(timeout=30)
    retry_while_transient(
        etcd, lambda: raft.admit(etcd.spare(0), etcd.voters)
    )  # wait until etcd allows changes
    view = raft.observe(etcd.voters)
    frozen, living, last = sorted(etcd.voters, key=lambda one: one == find_agreed_leader(view))
    etcd.freeze(frozen)
    retry_while_transient(etcd, lambda: raft.remove(get_ids_by_address(view)[living], [last]))
    assert not etcd.write("key", "value", last)


@pytest.mark.slow
def test_member_list_is_unknown_when_nodes_belong_to_different_clusters(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        ones = []
        for name in ("a", "b"):
            bench = EtcdBench(tmp_path / name, size=1)
            stack.callback(bench.close)
            bench.wait_ready()
            ones.append(bench.voters[0])
        view = EtcdRaft(timeout=LONG_TIMEOUT).observe(ones)

    assert view.membership is MemberListSource.UNKNOWN
    assert view.members == ()
    assert "different Raft clusters" in view.unknown[0]
    assert all(address in view.unknown[0] for address in ones)


def test_node_at_a_voters_address_with_a_different_id_is_a_non_member(block: Block) -> None:
    """A replacement that got the address of a dead voter, or a process that was removed."""
    address = block.task(0)
    status = {
        "header": {"cluster_id": "9", "member_id": "1"},
        "version": "3.5.1",
        "leader": "2",
        "raftTerm": "3",
        "raftIndex": "7",
        "raftAppliedIndex": "7",
    }
    listed = {"members": [{"ID": "2", "peerURLs": [f"http://{address}:2380"]}]}

    def talk(connection: socket.socket) -> None:
        path, _ = read_http_request(connection)
        body = status if path.endswith("/status") else listed
        connection.sendall(build_http_response(200, json.dumps(body).encode()))

    with run_fake_server(address, talk):
        view = EtcdRaft(timeout=LONG_TIMEOUT).observe([address])

    assert view.reports[address].raft_id == "1"
    task = Task("task/1", address, Colour.BLUE, ready=True)
    seen = build_cluster_observation(at=0, tasks=[task], desired=1, view=view)
    assert [(n.address, n.role, n.task) for n in seen.nodes] == [
        (address, RaftRole.NON_MEMBER, "task/1"),
        (f"{address} (member 2)", RaftRole.VOTER, None),
    ]


@pytest.mark.slow
def test_two_members_on_one_address_are_counted_twice(etcd: EtcdBench) -> None:
    """etcd treats a different peer port as a different member, while quorumshift expects one node
    per address."""
    extra = {"peerURLs": [f"http://{etcd.voters[2]}:2399"]}

    def added() -> bool:
        return post(etcd.voters[0], 2379, "/v3/cluster/member/add", extra, 2.0).ok

    until(etcd, "connections that are old enough", added)
    tasks = [Task(f"task/{at}", at, Colour.BLUE, ready=True) for at in etcd.voters]

    def look() -> ClusterObservation:
        return build_cluster_observation(
            at=0, tasks=tasks, desired=3, view=etcd.control.observe(etcd.voters)
        )

    until(
        etcd, "all know of it", lambda: len(assess_health(look(), Policy()).evidence.unhealthy) == 1
    )
    seen = look()
    verdict = assess_health(seen, Policy())
    assert (len(verdict.evidence.voters), verdict.evidence.quorum) == (4, 3)
    assert [node.task for node in seen.voters].count(None) == 1
    assert f"have the same address, {etcd.voters[2]}" in verdict.sentence
    assert verdict.decision is Decision.ABORT
    assert "1 of 4 voters did not respond" in verdict.sentence


def build_settings(dialect: str) -> Settings:
    return replace(SETTINGS, dialect=dialect, raft_peer_port=12380)


def test_wiring_builds_the_etcd_adapter_with_its_peer_port_and_rejects_unknown_dialects(
    block: Block,
) -> None:
    told = []

    def talk(connection: socket.socket) -> None:
        told.append(json.loads(read_http_request(connection)[1]))

    raft = build_raft_client(build_settings("etcd"))
    assert raft.dialect.name == "etcd"
    with run_fake_server(block.task(0), talk), pytest.raises(Transient):
        raft.admit("10.1.2.3", [block.task(0)])
    assert {"peerURLs": ["http://10.1.2.3:12380"], "isLearner": True} in told
    with pytest.raises(InvalidConfiguration, match=r"unknown .*'zab' \(valid values: etcd"):
        build_raft_client(build_settings("zab"))
