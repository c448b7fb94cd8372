"""Decides whether the members' copies of the data agree.

A member can be caught up with the log and still lack data. A deployment replaces every copy, so it
would spread that damage. Each server kind therefore reads its copies at one point of the log
(``ports.raft.Comparing``), and :func:`compare_readings` compares the results.

Example: at revision 61, two members have the hash ``9f3a`` and one has ``11c0``. The copies differ,
the third member is *odd*, and a majority agrees. With three different hashes all three are odd, and
nobody can tell which copy is right.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Node, quorum
from quorumshift.domain.serialization import OPTIONAL
from quorumshift.domain.text import and_list

MAX_STORED_READINGS = 3
"""How many readings a comparison keeps. An execution stores it, and there may be thousands."""


class Agreement(StrEnum):
    """The result of a comparison.

    ``UNKNOWN``: the copies can't be compared right now, so try again before discarding any.
    ``UNSUPPORTED``: these servers can never be compared, so nothing waits for a result.
    """

    AGREE = "agree"
    DIFFER = "differ"
    UNKNOWN = "unknown"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class Reading:
    """Each member's value for one piece of data, at the same point in the log."""

    subject: str
    """What was read, and at which point: ``the keys at revision 61``, ``stream APP/orders``."""
    values: Mapping[str, str]
    """Address → its value, for the operator: ``hash 9f3a``. Equal copies have equal texts. A member
    that is only behind must never get a different value: it belongs in :attr:`unread`."""
    unread: Mapping[str, str] = field(default_factory=dict)
    """Address → why this holder of a copy has no value at that point, as the rest of a sentence
    that begins with the address."""

    @property
    def differs(self) -> bool:
        """Whether two members have different values."""
        return len(set(self.values.values())) > 1

    @property
    def majority(self) -> str | None:
        """The value that more than half of the copies have, counting unread ones, or ``None``."""
        needed = quorum(len(self.values) + len(self.unread))
        counts = Counter(self.values.values())
        return next((value for value, count in counts.items() if count >= needed), None)

    @property
    def odd(self) -> frozenset[str]:
        """The members that disagree with the majority, or all if values differ with no majority."""
        majority_value = self.majority
        return frozenset(
            address
            for address, value in self.values.items()
            if self.differs and value != majority_value
        )

    def __str__(self) -> str:
        holders: dict[str, list[str]] = {}
        for address, value in sorted(self.values.items()):
            holders.setdefault(value, []).append(address)
        parts = [f"{value} on {and_list(addresses)}" for value, addresses in holders.items()]
        parts += [f"{address} {why}" for address, why in sorted(self.unread.items())]
        return f"{self.subject}: {'; '.join(parts)}"


@dataclass(frozen=True, slots=True)
class Comparison:
    """Whether the copies agree, and the evidence. Members are addresses, sorted."""

    agreement: Agreement
    """The result."""
    what: str
    """What was compared, such as ``revision and hash of the keys``, or else why nothing was."""
    members: tuple[str, ...] = ()
    """The members that were compared."""
    subjects: int = 0
    """How many subjects were read."""
    readings: tuple[Reading, ...] = ()
    """The first few readings that decided the result."""
    odd: tuple[str, ...] = ()
    """The members that differ, in any reading, from the majority or from each other."""
    majority: bool = False
    """If they differ: whether a majority agrees in each reading, so that the odd ones are wrong."""
    remedy: str = ""
    """If they differ: how this server kind repairs a copy, as whole sentences."""
    spare: tuple[str, ...] = ()
    """The members that may be replaced first. They're outvoted and aren't part of the majority in
    any reading that differs, or they can't be compared while the others agree."""
    lacking: tuple[str, ...] = field(default=(), metadata=OPTIONAL)
    """The members whose version reports no valid checksum."""
    since: Mapping[str, int] = field(default_factory=dict, metadata=OPTIONAL)
    """The log index of the snapshot that each member's copy was loaded from, if it's reported."""

    @property
    def allows_any_removal(self) -> bool:
        """Whether any single member's copy may be discarded."""
        return self.agreement in (Agreement.AGREE, Agreement.UNSUPPORTED)

    def can_spare(self, address: str) -> bool:
        """Whether this member's copy may be discarded."""
        return self.allows_any_removal or address in self.spare

    def separates(self, first: str, second: str) -> bool:
        """Whether these two members' copies differ from each other."""
        return any(
            len({reading.values[one] for one in (first, second) if one in reading.values}) > 1
            for reading in self.readings
        )

    def outvotes(self, address: str) -> bool:
        """Whether a majority shows that this member's copy is wrong. No new node may copy it."""
        return self.majority and address in self.odd

    def explain_version_fault(self, new_addresses: Collection[str]) -> str:
        """Blame the new version if only its nodes have wrong data, or return an empty string."""
        if not (self.majority and set(self.odd) <= set(new_addresses)):
            return ""
        advice = (
            "The affected node runs the new version. Check its logs before you deploy that version "
            "again."
        )
        return replace(self, remedy=advice).sentence

    @property
    def sentence(self) -> str:
        """The result as a message for the operator, with a safe remedy if the copies differ."""
        details = ". ".join(f"{text[:1].upper()}{text[1:]}" for text in map(str, self.readings))
        if self.agreement is Agreement.UNSUPPORTED:
            return f"The nodes' data was not compared: {self.what}."
        if self.agreement is Agreement.UNKNOWN:
            return f"Cannot compare the nodes' data right now. {details or self.what}."
        if self.agreement is Agreement.AGREE:
            return f"Data matches on {len(self.members)} members (compared {self.what})."
        if not self.majority:
            return (
                "The nodes' data differs, and there is no majority to show which copy is correct. "
                f"{details}. Do not stop any node. Back up each node's data, then find out which "
                "copy has all the writes."
            )
        return (
            f"The data on {and_list(self.odd)} differs from the majority. {details}. "
            f"{self.remedy or 'Replace that node first, while another node is the leader.'}"
        )


def compare_readings(what: str, readings: Iterable[Reading], remedy: str = "") -> Comparison:
    """Summarize the readings as *differ* if any values differ, or else as *unknown* if any copy is
    unread, or else as *agree*.

    ``what`` describes the compared data, and ``remedy`` explains how to repair a copy.
    """
    all_readings = list(readings)
    members = tuple(
        sorted(
            {address for reading in all_readings for address in (*reading.values, *reading.unread)}
        )
    )
    if differing := [reading for reading in all_readings if reading.differs]:
        differing.sort(key=lambda reading: reading.majority is not None)  # no majority first
        odd = {address for reading in differing for address in reading.odd}
        in_majority = {
            address for reading in differing for address in reading.values.keys() - reading.odd
        }
        has_majority = differing[0].majority is not None
        return Comparison(
            Agreement.DIFFER,
            what,
            members,
            subjects=len(all_readings),
            readings=tuple(differing[:MAX_STORED_READINGS]),
            odd=tuple(sorted(odd)),
            majority=has_majority,
            remedy=remedy,
            spare=tuple(sorted(odd - in_majority)) if has_majority else (),
        )
    unread = [reading for reading in all_readings if reading.unread]
    agreement = Agreement.UNKNOWN if unread else Agreement.AGREE
    return Comparison(
        agreement,
        what,
        members,
        subjects=len(all_readings),
        readings=tuple((unread or all_readings)[:MAX_STORED_READINGS]),
    )


def build_unknown_comparison(why: str) -> Comparison:
    """Return the result for data that can't be read now. ``why`` must not end in a full stop."""
    return Comparison(Agreement.UNKNOWN, why)


def build_unsupported_comparison(
    why: str = "this server type does not support data comparison",
) -> Comparison:
    """Return the result for servers that offer nothing to compare, at least with our
    permissions."""
    return Comparison(Agreement.UNSUPPORTED, why)


def find_damaged_members(cluster: ClusterObservation) -> frozenset[str]:
    """Return the Raft IDs of the members that a server alarm reports as corrupt."""
    return frozenset(
        raft_id for node in cluster.voters if node.report for raft_id in node.report.damaged
    )


def why_alarm_blocks_removal(cluster: ClusterObservation, node: Node) -> str:
    """Return why a corruption alarm forbids removing this member, or an empty string.

    While the alarm is active, only the corrupt members may be removed.
    """
    damaged_ids = find_damaged_members(cluster)
    if not damaged_ids or node.raft_id in damaged_ids:
        return ""
    address_by_id = {member.raft_id: member.address for member in cluster.nodes}
    damaged_nodes = and_list(
        sorted(address_by_id.get(raft_id, f"member {raft_id}") for raft_id in damaged_ids)
    )
    return (
        f"A server alarm reports corrupt data on {damaged_nodes}, so {node.address} will not be "
        "removed. Replace the corrupt member, then clear the alarm."
    )
