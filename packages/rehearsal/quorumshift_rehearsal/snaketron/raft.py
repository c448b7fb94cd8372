"""This node's own member of the Raft cluster, and what it reports about itself over gRPC."""

import contextlib
from collections.abc import Mapping

from quorumshift.servers.etcd.launcher.client import Member, NoAnswer, Status
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.service.core import Core
from quorumshift_rehearsal.snaketron.directory import Directory
from quorumshift_rehearsal.snaketron.players import Players
from quorumshift_rehearsal.snaketron.registration import Registration
from quorumshift_rehearsal.snaketron.settings import Settings

_TIMEOUT_SECONDS = 1.0
_CONFIRMATION_SHARE = 0.6
"""The fraction of the caller's remaining time to spend waiting for a quorum's confirmation."""


class RaftDown(Exception):
    """This node can't answer Raft requests. The message says why."""


class Raft:
    """Presents the local etcd as a SnakeTron Raft member.

    SnakeTron's IDs come from the ``servers`` table. etcd has its own, so they're matched by
    address.
    """

    def __init__(
        self,
        settings: Settings,
        core: Core,
        registration: Registration,
        directory: Directory,
        players: Players,
    ) -> None:
        self._settings = settings
        self._core = core
        self._registration = registration
        self._directory = directory
        self._players = players
        self._own_address = settings.node.address

    @property
    def raft_id(self) -> str:
        """This node's ID in the ``servers`` table. Raises :class:`RaftDown` until it has one."""
        if self._registration.raft_id is None:
            raise RaftDown(
                "this node has no ID yet, because it could not write to the servers table"
            )
        return self._registration.raft_id

    async def status(self) -> Status:
        """Fetch the local etcd's status. Raises :class:`RaftDown` if it doesn't respond."""
        try:
            return await self._core.gateway.status(self._own_address, _TIMEOUT_SECONDS)
        except NoAnswer as error:
            raise RaftDown(f"Raft is not running: {error}") from None

    async def confirmed_members(self, seconds: float = _TIMEOUT_SECONDS) -> tuple[Member, ...]:
        """Fetch the member list, confirmed by a quorum. Raises ``NoAnswer``."""
        reply = await self._core.gateway.members(self._own_address, seconds, confirmed=True)
        return reply.members

    async def build_status_response(self, seconds: float | None) -> pb.RaftStatusResponse:
        """Answer GetRaftStatus. The extended API adds the node's ID, connections and member list.

        ``seconds`` is the time until the caller's deadline, if any. Raises :class:`RaftDown`.
        """
        raft_id = self.raft_id
        extended = self._settings.extended
        if extended and not self._core.membership.etcd.is_running:
            return pb.RaftStatusResponse(node_id=raft_id, open_connections=len(self._players))
        status = await self.status()
        members, confirmed = await self._fetch_members(status, seconds)
        ids = await self._directory.ids(member.address for member in members)
        response = pb.RaftStatusResponse(
            is_leader=status.leads,
            leader_id=raft_id if status.leads else _find_leader_id(status, members, ids),
            leader_addr=self._settings.grpc_address if status.leads else "",
            current_term=status.term,
            last_log_index=status.index,
            last_applied=status.applied,
        )
        if extended:
            response.node_id = raft_id
            response.open_connections = len(self._players)
            # Omit the list if any ID is unknown, because a partial list would look complete.
            if ids.keys() >= {member.address for member in members}:
                response.members.extend(await self._build_member_messages(members, ids))
                response.members_confirmed = confirmed
        return response

    async def _fetch_members(
        self, status: Status, seconds: float | None
    ) -> tuple[tuple[Member, ...], bool]:
        """Return the best available member list, and whether a quorum has just confirmed it."""
        if status.learner:  # etcd's learners don't serve the list, so use the leader's last one
            return self._core.view.members, False
        gateway = self._core.gateway
        if self._settings.extended and status.leads:
            timeout = min(_TIMEOUT_SECONDS, _CONFIRMATION_SHARE * (seconds or _TIMEOUT_SECONDS))
            with contextlib.suppress(NoAnswer):  # without a quorum, fall back to the local list
                reply = await gateway.members(self._own_address, timeout, confirmed=True)
                return reply.members, (reply.told_by, reply.term) == (status.raft_id, status.term)
        with contextlib.suppress(NoAnswer):
            return (await gateway.members(self._own_address, _TIMEOUT_SECONDS)).members, False
        return self._core.view.members, False

    async def _build_member_messages(
        self, members: tuple[Member, ...], ids: Mapping[str, str]
    ) -> list[pb.RaftMember]:
        entries = []
        for member in members:
            row = await self._directory.row(ids[member.address])
            entries.append(
                pb.RaftMember(
                    node_id=ids[member.address],
                    grpc_addr=row.grpc_address if row else "",
                    is_learner=member.learner,
                )
            )
        return entries


def _find_leader_id(status: Status, members: tuple[Member, ...], ids: Mapping[str, str]) -> str:
    """Return the leader's ID in the ``servers`` table, or an empty string if it's unknown."""
    address = next((member.address for member in members if member.raft_id == status.leader), "")
    return ids.get(address, "")
