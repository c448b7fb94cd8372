"""Decides whether the members' copies of the data agree.

A member can be caught up with the log and still lack data. A deployment replaces every copy, so it
would spread that damage. Each server kind therefore reads its copies at one point of the log
(``ports.raft.Comparing``), and :func:`compare` judges the readings.

Example: at revision 61, two members have the hash ``9f3a`` and one has ``11c0``. The copies differ,
the third member is *odd*, and a majority agrees. With three different hashes all three are odd, and
nobody can tell which copy is right.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation, Node, quorum
from quorumshift.domain.text import and_list

MOST_SHOWN = 3
"""How many readings a comparison keeps. An execution stores it, and there may be thousands."""


class Agreement(StrEnum):
    """The result of a comparison.

    ``UNKNOWN``: it cannot be told now, so ask again; never give a copy up on it. ``UNSUPPORTED``:
    these servers can never tell, so waiting does not help, and nothing is held.
    """

    AGREE = "agree"
    DIFFER = "differ"
    UNKNOWN = "unknown"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class Reading:
    """What the members hold of one subject, at one point of its log."""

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
        """The value of more than half of the holders, read or not; ``None``: there is none."""
        needed = quorum(len(self.values) + len(self.unread))
        counts = Counter(self.values.values())
        return next((value for value, count in counts.items() if count >= needed), None)

    @property
    def odd(self) -> frozenset[str]:
        """The members whose value is not the majority's; all, if they differ without one."""
        right = self.majority
        return frozenset(at for at, one in self.values.items() if self.differs and one != right)

    def __str__(self) -> str:
        holders: dict[str, list[str]] = {}
        for address, value in sorted(self.values.items()):
            holders.setdefault(value, []).append(address)
        parts = [f"{value} on {and_list(who)}" for value, who in holders.items()]
        parts += [f"{address} {why}" for address, why in sorted(self.unread.items())]
        return f"{self.subject}: {'; '.join(parts)}"


@dataclass(frozen=True, slots=True)
class Comparison:
    """Whether the copies agree, and the evidence. Members are addresses, sorted."""

    agreement: Agreement
    """The result."""
    what: str
    """What was compared: ``revision and hash of the keys``. If nothing was: why not."""
    members: tuple[str, ...] = ()
    """The members that were compared."""
    subjects: int = 0
    """How many subjects were read."""
    readings: tuple[Reading, ...] = ()
    """The first few readings that decided the result."""
    odd: tuple[str, ...] = ()
    """The members that are odd in any reading."""
    majority: bool = False
    """If they differ: whether a majority agrees in each reading, so that the odd ones are wrong."""
    remedy: str = ""
    """If they differ: how this server kind repairs a copy, as whole sentences."""
    spare: tuple[str, ...] = ()
    """The odd members that may go first: a majority outvotes them, and needs them for nothing."""

    @property
    def allows(self) -> bool:
        """Whether any one copy may be given up."""
        return self.agreement in (Agreement.AGREE, Agreement.UNSUPPORTED)

    def spares(self, address: str) -> bool:
        """Whether this member's copy may be given up."""
        return self.allows or (self.majority and address in self.spare)

    def outvotes(self, address: str) -> bool:
        """Whether a majority shows that this member's copy is wrong. No new node may copy it."""
        return self.majority and address in self.odd

    def against_version(self, new: Collection[str]) -> str:
        """Why the copies count against the version that runs at these addresses: only new ones are
        wrong. Empty: they do not."""
        if not (self.majority and set(self.odd) <= set(new)):
            return ""
        advice = (
            "The affected node runs the new version. Check its logs before you deploy that version "
            "again."
        )
        return replace(self, remedy=advice).sentence

    @property
    def sentence(self) -> str:
        """The result for the operator. If the copies differ, it has the safe way out."""
        shown = ". ".join(f"{text[:1].upper()}{text[1:]}" for text in map(str, self.readings))
        if self.agreement is Agreement.UNSUPPORTED:
            return f"The nodes' data was not compared: {self.what}."
        if self.agreement is Agreement.UNKNOWN:
            return f"Cannot compare the nodes' data right now. {shown or self.what}."
        if self.agreement is Agreement.AGREE:
            return f"Data matches on {len(self.members)} members (compared {self.what})."
        if not self.majority:
            return (
                "The nodes' data differs, and there is no majority to show which copy is correct. "
                f"{shown}. Do not stop any node. Back up each node's data, then find out which "
                "copy has all the writes."
            )
        return (
            f"The data on {and_list(self.odd)} differs from the majority. {shown}. "
            f"{self.remedy or 'Replace that node first, while another node is the leader.'}"
        )


def compare(what: str, readings: Iterable[Reading], remedy: str = "") -> Comparison:
    """Judge the readings. One difference makes *differ*; else one unread copy makes *unknown*.
    ``what`` and ``remedy``: see :class:`Comparison`."""
    every = list(readings)
    members = tuple(sorted({at for one in every for at in (*one.values, *one.unread)}))
    if differing := [one for one in every if one.differs]:
        differing.sort(key=lambda one: one.majority is not None)
        odd = {at for one in differing for at in one.odd}
        needed = {at for one in differing for at in one.values.keys() - one.odd}
        majority = differing[0].majority is not None
        return Comparison(
            Agreement.DIFFER,
            what,
            members,
            len(every),
            tuple(differing[:MOST_SHOWN]),
            odd=tuple(sorted(odd)),
            majority=majority,
            remedy=remedy,
            spare=tuple(sorted(odd - needed)) if majority else (),
        )
    unread = [one for one in every if one.unread]
    agreement = Agreement.UNKNOWN if unread else Agreement.AGREE
    return Comparison(agreement, what, members, len(every), tuple((unread or every)[:MOST_SHOWN]))


def cannot_tell_now(why: str) -> Comparison:
    """Return the comparison if nothing could be read. ``why``: a sentence without its full stop."""
    return Comparison(Agreement.UNKNOWN, why)


def can_never_tell(why: str = "this server type does not support data comparison") -> Comparison:
    """Return the comparison of servers that offer nothing to compare, or not with these rights."""
    return Comparison(Agreement.UNSUPPORTED, why)


def damaged_members(seen: ClusterObservation) -> frozenset[str]:
    """Return the Raft ids whose copy the server's own alarm calls damaged."""
    return frozenset(one for node in seen.voters if node.report for one in node.report.damaged)


def kept_by_alarm(seen: ClusterObservation, node: Node) -> str:
    """Why the server's own alarm forbids giving this member up; empty: it does not. While an alarm
    calls a copy damaged, only the members that it names may go."""
    named = damaged_members(seen)
    if not named or node.raft_id in named:
        return ""
    where = {one.raft_id: one.address for one in seen.nodes}
    who = and_list(sorted(where.get(one, f"member {one}") for one in named))
    return (
        f"A server alarm reports corrupt data on {who}, so {node.address} will not be removed. "
        "Replace the corrupt member, then clear the alarm."
    )
