"""Compares the members' copies of the data at one etcd revision, while writes continue.

1. Each member reports its revision, and then its commit index (``Status`` in
``api/v3rpc/maintenance.go``). The highest revision and index are the *target*. The log entry that
created that revision is at or before that index.
2. So a healthy member that has applied the target index has the target revision. A member without
the revision has lost writes.
3. Each member hashes its key history up to the revision (``HashKV``). If any member can't, such as
a learner, all members also count their keys.

A hash depends on the last compaction, so hashes are compared only if that is the same. Leases,
users and roles aren't hashed.

In this module, a *revision* is etcd's counter of writes, not a task definition's.
"""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.adapters.connection import CallFailed, Deadline, in_parallel
from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    Reading,
    build_unknown_comparison,
    compare_readings,
)
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.view import parse_int64

MAX_HASHED_BYTES = 64 << 20
"""A larger database is not hashed: a member applies no write while it hashes (``hashByRev`` in
``mvcc/kvstore.go`` holds the read lock)."""
_MIN_GATEWAY_HASH_VERSION = (3, 5, 10)
"""Before this version the JSON gateway has no path for ``HashKV`` (etcd-io/etcd pull 16490)."""
_MAX_ATTEMPTS = 3
_POLL_SECONDS = 0.02
_COUNT_ALL_KEYS = {"key": "AA==", "range_end": "AA==", "count_only": True, "serializable": True}
_REMEDY = (
    "Replace that node first with `quorumshift replace`. If it has a volume, remove the member "
    "and add it back without its data (docs/servers/copies.md)."
)


@dataclass(frozen=True, slots=True)
class _Position:
    """A member's revision, log indexes and database size, and whether we can call its
    ``HashKV``."""

    revision: int
    committed: int
    applied: int
    size: int
    can_hash: bool


@dataclass(frozen=True, slots=True)
class _CopySummary:
    """A summary of one member's data at the target revision.

    ``text``: the key count or revision, which is both compared and displayed.
    ``hashed``: the revision of the last compaction, and the hash.
    """

    text: str
    lacks_revision: bool = False
    hashed: tuple[int, int] | None = None


class EtcdCopies:
    """Implements ``ports.raft.Comparing``. ``seconds``: the limit for a whole comparison."""

    def __init__(self, client: EtcdClient, seconds: float = 8.0) -> None:
        self._client = client
        self._seconds = seconds

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Compare the copies until they agree or have differed twice, or attempts or time run out.
        A single difference is inconclusive, because a running compaction can cause it."""
        deadline = Deadline(self._seconds)
        differed_before = False
        comparison = build_unknown_comparison("There are no members to query")
        for attempt in range(_MAX_ATTEMPTS if addresses else 0):
            comparison = self._compare_once(addresses, deadline, uncached=attempt > 0)
            differs = comparison.agreement is Agreement.DIFFER
            if comparison.agreement is Agreement.AGREE or (differs and differed_before):
                return comparison
            if deadline.remaining() <= 2 * _POLL_SECONDS:
                break
            differed_before |= differs
        if comparison.agreement is Agreement.DIFFER:
            return build_unknown_comparison(
                "The nodes' data differed in one consistency check, but a second check has not "
                "confirmed the difference yet"
            )
        return comparison

    def _compare_once(
        self, addresses: Sequence[str], deadline: Deadline, *, uncached: bool
    ) -> Comparison:
        """Choose a target revision, summarize each member's data at that revision, and compare
        them.

        With ``uncached``, avoid etcd's hash cache where possible (see :meth:`_fetch_hash`).
        """
        try:
            positions = in_parallel(
                lambda address: self._fetch_position(address, deadline), addresses
            )
        except _UnreadError as error:
            return build_unknown_comparison(f"{error.address} {error}")
        revision = max(position.revision for position in positions)
        index = max(position.committed for position in positions)
        is_small_enough = max(position.size for position in positions) <= MAX_HASHED_BYTES
        must_count_keys = not (is_small_enough and all(position.can_hash for position in positions))
        initial_positions = dict(zip(addresses, positions, strict=True))

        def summarize_copy(address: str) -> _CopySummary | str:
            try:
                current = initial_positions[address]
                if current.revision < revision:
                    current = self._wait_until_applied(address, index, deadline)
                if current.revision < revision:
                    return _CopySummary(f"only revision {current.revision}", lacks_revision=True)
                copy = _CopySummary(f"revision {revision}")
                if must_count_keys:
                    request = {**_COUNT_ALL_KEYS, "revision": revision}
                    key_count = self._call(address, "kv/range", request, deadline).get("count")
                    copy = _CopySummary(f"{parse_int64(key_count):,} keys")
                if not (is_small_enough and current.can_hash):
                    return copy
                newest = uncached and current.revision == revision
                return replace(
                    copy, hashed=self._fetch_hash(address, revision, deadline, newest=newest)
                )
            except (_UnreadError, ValueError) as error:
                return str(error)

        return _compare_summaries(
            revision, dict(zip(addresses, in_parallel(summarize_copy, addresses), strict=True))
        )

    def _wait_until_applied(self, address: str, index: int, deadline: Deadline) -> _Position:
        """Wait until the member has applied ``index``, then fetch its position again, so that the
        revision is read after the index was applied."""
        while (behind := index - self._fetch_position(address, deadline).applied) > 0:
            if deadline.remaining() <= 2 * _POLL_SECONDS:
                raise _UnreadError(address, f"still has {behind:,} log entries to apply")
            time.sleep(_POLL_SECONDS)
        return self._fetch_position(address, deadline)

    def _fetch_hash(
        self, address: str, revision: int, deadline: Deadline, *, newest: bool
    ) -> tuple[int, int]:
        """Return the member's last compacted revision, and the hash of its keys at ``revision``.

        With ``newest``, first request the latest revision without giving its number. If that
        revision is also the compacted one, old servers reject its number, and newer ones answer
        from a cache that a new member lacks (etcd-io/etcd pull 14457, ``mvcc/hash.go``).
        """
        response = self._call(address, "maintenance/hashkv", {}, deadline) if newest else {}
        if _parse_revision(response) != revision:
            response = self._call(address, "maintenance/hashkv", {"revision": revision}, deadline)
        return parse_int64(response.get("compact_revision")), parse_int64(response.get("hash"))

    def _fetch_position(self, address: str, deadline: Deadline) -> _Position:
        status = self._call(address, "maintenance/status", {}, deadline)
        try:
            names = ("raftIndex", "raftAppliedIndex", "dbSizeInUse")
            committed, applied, size = (parse_int64(status.get(name)) for name in names)
            if not _parse_revision(status):
                raise ValueError("the revision is missing")
            gateway_can_hash = (
                parse_version(str(status.get("version"))) >= _MIN_GATEWAY_HASH_VERSION
            )
            can_hash = (gateway_can_hash or self._client.speaks_grpc) and not status.get(
                "isLearner"
            )
            return _Position(_parse_revision(status), committed, applied, size, can_hash)
        except ValueError as error:
            raise _UnreadError(address, f"returned an invalid etcd status ({error})") from None

    def _call(
        self, address: str, path: str, body: Mapping[str, object], deadline: Deadline
    ) -> Mapping[str, Any]:
        """Call etcd's API, and return the response's body. Raises ``_UnreadError`` on failure."""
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


def _parse_revision(body: Mapping[str, Any]) -> int:
    header = body.get("header")
    return parse_int64(header.get("revision")) if isinstance(header, dict) else 0


def _compare_summaries(revision: int, summaries: Mapping[str, _CopySummary | str]) -> Comparison:
    """Compare the members' key counts, and their hashes if at least two members have one.

    ``summaries`` maps each address to its summary, or to the reason why it couldn't be read. If a
    member on the majority's side lacks the revision, no member is treated as safe to replace.
    """
    copies = {
        address: summary
        for address, summary in summaries.items()
        if isinstance(summary, _CopySummary)
    }
    read_errors = {address: error for address, error in summaries.items() if isinstance(error, str)}
    counts = {address: summary.text for address, summary in copies.items()}
    readings = [Reading(f"the keys at revision {revision}", counts, read_errors)]
    subject = f"the number of keys at revision {revision}"
    hashed = {address: summary.hashed for address, summary in copies.items() if summary.hashed}
    if len(hashed) > 1:
        subject = f"the hash of the keys at revision {revision}"
        last_compaction = max(compacted for compacted, _ in hashed.values())
        hashes = {
            address: f"hash {digest:08x}"
            for address, (compacted, digest) in hashed.items()
            if compacted == last_compaction
        }
        not_compacted = dict.fromkeys(
            hashed.keys() - hashes, f"has not compacted revision {last_compaction} yet"
        )
        readings.append(
            Reading(f"the key history at revision {revision}", hashes, read_errors | not_compacted)
        )
    result = compare_readings(subject, readings, _REMEDY)
    if any(
        summary.lacks_revision and address not in result.odd for address, summary in copies.items()
    ):
        # The outlier has writes that the majority lacks, and may be their only copy.
        # So mark all members as differing (`odd`), and none as safe to replace first (`spare`).
        return replace(result, majority=False, odd=result.members, spare=())
    return result
