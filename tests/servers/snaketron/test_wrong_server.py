"""Tests that the SnakeTron adapter promptly reports one clear reason when a broken or different
server is on its port."""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from collections.abc import Callable, Iterator

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded

from awsstage.core.block import take_block
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import Transient
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift.servers.snaketron.control import SnaketronRaft
from tests.servers.etcd.strangers import PORT, answer, listening
from tests.servers.snaketron.nodes import RelayNodes, Script, blackhole
from tests.servers.snaketron.world import new

pytestmark = pytest.mark.extended

TIMEOUT = 0.2
PATIENT = 10.0
"""For servers that are expected to respond, so that a busy machine doesn't cause a timeout."""
Talk = Callable[[socket.socket], None]
Headers = list[tuple[str, str]]
GRPC: Headers = [(":status", "200"), ("content-type", "application/grpc")]
OK: Headers = [("grpc-status", "0")]


@pytest.fixture
def address() -> Iterator[str]:
    block = take_block()
    with contextlib.closing(block.lock):
        yield block.task(0)


def closes(connection: socket.socket) -> None:
    connection.recv(1)


def resets(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def silent(connection: socket.socket) -> None:
    while connection.recv(4096):
        pass


def says(data: bytes) -> Talk:
    def talk(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(data)
        silent(connection)

    return talk


def greets(connection: socket.socket) -> None:
    connection.sendall(b"220 mail.example ESMTP\r\n")
    silent(connection)


def drips(connection: socket.socket) -> None:
    h2 = H2Connection(H2Configuration(client_side=False))
    h2.initiate_connection()
    while True:
        connection.sendall(h2.data_to_send())
        h2.ping(b"whatever")
        time.sleep(0.02)


def http2(
    headers: Headers,
    data: bytes | None = None,
    trailers: Headers | None = None,
    *,
    end: bool = True,
) -> Talk:
    """Return a handler that sends this response to every request. ``end=False`` leaves the stream
    open."""

    def talk(connection: socket.socket) -> None:
        h2 = H2Connection(H2Configuration(client_side=False, validate_outbound_headers=False))
        h2.initiate_connection()
        connection.sendall(h2.data_to_send())
        while received := connection.recv(65536):
            for event in h2.receive_data(received):
                if isinstance(event, StreamEnded):
                    stream = event.stream_id
                    last = data is None and trailers is None and end
                    h2.send_headers(stream, headers, end_stream=last)
                    if data is not None:
                        h2.send_data(stream, data, end_stream=trailers is None and end)
                    if trailers is not None:
                        h2.send_headers(stream, trailers, end_stream=True)
            connection.sendall(h2.data_to_send())

    return talk


def frame(body: bytes, *, compressed: int = 0, length: int | None = None) -> bytes:
    """Add gRPC's message prefix. ``length`` overrides the real length."""
    return struct.pack(">BI", compressed, len(body) if length is None else length) + body


_SETTINGS = bytes.fromhex("000000040000000000")
_UNKNOWN_FRAME = bytes.fromhex("000001fa0000000000") + b"x"
_HTML: Headers = [(":status", "200"), ("content-type", "text/html")]

STRANGERS: dict[str, tuple[Talk, str]] = {
    "closes": (closes, "no valid response"),
    "resets": (resets, "port 2379 ("),
    "silent": (silent, "timed out after 0.2 s"),
    "drips": (drips, "timed out after 0.2 s"),
    "greets": (greets, "not using gRPC"),
    "http1": (says(answer(400, b"bad request")), "not using gRPC"),
    "ssh": (says(b"SSH-2.0-OpenSSH_9.2\r\n"), "not using gRPC"),
    "zeros": (says(bytes(40_000)), "not using gRPC"),
    "noise": (says(bytes(range(256)) * 40), "not using gRPC"),
    "noise-later": (says(_SETTINGS + bytes(range(256)) * 40), "not using gRPC"),
    "settings": (says(_SETTINGS), "timed out after 0.2 s"),
    "odd-frame": (says(_SETTINGS + _UNKNOWN_FRAME), "port 2379 ("),
    "page": (http2(_HTML, b"<html>"), "not using gRPC"),
    "not-found": (http2([(":status", "404")]), "UNIMPLEMENTED"),
    "gateway": (http2([(":status", "503")]), "HTTP 503"),
    "no-call": (http2([(":status", "200"), ("grpc-status", "12")]), "implements this call"),
    "odd-status": (http2([*GRPC, ("grpc-status", "ok")]), "UNKNOWN"),
    "empty": (http2(GRPC, b"", OK), "has no message"),
    "half": (http2(GRPC, frame(b"\x22", length=9), OK), "port 2379 ("),
    "no-end": (http2(GRPC, frame(b""), end=False), "timed out after 0.2 s"),
    "no-trailers": (http2(GRPC, frame(b"")), "has no gRPC status"),
    "compressed": (http2(GRPC, frame(b"x", compressed=1), OK), "is compressing"),
    "no-protobuf": (http2(GRPC, frame(b"\xff\xff\xff"), OK), "parsing message"),
    "no-utf8": (http2(GRPC, frame(b"\x12\x01\xff"), OK), "parsing message"),
    "odd-text": (
        http2([*GRPC, ("grpc-status", "2"), ("grpc-message", "x" * 4000)]),
        "UNKNOWN 'xxx",
    ),
}
"""Each server's connection handler, and the text that the adapter must report."""


@pytest.mark.parametrize(("talk", "why"), STRANGERS.values(), ids=STRANGERS.keys())
def test_wrong_server_is_reported_with_a_short_reason_and_changes_raise_transient(
    address: str, talk: Talk, why: str, caplog: pytest.LogCaptureFixture
) -> None:
    timeout = TIMEOUT if why.startswith("timed out after") else PATIENT
    raft = SnaketronRaft(PORT, timeout)
    with listening(address, talk):
        view = raft.observe([address])

        assert (view.members, view.membership, view.reports) == ((), MemberListSource.UNKNOWN, {})
        (text,) = view.unknown
        assert address in text
        assert why in text
        assert len(text) < 400
        for change in (raft.promote, raft.transfer):
            with pytest.raises(Transient, match=address):
                change("77", [address])
    assert caplog.text == ""


@pytest.fixture
def nodes() -> Iterator[RelayNodes]:
    block = take_block()
    with contextlib.closing(block.lock), contextlib.closing(RelayNodes(block.task(0))) as nodes:
        yield nodes


def test_different_grpc_service_is_reported_as_not_running_snaketron(nodes: RelayNodes) -> None:
    nodes.serve(nodes.address, Script(pb.RaftStatusResponse()), service="chat.Chat")
    view = SnaketronRaft(nodes.port).observe([nodes.address])
    assert f"{nodes.address} returned UNIMPLEMENTED 'Method not found'" in view.unknown[0]
    assert "not running a SnakeTron version" in view.unknown[0]


def test_response_over_the_size_limit_is_rejected(nodes: RelayNodes) -> None:
    status = new("1", "1", [])
    status.leader_addr = "x" * (64 << 20)
    nodes.serve(nodes.address, Script(status))
    view = SnaketronRaft(nodes.port, PATIENT).observe([nodes.address])
    assert "exceeds 1,048,576 bytes" in view.unknown[0]


def test_connection_failure_and_response_timeout_have_different_messages(
    nodes: RelayNodes,
) -> None:
    raft, hasty = SnaketronRaft(nodes.port, PATIENT), SnaketronRaft(nodes.port, TIMEOUT)
    assert "cannot connect to port" in raft.observe([nodes.address]).unknown[0]
    assert "connection refused" in raft.observe([nodes.address]).unknown[0]
    with blackhole(nodes.address, nodes.port):
        assert "cannot connect to port" in hasty.observe([nodes.address]).unknown[0]
    nodes.serve(nodes.address, Script(pb.RaftStatusResponse(), seconds=30))
    (reason,) = hasty.observe([nodes.address]).unknown
    assert f"no valid response on port {nodes.port} (timed out after 0.2 s)" in reason
