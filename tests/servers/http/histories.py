"""Simulates random Raft histories, with elections, replication, partitions and single-server
membership changes (Raft dissertation, chapters 3 and 4)."""

import random
from dataclasses import dataclass, field

from quorumshift.domain.cluster.observation import quorum

Config = frozenset[str]
"""The names of the voters."""


@dataclass
class Member:
    """One node's Raft state.

    ``log``: a ``(term, voters)`` pair for each entry. ``voters`` is ``None`` unless the entry
    changes the membership.
    ``committed``: how many entries the node knows to be committed.
    ``follows``: the leader that the node has heard from in its current term.
    """

    term: int = 0
    leads: bool = False
    log: list[tuple[int, Config | None]] = field(default_factory=list)
    committed: int = 0
    follows: str | None = None

    def config(self, upto: int | None = None) -> Config:
        """Return the latest configuration in the log, or in its first ``upto`` entries."""
        return next(config for _, config in reversed(self.log[:upto]) if config is not None)

    def config_index(self) -> int:
        """Return the log index of the latest configuration, counted from 1."""
        return max(index for index, (_, config) in enumerate(self.log, 1) if config is not None)


class History:
    """A simulated run, determined entirely by ``seed``. Each letter of ``names`` is a node."""

    def __init__(self, seed: int, names: str = "abcde", founders: int = 3) -> None:
        self.chance = random.Random(seed)
        first: Config = frozenset(names[:founders])
        self.members = {name: Member(log=[(0, first)], committed=1) for name in names}
        self.truth: Config = first
        """The last configuration that was committed."""
        self.alone = ""
        """The name of the node that's partitioned from the others, if any."""

    def step(self) -> None:
        """Let a random node campaign, propose a change or replicate. Occasionally, isolate a leader
        or heal the partition."""
        if self.chance.random() < 0.005:
            leaders = [name for name, node in sorted(self.members.items()) if node.leads]
            self.alone = self.chance.choice(["", *leaders])
        actor = self.chance.choice(sorted(self.members))
        member = self.members[actor]
        if not member.leads:
            if self.chance.random() < 0.15:
                self._campaign(actor)
            return
        roll = self.chance.random()
        if roll < 0.05:
            self._propose(member)
        else:
            self._replicate(actor)

    def _reached(self, actor: str, config: Config) -> list[str]:
        """Return a random subset of ``config`` that ``actor`` can reach in this step."""
        return [
            name
            for name in sorted(config)
            if name == actor or (self.alone not in (name, actor) and self.chance.random() < 0.6)
        ]

    def _campaign(self, actor: str) -> None:
        member = self.members[actor]
        config = member.config()
        if actor not in config:
            return
        member.term += 1
        votes = 0
        for name in self._reached(actor, config):
            other = self.members[name]
            behind = (other.log[-1][0], len(other.log)) <= (member.log[-1][0], len(member.log))
            if name == actor or (other.term < member.term and behind):
                other.term, other.leads, other.follows = member.term, False, None
                votes += 1
        if votes >= quorum(len(config)):
            member.leads = True
            member.log.append((member.term, None))  # committing needs an entry of this term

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

    def _replicate(self, actor: str) -> None:
        member = self.members[actor]
        config = member.config()
        acknowledgements = 0
        for name in self._reached(actor, frozenset(self.members)):
            other = self.members[name]
            if other.term > member.term:
                member.term, member.leads, member.follows = other.term, False, None
                return
            other.term = member.term
            if name != actor:
                other.leads, other.follows = False, actor
                other.log = list(member.log)
                other.committed = max(other.committed, member.committed)
            acknowledgements += name in config
        if acknowledgements >= quorum(len(config)) and member.log[-1][0] == member.term:
            member.committed = len(member.log)
            self.truth = member.config()
            if actor not in config:
                member.leads = False
