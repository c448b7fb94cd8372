"""Runs one SnakeTron task: starts its servers and background jobs, and shuts them down."""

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
from quorumshift_rehearsal.snaketron.blocking_calls import run_in_daemon_thread
from quorumshift_rehearsal.snaketron.changes import TRANSFER_PATH, Changes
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
"""How long players have to reconnect between the shutdown notice and the close of their WebSockets.
The rest of the shutdown is kept short, because a sped-up rehearsal allows only two real seconds."""
PLAYER_MOVE_SECONDS = 3.0
_DEREGISTER_SECONDS = 0.4


def run(settings: Settings) -> int:
    """Serve until SIGTERM (exit code 0) or until the member is lost (1)."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the rehearsal stops tasks in its own order
    return asyncio.run(_serve(settings))


async def _serve(settings: Settings) -> int:
    task = _Task(settings)
    await task.start()
    return await task.live()


class _Task:
    """All the components of one task. Create it inside a running event loop."""

    def __init__(self, settings: Settings) -> None:
        node = settings.node
        table = Table(settings)
        self._settings = settings
        self._core = Core(node)
        self._directory = Directory(lambda: run_in_daemon_thread(table.rows))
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
        """Run the background jobs until shutdown, and return the exit code."""
        jobs = [self._registration.keep(), self._joining.follow()]
        if self._settings.extended:
            jobs.append(self._move_players_after_removal())
        return await self._core.live(jobs, self._drain)

    async def _move_players_after_removal(self) -> None:
        """Once this node is removed from the cluster, tell its players to reconnect elsewhere.

        A removed node is about to be stopped, and the load balancer drops its connections before
        SIGTERM arrives. Like every background job, this must not return.
        """
        await self._core.membership.taken_out.wait()
        await self._players.send_on(PLAYER_MOVE_SECONDS)
        await asyncio.Event().wait()

    async def _drain(self) -> None:
        """Shut down: disconnect the players, stop etcd, and only then register as ``offline``."""
        self._registration.drain()
        if self._settings.extended:
            await asyncio.gather(self._front.drain(SHUTDOWN_SECONDS), self._leave())
        else:
            await self._front.drain(SHUTDOWN_SECONDS)
        await self._core.outlast()
        # Stop etcd abruptly, as if the process had exited. Any leadership transfer is over by now.
        await self._core.membership.etcd.stop(0)
        await self._registration.leave(_DEREGISTER_SECONDS)
        await self._api.close()
        self._relay.close()
        self._peers.close()

    async def _leave(self) -> None:
        """Stop joining, try to leave the cluster within the time limit, and print the outcome."""
        try:
            async with asyncio.timeout(SHUTDOWN_SECONDS):
                await self._joining.stop()
                outcome = await leave_cluster(self._core, self._raft, self._peers)
        except TimeoutError:
            outcome = f"leaving: timed out after {SHUTDOWN_SECONDS:.1f} s"
        print(outcome, flush=True)


# The HTTP API of a node: as much of it as a load balancer needs.


class Api:
    """Serves ``GET /api/health``: 200 and ``OK`` if the node is healthy, or else the reason."""

    def __init__(self, health: Health, address: str, port: int) -> None:
        self._health = health
        self._address = address
        self._port = port
        self._runner: web.AppRunner | None = None

    async def start(self) -> None:
        """Listen. Raises ``OSError`` when the port is taken."""
        app = web.Application()
        app.router.add_get("/api/health", self._handle_health)
        self._runner = web.AppRunner(app, access_log=None, handle_signals=False, shutdown_timeout=0)
        await self._runner.setup()
        await web.TCPSite(self._runner, self._address, self._port, backlog=1024).start()

    async def close(self) -> None:
        """Stop listening."""
        if self._runner is not None:
            await self._runner.cleanup()

    async def _handle_health(self, _request: web.Request) -> web.Response:
        fault = self._health.fault()
        if fault is None:
            return web.Response(text="OK")
        return web.Response(status=fault.status, text=fault.reason)


# Leaving the cluster at shutdown, which only nodes with the extended gRPC API do.


_STATUS_SECONDS = 0.3
_CHANGE_SECONDS = 1.0
_RETRY_PAUSE_SECONDS = 0.1


async def leave_cluster(core: Core, raft: Raft, peers: Peers) -> str:
    """Transfer leadership if this node leads, or request its removal if it's a learner.

    A voter stays a member, because a node that is shutting down can't remove a voter safely.
    Returns a log message. The caller must apply a timeout.
    """
    members = await core.membership.fetch_confirmed_members()
    own_member = next(
        (member for member in members or () if member.address == core.node.address), None
    )
    if members is None or own_member is None:
        return "leaving: not a member" if members else "leaving: the cluster has no quorum"
    if own_member.learner:
        return await _request_own_removal(raft, peers)
    try:
        is_leader = (await raft.status()).leads
    except RaftDown as error:
        return f"leaving: {error}"
    return (
        await _transfer_leadership(core, members)
        if is_leader
        else "leaving: this node is a voter, so it stays in the member list"
    )


async def _transfer_leadership(core: Core, members: tuple[Member, ...]) -> str:
    """Offer leadership to each responding voter, longest log first, and describe the outcome."""
    voters = [
        member for member in members if not member.learner and member.address != core.node.address
    ]
    statuses = await asyncio.gather(*(_fetch_status(core, voter) for voter in voters))
    candidates = sorted(
        (status for status in statuses if status is not None), key=lambda status: -status.index
    )
    for candidate in candidates:
        body = json.dumps({"targetID": candidate.raft_id}).encode()
        try:
            await core.gateway.call(core.node.address, TRANSFER_PATH, body, _CHANGE_SECONDS)
        except NoAnswer as error:
            print(f"leaving: could not transfer leadership: {error}", flush=True)
            continue
        return "leaving: transferred leadership"
    return "leaving: no other node took over as leader"


async def _fetch_status(core: Core, member: Member) -> Status | None:
    try:
        return await core.gateway.status(member.address, _STATUS_SECONDS)
    except NoAnswer:
        return None


async def _request_own_removal(raft: Raft, peers: Peers) -> str:
    """Ask the leader to remove this learner, until it does. Each attempt looks up the leader again,
    because other nodes may be shutting down too."""
    last_reason = ""
    while True:
        try:
            raft_id = raft.raft_id
            if (leader := await peers.find_leader(raft_id)) is not None:
                request = pb.RemovalRequest(node_id=raft_id)
                response = await peers.change(leader, "RequestRemoval", request, pb.RemovalResponse)
                if response.removed:
                    return "leaving: removed from the member list"
                reason = response.reason
            else:
                reason = "no leader responded"
        except (RaftDown, NoPeer) as error:
            reason = str(error)
        if reason != last_reason:
            last_reason = reason
            print(f"leaving: still a learner: {reason}", flush=True)
        await asyncio.sleep(_RETRY_PAUSE_SECONDS)
