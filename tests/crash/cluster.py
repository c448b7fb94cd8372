"""The Raft cluster in memory on the hub's time: it ticks while something moves in it, and jumps
while nothing does."""

from __future__ import annotations

import operator
from collections.abc import Hashable, Sequence

from quorumshift.domain.cluster.observation import RaftView, quorum
from tests.servers.memory_cluster import SETTLED, TICK, Config, MemoryCluster, MemoryNode
from tests.servers.memory_raft import MemoryRaft

_PROGRESS = operator.attrgetter("up", "applied")
_SHOWN = operator.attrgetter("up", "applied", "term", "cut", "full", "address")


class JumpingCluster(MemoryCluster):
    """Its time begins at ``now``, with connections that are old enough."""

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
        """See there; each is looked for once."""
        at = len(self.log) if applied is None else applied
        known = self._configs.get(at)
        if known is None:
            known = self._configs[at] = super().config(at)
        return known

    def voters(self) -> list[MemoryNode]:
        """See there; found anew when the log has grown."""
        if self._voters[0] != len(self.log):
            self._voters = (len(self.log), super().voters())
        return self._voters[1]

    def at(self, address: str) -> MemoryNode | None:
        """See there; found anew when the log has grown."""
        if self._at[0] != len(self.log):
            members = [self.nodes[one] for one in self.config()]
            self._at = (len(self.log), {one.address: one for one in reversed(members)})
        return self._at[1].get(address)

    def move(self, node: MemoryNode, address: str) -> None:
        """A member that is down is at another address from now on, and has to catch up."""
        node.address, node.applied = address, 0
        self._at = (0, {})

    def pass_to(self, when: float) -> None:
        """Let the time until then pass."""
        while self.now + TICK <= when:
            if self._quiet():
                self.now += TICK * int((when - self.now) / TICK)
                return
            self.tick()

    def _quiet(self) -> bool:
        state = (self.leader, len(self.log), *map(_PROGRESS, self.nodes.values()))
        if state != self._quiet_in and self._nothing_moves():
            self._quiet_in = state
        return state == self._quiet_in

    def _nothing_moves(self) -> bool:
        if self.leads():
            whole, nodes = len(self.log), self.nodes
            return not any(nodes[one].up and nodes[one].applied != whole for one in self.config())
        return self.leader is None and not self.has_quorum()

    def has_quorum(self) -> bool:
        """Whether a quorum of the voters is up."""
        voters = self.voters()
        return sum(one.up for one in voters) >= quorum(len(voters))


class RememberingRaft(MemoryRaft):
    """Tells the same again while nothing has changed."""

    def __init__(self, cluster: MemoryCluster) -> None:
        super().__init__(cluster)
        self._views: dict[Hashable, RaftView] = {}

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """See there. A look may raise a node's term, but then that state never comes again."""
        cluster = self._cluster
        nodes = map(_SHOWN, cluster.nodes.values())
        key = (cluster.leader, cluster.term, len(cluster.log), *nodes, *addresses)
        if (view := self._views.get(key)) is None:
            view = self._views[key] = super().observe(addresses)
        return view
