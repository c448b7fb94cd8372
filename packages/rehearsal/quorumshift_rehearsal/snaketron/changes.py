"""Applies the membership and leadership changes of SnakeTron's gRPC API to etcd.

Only the leader makes changes. Each is safe to repeat, and succeeds if it's already in effect.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

from quorumshift.servers.etcd.launcher.client import Invalid, Member, NoAnswer
from quorumshift_rehearsal.service.core import Core
from quorumshift_rehearsal.service.node import PEER_PORT
from quorumshift_rehearsal.snaketron.directory import Directory
from quorumshift_rehearsal.snaketron.raft import Raft
from quorumshift_rehearsal.snaketron.refusals import NOT_THE_LEADER, NOT_YET, format_refusal
from quorumshift_rehearsal.snaketron.table import Unreachable

_TIMEOUT_SECONDS = 3.0
_LEADER_SECONDS = 1.0
_RETRY_PAUSE_SECONDS = 0.05
_MEMBER_PATH = "/v3/cluster/member/"
TRANSFER_PATH = "/v3/maintenance/transfer-leadership"


@dataclass(frozen=True, slots=True)
class Outcome:
    """Whether the change is now in effect, and if not, the reason for the operator."""

    done: bool
    reason: str = ""


Members = Mapping[str, Member]
"""etcd's members, by address."""
Change = Callable[[Members], Awaitable[Outcome]]


class Changes:
    """Handles change requests, any of which may raise ``RaftDown``.

    A ``raft_id`` parameter is an ID in the ``servers`` table. ``Member.raft_id`` is etcd's own ID.
    """

    def __init__(self, core: Core, directory: Directory, raft: Raft, *, extended: bool) -> None:
        self._core = core
        self._directory = directory
        self._raft = raft
        self._format_error = format_refusal if extended else str
        self._own_address = core.node.address

    async def join(self, raft_id: str, grpc_address: str) -> Outcome:
        """Make the server at ``grpc_address`` (``host:port``) a learner."""
        return await self._apply_as_leader(partial(self._join, raft_id, grpc_address))

    async def promote(self, raft_id: str) -> Outcome:
        """Make a learner a voter. etcd rejects this until the learner has caught up."""
        return await self._apply_as_leader(partial(self._promote, raft_id))

    async def remove(self, raft_id: str) -> Outcome:
        """Remove a member from the cluster."""
        return await self._apply_as_leader(partial(self._remove, raft_id))

    async def transfer(self, raft_id: str) -> Outcome:
        """Transfer leadership to a voter. Either the leader or that voter can handle this."""
        if raft_id == self._raft.raft_id:
            return await self._take_leadership()
        return await self._apply_as_leader(partial(self._transfer, raft_id))

    async def _apply_as_leader(self, change: Change) -> Outcome:
        """Call ``change`` with the quorum-confirmed members, or fail if this node doesn't lead."""
        if not (await self._raft.status()).leads:
            return Outcome(False, NOT_THE_LEADER)
        try:
            members = await self._raft.confirmed_members()
            return await change({member.address: member for member in members})
        except (NoAnswer, Invalid, Unreachable) as error:
            return Outcome(False, self._format_error(error))

    async def _join(self, raft_id: str, grpc_address: str, members: Members) -> Outcome:
        """Add the server as a learner, provided that it's registered at the requested address."""
        address = grpc_address.rpartition(":")[0]
        row = await self._directory.sure_row(raft_id)
        if row is None or row.address != address:
            location = f"at {row.address}" if row else "nowhere"
            requested = address or repr(grpc_address)
            return Outcome(False, f"server {raft_id} is registered {location}, not at {requested}")
        if address not in members:
            peers = [f"http://{address}:{PEER_PORT}"]
            await self._call_etcd(_MEMBER_PATH + "add", peerURLs=peers, isLearner=True)
        return Outcome(True)

    async def _promote(self, raft_id: str, members: Members) -> Outcome:
        member = await self._find_member(raft_id, members)
        if isinstance(member, str):
            return Outcome(False, f"No such member: {member}; add it as a learner first")
        if member.learner:
            await self._call_etcd(_MEMBER_PATH + "promote", ID=member.raft_id)
        return Outcome(True)

    async def _remove(self, raft_id: str, members: Members) -> Outcome:
        """Remove the server's member. A registered server with no member counts as removed."""
        member = await self._find_member(raft_id, members)
        if isinstance(member, str):
            is_registered = await self._directory.sure_row(raft_id) is not None
            return Outcome(is_registered, "" if is_registered else member)
        await self._call_etcd(_MEMBER_PATH + "remove", ID=member.raft_id)
        return Outcome(True)

    async def _transfer(self, raft_id: str, members: Members) -> Outcome:
        member = await self._find_member(raft_id, members)
        if isinstance(member, str):
            return Outcome(False, f"Only a voter can lead: {member}")
        await self._call_etcd(TRANSFER_PATH, targetID=member.raft_id)
        return Outcome(True)

    async def _take_leadership(self) -> Outcome:
        """Make this node the leader. In etcd, that requires asking the current leader."""
        status = await self._raft.status()
        if status.leads:
            return Outcome(True)
        clock = asyncio.get_running_loop().time
        deadline = clock() + _LEADER_SECONDS
        reason = f"{NOT_YET}: there is no known leader to transfer leadership from"
        while (remaining := deadline - clock()) > 0:
            leader = await self._core.view.find_leader(remaining)
            if leader is None:
                continue
            try:
                await self._call_etcd(TRANSFER_PATH, leader.address, targetID=status.raft_id)
            except (NoAnswer, Invalid) as error:
                reason = self._format_error(error)
                self._core.view.doubt(leader)  # our view of the leader may be out of date
                await asyncio.sleep(_RETRY_PAUSE_SECONDS)
            else:
                return Outcome(True)
        return Outcome(False, reason)

    async def _find_member(self, raft_id: str, members: Members) -> Member | str:
        """Return the server's etcd member, or a string that explains why it has none."""
        row = await self._directory.sure_row(raft_id)
        if row is None:
            return f"server {raft_id!r} is not in the servers table"
        if not self._directory.is_current(row):
            return f"server {raft_id} was replaced by a newer server at {row.address}"
        return members.get(row.address, f"server {raft_id} at {row.address} is not a member")

    async def _call_etcd(self, path: str, address: str = "", **body: object) -> None:
        """Call the etcd at ``address``, or the local one. Raises ``NoAnswer`` or ``Invalid``."""
        payload = json.dumps(body).encode()
        await self._core.gateway.call(address or self._own_address, path, payload, _TIMEOUT_SECONDS)
