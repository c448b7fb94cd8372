"""Provides fake servers and lossy proxies that listen where an etcd is expected."""

import contextlib
import json
import select
import socket
import ssl
import threading
from collections.abc import Callable, Iterator

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived

from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.servers.etcd.client import EtcdClient

PORT = 2379


@contextlib.contextmanager
def run_fake_server(
    address: str,
    talk: Callable[[socket.socket], None],
    tls: ssl.SSLContext | None = None,
    port: int = PORT,
) -> Iterator[None]:
    """Listen on ``address``, and call ``talk`` with each connection in its own thread. ``tls`` is a
    server-side context."""
    server = socket.create_server((address, port))
    server.settimeout(0.05)
    stopped = threading.Event()
    threads: list[threading.Thread] = []

    def handle_connection(connection: socket.socket) -> None:
        # Input that isn't HTTP, such as a TLS handshake, must not fail the test.
        with connection, contextlib.suppress(OSError, ValueError, IndexError):
            connection.settimeout(5)
            if tls is None:
                talk(connection)
            else:
                with tls.wrap_socket(connection, server_side=True) as secured:
                    talk(secured)

    def accept() -> None:
        while not stopped.is_set():
            with contextlib.suppress(TimeoutError):
                thread = threading.Thread(target=handle_connection, args=(server.accept()[0],))
                thread.start()
                threads.append(thread)

    acceptor = threading.Thread(target=accept)
    acceptor.start()
    try:
        yield
    finally:
        stopped.set()
        acceptor.join()
        server.close()
        for thread in threads:
            thread.join()


def read_http_request(connection: socket.socket) -> tuple[str, bytes]:
    """Return the path and body of the next request."""
    with connection.makefile("rb") as lines:
        path = lines.readline().split()[1].decode()
        length = 0
        while (line := lines.readline()) not in (b"\r\n", b""):
            name, _, value = line.decode().partition(":")
            if name.lower() == "content-length":
                length = int(value)
        return path, lines.read(length)


def build_http_response(status: int, body: bytes) -> bytes:
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


def build_lossy_http_proxy(
    etcd_address: str, client: EtcdClient
) -> Callable[[socket.socket], None]:
    """Return a connection handler that forwards requests to etcd, and drops the responses to
    changes."""

    def talk(connection: socket.socket) -> None:
        path, body = read_http_request(connection)
        try:
            response = client.post(etcd_address, path, json.loads(body), 3)
        except NotSent, NoReply:
            return
        if path.endswith(("/status", "/list")):
            connection.sendall(
                build_http_response(response.status, json.dumps(response.body).encode())
            )

    return talk


def build_lossy_grpc_proxy(etcd_address: str) -> Callable[[socket.socket], None]:
    """Return a connection handler that forwards gRPC calls to etcd, and drops the responses to
    changes."""

    def talk(connection: socket.socket) -> None:
        request_bytes = connection.recv(1 << 16)
        events = H2Connection(H2Configuration(client_side=False)).receive_data(request_bytes)
        (path,) = (
            dict(event.headers)[b":path"] for event in events if isinstance(event, RequestReceived)
        )
        with socket.create_connection((etcd_address, PORT)) as node:
            node.sendall(request_bytes)
            relayed_sockets = (
                [connection, node]
                if path.endswith((b"Status", b"List", b"Range"))
                else [connection]
            )
            while data := (ready := select.select(relayed_sockets, [], [])[0][0]).recv(1 << 16):
                (connection if ready is node else node).sendall(data)

    return talk
