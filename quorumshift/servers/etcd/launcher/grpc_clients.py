"""Relays gRPC connections, and tells their clients when to open another one.

A connection is relayed whole, and its calls aren't read. So it goes to this task's member if that
votes, where ``defrag`` and ``endpoint status`` belong, and otherwise to the leader. It gets a
GOAWAY when that choice changes, and its client then sends new calls over a new connection.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection

from quorumshift.launcher import wire
from quorumshift.launcher.channel import Channel
from quorumshift.launcher.limits import RequestMemory
from quorumshift.servers.etcd.launcher import http2
from quorumshift.servers.etcd.launcher.upstreams import NO_MEMBER, Upstream, Upstreams, first_of

_GREETING_SECONDS = 1.5
"""With the wait for a leader, this is less than a load balancer gives its gRPC health check."""
_REDIRECT_SECONDS = 5.0
"""How long a removal waits for the open calls. Some never end, such as one that awaits a lock."""
_REMOVAL_SECONDS = 10.0
"""How long an announced removal may take. If it fails, the member then gets connections again."""


class GrpcClients:
    """Serves this task's gRPC connections."""

    def __init__(self, upstreams: Upstreams, memory: RequestMemory) -> None:
        self._upstreams = upstreams
        self._memory = memory
        self._relays: dict[http2.Relay, Upstream] = {}

    def send_all_away(self) -> None:
        """Ask the connected clients to leave. A client that connects later would only come back."""
        for relay in self._relays:
            relay.send_away()

    async def redirect(self) -> int:
        """Move the clients off this task's member, whose calls fail when it learns of its removal.

        Wait for their open calls, and return how many connections may still have one.
        """
        upstreams = self._upstreams
        upstreams.avoid_own_member(_REDIRECT_SECONDS + _REMOVAL_SECONDS)
        relays = [
            relay
            for relay, upstream in self._relays.items()
            if upstream.address == upstreams.own_address
        ]
        await _drain(relays, _REDIRECT_SECONDS)
        upstreams.avoid_own_member(_REMOVAL_SECONDS)
        return sum(not relay.is_drained.is_set() for relay in relays)

    async def serve(self, client: Channel, user: str, connections: wire.Connections) -> None:
        """Serve a connection whose preface has been read. ``user`` is the name in its certificate,
        if any, and ``connections`` show etcd that name."""
        upstreams = self._upstreams
        votes = upstreams.view.votes(upstreams.own_address)
        if (upstream := await upstreams.to_voter(connections)) is None:
            await http2.refuse(client, NO_MEMBER)
            return
        with contextlib.closing(upstream.channel) as server:
            server.write(http2.PREFACE)
            try:  # a frozen member must not make this task fail its health check
                client.write(await http2.read_first_frame(server, _GREETING_SECONDS))
            except wire.BROKEN:
                await http2.refuse(client, NO_MEMBER)
            else:
                await self._relay(client, user, upstream, votes)

    async def _relay(self, client: Channel, user: str, upstream: Upstream, votes: bool) -> None:
        async with self._memory.hold() as note_memory:
            server, relay = upstream.channel, http2.Relay(client, note_memory)
            self._relays[relay] = upstream
            try:
                await first_of(
                    client.relay_to(server, relay.inspect_requests),
                    server.relay_to(client, relay.inspect_responses),
                    self._send_away_when_outdated(relay, upstream, votes),
                    self._upstreams.wait_for_removal(upstream),
                    self._wait_for_deletion(relay, user),
                )
                was_drained = relay.is_drained.is_set()
            finally:
                del self._relays[relay]
                relay.end()
        if was_drained:  # else the client must learn at once that its calls have failed
            await http2.wait_for_close(client)

    async def _wait_for_deletion(self, relay: http2.Relay, user: str) -> None:
        """Return when the connection must close, because its user may have been deleted."""
        await self._upstreams.wait_for_deletion(user)
        if not user:  # it's probably somebody else's
            await _drain([relay], _REDIRECT_SECONDS)

    async def _send_away_when_outdated(
        self, relay: http2.Relay, upstream: Upstream, votes: bool
    ) -> None:
        """Send the client away once a new connection would reach another member. Never return,
        because open streams stay. ``votes`` is whether our member voted at the first choice."""
        view, own = self._upstreams.view, self._upstreams.own_address
        if upstream.leader and upstream.address == own and not votes:
            await upstream.leader.superseded.wait()  # to gain a vote changes nothing here
        elif upstream.leader:
            await first_of(view.vote_changes(own, votes), upstream.leader.superseded.wait())
        elif upstream.address != own:  # any voter, because there was no leader
            await first_of(view.vote_changes(own, votes), view.find_leader(None))
        elif not self._upstreams.is_member_leaving:
            await (view.vote_changes(own, votes) if votes else asyncio.Future())
        relay.send_away()
        await asyncio.Future()


async def _drain(relays: Collection[http2.Relay], seconds: float) -> None:
    """Send the clients away, and wait at most ``seconds`` for their open calls."""
    for relay in relays:
        relay.send_away()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            for relay in relays:
                await relay.is_drained.wait()
