"""Joins a SnakeTron node to the cluster by sending requests to the leader.

The node asks to become a learner and, depending on its settings, a voter. It retries, because etcd
allows one learner at a time, and no new member for five seconds after a change. A node that has
been removed doesn't rejoin.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from google.protobuf.message import Message

from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.service.core import Core
from quorumshift_rehearsal.snaketron.peers import NoPeer, Peers
from quorumshift_rehearsal.snaketron.raft import Raft, RaftDown
from quorumshift_rehearsal.snaketron.refusals import NOT_THE_LEADER
from quorumshift_rehearsal.snaketron.settings import Settings
from quorumshift_rehearsal.snaketron.table import Row

RETRY_PAUSE_SECONDS = 0.2
CAUGHT_UP_ENTRIES = 10
"""A learner that has fewer entries than this to apply asks for its vote."""


class Joining:
    """The background job that joins this node to the cluster."""

    def __init__(self, settings: Settings, core: Core, raft: Raft, peers: Peers) -> None:
        self._settings = settings
        self._core = core
        self._raft = raft
        self._peers = peers
        self._leader: Row | None = None
        self._stopped = asyncio.Event()
        self._finished = asyncio.Event()
        self._last_message = ""

    async def follow(self) -> None:
        """Join as a learner, and request promotion if the settings say so. Then wait until
        cancelled, because the task shuts down when any background job returns."""
        try:
            await self._retry(self._try_to_join)
            if self._settings.votes_by_itself:
                await self._retry(self._try_to_become_voter)
        finally:
            self._finished.set()
        await asyncio.Event().wait()

    async def stop(self) -> None:
        """Stop sending requests, and wait for the one in progress to finish."""
        self._stopped.set()
        await self._finished.wait()

    async def _retry(self, attempt: Callable[[], Awaitable[bool]]) -> None:
        """Repeat ``attempt`` until it returns true or :meth:`stop` is called."""
        while not self._stopped.is_set() and not await attempt():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RETRY_PAUSE_SECONDS):
                    await self._stopped.wait()

    async def _try_to_join(self) -> bool:
        """Ask to join as a learner if necessary, and return whether this node is now a member."""
        members = self._core.view.members
        if any(member.address == self._core.node.address for member in members):
            return True
        if not members:
            return False  # no cluster yet, or none that can be seen
        try:
            request = pb.JoinAsLearnerRequest(
                node_id=self._raft.raft_id, grpc_addr=self._settings.grpc_address
            )
        except RaftDown:
            return False
        response = await self._call_leader(
            "RequestJoinAsLearner", request, pb.JoinAsLearnerResponse
        )
        return response is not None and self._record_response(
            "join", response.accepted, response.reason
        )

    async def _try_to_become_voter(self) -> bool:
        """Request promotion if caught up. Return true once this node votes or has been removed."""
        if self._core.membership.taken_out.is_set():
            return True
        try:
            status, raft_id = await self._raft.status(), self._raft.raft_id
        except RaftDown:
            return False
        if not status.learner:
            return True
        if status.index - status.applied >= CAUGHT_UP_ENTRIES:
            return False
        request = pb.PromotionRequest(node_id=raft_id)
        response = await self._call_leader("RequestPromotion", request, pb.PromotionResponse)
        return response is not None and self._record_response(
            "promotion", response.promoted, response.reason
        )

    async def _call_leader[Reply: Message](
        self, method: str, request: Message, reply: type[Reply]
    ) -> Reply | None:
        """Call the leader over gRPC. Return ``None`` if there's none, or it doesn't respond."""
        if self._leader is None:
            self._leader = await self._peers.find_leader(self._raft.raft_id)
        if self._leader is None:
            return None
        try:
            return await self._peers.change(self._leader, method, request, reply)
        except NoPeer as error:
            self._leader = None
            self._print_if_changed(str(error))
            return None

    def _record_response(self, operation: str, succeeded: bool, reason: str) -> bool:
        """Log the result, forget a leader that no longer leads, and return ``succeeded``."""
        if reason == NOT_THE_LEADER:
            self._leader = None
        self._print_if_changed(f"{operation}: {'done' if succeeded else reason}")
        return succeeded

    def _print_if_changed(self, text: str) -> None:
        if text != self._last_message:
            self._last_message = text
            print(text, flush=True)
