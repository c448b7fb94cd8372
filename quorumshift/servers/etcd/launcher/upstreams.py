"""Chooses the member that serves a client's connection, and relays bytes between the two."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from quorumshift.launcher import wire
from quorumshift.launcher.channel import Channel
from quorumshift.servers.etcd.launcher.client import Leader, View
from quorumshift.servers.etcd.launcher.security import ClusterSecurity

NO_MEMBER = "no etcd member responded"
_LEADER_SECONDS = 2.5
_LAST_RESPONSES_SECONDS = 1.0
"""The time that a removed member gets to finish its responses and close its connections."""


@dataclass(frozen=True, slots=True)
class Upstream:
    """One client's connection to a member. ``leader`` is set if it was chosen because it leads."""

    address: str
    channel: Channel
    leader: Leader | None = None


class Upstreams:
    """Opens connections to members. Each method returns ``None`` if no member accepts one."""

    def __init__(self, own_address: str, view: View, security: ClusterSecurity | None) -> None:
        self.own_address = own_address
        self.view = view
        self.security = security
        self._avoid_member_until = float("-inf")

    @property
    def is_member_leaving(self) -> bool:
        """Whether this task's member is about to be removed."""
        return asyncio.get_running_loop().time() < self._avoid_member_until

    def avoid_own_member(self, seconds: float) -> None:
        """Send new connections to the leader for this long."""
        self._avoid_member_until = asyncio.get_running_loop().time() + seconds

    async def to_own_member(self, connections: wire.Connections) -> Upstream | None:
        """Connect to this task's member, whatever its role."""
        return await self._open(connections, self.own_address)

    async def to_voter(self, connections: wire.Connections) -> Upstream | None:
        """Connect to this task's member if that votes and runs, or else to the leader."""
        upstream = await self.to_own_member(connections) if await self._can_member_serve() else None
        return upstream or await self.to_leader(connections)

    async def to_leader(self, connections: wire.Connections) -> Upstream | None:
        """Connect to the leader, or else to any voter."""
        view = self.view
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if view.locked_out else _LEADER_SECONDS):
                while True:
                    if leader := await view.find_leader(None):
                        if upstream := await self._open(connections, leader.address, leader):
                            return upstream
                        view.doubt(leader)
        return await self._open(connections, view.responder) if view.responder else None

    async def tunnel(
        self, client: Channel, upstream: Upstream, inspect: Callable[[bytes], bytes] = bytes
    ) -> None:
        """Relay bytes until one side ends. ``inspect`` gets those from the client."""
        with contextlib.closing(upstream.channel) as server:
            await first_of(
                client.relay_to(server, inspect),
                server.relay_to(client),
                self.wait_for_removal(upstream),
            )

    async def wait_for_deletion(self, *users: str) -> None:
        """See :meth:`ClusterSecurity.wait_for_deletion`."""
        await (self.security.wait_for_deletion(*users) if self.security else asyncio.Future())

    async def wait_for_removal(self, upstream: Upstream) -> None:
        """Return when the member has been removed. If its host is lost, it closes no connection,
        and a watch would hang forever."""
        await self.view.member_leaves(upstream.address)
        await asyncio.sleep(_LAST_RESPONSES_SECONDS)

    async def _can_member_serve(self) -> bool:
        view, own = self.view, self.own_address
        if view.locked_out:  # then no learner can have joined
            return True
        return (
            view.votes(own) and not self.is_member_leaving and not await view.is_still_learner(own)
        )

    async def _open(
        self, connections: wire.Connections, address: str, leader: Leader | None = None
    ) -> Upstream | None:
        """Connect to a member. The leader has been secured, but another member may be starting from
        a snapshot without authentication, or may not have caught up."""
        if self.security and not leader and not await self.security.is_closed(address):
            return None
        try:
            return Upstream(address, await connections.open(address), leader)
        except wire.NotSent:
            return None


async def first_of(*parts: Coroutine[Any, Any, object]) -> None:
    """Run these concurrently until one ends or fails."""
    tasks = [asyncio.create_task(part) for part in parts]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
