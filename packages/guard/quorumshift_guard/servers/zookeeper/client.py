"""Calls one ZooKeeper server: a four-letter word, or a few requests in a short session.

kazoo encodes the messages. Its ``KazooClient`` is not used: that keeps threads and a session alive,
which a frozen Lambda function cannot, moves to another server unasked, and reads keys from files.
"""

import contextlib
import io
import socket
import struct
from collections import deque
from collections.abc import Iterator
from typing import Any

from kazoo.exceptions import EXCEPTIONS, ZookeeperError
from kazoo.protocol.serialization import Auth, CloseInstance, Connect, ReplyHeader

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    MOST_BYTES,
    Deadline,
    DeadlineReader,
    awaiting_reply,
    connect,
    endpoint,
)

_SESSION_MILLISECONDS = 10_000
"""After this time the ensemble ends a session that we could not close."""
_AUTH_XID = -4
_LENGTH = struct.Struct("!i")


class Session:
    """A session with one server. ``zxid``: the last transaction that it had applied at its latest
    reply."""

    def __init__(self, connection: socket.socket, deadline: Deadline) -> None:
        self._connection = connection
        self._reader = io.BufferedReader(DeadlineReader(connection, deadline))
        self._xid = 0
        self.zxid = 0
        self._awaited: deque[int] = deque()
        self._write_frames(
            Connect(
                protocol_version=0,
                last_zxid_seen=0,
                time_out=_SESSION_MILLISECONDS,
                session_id=0,
                passwd=bytes(16),
                read_only=False,
            ).serialize()
        )
        accepted, _ = Connect.deserialize(self._read_frame(), 0)
        self.server_byte: int = accepted.session_id >> 56 & 0xFF
        """The last byte of the server's id (``SessionTrackerImpl.initializeNextSessionId``). The
        word ``conf`` has the whole id, but is switched off by default."""

    def call(self, request: Any) -> Any:
        """Send one of kazoo's requests, and return its result. Raises ``ZookeeperError``."""
        self.send(request)
        return self.receive(request)

    def send(self, request: Any, times: int = 1) -> None:
        """Send a request ``times`` times without waiting. Call :meth:`receive` once for each."""
        messages = []
        for _ in range(times):
            self._xid += 1
            self._awaited.append(_AUTH_XID if isinstance(request, Auth) else self._xid)
            messages.append(
                struct.pack("!ii", self._awaited[-1], request.type) + request.serialize()
            )
        self._write_frames(*messages)

    def receive(self, request: Any) -> Any:
        """Return the result of the oldest open request. Raises ``ZookeeperError``."""
        reply = self._read_frame()
        header, offset = ReplyHeader.deserialize(reply, 0)
        if header.xid != self._awaited.popleft():
            raise ValueError("the response does not match the request")
        self.zxid = max(self.zxid, header.zxid)
        if header.err:
            raise EXCEPTIONS.get(header.err, ZookeeperError)(header.err)
        return request.deserialize(reply, offset) if len(reply) > offset else None

    def _write_frames(self, *messages: bytes) -> None:
        self._connection.sendall(
            b"".join(_LENGTH.pack(len(message)) + message for message in messages)
        )

    def _read_frame(self) -> bytes:
        (size,) = _LENGTH.unpack(self._read_exactly(_LENGTH.size))
        if not 0 < size <= MOST_BYTES:
            raise ValueError("not a valid ZooKeeper response")
        return self._read_exactly(size)

    def _read_exactly(self, size: int) -> bytes:
        if len(data := self._reader.read(size)) < size:
            raise ConnectionError("the server closed the connection")
        return data


class ZooKeeperClient:
    """Calls the servers on ``port``. Both methods raise ``NotSent`` and ``NoReply``."""

    def __init__(self, port: int, access: Access | None = None) -> None:
        self.port = port
        self.access = access or Access()

    def run_command(self, address: str, word: str, deadline: Deadline) -> str:
        """Send a four-letter command, such as ``srvr``, and return the response."""
        with self._connect(address, deadline) as connection:
            connection.sendall(word.encode())
            answer = io.BufferedReader(DeadlineReader(connection, deadline)).read(MOST_BYTES)
            return answer.decode(errors="replace")

    @contextlib.contextmanager
    def session(self, address: str, deadline: Deadline) -> Iterator[Session]:
        """Open a session, as the secret's user if there is one. Also raises ``ZookeeperError``."""
        with self._connect(address, deadline) as connection:
            session = Session(connection, deadline)
            credentials = self.access.known
            try:
                # The session gets the combined permissions of all logins.
                for login in (login for login in credentials.logins if login.username):
                    session.call(Auth(0, "digest", f"{login.username}:{login.password}"))
                yield session
            except ZookeeperError:
                _close_quietly(session)
                raise
            _close_quietly(session)

    @contextlib.contextmanager
    def _connect(self, address: str, deadline: Deadline) -> Iterator[socket.socket]:
        host, port = endpoint(address, self.port)
        connection = connect(host, port, deadline.remaining(), self.access.security)
        # Report socket errors and malformed replies as `NoReply`.
        with connection, awaiting_reply(port, deadline.seconds, struct.error, IndexError):
            yield connection


def _close_quietly(session: Session) -> None:
    with contextlib.suppress(OSError, ValueError, struct.error, ZookeeperError):
        session.call(CloseInstance)
