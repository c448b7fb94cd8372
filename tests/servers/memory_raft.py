"""Provides a Raft adapter and a test bench for the in-memory cluster."""

from collections.abc import Callable, Sequence

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, Transient
from tests.servers.memory_cluster import Config, MemoryCluster, MemoryNode


class MemoryRaft:
    """Implements ``RaftControl`` over a :class:`MemoryCluster`.

    ``losing``: maps aliases to real addresses. An alias drops the response to every change.
    ``refusing``: changes, such as "remove 3", that are permanently refused.
    ``lying``: changes that are reported as successful but aren't applied.
    ``asked``: every requested change, in order.
    ``learners``: the maximum number of learners.
    """

    abilities = frozenset()
    dialect = Capabilities(
        name="memory",
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,
    )

    def __init__(self, cluster: MemoryCluster) -> None:
        self._cluster = cluster
        self.losing: dict[str, str] = {}
        self.refusing: set[str] = set()
        self.lying: set[str] = set()
        self.asked: list[str] = []
        self.learners = 1

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Return each responding member's report, and the most recent member list that a responding
        voter has."""
        cluster = self._cluster
        queried = {address: cluster.at(self.losing.get(address, address)) for address in addresses}
        responding = {
            address: node
            for address, node in queried.items()
            if node is not None and (node.up or node.cut)
        }
        leads = cluster.leads()
        reports = {address: self._report(node, leads=leads) for address, node in responding.items()}
        responding_voters = [
            node for node in responding.values() if node in cluster.voters() and node.up
        ]
        if not responding_voters:
            return RaftView(
                (), MemberListSource.UNKNOWN, reports, ("No voter returned the member list.",)
            )
        if leads:
            return RaftView(self._list(cluster.config()), MemberListSource.CONFIRMED, reports)
        freshest = max(responding_voters, key=lambda node: (node.term, node.applied))
        local = self._list(cluster.config(freshest.applied))
        return RaftView(local, MemberListSource.LOCAL, reports, ("no quorum confirmed the list",))

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Add a learner."""
        cluster = self._cluster

        def change(asked: MemoryNode) -> None:
            if cluster.at(address) is not None:
                return
            if len(cluster.connected(asked)) < len(cluster.voters()):
                raise Transient(f"Cannot admit {address}: the connections are too young")
            config = cluster.config()
            if list(config.values()).count(RaftRole.LEARNER) >= self.learners:
                raise ChangeRefused(f"Cannot admit {address}: there is a learner already")
            raft_id = str(len(cluster.nodes) + 1)
            cluster.nodes[raft_id] = MemoryNode(address, raft_id)
            cluster.commit({**config, raft_id: RaftRole.LEARNER})

        self._through(f"admit {address}", via, change)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter, when it holds nine tenths of the log."""
        cluster = self._cluster

        def change(asked: MemoryNode) -> None:
            config = cluster.config()
            if raft_id not in config:
                raise ChangeRefused(f"Cannot promote {raft_id}: no such member")
            if config[raft_id] is RaftRole.VOTER:
                return
            node = cluster.nodes[raft_id]
            if not node.up or node.applied < 0.9 * len(cluster.log):
                raise Transient(f"Cannot promote {raft_id}: it is not in sync")
            cluster.commit({**config, raft_id: RaftRole.VOTER})

        self._through(f"promote {raft_id}", via, change)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to a voter that is up and holds the whole log."""
        cluster = self._cluster

        def change(asked: MemoryNode) -> None:
            if cluster.leader == raft_id:
                return
            if cluster.config().get(raft_id) is not RaftRole.VOTER:
                raise ChangeRefused(f"Cannot move leadership to {raft_id}: it is no voter")
            node = cluster.nodes[raft_id]
            if not node.up or node.applied < len(cluster.log):
                raise Transient(f"Cannot move leadership to {raft_id}: it does not answer or lags")
            cluster.leader = raft_id
            cluster.term += 1

        self._through(f"move leadership to {raft_id}", via, change)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member. Removing a running voter requires a quorum of the rest to have been
        connected long enough."""
        cluster = self._cluster

        def change(asked: MemoryNode) -> None:
            config = cluster.config()
            if raft_id not in config:
                return
            if raft_id == cluster.leader:
                raise ChangeRefused(f"Cannot remove {raft_id}: that member is now the leader")
            node = cluster.nodes[raft_id]
            remaining = [other for other in cluster.voters() if other is not node]
            if config[raft_id] is RaftRole.VOTER and node.up:
                settled = [other for other in cluster.connected(asked) if other is not node]
                if len(settled) < quorum(len(remaining)):
                    raise Transient(f"Cannot remove {raft_id}: the connections are too young")
            cluster.commit({other: config[other] for other in config if other != raft_id})
            node.up = False

        self._through(f"remove {raft_id}", via, change)

    def _through(
        self, description: str, via: Sequence[str], change: Callable[[MemoryNode], None]
    ) -> None:
        """Apply a change through the first address in ``via`` that's a running voter with a
        leader."""
        cluster = self._cluster
        failures = []
        self.asked.append(description)
        if description in self.lying:
            return
        for address in via:
            node = cluster.at(self.losing.get(address, address))
            if node is None or not node.up or node not in cluster.voters():
                failures.append(f"{address}: no voter answers")
            elif not cluster.leads():
                failures.append(f"{address}: no leader")
            else:
                if description in self.refusing:
                    raise ChangeRefused(f"Cannot {description}: {address} answered no")
                change(node)
                if address in self.losing:
                    change(node)  # changes are idempotent, so this only checks the result
                return
        raise Transient(f"Cannot {description}: {'; '.join(failures) or 'no address to ask'}")

    def _report(self, node: MemoryNode, *, leads: bool) -> MemberStatus:
        """Build a node's status. ``leads`` is whether the cluster has a leader."""
        cluster = self._cluster
        leads = leads and node.up
        if leads:
            node.term = cluster.term
        config = cluster.config(node.applied)
        voters = frozenset(other for other in config if config[other] is RaftRole.VOTER)
        is_voter = cluster.config().get(node.raft_id) is RaftRole.VOTER
        return MemberStatus(
            raft_id=node.raft_id,
            term=node.term,
            leader=cluster.leader if leads else None,
            last_index=node.applied,
            applied_index=node.applied,
            voters=voters if is_voter else None,
            alarms=("alarm NOSPACE",) if node.full else (),
        )

    def _list(self, config: Config) -> tuple[RaftMember, ...]:
        nodes = self._cluster.nodes
        return tuple(
            RaftMember(raft_id, nodes[raft_id].address, config[raft_id]) for raft_id in config
        )


class MemoryBench:
    """An in-memory :class:`~tests.servers.bench.RaftBench`. ``address`` maps a node's number to its
    address."""

    def __init__(self, address: Callable[[int], str] = "10.0.0.{}".format) -> None:
        self._address = address
        self.voters = tuple(address(number) for number in range(3))
        self.cluster = MemoryCluster(self.voters)
        self.control = MemoryRaft(self.cluster)

    def spare(self, number: int) -> str:
        return self._address(3 + number)

    def boot(self, address: str) -> None:
        node = self._member(address)
        node.up, node.since = True, self.cluster.now

    def crash(self, address: str) -> None:
        self._member(address).up = False

    def losing_replies(self, address: str) -> str:
        alias = f"losing-{address}"
        self.control.losing[alias] = address
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        """Commit an entry, if the node at ``via`` has a leader."""
        serves = self._serves(via) and not any(node.full for node in self.cluster.voters())
        if serves:
            self.cluster.commit((key, value))
        return serves

    def read(self, key: str, via: str) -> str | None:
        """The last value committed for ``key``."""
        if not self._serves(via):
            return None
        written = [entry for entry in self.cluster.log if isinstance(entry, tuple)]
        return dict(written).get(key)

    def pause(self) -> None:
        self.cluster.tick()

    def _serves(self, via: str) -> bool:
        node = self.cluster.at(via)
        return node in self.cluster.voters() and node.up and self.cluster.leads()

    def _member(self, address: str) -> MemoryNode:
        node = self.cluster.at(address)
        assert node is not None, f"{address} is no member"
        return node
