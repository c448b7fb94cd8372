"""Reads a snapshot from the AdminServer of ZooKeeper 3.9 or later."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from http import HTTPStatus

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CONNECT_SECONDS, NoReply
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.ports.raft import SnapshotThrottled
from quorumshift.servers.snapshots import CHUNK_BYTES, translate_download_errors
from quorumshift_guard.servers.zookeeper.config import PAGE

_PATH = "/commands/snapshot?streaming=true"
_ANY_USER = "quorumshift:none"
"""The AdminServer always wants a user, but accepts any with ``skipACL``."""
_RIGHTS = "Store the credentials of a user with all permissions on / in raft.secret"
_REFUSALS: dict[int, str] = {
    HTTPStatus.UNAUTHORIZED: _RIGHTS,
    HTTPStatus.FORBIDDEN: _RIGHTS,
    HTTPStatus.NOT_FOUND: "Upgrade to ZooKeeper 3.9 or later",
    HTTPStatus.SERVICE_UNAVAILABLE: "Set admin.snapshot.enabled=true",
}


class AdminServer:
    """Implements ``ports.SnapshotSource``."""

    def __init__(self, port: int, access: Access) -> None:
        self._port, self._access = port, access

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """The file that the command ``restore`` takes. ZooKeeper tells its size, and no hash."""
        self._access.refresh()
        known = self._access.known
        user = f"{known.username}:{known.password}" if known.username else _ANY_USER
        if not user.isascii() or " " in user:
            raise SnapshotFailed(
                "no snapshot was saved: the AdminServer only accepts ASCII usernames and "
                "passwords without spaces. Change the credentials in raft.secret"
            )
        security = replace(self._access.security, token=f"digest {user}", old_token="")
        request = (address, self._port, _PATH, {}, seconds, security, "GET")
        with (
            translate_download_errors(address, seconds),
            http.request(*request, connect_seconds=CONNECT_SECONDS) as reply,
        ):
            size = reply.getheader("snapshot_size", "")
            seen = f"the AdminServer returned HTTP {reply.status}"
            # Before 3.9 it reports an unknown command in a body, with the status 200.
            status = HTTPStatus.NOT_FOUND if reply.status == HTTPStatus.OK else reply.status
            if not size and status in _REFUSALS:
                raise SnapshotFailed(
                    f"no snapshot was saved: on {address}, {seen} without a snapshot. "
                    f"{_REFUSALS[status]} ({PAGE}), or set raft.snapshot_days to 0"
                )
            if reply.status == HTTPStatus.TOO_MANY_REQUESTS:
                raise SnapshotThrottled(
                    f"no snapshot was saved: on {address}, {seen}. Lower "
                    f"admin.rateLimiterIntervalInMS ({PAGE}); try again"
                )
            if reply.status != HTTPStatus.OK:
                raise NoReply(seen)
            left = int(size)
            while piece := reply.read(CHUNK_BYTES):
                left -= len(piece)
                yield piece
            if left:
                raise NoReply("the snapshot is truncated")
