"""One task of SnakeTron, from the first request to the exit code."""

from __future__ import annotations

import asyncio
import json
import signal

from aiohttp import web
from grpclib.server import Server

from quorumshift.servers.etcd.launcher.client import Member, NoAnswer, Status
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.service.core import Core
from quorumshift_rehearsal.service.front import Front
from quorumshift_rehearsal.service.health import Health
from quorumshift_rehearsal.snaketron.blocking_calls import aside
from quorumshift_rehearsal.snaketron.changes import TRANSFER, Changes
from quorumshift_rehearsal.snaketron.directory import Directory
from quorumshift_rehearsal.snaketron.joining import Joining
from quorumshift_rehearsal.snaketron.peers import NoPeer, Peers
from quorumshift_rehearsal.snaketron.players import Players
from quorumshift_rehearsal.snaketron.raft import Raft, RaftDown
from quorumshift_rehearsal.snaketron.registration import Registration
from quorumshift_rehearsal.snaketron.rpc import GameRelay
from quorumshift_rehearsal.snaketron.settings import Settings
from quorumshift_rehearsal.snaketron.table import Table

SHUTDOWN_SECONDS = 1.0
"""Between the notice that a node ends and the end of its WebSockets: so long a player has to open
the next one. What else an end takes is kept short: a rehearsal at speed leaves two real seconds."""
SEND_ON_SECONDS = 3.0
_LAST_WORD_SECONDS = 0.4


def run(settings: Settings) -> int:
    """Serve until SIGTERM (exit code 0) or until the member is lost (1)."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the rehearsal ends us in its own order
    return asyncio.run(_serve(settings))


async def _serve(settings: Settings) -> int:
    task = _Task(settings)
    await task.start()
    return await task.live()


class _Task:
    """To be made inside a running event loop."""

    def __init__(self, settings: Settings) -> None:
        node = settings.node
        table = Table(settings)
        self._settings = settings
        self._core = Core(node)
        self._directory = Directory(lambda: aside(table.rows))
        self._registration = Registration(table, self._directory)
        self._players = Players(node, self._core.store)
        self._raft = Raft(settings, self._core, self._registration, self._directory, self._players)
        self._peers = Peers(self._directory)
        self._joining = Joining(settings, self._core, self._raft, self._peers)
        self._front = Front(
            node, self._core.store, self._core.health, self._players, settings.ws_port
        )
        self._api = Api(self._core.health, node.address, settings.api_port)
        changes = Changes(self._core, self._directory, self._raft, extended=settings.extended)
        self._relay = Server([GameRelay(self._raft, changes, extended=settings.extended)])

    async def start(self) -> None:
        """Listen on every port. Raises ``OSError`` when one is taken."""
        node = self._settings.node
        await self._core.start()
        await self._front.start()
        await self._api.start()
        await self._relay.start(node.address, self._settings.grpc_port)
        print(f"version {node.version} listening on {node.address}", flush=True)

    async def live(self) -> int:
        """Returns the exit code."""
        others = [self._registration.keep(), self._joining.follow()]
        if self._settings.extended:
            others.append(self._send_players_on())
        return await self._core.live(others, self._drain)

    async def _send_players_on(self) -> None:
        """Who is taken out will be ended, and before SIGTERM comes the load balancer has cut off
        whoever is still connected."""
        await self._core.membership.taken_out.wait()
        await self._players.send_on(SEND_ON_SECONDS)
        await asyncio.Event().wait()

    async def _drain(self) -> None:
        """Players first; the row says ``offline`` last of all."""
        self._registration.drain()
        if self._settings.extended:
            await asyncio.gather(self._front.drain(SHUTDOWN_SECONDS), self._leave())
        else:
            await self._front.drain(SHUTDOWN_SECONDS)
        await self._core.outlast()
        # Hard, as with a process that just ends: whatever was to be handed over has been.
        await self._core.membership.etcd.stop(0)
        await self._registration.leave(_LAST_WORD_SECONDS)
        await self._api.close()
        self._relay.close()
        self._peers.close()

    async def _leave(self) -> None:
        """Out of the cluster, as far as a node may go by itself."""
        try:
            async with asyncio.timeout(SHUTDOWN_SECONDS):
                await self._joining.stop()
                said = await leave(self._core, self._raft, self._peers)
        except TimeoutError:
            said = f"leaving: timed out after {SHUTDOWN_SECONDS:.1f} s"
        print(said, flush=True)


# The HTTP API of a node: as much of it as a load balancer needs.


class Api:
    """``GET /api/health``: 200 and ``OK`` when this node works, else the fault."""

    def __init__(self, health: Health, address: str, port: int) -> None:
        self._health = health
        self._address = address
        self._port = port
        self._runner: web.AppRunner | None = None

    async def start(self) -> None:
        """Listen. Raises ``OSError`` when the port is taken."""
        app = web.Application()
        app.router.add_get("/api/health", self._answer)
        self._runner = web.AppRunner(app, access_log=None, handle_signals=False, shutdown_timeout=0)
        await self._runner.setup()
        await web.TCPSite(self._runner, self._address, self._port, backlog=1024).start()

    async def close(self) -> None:
        """Listen no more."""
        if self._runner is not None:
            await self._runner.cleanup()

    async def _answer(self, _request: web.Request) -> web.Response:
        fault = self._health.fault()
        if fault is None:
            return web.Response(text="OK")
        return web.Response(status=fault.status, text=fault.reason)


# What a node of the extended contract does for the others before it ends.


_ASK_SECONDS = 0.3
_CHANGE_SECONDS = 1.0
_AGAIN_SECONDS = 0.1


async def leave(core: Core, raft: Raft, peers: Peers) -> str:
    """Hand leadership over if this node leads, and ask to be taken out if it is a learner.

    A voter stays a member: to take out one of those safely is more than a node can do that ends.
    Returns what was done, for the operator. Takes as long as it takes: the caller gives up.
    """
    members = await core.membership.fetch_confirmed_members()
    us = next((each for each in members or () if each.address == core.node.address), None)
    if members is None or us is None:
        return "leaving: not a member" if members else "leaving: the cluster has no quorum"
    if us.learner:
        return await _get_out(raft, peers)
    try:
        leads = (await raft.status()).leads
    except RaftDown as error:
        return f"leaving: {error}"
    return (
        await _give_way(core, members)
        if leads
        else "leaving: this node is a voter, so it stays in the member list"
    )


async def _give_way(core: Core, members: tuple[Member, ...]) -> str:
    """To the voter that knows most, of those that answer."""
    voters = [each for each in members if not each.learner and each.address != core.node.address]
    told = await asyncio.gather(*(_status(core, voter) for voter in voters))
    answered = sorted((each for each in told if each is not None), key=lambda each: -each.index)
    for heir in answered:
        body = json.dumps({"targetID": heir.raft_id}).encode()
        try:
            await core.gateway.call(core.node.address, TRANSFER, body, _CHANGE_SECONDS)
        except NoAnswer as error:
            print(f"leaving: could not transfer leadership: {error}", flush=True)
            continue
        return "leaving: transferred leadership"
    return "leaving: no other node took over as leader"


async def _status(core: Core, member: Member) -> Status | None:
    try:
        return await core.gateway.status(member.address, _ASK_SECONDS)
    except NoAnswer:
        return None


async def _get_out(raft: Raft, peers: Peers) -> str:
    """Asks until a leader does it: leadership may be moving, for others may end as we do."""
    said = ""
    while True:
        try:
            raft_id = raft.raft_id
            if (leader := await peers.find_leader(raft_id)) is not None:
                request = pb.RemovalRequest(node_id=raft_id)
                told = await peers.change(leader, "RequestRemoval", request, pb.RemovalResponse)
                if told.removed:
                    return "leaving: removed from the member list"
                reason = told.reason
            else:
                reason = "no leader responded"
        except (RaftDown, NoPeer) as error:
            reason = str(error)
        if reason != said:
            said = reason
            print(f"leaving: still a learner: {reason}", flush=True)
        await asyncio.sleep(_AGAIN_SECONDS)
