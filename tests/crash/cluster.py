"""Runs the in-memory Raft cluster in virtual time, skipping the ticks in which nothing changes."""

import operator
from collections.abc import Hashable, Sequence

from quorumshift.domain.cluster.observation import RaftView, quorum
from tests.servers.memory_cluster import SETTLED, TICK_SECONDS, Config, MemoryCluster, MemoryNode
from tests.servers.memory_raft import MemoryRaft

_PROGRESS = operator.attrgetter("up", "applied")
_SHOWN = operator.attrgetter("up", "applied", "term", "cut", "full", "address")


class JumpingCluster(MemoryCluster):
    """A cluster that starts at ``now``, with a leader and settled connections."""

    def __init__(self, addresses: Sequence[str], now: float) -> None:
        self._configs: dict[int, Config] = {}
        self._voters: tuple[int, list[MemoryNode]] = (0, [])
        self._at: tuple[int, dict[str, MemoryNode]] = (0, {})
        self._quiet_in: object = None
        super().__init__(addresses)
        self.now = now
        self.leader = "1"
        self._election_at = now
        for node in self.nodes.values():
            node.since = now - SETTLED

    def config(self, applied: int | None = None) -> Config:
        """Return the membership at a log index, from a cache if possible."""
        index = len(self.log) if applied is None else applied
        membership = self._configs.get(index)
        if membership is None:
            membership = self._configs[index] = super().config(index)
        return membership

    def voters(self) -> list[MemoryNode]:
        """Return the voters, which are cached until the log grows."""
        if self._voters[0] != len(self.log):
            self._voters = (len(self.log), super().voters())
        return self._voters[1]

    def at(self, address: str) -> MemoryNode | None:
        """Return the member at this address. The lookup table is cached until the log grows."""
        if self._at[0] != len(self.log):
            members = [self.nodes[raft_id] for raft_id in self.config()]
            self._at = (len(self.log), {node.address: node for node in reversed(members)})
        return self._at[1].get(address)

    def move(self, node: MemoryNode, address: str) -> None:
        """Give a stopped member a new address, and make it catch up from the start of the log."""
        node.address, node.applied = address, 0
        self._at = (0, {})

    def pass_to(self, when: float) -> None:
        """Advance the cluster's clock to ``when``."""
        while self.now + TICK_SECONDS <= when:
            if self._quiet():
                self.now += TICK_SECONDS * int((when - self.now) / TICK_SECONDS)
                return
            self.tick()

    def _quiet(self) -> bool:
        state = (self.leader, len(self.log), *map(_PROGRESS, self.nodes.values()))
        if state != self._quiet_in and self._nothing_moves():
            self._quiet_in = state
        return state == self._quiet_in

    def _nothing_moves(self) -> bool:
        if self.leads():
            last_index, nodes = len(self.log), self.nodes
            return not any(
                nodes[raft_id].up and nodes[raft_id].applied != last_index
                for raft_id in self.config()
            )
        return self.leader is None and not self.has_quorum()

    def has_quorum(self) -> bool:
        """Whether a quorum of the voters is up."""
        voters = self.voters()
        return sum(node.up for node in voters) >= quorum(len(voters))


class RememberingRaft(MemoryRaft):
    """A ``MemoryRaft`` that caches its view of each cluster state."""

    def __init__(self, cluster: MemoryCluster) -> None:
        super().__init__(cluster)
        self._views: dict[Hashable, RaftView] = {}

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Return the cached view. Observing can raise a node's term, but that's safe to cache,
        because the earlier state never recurs."""
        cluster = self._cluster
        nodes = map(_SHOWN, cluster.nodes.values())
        key = (cluster.leader, cluster.term, len(cluster.log), *nodes, *addresses)
        if (view := self._views.get(key)) is None:
            view = self._views[key] = super().observe(addresses)
        return view
