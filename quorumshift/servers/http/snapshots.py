"""Downloads a snapshot from a team's own server (``GET /raft/snapshot``)."""

import json
from collections.abc import Iterator
from http import HTTPStatus
from http.client import HTTPResponse

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CONNECT_SECONDS, NoReply
from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.domain.snapshots.integrity import SnapshotHash
from quorumshift.domain.snapshots.restore_test import Checksums, SnapshotHeader, parse_checksums
from quorumshift.ports.raft import RaftControl
from quorumshift.servers.http.control import STRANGERS, TOKEN, UNKNOWN_CALLS
from quorumshift.servers.snapshots import CHUNK_BYTES, translate_download_errors

SNAPSHOT = "/raft/snapshot"
INDEX_HEADER = "Raft-Applied-Index"
CHECKSUMS_HEADER = "Raft-Checksums"
_STALL_SECONDS = 300.0
"""How long the node may be silent. It may write the whole snapshot to disk before it sends any."""


class HttpSnapshots:
    """Implements ``ports.SnapshotSource``. ``raft`` reads the status of a node on ``port``."""

    def __init__(self, raft: RaftControl, port: int, access: Access) -> None:
        self._raft, self._port, self._access = raft, port, access

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """See ``ports.SnapshotSource``."""
        with translate_download_errors(address, seconds):
            view = self._raft.observe([address])
            if (report := view.reports.get(address)) is None:
                raise NoReply("the node did not return its status")
            applied = view.servers.get(address, ServerState()).count_applied(report.applied_index)
            trailer = SnapshotHash()
            with http.request(
                address,
                self._port,
                SNAPSHOT,
                {},
                seconds,
                self._access.security,
                "GET",
                connect_seconds=CONNECT_SECONDS,
                stall_seconds=_STALL_SECONDS,
            ) as response:
                if fault := _find_fault(response, applied):
                    raise SnapshotFailed(f"no snapshot was saved: {address} {fault}")
                if checksums := _read_checksums(response):
                    yield SnapshotHeader.of(checksums)
                while piece := response.read(CHUNK_BYTES):
                    trailer.update(piece)
                    yield piece
            if not trailer.matches:
                raise NoReply(f"GET {SNAPSHOT} must end with the SHA-256 hash of its content")


def _read_checksums(response: HTTPResponse) -> Checksums:
    """A missing or invalid header must not prevent a backup."""
    try:
        return parse_checksums(json.loads(response.headers.get(CHECKSUMS_HEADER, "")))
    except ValueError:
        return {}


def _find_fault(response: HTTPResponse, applied_index: int) -> str:
    """Return what the server's author has to fix, or an empty string. ``applied_index`` is what the
    node reported before the request. Raises ``NoReply`` if a retry may help."""
    if response.status in UNKNOWN_CALLS:
        return f"does not implement GET {SNAPSHOT} (docs/raft-over-http.yaml)"
    if response.status in STRANGERS:
        return f"denied GET {SNAPSHOT}. {TOKEN}"
    if response.status != HTTPStatus.OK:
        raise NoReply(f"GET {SNAPSHOT} returned {response.status}")
    index = response.headers.get(INDEX_HEADER, "")
    if not index.isdecimal():
        return f"must send the {INDEX_HEADER} header with GET {SNAPSHOT} (docs/raft-over-http.yaml)"
    if int(index) < applied_index:
        return (
            f"sent a snapshot from index {index}, although it had applied {applied_index}. "
            f"GET {SNAPSHOT} must take a new snapshot for each request"
        )
    return ""
