"""Has a node of a team's own server test a snapshot (``POST /raft/test-restore``)."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from http import HTTPStatus

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    CONNECT_SECONDS,
    MOST_BYTES,
    CallFailed,
    NoReply,
    TimedOut,
)
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.snapshots.restore_test import (
    MAX_TESTED_BYTES,
    RestoreReply,
    RestoreStatus,
    SnapshotHeader,
    parse_checksums,
)
from quorumshift.ports.raft import SnapshotSource
from quorumshift.servers.http.control import STATUS, STRANGERS, TOKEN, UNKNOWN_CALLS
from quorumshift.servers.http.server_state import read_server_state

TEST_RESTORE = "/raft/test-restore"
_PROBE_SECONDS = 10.0
_TOO_LARGE = RestoreReply(
    RestoreStatus.TOO_LARGE, f"the snapshot is larger than {MAX_TESTED_BYTES // 10**9} GB"
)
_FAILED_STAGES = {
    "load": "could not load it",
    "save": "could not save that data",
    "reload": "could not load its own snapshot of that data",
    "checksum": "could not compute a checksum",
}
"""A node's own error isn't quoted, because it may contain the team's data."""


class _LimitExceeded(Exception):
    """A snapshot of unknown size has turned out to be too large."""


class HttpRestoreTester:
    """Implements ``ports.raft.RestoreTester``."""

    def __init__(self, snapshots: SnapshotSource, port: int, access: Access) -> None:
        self._snapshots, self._port, self._access = snapshots, port, access

    def probe(self, address: str) -> RestoreReply | None:
        """See ``ports.raft.RestoreTester``. An upload that the node refuses halfway would only show
        a broken connection."""
        try:
            status, _ = self._post(address, http.Upload(0, ()), _PROBE_SECONDS)
        except (CallFailed, QuorumshiftError) as error:
            return _report_unavailable(address, error)
        if status == HTTPStatus.BAD_REQUEST:
            return None
        return _parse_refusal(address, status, body={})

    def test(
        self, address: str, pieces: Iterable[bytes], seconds: float, size: int | None = None
    ) -> RestoreReply:
        """See ``ports.raft.RestoreTester``."""
        if size and size > MAX_TESTED_BYTES:
            return _TOO_LARGE
        if refusal := self.probe(address):
            return refusal
        restarts = self._count_restarts(address)
        reply = self._send(address, pieces, seconds, size)
        # A supervisor brings the port back at once, so only its count shows the crash.
        if reply.status is RestoreStatus.UNAVAILABLE and restarts is not None:
            return (
                _report_crash(address) if (self._count_restarts(address) or 0) > restarts else reply
            )
        return reply

    def _send(
        self, address: str, pieces: Iterable[bytes], seconds: float, size: int | None
    ) -> RestoreReply:
        original: dict[str, str] = {}
        try:
            upload = http.Upload(size, _forward(pieces, original))
            status, body = self._post(address, upload, seconds)
        except _LimitExceeded:
            return _TOO_LARGE
        except (CallFailed, QuorumshiftError) as error:
            is_disconnect = isinstance(error, NoReply) and not isinstance(error, TimedOut)
            if is_disconnect and self._is_gone(address):
                return _report_crash(address)
            return _report_unavailable(address, error)
        return replace(_parse_reply(address, status, body), original=original)

    def test_copy(self, source: str, address: str, seconds: float) -> RestoreReply:
        """See ``ports.raft.RestoreTester``."""
        return self.test(address, self._snapshots.snapshot(source, seconds), seconds)

    def _count_restarts(self, address: str) -> int | None:
        try:
            security = self._access.security
            response = http.post(
                address, self._port, STATUS, {}, _PROBE_SECONDS, security, "GET", strict=False
            )
        except CallFailed, QuorumshiftError:
            return None
        return read_server_state(response.body).restarts

    def _is_gone(self, address: str) -> bool:
        try:
            self._post(address, http.Upload(0, ()), _PROBE_SECONDS)
        except (CallFailed, QuorumshiftError) as error:
            return isinstance(error, CallFailed)
        return False

    def _post(
        self, address: str, upload: http.Upload, seconds: float
    ) -> tuple[int, dict[str, object]]:
        self._access.refresh()
        with http.request(
            address,
            self._port,
            TEST_RESTORE,
            upload,
            seconds,
            self._access.security,
            connect_seconds=CONNECT_SECONDS,
        ) as response:
            text = response.read(MOST_BYTES)
        try:
            body = json.loads(text)
        except ValueError:
            body = {}
        return response.status, body if isinstance(body, dict) else {}


def _forward(pieces: Iterable[bytes], original: dict[str, str]) -> Iterator[bytes]:
    """Yield the snapshot, and put the checksums that came with it into ``original``."""
    size = 0
    for piece in pieces:
        if isinstance(piece, SnapshotHeader):
            original.update(piece.checksums)
        size += len(piece)
        if size > MAX_TESTED_BYTES:
            raise _LimitExceeded
        yield piece


def _parse_reply(address: str, status: int, body: dict[str, object]) -> RestoreReply:
    if status != HTTPStatus.OK:
        return _parse_refusal(address, status, body)
    loaded = parse_checksums(body.get("loaded"))
    reloaded = parse_checksums(body.get("reloaded"))
    if not loaded or loaded.keys() != reloaded.keys():
        return _report_unavailable(address, "it returned no valid checksums")
    return RestoreReply(RestoreStatus.RESTORED, loaded=loaded, reloaded=reloaded)


def _parse_refusal(address: str, status: int, body: dict[str, object]) -> RestoreReply:
    if status in UNKNOWN_CALLS:
        problem = f"{address} does not implement POST {TEST_RESTORE}"
        return RestoreReply(RestoreStatus.MISSING, problem)
    if status == HTTPStatus.CONTENT_TOO_LARGE:
        return RestoreReply(RestoreStatus.TOO_LARGE, f"{address} has no room for the snapshot")
    stage = str(body.get("stage"))
    if status == HTTPStatus.UNPROCESSABLE_CONTENT and stage in _FAILED_STAGES:
        return RestoreReply(
            RestoreStatus.UNREADABLE if stage == "load" else RestoreStatus.BROKEN,
            f"{address} {_FAILED_STAGES[stage]} (its log has the error)",
        )
    advice = f". {TOKEN}" if status in STRANGERS else ""
    return _report_unavailable(address, f"it returned {status}{advice}")


def _report_crash(address: str) -> RestoreReply:
    return RestoreReply(RestoreStatus.CRASHED, f"{address} stopped while it loaded the snapshot")


def _report_unavailable(address: str, why: object) -> RestoreReply:
    problem = f"POST {TEST_RESTORE} to {address} did not finish: {str(why).rstrip('.')}"
    return RestoreReply(RestoreStatus.UNAVAILABLE, problem)
