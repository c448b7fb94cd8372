"""Simulates a Raft cluster in memory, with quorums, terms, catch-up and etcd's connection checks.

Only :meth:`MemoryCluster.tick` advances time, so every run is the same. As a simplification, an
entry is either committed by a quorum at once or refused, and is never left undecided in one node's
log.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import RaftRole, quorum

TICK_SECONDS = 0.1
ELECTION_SECONDS = 1.0
SETTLED = 5.0
"""How many seconds a voter must have been up before it counts as connected."""
CATCH_UP = 20
"""Entries that a lagging node receives in one tick."""


@dataclass(eq=False)
class MemoryNode:
    """One node's state and injected faults.

    ``since``: when the node started.
    ``applied``: how many log entries it has.
    ``frozen``: it's down, but its peers still consider it connected.
    ``cut``: it's down as far as its peers know, but still responds to clients.
    ``deaf``: it can connect to its peers, but they can't connect to it.
    ``full``: it's out of space, so the cluster rejects writes.
    """

    address: str
    raft_id: str
    up: bool = False
    since: float = 0.0
    applied: int = 0
    term: int = 1
    frozen: bool = False
    cut: bool = False
    deaf: bool = False
    full: bool = False


Config = dict[str, RaftRole]


class MemoryCluster:
    """The nodes and their shared log. An entry is either a configuration (roles by member ID) or a
    key-value pair."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self.now = 0.0
        self.term = 1
        self.nodes = {
            str(number): MemoryNode(address, str(number), up=True, applied=1)
            for number, address in enumerate(addresses, 1)
        }
        first: Config = dict.fromkeys(self.nodes, RaftRole.VOTER)
        self.log: list[Config | tuple[str, str]] = [first]
        self.leader: str | None = None
        self._election_at = ELECTION_SECONDS

    def config(self, applied: int | None = None) -> Config:
        """Return the configuration after ``applied`` entries, or the committed one by default."""
        entries = self.log[:applied]
        return next((entry for entry in reversed(entries) if isinstance(entry, dict)), {})

    def voters(self) -> list[MemoryNode]:
        config = self.config()
        return [self.nodes[raft_id] for raft_id in config if config[raft_id] is RaftRole.VOTER]

    def at(self, address: str) -> MemoryNode | None:
        """Return the member at this address, if any."""
        config = self.config()
        return next(
            (self.nodes[raft_id] for raft_id in config if self.nodes[raft_id].address == address),
            None,
        )

    def leads(self) -> bool:
        """Whether a leader has a quorum of voters that hold the whole log."""
        if self.leader is None or self.leader not in self.config():
            return False
        voters = self.voters()
        in_sync = [node for node in voters if node.up and node.applied == len(self.log)]
        return self.nodes[self.leader] in in_sync and len(in_sync) >= quorum(len(voters))

    def commit(self, entry: Config | tuple[str, str]) -> None:
        """Append an entry. The caller must check :meth:`leads` first."""
        in_sync = [
            node for node in self.nodes.values() if node.up and node.applied == len(self.log)
        ]
        self.log.append(entry)
        for node in in_sync:
            node.applied = len(self.log)

    def connected(self, asked: MemoryNode, since: float = SETTLED) -> list[MemoryNode]:
        """Return the voters that the node ``asked`` considers to have been connected for ``since``
        seconds."""
        return [
            node
            for node in self.voters()
            if node is asked
            or ((node.frozen or (node.up and self.now - node.since >= since)) and not node.deaf)
        ]

    def tick(self) -> None:
        """Let a tenth of a second pass: replication, loss of a leader, elections."""
        self.now = round(self.now + TICK_SECONDS, 6)
        self._replicate()
        if self.leader is not None and not self.leads():
            self.leader = None
            self._election_at = self.now + ELECTION_SECONDS
        if self.leader is None and self.now >= self._election_at:
            self._elect()

    def _replicate(self) -> None:
        """Send entries to lagging nodes. This needs a quorum that's up, even if it hasn't caught
        up."""
        voters = self.voters()
        up = [node.raft_id for node in voters if node.up]
        if self.leader in up and len(up) >= quorum(len(voters)):
            for node in (self.nodes[raft_id] for raft_id in self.config()):
                if node.up:
                    node.applied = min(len(self.log), node.applied + CATCH_UP)

    def _elect(self) -> None:
        voters = self.voters()
        running = [node for node in voters if node.up]
        candidates = [node for node in running if node.applied == len(self.log)]
        if len(running) < quorum(len(voters)) or not candidates:
            return
        self.term += 1
        self.leader = candidates[0].raft_id
