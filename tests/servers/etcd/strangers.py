"""What may listen on a port where an etcd is expected."""

from __future__ import annotations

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
def listening(
    address: str,
    talk: Callable[[socket.socket], None],
    tls: ssl.SSLContext | None = None,
    port: int = PORT,
) -> Iterator[None]:
    """Listen on ``address``; ``talk`` gets each connection, in a thread of its own. ``tls``: for a
    server's end."""
    server = socket.create_server((address, port))
    server.settimeout(0.05)
    over = threading.Event()
    threads: list[threading.Thread] = []

    def one(connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError, ValueError, IndexError):
            connection.settimeout(5)  # and no HTTP is no end of the test: a handshake, for one
            if tls is None:
                talk(connection)
            else:
                with tls.wrap_socket(connection, server_side=True) as secured:
                    talk(secured)

    def accept() -> None:
        while not over.is_set():
            with contextlib.suppress(TimeoutError):
                thread = threading.Thread(target=one, args=(server.accept()[0],))
                thread.start()
                threads.append(thread)

    acceptor = threading.Thread(target=accept)
    acceptor.start()
    try:
        yield
    finally:
        over.set()
        acceptor.join()
        server.close()
        for thread in threads:
            thread.join()


def request(connection: socket.socket) -> tuple[str, bytes]:
    """Read one HTTP request: its path and its body."""
    with connection.makefile("rb") as lines:
        path = lines.readline().split()[1].decode()
        length = 0
        while (line := lines.readline()) not in (b"\r\n", b""):
            name, _, value = line.decode().partition(":")
            if name.lower() == "content-length":
                length = int(value)
        return path, lines.read(length)


def answer(status: int, body: bytes) -> bytes:
    """One HTTP answer."""
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


def losing_replies(to: str, client: EtcdClient) -> Callable[[socket.socket], None]:
    """Pass requests on to the etcd at ``to``; the reply to a change never comes back."""

    def talk(connection: socket.socket) -> None:
        path, body = request(connection)
        try:
            got = client.post(to, path, json.loads(body), 3)
        except (NotSent, NoReply):
            return
        if path.endswith(("/status", "/list")):
            connection.sendall(answer(got.status, json.dumps(got.body).encode()))

    return talk


def losing_grpc_replies(to: str) -> Callable[[socket.socket], None]:
    """The same for gRPC."""

    def talk(connection: socket.socket) -> None:
        asked = connection.recv(1 << 16)
        heard = H2Connection(H2Configuration(client_side=False)).receive_data(asked)
        (path,) = (dict(one.headers)[b":path"] for one in heard if isinstance(one, RequestReceived))
        with socket.create_connection((to, PORT)) as node:
            node.sendall(asked)
            ends = (
                [connection, node]
                if path.endswith((b"Status", b"List", b"Range"))
                else [connection]
            )
            while data := (ready := select.select(ends, [], [])[0][0]).recv(1 << 16):
                (connection if ready is node else node).sendall(data)

    return talk
