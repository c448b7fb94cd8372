"""Compares the copies of etcd's members at one revision, while writes go on.

1. Each member reports its revision, and then its commit index (``Status`` in
   ``api/v3rpc/maintenance.go``). The highest of each make the *point*: the entry that made that
   revision is at or before that index.
2. So a sound member that has applied the index has the revision. One that has not has lost writes.
3. Each member hashes the history of its keys up to the revision (``HashKV``). If one cannot, as a
   learner, all count their keys too.

A hash also depends on the last compaction, so hashes count only if that is the same. Leases, users
and roles are in no hash.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.adapters.connection import CallFailed, Deadline, in_parallel
from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    Reading,
    cannot_tell_now,
    compare,
)
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.view import number, release

MOST_HASHED_BYTES = 64 << 20
"""A larger database is not hashed: a member applies no write while it hashes (``hashByRev`` in
``mvcc/kvstore.go`` holds the read lock)."""
_GATEWAY_HASHES = (3, 5, 10)
"""Before this version the JSON gateway has no path for ``HashKV`` (etcd-io/etcd pull 16490)."""
_ATTEMPTS = 3
_POLL_SECONDS = 0.02
_ALL_KEYS = {"key": "AA==", "range_end": "AA==", "count_only": True, "serializable": True}
_REMEDY = (
    "Replace that node first with `quorumshift replace`. If it has a volume, remove the member "
    "and add it back without its data (docs/servers/copies.md)."
)


@dataclass(frozen=True, slots=True)
class _Position:
    """What a status says of a member's copy. ``hashes``: we can call its ``HashKV``."""

    revision: int
    committed: int
    applied: int
    size: int
    hashes: bool


@dataclass(frozen=True, slots=True)
class _Copy:
    """A copy at the point. ``lacks``: it does not have the revision. ``hashed``: the revision of
    the last compaction, and the hash."""

    text: str
    lacks: bool = False
    hashed: tuple[int, int] | None = None


class EtcdCopies:
    """Implements ``ports.raft.Comparing``. ``seconds``: the limit for a whole comparison."""

    def __init__(self, client: EtcdClient, seconds: float = 8.0) -> None:
        self._client, self._seconds = client, seconds

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Compare until the copies agree, or have differed twice. A compaction that is under way
        can spoil one attempt."""
        deadline, differed = Deadline(self._seconds), False
        found = cannot_tell_now("There are no members to query")
        for attempt in range(_ATTEMPTS if addresses else 0):
            found = self._attempt(addresses, deadline, uncached=attempt > 0)
            differs = found.agreement is Agreement.DIFFER
            if found.agreement is Agreement.AGREE or (differs and differed):
                return found
            if deadline.remaining() <= 2 * _POLL_SECONDS:
                break
            differed |= differs
        if found.agreement is Agreement.DIFFER:
            return cannot_tell_now(
                "The nodes' data differed in one consistency check, but a second check has not "
                "confirmed the difference yet"
            )
        return found

    def _attempt(
        self, addresses: Sequence[str], deadline: Deadline, *, uncached: bool
    ) -> Comparison:
        try:
            positions = in_parallel(lambda at: self._position(at, deadline), addresses)
        except _UnreadError as error:
            return cannot_tell_now(f"{error.address} {error}")
        revision = max(one.revision for one in positions)
        index = max(one.committed for one in positions)
        small = max(one.size for one in positions) <= MOST_HASHED_BYTES
        counts = not (small and all(one.hashes for one in positions))
        first = dict(zip(addresses, positions, strict=True))

        def read(address: str) -> _Copy | str:
            try:
                if (now := first[address]).revision < revision:
                    now = self._caught_up(address, index, deadline)
                if now.revision < revision:
                    return _Copy(f"only revision {now.revision}", lacks=True)
                copy = _Copy(f"revision {revision}")
                if counts:
                    asked = {**_ALL_KEYS, "revision": revision}
                    keys = self._call(address, "kv/range", asked, deadline).get("count")
                    copy = _Copy(f"{number(keys):,} keys")
                if not (small and now.hashes):
                    return copy
                newest = uncached and now.revision == revision
                return replace(copy, hashed=self._hash(address, revision, deadline, newest=newest))
            except (_UnreadError, ValueError) as error:
                return str(error)

        return _judge(revision, dict(zip(addresses, in_parallel(read, addresses), strict=True)))

    def _caught_up(self, address: str, index: int, deadline: Deadline) -> _Position:
        """Wait until the member has applied ``index``. Its revision is read after that."""
        while (behind := index - self._position(address, deadline).applied) > 0:
            if deadline.remaining() <= 2 * _POLL_SECONDS:
                raise _UnreadError(address, f"still has {behind:,} log entries to apply")
            time.sleep(_POLL_SECONDS)
        return self._position(address, deadline)

    def _hash(
        self, address: str, revision: int, deadline: Deadline, *, newest: bool
    ) -> tuple[int, int]:
        """``newest``: first ask for revision 0. If the newest revision is also the compacted one,
        old servers refuse its number, and newer ones answer from a cache that a new member lacks
        (etcd-io/etcd pull 14457, ``mvcc/hash.go``)."""
        found = self._call(address, "maintenance/hashkv", {}, deadline) if newest else {}
        if _revision(found) != revision:
            found = self._call(address, "maintenance/hashkv", {"revision": revision}, deadline)
        return number(found.get("compact_revision")), number(found.get("hash"))

    def _position(self, address: str, deadline: Deadline) -> _Position:
        status = self._call(address, "maintenance/status", {}, deadline)
        try:
            names = ("raftIndex", "raftAppliedIndex", "dbSizeInUse")
            committed, applied, size = (number(status.get(name)) for name in names)
            if not _revision(status):
                raise ValueError("the revision is missing")
            modern = release(str(status.get("version"))) >= _GATEWAY_HASHES
            hashes = (modern or self._client.speaks_grpc) and not status.get("isLearner")
            return _Position(_revision(status), committed, applied, size, hashes)
        except ValueError as error:
            raise _UnreadError(address, f"returned an invalid etcd status ({error})") from None

    def _call(
        self, address: str, path: str, body: Mapping[str, object], deadline: Deadline
    ) -> Mapping[str, Any]:
        try:
            response = self._client.post(address, f"/v3/{path}", body, deadline.remaining())
        except (CallFailed, QuorumshiftError) as error:
            raise _UnreadError(address, f"did not respond to {path}: {error}") from None
        if not response.ok:
            raise _UnreadError(address, f"returned {response} for {path}")
        return response.body


class _UnreadError(Exception):
    """A copy cannot be read. The message is the rest of a sentence that begins with the address."""

    def __init__(self, address: str, why: str) -> None:
        super().__init__(why)
        self.address = address


def _revision(body: Mapping[str, Any]) -> int:
    header = body.get("header")
    return number(header.get("revision")) if isinstance(header, dict) else 0


def _judge(revision: int, found: Mapping[str, _Copy | str]) -> Comparison:
    """``found``: address → its copy, or why it was not read."""
    copies = {at: one for at, one in found.items() if isinstance(one, _Copy)}
    unread = {at: one for at, one in found.items() if isinstance(one, str)}
    counts = {at: one.text for at, one in copies.items()}
    readings = [Reading(f"the keys at revision {revision}", counts, unread)]
    what = f"the number of keys at revision {revision}"
    hashed = {at: one.hashed for at, one in copies.items() if one.hashed}
    if len(hashed) > 1:
        what = f"the hash of the keys at revision {revision}"
        last = max(compacted for compacted, _ in hashed.values())
        values = {at: f"hash {one:08x}" for at, (since, one) in hashed.items() if since == last}
        late = dict.fromkeys(hashed.keys() - values, f"has not compacted revision {last} yet")
        readings.append(Reading(f"the key history at revision {revision}", values, unread | late))
    result = compare(what, readings, _REMEDY)
    if any(one.lacks and at not in result.odd for at, one in copies.items()):
        # The odd one has writes that the majority lacks, and may be their only copy.
        return replace(result, majority=False, odd=result.members, spare=())
    return result
