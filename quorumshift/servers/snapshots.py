"""Shared code for downloading a snapshot over HTTP."""

import contextlib
import zlib
from collections.abc import Iterator

from quorumshift.adapters.connection import CallFailed, TimedOut
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.snapshots.memory import TIMEOUT_ADVICE

CHUNK_BYTES = 1 << 16
"""How many bytes are read at a time."""


@contextlib.contextmanager
def translate_download_errors(address: str, seconds: float) -> Iterator[None]:
    """Raise ``SnapshotFailed`` if a download times out, and ``Transient`` if it otherwise fails."""
    try:
        yield
    except TimedOut:
        raise SnapshotFailed(
            f"no snapshot was saved: the download from {address} timed out after {seconds:.0f} s. "
            f"{TIMEOUT_ADVICE}. Otherwise, set raft.snapshot_days to 0 and use another backup "
            "method"
        ) from None
    except (CallFailed, zlib.error) as error:
        raise Transient(f"no snapshot was saved: {address}: {error}; try again") from None
