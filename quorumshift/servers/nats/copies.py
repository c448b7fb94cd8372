"""Compares the copies of each stream and durable consumer, while clients write.

NATS has no hash, and cannot report a copy as of an earlier sequence. But all sound copies pass
through the same values of a few counters. So the servers are sampled several times, and two copies
agree once the ranges of each counter overlap.

Example: the last sequence is 100 and then 140 on one server, 103 and then 138 on another. Both have
passed 103 to 138, so they agree. A third has 20 and then 90: it is behind, and is *unread*. A
fourth has 0 in every sample, though its leader calls it current: it differs.

A lagging replica fails the check if it makes no progress for three seconds even though NATS reports
it as up to date.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from quorumshift.domain.cluster.replica_consistency import Comparison, Reading, compare
from quorumshift.servers.nats.replies import Messages, Replica, Server
from quorumshift.servers.nats.versions import COMPARES_CONSUMERS, dotted

_REMEDY = (
    "If that node is the stream or consumer leader, run `nats stream cluster step-down` or `nats "
    "consumer cluster step-down`. Then replace the node. If it has a volume, stop the node and "
    "delete the stream's directory."
)


class _Copy(NamedTuple):
    """One copy in one sample.

    ``counters``: ``None`` for one that may rightly differ now. ``content``: more is better.
    ``unsettled``: why it may rightly be behind; empty: its leader and its server call it current.
    """

    counters: tuple[int | None, ...]
    content: tuple[int, int]
    text: str
    leads: bool
    unsettled: str


class _Verdict(Enum):
    SAME = auto()
    BEHIND = auto()
    DIFFERENT = auto()


class Samples:
    """The samples of one comparison. ``moving``: whether streams that move count too.
    ``earlier``: a poll of just before, which saves a sample under load."""

    def __init__(
        self, servers: Sequence[Server], earlier: Sequence[Server] = (), *, moving: bool
    ) -> None:
        self._addresses = {one.name: one.address for one in servers}
        self._consumers = all(one.version >= COMPARES_CONSUMERS for one in servers)
        self._readings: dict[str, Reading] = {}
        self._moving, self.rounds = moving, 0
        self.open: dict[str, dict[str, list[_Copy]]] = {
            one.title: {} for server in servers for one in server.replicas if self._counts(one)
        }
        """The groups whose copies have not agreed yet → address → its samples."""
        if earlier:
            self._record(earlier)
        self.add(servers)

    def add(self, servers: Sequence[Server]) -> None:
        """Take in one more sample, which was requested after the last one had arrived."""
        self.rounds += 1
        for title, reading in self._record(servers).items():
            if reading:
                self._readings[title] = reading
            else:
                self._readings.pop(title, None)
            if not (reading and (reading.differs or reading.unread)):
                del self.open[title]

    def comparison(self) -> Comparison:
        """Return the result. A majority that holds less than the odd copy decides nothing: it may
        be two new replicas that stayed empty."""
        what = "each stream's message count and sequence numbers"
        if self._consumers:
            what += ", and each durable consumer's acknowledgements"
        else:
            what += f" (comparing consumers requires NATS {dotted(COMPARES_CONSUMERS)} or later)"
        doubtful = [title for title in self.open if self._odd_one_has_more(title)]
        titles = dict.fromkeys((*doubtful, *sorted(self._readings)))
        found = compare(what, (self._readings[title] for title in titles), _REMEDY)
        if not doubtful:
            return found
        holders = {at for title in doubtful for at in self._readings[title].values}
        return replace(found, majority=False, odd=tuple(sorted({*found.odd, *holders})), spare=())

    def can_spare(self, address: str) -> bool:
        """Whether this server's copies may be replaced: the others agree, and it leads no group in
        which it is odd or behind. A new replica is copied from the leader."""
        for title, samples in self.open.items():
            reading = self._readings[title]
            if {*reading.odd, *reading.unread} != {address} or self._odd_one_has_more(title):
                return False
            if address in samples and samples[address][-1].leads:
                return False
        return True

    def _odd_one_has_more(self, title: str) -> bool:
        reading, samples = self._readings[title], self.open[title]
        return any(
            mine > theirs
            for odd in reading.odd
            for other in reading.values.keys() - reading.odd
            for mine, theirs in zip(
                samples[odd][-1].content, samples[other][-1].content, strict=True
            )
        )

    def _counts(self, replica: Replica) -> bool:
        return replica.lasts and (self._consumers or not replica.consumer)

    def _record(self, servers: Sequence[Server]) -> dict[str, Reading | None]:
        answered = {one.name: one for one in servers if one.name in self._addresses}
        groups: dict[str, dict[str, Replica]] = {title: {} for title in self.open}
        for name, server in answered.items():
            for one in server.replicas:
                if (title := one.title) in groups:
                    groups[title][name] = one
        return {title: self._read(title, copies, answered) for title, copies in groups.items()}

    def _read(
        self, title: str, copies: Mapping[str, Replica], servers: Mapping[str, Server]
    ) -> Reading | None:
        """Add one group's sample, and judge all that it has. ``None``: it is left out."""
        silent = self._addresses.keys() - servers.keys()
        led = next((one for name, one in copies.items() if one.leader == name), None)
        if led and len(led.peers) >= led.wanted and not self._moving:
            return None
        # A server that has left the group may still report its old copy.
        holders = {led.leader, *(one.name for one in led.peers)} if led else {*copies, *silent}
        samples, unread = self.open[title], {}
        held = [one.messages for one in copies.values()]
        for name in sorted(holders & self._addresses.keys()):
            at = self._addresses[name]
            if name in copies:
                copy = _copy(copies[name], held, name, _unsettled(servers[name], led))
                samples.setdefault(at, []).append(copy)
            else:
                unread[at] = "did not respond" if name in silent else "has no replica yet"
        read = {self._addresses[name] for name in holders & copies.keys()}
        values, behind = _values({at: samples[at] for at in sorted(read)})
        return Reading(title, values, unread | behind) if values or unread else None


def _copy(replica: Replica, every: Sequence[Messages], server: str, unsettled: str) -> _Copy:
    """``every``: what each copy of the stream holds."""
    leads, held = replica.leader == server, replica.messages
    if progress := replica.progress:
        # Only the leader skips over messages that the stream has dropped.
        dropped = max(one.first for one in every) - 1
        acknowledged = max(progress.acknowledged, dropped)
        delivered = max(progress.delivered, dropped)
        text = f"acknowledged up to {acknowledged:,}, delivered up to {delivered:,}"
        return _Copy((delivered, acknowledged), (delivered, acknowledged), text, leads, unsettled)
    # A new replica may keep messages that the others have removed as acknowledged. Nothing is lost.
    overdue = held.overdue or (held.count and held.first <= max(one.consumed for one in every))
    # A gap shows in the count if each write replaces a message, and else among the removed ones.
    count = None if held.expiring else held.count
    removed = None if overdue else held.last - held.count
    text = f"{held.count:,} messages up to sequence {held.last:,}"
    return _Copy((held.last, count, removed), (held.last, held.count), text, leads, unsettled)


def _unsettled(server: Server, led: Replica | None) -> str:
    if led is None:
        return "has a replica with no leader"
    if not led.consumer and len(led.peers) >= led.wanted:
        return "has a replica of a stream that is being moved"
    lags = any(one.name == server.name and not one.current for one in led.peers)
    return "is catching up" if lags or server.unready else ""


def _values(samples: Mapping[str, Sequence[_Copy]]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the values, in which copies that agree have one text, and why others have none."""
    values: dict[str, str] = {}
    unread: dict[str, str] = {}
    for at in sorted(samples, key=lambda at: samples[at][-1].content, reverse=True):
        own = samples[at]
        verdicts = {other: _judge(own, samples[other]) for other in values}
        if same := [other for other, one in verdicts.items() if one is _Verdict.SAME]:
            values[at] = values[same[0]]
        elif _Verdict.BEHIND in verdicts.values():
            unread[at] = f"{own[-1].unsettled or 'is at a different position'}, with {own[-1].text}"
        else:
            values[at] = own[-1].text
    return values, unread


def _judge(one: Sequence[_Copy], other: Sequence[_Copy]) -> _Verdict:
    """If the ranges of a counter do not overlap, the lower copy is behind or stands still."""
    verdict = _Verdict.SAME
    if one[-1].counters == other[-1].counters:
        return verdict
    for index in range(len(one[0].counters)):
        ranges = [[copy.counters[index] for copy in side] for side in (one, other)]
        known = [[value for value in side if value is not None] for side in ranges]
        if known != ranges:
            continue
        low, high = sorted(known, key=min)
        if max(low) >= min(high):
            continue
        still = len(low) > 1 and len(set(low)) == 1
        settled = [not copy.unsettled for copy in (one if low is known[0] else other)]
        if index == 0:  # the other counters mean nothing until this one has arrived
            return _Verdict.DIFFERENT if still and all(settled) else _Verdict.BEHIND
        if still and any(settled):  # under load a sound follower is not always current
            return _Verdict.DIFFERENT
        verdict = _Verdict.BEHIND
    return verdict
