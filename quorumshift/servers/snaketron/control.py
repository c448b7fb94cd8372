"""SnakeTron's nodes, asked and changed over gRPC (``docs/snaketron.md`` has the contract).

``ChangeRefused`` means *no*: only another change can make this one possible. ``Transient`` means
*not yet*: a learner is catching up, an election runs, or a reply was lost. After a lost reply, and
after a reason that we do not know, we look at the cluster before we raise anything. If the leader's
version does not have a call, the error names that call.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.cluster.observation import RaftView
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.servers.snaketron import KIND, changes
from quorumshift.servers.snaketron.relay import run
from quorumshift.servers.snaketron.view import NodeRegistry, SnaketronNodes


class SnaketronRaft:
    """A cluster of SnakeTron nodes (implements :class:`~quorumshift.ports.RaftControl`).

    ``port``: of gRPC, the same on every node. ``timeout``: seconds for one call to one node;
    :meth:`observe` takes at most that long, however many nodes are silent, plus the time to read
    the registry. ``registry``: the table of servers. It has the ids of nodes that do not tell
    theirs, and the nodes that it lists as alive are asked too. ``None``: every node must speak the
    extension.
    """

    dialect: Capabilities = KIND.full_capabilities

    def __init__(
        self, port: int = 50051, timeout: float = 1.0, registry: NodeRegistry | None = None
    ) -> None:
        self._port = port
        self._timeout = timeout
        self._registry = registry

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses, and those of the registry, at once.

        A silent node, or a registry that cannot be read now, is not an error: the view's
        ``unknown`` says so. Raises ``MissingResource`` when the registry does.
        """
        return run(self._nodes(addresses).observe())

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Make the node at ``address`` a learner. The node tells its id, or else the registry
        does."""
        run(changes.admit(self._nodes(via), address))

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. ``Transient`` while the learner is catching up."""
        run(changes.promote(self._nodes(via), raft_id))

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and see that it leads.

        The leader is asked. If it only speaks the first contract, the voter itself is asked, and
        then stands for election.
        """
        run(changes.transfer(self._nodes(via), raft_id))

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        run(changes.remove(self._nodes(via), raft_id))

    def _nodes(self, via: Sequence[str]) -> SnaketronNodes:
        return SnaketronNodes(via, self._port, self._timeout, self._registry)
