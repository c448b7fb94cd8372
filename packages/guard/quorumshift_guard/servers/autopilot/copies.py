"""Compares what the servers of Consul or Nomad hold, by listings that each reads from its own copy.

Neither has a checksum of its data, nor a read at a given index. A ``?stale`` listing comes with the
index of the last change to its table, so two listings with one index must be equal.

Under load the indexes rarely meet. So each server is read twice, and entries that changed between
the two reads on any server are left out. If the rest is equal, the copies agree. If it is not, only
servers that were read at one index count as different. Any other may just be behind.
"""

from __future__ import annotations

import hashlib
import json
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CallFailed, in_parallel
from quorumshift.domain.cluster import replica_consistency
from quorumshift.domain.cluster.replica_consistency import Comparison, Reading
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.domain.text import and_list

if TYPE_CHECKING:
    from quorumshift_guard.servers.autopilot import AutopilotKind, Table

MOST_BYTES = 8 << 20
"""The longest listing that is compared. A function holds two of them for each server."""
_SECONDS = 3.0
_PAUSE_SECONDS = 0.3
"""Between the two reads. A follower learns of a commit within 100 ms (hashicorp/raft)."""
_REMEDY = (
    "Make sure that the affected server is not the leader, then replace it before any other "
    "server, using an empty disk."
)


@dataclass(frozen=True, slots=True)
class Listing:
    """One server's entries of a table. ``index``: of the last change to that table."""

    index: int
    entries: frozenset[str]


@dataclass(frozen=True, slots=True)
class Unread:
    """Why a server gave no listing, as the rest of a sentence. ``for_good``: it will give none."""

    why: str
    for_good: bool = False


Round = Mapping[str, Listing | Unread]
"""Address → what it answered."""


class Listings:
    """Reads and compares the tables that ``kind.tables`` names."""

    def __init__(self, kind: AutopilotKind, port: int, access: Access) -> None:
        self._kind, self._port, self._access = kind, port, access

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """See ``ports.raft.Comparing``."""
        try:
            self._access.refresh()
        except (Transient, MissingResource) as error:
            return replica_consistency.build_unknown_comparison(str(error))
        if not addresses:
            return replica_consistency.build_unknown_comparison("No server responded")
        readings, skipped = [], []
        for table in self._kind.tables:
            rounds = [self._round(table, addresses)]
            answers = list(rounds[0].values())
            if why := self._why_never(answers):
                skipped.append(f"when asked for {table.name}, every server {why}")
                continue
            if len({one.entries if isinstance(one, Listing) else None for one in answers}) > 1:
                time.sleep(_PAUSE_SECONDS)
                rounds.append(self._round(table, addresses))
            readings.append(reading_of(table.name, rounds))
        if not readings:
            return replica_consistency.build_unsupported_comparison("; ".join(skipped))
        return replica_consistency.compare_readings(
            and_list([one.subject for one in readings]), readings, _REMEDY
        )

    def _why_never(self, answers: Sequence[Listing | Unread]) -> str:
        """Why no server will ever give a listing that says something; empty: one may."""
        refusals = [one.why for one in answers if isinstance(one, Unread) and one.for_good]
        if len(refusals) == len(answers):
            return refusals[0]
        empty = all(isinstance(one, Listing) and not one.entries for one in answers)
        hidden = empty and self._kind.filters_listings and self._access.known.token
        return "returned no entries that the ACL token can read" if hidden else ""

    def _round(self, table: Table, addresses: Sequence[str]) -> Round:
        answers = in_parallel(lambda address: self._read(table, address), addresses)
        return dict(zip(addresses, answers, strict=True))

    def _read(self, table: Table, address: str) -> Listing | Unread:
        request = (f"/v1/{table.path}", {}, _SECONDS, self._access.security, "GET")
        try:
            with http.request(address, self._port, *request) as response:
                status, index = response.status, response.getheader(f"X-{self._kind.title}-Index")
                if status == HTTPStatus.FORBIDDEN:
                    return Unread("denied access", for_good=True)
                if index is None or status not in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):
                    return Unread(f"returned HTTP {status}")
                if len(text := response.read(MOST_BYTES + 1)) > MOST_BYTES:
                    return Unread(f"returned more than {MOST_BYTES >> 20} MiB", for_good=True)
                listed = json.loads(text) if status == HTTPStatus.OK else ()
                return Listing(int(index), frozenset(map(table.entry, listed or ())))
        except CallFailed as error:
            return Unread(f"did not return a listing ({error})")
        except (LookupError, TypeError):
            return Unread("returned a listing that could not be parsed")


def reading_of(subject: str, rounds: Sequence[Round]) -> Reading:
    """Judge one or two reads of each server, as the module describes. Pure."""
    unread = {at: one.why for each in rounds for at, one in each.items() if isinstance(one, Unread)}
    read = {
        at: [one for each in rounds if isinstance(one := each[at], Listing)]
        for at in rounds[0]
        if at not in unread
    }
    changed = set[str]().union(*(own[0].entries ^ own[-1].entries for own in read.values()))
    values = {at: _summary(own[0].entries - changed) for at, own in read.items()}
    if len(set(values.values())) > 1:
        points = Counter(point for own in read.values() for point in _points(own))
        common = max(points, key=lambda point: (points[point], point))
        there = {values[at] for at, own in read.items() if common in _points(own)}
        unread |= {
            at: (
                f"has {value} at index {read[at][-1].index} instead of {common[1]}, so a server "
                "is lagging or has lost writes"
            )
            for at, value in values.items()
            if value not in there
        }
    return Reading(subject, {at: one for at, one in values.items() if at not in unread}, unread)


def _points(listings: Sequence[Listing]) -> list[tuple[int, int]]:
    """The number of each read, with its index."""
    return list(enumerate(one.index for one in listings))


def _summary(entries: frozenset[str]) -> str:
    digest = hashlib.sha256(json.dumps(sorted(entries)).encode()).hexdigest()[:12]
    return f"count {len(entries):,}, hash {digest}"
