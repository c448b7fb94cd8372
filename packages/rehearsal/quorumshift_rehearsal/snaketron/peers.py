"""A gRPC client for the other SnakeTron nodes."""

import asyncio

from google.protobuf.message import Message
from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError

from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.snaketron.directory import Directory
from quorumshift_rehearsal.snaketron.table import Row

SERVICE = "game_relay.GameRelay"
_STATUS_SECONDS = 1.0
_CHANGE_SECONDS = 3.0


class NoPeer(Exception):
    """A node did not answer; the message says which and why."""


class Peers:
    """Keeps a connection to each node that it has called. Create it inside a running event loop."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._channels: dict[str, Channel] = {}

    def close(self) -> None:
        """Close all connections."""
        for channel in self._channels.values():
            channel.close()

    async def find_leader(self, own_id: str) -> Row | None:
        """Ask all other live nodes who leads, and return the leader with the highest term.

        A follower only knows the leader's ID, so the address comes from the ``servers`` table.
        """
        others = [row for row in self._directory.alive if row.raft_id != own_id]
        statuses = await asyncio.gather(*(self._fetch_status(row) for row in others))
        terms_and_leaders = [
            (status.current_term, row.raft_id if status.is_leader else status.leader_id)
            for row, status in zip(others, statuses, strict=True)
            if status is not None and (status.is_leader or status.leader_id)
        ]
        if not terms_and_leaders:
            return None
        _, leader_id = max(terms_and_leaders)
        return await self._directory.row(leader_id)

    async def change[Reply: Message](
        self, row: Row, method: str, request: Message, reply: type[Reply]
    ) -> Reply:
        """Send a membership change to the node in ``row``. Raises :class:`NoPeer`."""
        return await self._call(row, method, request, reply, _CHANGE_SECONDS)

    async def _fetch_status(self, row: Row) -> pb.RaftStatusResponse | None:
        try:
            return await self._call(
                row, "GetRaftStatus", pb.Empty(), pb.RaftStatusResponse, _STATUS_SECONDS
            )
        except NoPeer:
            return None

    async def _call[Reply: Message](
        self, row: Row, method: str, request: Message, reply: type[Reply], timeout: float
    ) -> Reply:
        """Call a gRPC method on the node in ``row``. Raises :class:`NoPeer` if the call fails."""
        try:
            channel = self._get_channel(row.grpc_address)
            call = UnaryUnaryMethod(channel, f"/{SERVICE}/{method}", type(request), reply)
            # grpclib ends a late call by cancelling its task, and never takes that back, so each
            # call has a task of its own.
            return await asyncio.create_task(call(request, timeout=timeout))
        except (GRPCError, ProtocolError, StreamTerminatedError, OSError, ValueError) as error:
            reason = error.message if isinstance(error, GRPCError) else error
            raise NoPeer(
                f"server {row.raft_id} at {row.grpc_address}, {method}: {reason}"
            ) from None

    def _get_channel(self, grpc_address: str) -> Channel:
        """Return a cached channel. Raises ``ValueError`` if the address, which comes unchecked from
        the table, isn't ``host:port``."""
        if grpc_address not in self._channels:
            host, _, port = grpc_address.rpartition(":")
            self._channels[grpc_address] = Channel(host, int(port))
        return self._channels[grpc_address]
