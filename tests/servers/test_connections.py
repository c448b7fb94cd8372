"""Tests the connection pool that reuses connections within one observation."""

import contextlib
import socket
import ssl
from collections.abc import Iterator
from typing import Any

import pytest

from awsstage.core.block import take_block
from quorumshift.adapters.connection import MOST_BYTES, NoReply
from quorumshift.adapters.http import ConnectionPool, post
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server

pytestmark = pytest.mark.extended


def test_observation_makes_a_single_tls_connection_to_etcd_and_closes_it(
    tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    made: list[ssl.SSLSocket] = []
    shake = ssl.SSLSocket.do_handshake
    with contextlib.closing(EtcdBench(tmp_path, size=1, secured=True)) as bench:
        bench.wait_ready()
        monkeypatch.setattr(ssl.SSLSocket, "do_handshake", lambda it: made.append(it) or shake(it))
        view = EtcdRaft(bench.client, timeout=30).observe(bench.voters)
    assert (view.membership, view.unsupported) == (MemberListSource.CONFIRMED, ())
    ours = [one for one in made if one.server_hostname in bench.voters]
    assert [one.fileno() for one in ours] == [-1], "one, which is closed"


@contextlib.contextmanager
def serve_responses(*responses: Answer) -> Iterator[tuple[str, ConnectionPool]]:
    """Yield a server's address and an empty pool. The server sends these ``(status, body)``
    responses in order, and closes the connection for ``None``."""
    block, remaining = take_block(), iter(responses)
    with (
        contextlib.closing(block.lock),
        start_json_server(block.task(0), lambda *_: next(remaining)) as server,
        contextlib.closing(ConnectionPool()) as pool,
    ):
        vars(server)["handle_error"] = lambda *_: None  # it would print that we have hung up
        try:
            yield block.task(0), pool
        finally:
            server.shutdown()


def test_dropped_request_is_retried_only_if_its_connection_was_reused() -> None:
    with serve_responses(None, (200, {"n": 1}), None, (200, {"n": 2})) as (at, pool):
        with pytest.raises(NoReply):
            post(at, PORT, "/", {}, REQUEST_TIMEOUT, pool=pool)
        assert [post(at, PORT, "/", {}, REQUEST_TIMEOUT, pool=pool).body["n"] for _ in "12"] == [
            1,
            2,
        ]


def test_connection_with_a_partly_read_oversized_response_is_not_reused() -> None:
    with serve_responses((200, "x" * MOST_BYTES)) as (at, pool):
        post(at, PORT, "/", {}, REQUEST_TIMEOUT, strict=False, pool=pool)
        assert pool.take(at) is None


def test_pool_closes_duplicate_connections_and_those_returned_after_it_is_closed() -> None:
    pool = ConnectionPool()
    first, second, late = sockets = [socket.socket() for _ in range(3)]
    pool.keep("a", first)
    pool.keep("a", second)
    pool.close()
    pool.keep("a", late)
    assert [one.fileno() for one in sockets] == [-1, -1, -1]  # -1 means closed
