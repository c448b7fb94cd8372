"""Verifies a snapshot that ends with the SHA-256 hash of its content, as etcd's and a team's own
server's do."""

import hashlib
from collections.abc import Iterable

HASH_BYTES = hashlib.sha256().digest_size


class SnapshotHash:
    """Compares the hash at the end of a snapshot with the bytes before it."""

    def __init__(self) -> None:
        self._digest, self._last = hashlib.sha256(), b""

    def update(self, piece: bytes) -> None:
        """Add the snapshot's next piece."""
        self._last += piece
        self._digest.update(self._last[:-HASH_BYTES])
        self._last = self._last[-HASH_BYTES:]

    @property
    def matches(self) -> bool:
        """Whether the pieces so far are a complete snapshot."""
        return self._digest.digest() == self._last


def is_intact(pieces: Iterable[bytes]) -> bool:
    """Whether these are the pieces of a complete snapshot."""
    trailer = SnapshotHash()
    for piece in pieces:
        trailer.update(piece)
    return trailer.matches
