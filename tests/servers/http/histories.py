"""A small Raft whose histories are drawn at random: elections, replication, partitions, changes of
the members one at a time (dissertation, chapters 3 and 4)."""

from __future__ import annotations

import random
from dataclasses import dataclass, field

from quorumshift.domain.cluster.observation import quorum

Config = frozenset[str]
"""Who votes."""


@dataclass
class Member:
    """``log``: for each entry its term, and the voters if it changes them. ``committed``: how many
    entries it knows to be. ``follows``: the leader that it has heard from in its term."""

    term: int = 0
    leads: bool = False
    log: list[tuple[int, Config | None]] = field(default_factory=list)
    committed: int = 0
    follows: str | None = None

    def config(self, upto: int | None = None) -> Config:
        """The last one in the log, or in its first ``upto`` entries."""
        return next(config for _, config in reversed(self.log[:upto]) if config is not None)

    def config_index(self) -> int:
        """The index of the last one, counted from 1."""
        return max(at for at, (_, config) in enumerate(self.log, 1) if config is not None)


class History:
    """One run. ``seed``: decides everything."""

    def __init__(self, seed: int, names: str = "abcde", founders: int = 3) -> None:
        self.chance = random.Random(seed)
        first: Config = frozenset(names[:founders])
        self.members = {name: Member(log=[(0, first)], committed=1) for name in names}
        self.truth: Config = first
        """The last configuration that was committed."""
        self.alone = ""
        """Who is cut off from the others."""

    def step(self) -> None:
        """One thing happens somewhere."""
        if self.chance.random() < 0.005:
            leaders = [name for name, one in sorted(self.members.items()) if one.leads]
            self.alone = self.chance.choice(["", *leaders])
        whom = self.chance.choice(sorted(self.members))
        member = self.members[whom]
        if not member.leads:
            if self.chance.random() < 0.15:
                self._campaign(whom)
            return
        kind = self.chance.random()
        if kind < 0.05:
            self._propose(member)
        else:
            self._replicate(whom)

    def _reached(self, whom: str, config: Config) -> list[str]:
        """Whom of these this member can talk to now."""
        return [
            one
            for one in sorted(config)
            if one == whom or (self.alone not in (one, whom) and self.chance.random() < 0.6)
        ]

    def _campaign(self, whom: str) -> None:
        member = self.members[whom]
        config = member.config()
        if whom not in config:
            return
        member.term += 1
        votes = 0
        for name in self._reached(whom, config):
            other = self.members[name]
            behind = (other.log[-1][0], len(other.log)) <= (member.log[-1][0], len(member.log))
            if name == whom or (other.term < member.term and behind):
                other.term, other.leads, other.follows = member.term, False, None
                votes += 1
        if votes >= quorum(len(config)):
            member.leads = True
            member.log.append((member.term, None))  # an entry of its own term, to commit by

    def _propose(self, member: Member) -> None:
        """Add or remove one voter, once an entry of this term and the last change are committed."""
        settled = member.log[member.committed - 1][0] == member.term
        if not settled or member.config() != member.config(member.committed):
            return
        config = member.config()
        other = self.chance.choice(sorted(self.members))
        changed = config ^ {other}
        if changed:
            member.log.append((member.term, changed))

    def _replicate(self, whom: str) -> None:
        member = self.members[whom]
        config = member.config()
        holds = 0
        for name in self._reached(whom, frozenset(self.members)):
            other = self.members[name]
            if other.term > member.term:
                member.term, member.leads, member.follows = other.term, False, None
                return
            other.term = member.term
            if name != whom:
                other.leads, other.follows = False, whom
                other.log = list(member.log)
                other.committed = max(other.committed, member.committed)
            holds += name in config
        if holds >= quorum(len(config)) and member.log[-1][0] == member.term:
            member.committed = len(member.log)
            self.truth = member.config()
            if whom not in config:
                member.leads = False
