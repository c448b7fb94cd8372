"""Tests that the SnakeTron adapter promptly reports one clear reason when a broken or different
server is on its port."""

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
from tests.servers.etcd.fake_servers import PORT, build_http_response, run_fake_server
from tests.servers.snaketron.nodes import RelayNodes, ScriptedNode, blackhole
from tests.servers.snaketron.world import build_extended_status

pytestmark = pytest.mark.extended

TIMEOUT = 0.2
LONG_TIMEOUT = 10.0
"""For servers that are expected to respond, so that a busy machine doesn't cause a timeout."""
ConnectionHandler = Callable[[socket.socket], None]
Headers = list[tuple[str, str]]
GRPC: Headers = [(":status", "200"), ("content-type", "application/grpc")]
OK: Headers = [("grpc-status", "0")]


@pytest.fixture
def address() -> Iterator[str]:
    block = take_block()
    with contextlib.closing(block.lock):
        yield block.task(0)


def close_without_response(connection: socket.socket) -> None:
    connection.recv(1)


def reset_connection(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def never_respond(connection: socket.socket) -> None:
    while connection.recv(4096):
        pass


def respond_with(data: bytes) -> ConnectionHandler:
    def talk(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(data)
        never_respond(connection)

    return talk


def send_smtp_greeting(connection: socket.socket) -> None:
    connection.sendall(b"220 mail.example ESMTP\r\n")
    never_respond(connection)


def send_only_http2_pings(connection: socket.socket) -> None:
    h2 = H2Connection(H2Configuration(client_side=False))
    h2.initiate_connection()
    while True:
        connection.sendall(h2.data_to_send())
        h2.ping(b"whatever")
        time.sleep(0.02)


def respond_over_http2(
    headers: Headers,
    data: bytes | None = None,
    trailers: Headers | None = None,
    *,
    end: bool = True,
) -> ConnectionHandler:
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


def build_grpc_frame(body: bytes, *, compressed: int = 0, length: int | None = None) -> bytes:
    """Add gRPC's message prefix. ``length`` overrides the real length."""
    return struct.pack(">BI", compressed, len(body) if length is None else length) + body


_SETTINGS = bytes.fromhex("000000040000000000")
_UNKNOWN_FRAME = bytes.fromhex("000001fa0000000000") + b"x"
_HTML: Headers = [(":status", "200"), ("content-type", "text/html")]

WRONG_SERVERS: dict[str, tuple[ConnectionHandler, str]] = {
    "closes": (close_without_response, "no valid response"),
    "resets": (reset_connection, "port 2379 ("),  # 2379 is the fake server's PORT
    "silent": (never_respond, "timed out after 0.2 s"),
    "drips": (send_only_http2_pings, "timed out after 0.2 s"),
    "greets": (send_smtp_greeting, "not using gRPC"),
    "http1": (respond_with(build_http_response(400, b"bad request")), "not using gRPC"),
    "ssh": (respond_with(b"SSH-2.0-OpenSSH_9.2\r\n"), "not using gRPC"),
    "zeros": (respond_with(bytes(40_000)), "not using gRPC"),
    "noise": (respond_with(bytes(range(256)) * 40), "not using gRPC"),
    "noise-later": (respond_with(_SETTINGS + bytes(range(256)) * 40), "not using gRPC"),
    "settings": (respond_with(_SETTINGS), "timed out after 0.2 s"),
    "odd-frame": (respond_with(_SETTINGS + _UNKNOWN_FRAME), "port 2379 ("),
    "page": (respond_over_http2(_HTML, b"<html>"), "not using gRPC"),
    "not-found": (respond_over_http2([(":status", "404")]), "UNIMPLEMENTED"),
    "gateway": (respond_over_http2([(":status", "503")]), "HTTP 503"),
    "no-call": (
        respond_over_http2([(":status", "200"), ("grpc-status", "12")]),
        "implements this call",
    ),
    "odd-status": (respond_over_http2([*GRPC, ("grpc-status", "ok")]), "UNKNOWN"),
    "empty": (respond_over_http2(GRPC, b"", OK), "has no message"),
    "half": (respond_over_http2(GRPC, build_grpc_frame(b"\x22", length=9), OK), "port 2379 ("),
    "no-end": (respond_over_http2(GRPC, build_grpc_frame(b""), end=False), "timed out after 0.2 s"),
    "no-trailers": (respond_over_http2(GRPC, build_grpc_frame(b"")), "has no gRPC status"),
    "compressed": (
        respond_over_http2(GRPC, build_grpc_frame(b"x", compressed=1), OK),
        "is compressing",
    ),
    "no-protobuf": (
        respond_over_http2(GRPC, build_grpc_frame(b"\xff\xff\xff"), OK),
        "parsing message",
    ),
    "no-utf8": (respond_over_http2(GRPC, build_grpc_frame(b"\x12\x01\xff"), OK), "parsing message"),
    "odd-text": (
        respond_over_http2([*GRPC, ("grpc-status", "2"), ("grpc-message", "x" * 4000)]),
        "UNKNOWN 'xxx",
    ),
}
"""Each server's connection handler, and the text that the adapter must report."""


@pytest.mark.parametrize(("talk", "why"), WRONG_SERVERS.values(), ids=WRONG_SERVERS.keys())
def test_wrong_server_is_reported_with_a_short_reason_and_changes_raise_transient(
    address: str, talk: ConnectionHandler, why: str, caplog: pytest.LogCaptureFixture
) -> None:
    timeout = TIMEOUT if why.startswith("timed out after") else LONG_TIMEOUT
    raft = SnaketronRaft(PORT, timeout)
    with run_fake_server(address, talk):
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
    nodes.serve(nodes.address, ScriptedNode(pb.RaftStatusResponse()), service="chat.Chat")
    view = SnaketronRaft(nodes.port).observe([nodes.address])
    assert f"{nodes.address} returned UNIMPLEMENTED 'Method not found'" in view.unknown[0]
    assert "not running a SnakeTron version" in view.unknown[0]


def test_response_over_the_size_limit_is_rejected(nodes: RelayNodes) -> None:
    status = build_extended_status("1", "1", [])
    status.leader_addr = "x" * (64 << 20)
    nodes.serve(nodes.address, ScriptedNode(status))
    view = SnaketronRaft(nodes.port, LONG_TIMEOUT).observe([nodes.address])
    assert "exceeds 1,048,576 bytes" in view.unknown[0]


def test_connection_failure_and_response_timeout_have_different_messages(
    nodes: RelayNodes,
) -> None:
    raft, hasty = SnaketronRaft(nodes.port, LONG_TIMEOUT), SnaketronRaft(nodes.port, TIMEOUT)
    assert "cannot connect to port" in raft.observe([nodes.address]).unknown[0]
    assert "connection refused" in raft.observe([nodes.address]).unknown[0]
    with blackhole(nodes.address, nodes.port):
        assert "cannot connect to port" in hasty.observe([nodes.address]).unknown[0]
    nodes.serve(nodes.address, ScriptedNode(pb.RaftStatusResponse(), seconds=30))
    (reason,) = hasty.observe([nodes.address]).unknown
    assert f"no valid response on port {nodes.port} (timed out after 0.2 s)" in reason
