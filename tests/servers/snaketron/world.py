"""Provides scripted SnakeTron nodes, a fake ``servers`` table, and an adapter that's connected to
both.

A node has one of two APIs. The *original* API reports the leader and the log position, and can add
and promote learners. The *extended* API also reports the node's own ID and the member list, and can
remove members and transfer leadership.
"""

import contextlib
from dataclasses import dataclass, field

from grpclib.const import Status
from grpclib.exceptions import GRPCError

from awsstage.core.block import take_block
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift.servers.snaketron.control import SnaketronRaft
from quorumshift.servers.snaketron.view import RegisteredServers, Server
from tests.servers.snaketron.nodes import ORIGINAL_RPCS, RelayNodes, ScriptedNode, build_member

TIMEOUT = 10.0
"""For nodes that are expected to respond, so that a busy machine doesn't cause a timeout."""
SHORT_TIMEOUT = 0.5
"""For nodes that never respond."""
NOT_UP = GRPCError(Status.UNAVAILABLE, "raft is not initialized")


@dataclass
class FakeServersTable:
    """A ``servers`` table with fixed rows. If ``error`` is set, reading the table raises it."""

    servers_: tuple[Server, ...] = ()
    unknown: tuple[str, ...] = ()
    error: Exception | None = None
    reads: int = field(default=0)

    def servers(self) -> RegisteredServers:
        self.reads += 1
        if self.error is not None:
            raise self.error
        return RegisteredServers(self.servers_, self.unknown)


class World:
    """Numbered nodes on a block of loopback addresses. Call :meth:`close` to stop them."""

    def __init__(self) -> None:
        self.block = take_block()
        self.nodes = RelayNodes(self.block.aws)

    def at(self, number: int) -> str:
        """The address of node ``number``."""
        return self.block.task(number)

    def raft(self, *rows: tuple[str, int], timeout: float = TIMEOUT) -> SnaketronRaft:
        """Return an adapter whose ``servers`` table has these rows (see :meth:`table`). Without
        rows, it has no table."""
        table = self.table(*rows) if rows else None
        return SnaketronRaft(self.nodes.port, timeout, table)

    def table(self, *rows: tuple[str, int]) -> FakeServersTable:
        """Return a ``servers`` table. The row ``("7", 2)`` registers Raft ID 7 at node 2's
        address."""
        return FakeServersTable(tuple(Server(raft_id, self.at(n), "active") for raft_id, n in rows))

    def serve(self, number: int, script: ScriptedNode, *, first: bool = False) -> ScriptedNode:
        """Start node ``number``, and return its script. With ``first``, the node has only the
        original API."""
        if first:
            self.nodes.serve(self.at(number), script, calls=ORIGINAL_RPCS)
        else:
            self.nodes.serve(self.at(number), script)
        return script

    def members(self, *numbers: int, learners: tuple[int, ...] = ()) -> list[pb.RaftMember]:
        """Return a member list of these voters and learners. Each member's ID is its node
        number."""
        return [
            build_member(str(number), self.at(number), learner=number in learners)
            for number in (*numbers, *learners)
        ]

    def close(self) -> None:
        """End all servers."""
        with contextlib.closing(self.block.lock):
            self.nodes.close()


def build_original_status(
    leader: str = "", *, leads: bool = False, term: int = 3, last: int = 20, applied: int = 20
) -> pb.RaftStatusResponse:
    """Return a status of the original API. ``leads`` is whether the node itself is the leader."""
    return pb.RaftStatusResponse(
        is_leader=leads,
        leader_id=leader,
        leader_addr="somewhere:50051" if leads else "",
        current_term=term,
        last_log_index=last,
        last_applied=applied,
    )


def build_extended_status(
    node_id: str,
    leader: str,
    members: list[pb.RaftMember],
    *,
    term: int = 3,
    applied: int = 20,
    confirmed: bool | None = None,
    connections: int = 0,
) -> pb.RaftStatusResponse:
    """Return a status of the extended API. The node leads if ``node_id`` equals ``leader``, and by
    default only a leader's list is confirmed."""
    status = build_original_status(leader, leads=node_id == leader, term=term, applied=applied)
    status.node_id = node_id
    status.members.extend(members)
    status.members_confirmed = (node_id == leader) if confirmed is None else confirmed
    status.open_connections = connections
    return status
