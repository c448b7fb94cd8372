"""Compares the copies of each stream and durable consumer, while clients write.

NATS has no hash, and cannot report a copy as of an earlier sequence. But healthy copies pass
through the same values of a few counters. So the servers are sampled several times, and two copies
agree once the ranges of each counter overlap.

Example: the last sequence is 100 and then 140 on one server, 103 and then 138 on another. Both have
passed 103 to 138, so they agree. A third has 20 and then 90: it is behind, and is *unread*. A
fourth has 0 in every sample, though its leader calls it current: it differs.

A lagging replica fails the check if it makes no progress for three seconds even though NATS reports
it as up to date.

A *group* is a stream or consumer, identified by its title. An *odd* copy differs from the majority.
A ``Reading`` is one group's result. A replica's ``peers`` omit itself, so a group with at least as
many peers as its configured replica count (``wanted``) has an extra copy, and is being moved.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from quorumshift.domain.cluster.replica_consistency import Comparison, Reading, compare_readings
from quorumshift.domain.version_numbers import format_version
from quorumshift_guard.servers.nats.replies import Messages, Replica, Server
from quorumshift_guard.servers.nats.versions import COMPARES_CONSUMERS

_REMEDY = (
    "If that node is the stream or consumer leader, run `nats stream cluster step-down` or `nats "
    "consumer cluster step-down`. Then replace the node. If it has a volume, stop the node and "
    "delete the stream's directory."
)


class _ReplicaSample(NamedTuple):
    """The state of one replica at one moment.

    ``counters`` are the values to compare, with ``None`` for any that may legitimately differ now.
    ``content`` is higher for a replica with more data. ``unsettled`` is why the replica may
    legitimately lag, and is empty if both its leader and its server report it as current.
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
    """Collects samples of all replicas for one comparison.

    ``moving`` includes the streams that are being moved. ``earlier`` is a poll from just before,
    which saves taking one sample under load.
    """

    def __init__(
        self, servers: Sequence[Server], earlier: Sequence[Server] = (), *, moving: bool
    ) -> None:
        self._addresses = {server.name: server.address for server in servers}
        self._compares_consumers = all(server.version >= COMPARES_CONSUMERS for server in servers)
        self._readings: dict[str, Reading] = {}
        self._includes_moving = moving
        self.rounds = 0
        self.open: dict[str, dict[str, list[_ReplicaSample]]] = {
            replica.title: {}
            for server in servers
            for replica in server.replicas
            if self._should_compare(replica)
        }
        """The samples of the groups whose copies haven't agreed yet, by title and then address."""
        if earlier:
            self._sample_open_groups(earlier)
        self.add(servers)

    def add(self, servers: Sequence[Server]) -> None:
        """Add a sample, and stop tracking the groups whose copies now agree. The sample must have
        been requested after the previous one arrived."""
        self.rounds += 1
        for title, result in self._sample_open_groups(servers).items():
            if result:
                self._readings[title] = result
            else:
                self._readings.pop(title, None)
            if not (result and (result.differs or result.unread)):
                del self.open[title]

    def comparison(self) -> Comparison:
        """Return the result so far. If an odd copy has more data than the majority, all of the
        group's copies are suspect, because the majority may be two new replicas that stayed empty.
        """
        subject = "each stream's message count and sequence numbers"
        if self._compares_consumers:
            subject += ", and each durable consumer's acknowledgements"
        else:
            subject += (
                " (comparing consumers requires NATS "
                f"{format_version(COMPARES_CONSUMERS)} or later)"
            )
        doubtful = [title for title in self.open if self._odd_copy_has_more_data(title)]
        titles = dict.fromkeys((*doubtful, *sorted(self._readings)))
        result = compare_readings(subject, (self._readings[title] for title in titles), _REMEDY)
        if not doubtful:
            return result
        holders = {address for title in doubtful for address in self._readings[title].values}
        return replace(result, majority=False, odd=tuple(sorted({*result.odd, *holders})), spare=())

    def can_spare(self, address: str) -> bool:
        """Whether this server's copies can safely be replaced. In every group that disagrees, it
        must be the only odd or lagging server, have no more data than the majority, and not be the
        leader, from which a new replica is copied."""
        for title, samples in self.open.items():
            result = self._readings[title]
            if {*result.odd, *result.unread} != {address} or self._odd_copy_has_more_data(title):
                return False
            if address in samples and samples[address][-1].leads:
                return False
        return True

    def _odd_copy_has_more_data(self, title: str) -> bool:
        result, samples = self._readings[title], self.open[title]
        return any(
            odd_amount > majority_amount
            for odd in result.odd
            for other in result.values.keys() - result.odd
            for odd_amount, majority_amount in zip(
                samples[odd][-1].content, samples[other][-1].content, strict=True
            )
        )

    def _should_compare(self, replica: Replica) -> bool:
        """Whether this is a stream, or a durable consumer on a version that can compare
        consumers."""
        return replica.is_durable and (self._compares_consumers or not replica.consumer)

    def _sample_open_groups(self, servers: Sequence[Server]) -> dict[str, Reading | None]:
        """Sample each group that hasn't agreed yet, and return the results by title."""
        servers_by_name = {
            server.name: server for server in servers if server.name in self._addresses
        }
        groups: dict[str, dict[str, Replica]] = {title: {} for title in self.open}
        for name, server in servers_by_name.items():
            for replica in server.replicas:
                if (title := replica.title) in groups:
                    groups[title][name] = replica
        return {
            title: self._sample_group(title, copies, servers_by_name)
            for title, copies in groups.items()
        }

    def _sample_group(
        self, title: str, copies: Mapping[str, Replica], servers: Mapping[str, Server]
    ) -> Reading | None:
        """Store a sample of each of a group's replicas, and compare all of its samples so far.

        Return ``None`` to skip a group that has no replicas, or that is being moved (it has more
        replicas than configured) unless ``moving`` was set. Both mappings are keyed by server name.
        """
        silent = self._addresses.keys() - servers.keys()
        leader_replica = next(
            (replica for name, replica in copies.items() if replica.leader == name), None
        )
        if (
            leader_replica
            and len(leader_replica.peers) >= leader_replica.wanted
            and not self._includes_moving
        ):
            return None
        # A server that has left the group may still report its old copy.
        holders = (
            {leader_replica.leader, *(peer.name for peer in leader_replica.peers)}
            if leader_replica
            else {*copies, *silent}
        )
        samples = self.open[title]
        unread = {}
        all_messages = [replica.messages for replica in copies.values()]
        for name in sorted(holders & self._addresses.keys()):
            address = self._addresses[name]
            if name in copies:
                copy = _build_sample(
                    copies[name],
                    all_messages,
                    name,
                    _explain_expected_lag(servers[name], leader_replica),
                )
                samples.setdefault(address, []).append(copy)
            else:
                unread[address] = "did not respond" if name in silent else "has no replica yet"
        sampled_addresses = {self._addresses[name] for name in holders & copies.keys()}
        values, behind = _classify_replicas(
            {address: samples[address] for address in sorted(sampled_addresses)}
        )
        return Reading(title, values, unread | behind) if values or unread else None


def _build_sample(
    replica: Replica, all_messages: Sequence[Messages], server_name: str, unsettled: str
) -> _ReplicaSample:
    """Extract the counters by which a consumer's or stream's replica is compared. ``all_messages``
    describes the stream's messages at each replica."""
    leads = replica.leader == server_name
    messages = replica.messages
    if progress := replica.progress:  # a durable consumer
        # Only the leader skips over messages that the stream has dropped.
        dropped = max(other.first for other in all_messages) - 1
        acknowledged = max(progress.acknowledged, dropped)
        delivered = max(progress.delivered, dropped)
        text = f"acknowledged up to {acknowledged:,}, delivered up to {delivered:,}"
        return _ReplicaSample(
            counters=(delivered, acknowledged),
            content=(delivered, acknowledged),
            text=text,
            leads=leads,
            unsettled=unsettled,
        )
    # A new replica may keep messages that the others have removed as acknowledged. Nothing is lost.
    overdue = messages.overdue or (
        messages.count and messages.first <= max(other.consumed for other in all_messages)
    )
    # Missed writes show in the count if each write replaces a message, and otherwise in `removed`.
    count = None if messages.expiring else messages.count
    removed = None if overdue else messages.last - messages.count
    text = f"{messages.count:,} messages up to sequence {messages.last:,}"
    return _ReplicaSample(
        counters=(messages.last, count, removed),
        content=(messages.last, messages.count),
        text=text,
        leads=leads,
        unsettled=unsettled,
    )


def _explain_expected_lag(server: Server, leader_replica: Replica | None) -> str:
    """Return why the replica on ``server`` may legitimately be behind, or an empty string."""
    if leader_replica is None:
        return "has a replica with no leader"
    if not leader_replica.consumer and len(leader_replica.peers) >= leader_replica.wanted:
        return "has a replica of a stream that is being moved"
    lags = any(peer.name == server.name and not peer.current for peer in leader_replica.peers)
    return "is catching up" if lags or server.unready else ""


def _classify_replicas(
    samples: Mapping[str, Sequence[_ReplicaSample]],
) -> tuple[dict[str, str], dict[str, str]]:
    """Compare each replica with those that have at least as much data.

    Return two mappings by address: a description of the data, which is identical for replicas that
    agree, and a reason for each replica that is too far behind to compare.
    """
    values: dict[str, str] = {}
    unread: dict[str, str] = {}
    for address in sorted(samples, key=lambda address: samples[address][-1].content, reverse=True):
        history = samples[address]
        verdicts = {other: _compare_histories(history, samples[other]) for other in values}
        if matching := [other for other, verdict in verdicts.items() if verdict is _Verdict.SAME]:
            values[address] = values[matching[0]]
        elif _Verdict.BEHIND in verdicts.values():
            unread[address] = (
                f"{history[-1].unsettled or 'is at a different position'}, with {history[-1].text}"
            )
        else:
            values[address] = history[-1].text
    return values, unread


def _compare_histories(
    first: Sequence[_ReplicaSample], second: Sequence[_ReplicaSample]
) -> _Verdict:
    """Compare two replicas' samples. They agree if the ranges of each counter overlap.

    Otherwise the lower replica is only behind, unless its counter has stalled even though NATS
    reports the replica as current. Then the replicas differ.
    """
    verdict = _Verdict.SAME
    if first[-1].counters == second[-1].counters:
        return verdict
    for index in range(len(first[0].counters)):
        ranges = [[copy.counters[index] for copy in side] for side in (first, second)]
        comparable = [[value for value in side if value is not None] for side in ranges]
        if comparable != ranges:  # a sample has None, so this counter may legitimately differ
            continue
        low, high = sorted(comparable, key=min)
        if max(low) >= min(high):
            continue
        is_stalled = len(low) > 1 and len(set(low)) == 1
        settled = [not copy.unsettled for copy in (first if low is comparable[0] else second)]
        if index == 0:  # the other counters mean nothing until the sequence has caught up
            return _Verdict.DIFFERENT if is_stalled and all(settled) else _Verdict.BEHIND
        if is_stalled and any(settled):  # under load a healthy follower is not always current
            return _Verdict.DIFFERENT
        verdict = _Verdict.BEHIND
    return verdict
