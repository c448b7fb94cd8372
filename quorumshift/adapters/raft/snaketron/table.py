"""The table of servers, which knows the Raft ids of nodes that do not tell theirs.

The row of a dead server counts as alive for half a minute after its last heartbeat, and a new node
may have its address by then. So a row is only believed if the node itself does not tell its id. A
row that a node contradicts is a doubt.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.adapters.raft.snaketron.statuses import NodeStatus
from quorumshift.domain.errors import Transient
from quorumshift.ports.raft import NodeRegistry, Server


@dataclass(frozen=True, slots=True)
class Table:
    """``servers``: the rows of servers that are alive. ``doubts``: what could not be read, one
    sentence each."""

    servers: tuple[Server, ...] = ()
    doubts: tuple[str, ...] = ()

    def ids(self, address: str) -> tuple[str, ...]:
        """The Raft ids in the rows of this address."""
        return tuple(row.raft_id for row in self.servers if row.address == address)

    def raft_id(self, address: str) -> str:
        """The id of this address; empty if there is none, or more than one."""
        ids = self.ids(address)
        return ids[0] if len(ids) == 1 else ""

    def contradicted(self, statuses: Iterable[NodeStatus]) -> tuple[str, ...]:
        """The rows that the node at their address contradicts, one sentence each."""
        return tuple(
            f"The table of servers lists {one.address} as node {row}, but the node there says that "
            f"it is node {one.raft_id}. Wait until the row's heartbeat is 30 s old. If it stays "
            "younger, find out which two servers share the address."
            for one in statuses
            if one.raft_id
            for row in self.ids(one.address)
            if row != one.raft_id
        )


def read_table(registry: NodeRegistry | None) -> Table:
    """Read the table; it is empty without a registry. Raises ``MissingResource`` as the registry
    does."""
    if registry is None:
        return Table()
    try:
        read = registry.servers()
    except Transient as error:
        return Table(doubts=(f"The table of servers could not be read: {str(error).rstrip('.')}.",))
    return Table(read.servers, read.unknown)
