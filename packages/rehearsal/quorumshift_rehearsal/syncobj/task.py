"""One task: the front of the other samples, and a member of PySyncObj while the leader lists it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from http import HTTPStatus

from aiohttp import web

from quorumshift.launcher.control import Bootstrap, Conflict, ControlPort
from quorumshift.servers.etcd.launcher.client import View
from quorumshift_rehearsal.service.forward import RETRY_SECONDS
from quorumshift_rehearsal.service.front import Front, Handler
from quorumshift_rehearsal.service.health import Health
from quorumshift_rehearsal.service.node import PEER_PORT, RELAYED_PEER_PORT, Node
from quorumshift_rehearsal.service.peer_files import PeerFiles
from quorumshift_rehearsal.service.peer_relay import PeerRelay
from quorumshift_rehearsal.service.sockets import Echo
from quorumshift_rehearsal.syncobj.client import ContractGateway, ForwardingStore
from quorumshift_rehearsal.syncobj.member import TICK_SECONDS, NotNow, RaftMember

_IDLE_SECONDS = 0.1
_SEARCH_SECONDS = 0.4
"""Every node asks every other one for the leader, and the thread that answers also runs Raft."""


class Membership:
    """Starts the node's member when it was admitted, and ends it when it was removed, which
    PySyncObj itself never learns.

    The library knows members only by address. So a node joins only after it has seen a list without
    itself: at the address of a lost voter it must not vote in its place, with an empty log.
    """

    def __init__(self, node: Node, view: View) -> None:
        self.member: RaftMember | None = None
        self._node = node
        self._view = view
        self._was_outside = False
        self._bootstrap_nodes: list[str] = []

    @property
    def has_data(self) -> bool:
        """Whether it is a member, or is about to be one."""
        return bool(self.member or self._bootstrap_nodes)

    @property
    def fresh(self) -> bool:
        """Whether it has never been a member, nor seen a cluster."""
        return not (self.has_data or self._view.members)

    def bootstrap(self, record: Bootstrap) -> None:
        """Start as one of the first voters."""
        self._bootstrap_nodes = list(record.nodes)

    async def restart_alone(self, raft_id: str) -> None:
        """Raises ``Conflict``."""
        raise Conflict("this sample has no data on disk to recover from")

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Raises ``Conflict``."""
        raise Conflict("this sample doesn't support snapshots")

    async def live(self) -> None:
        """For ever."""
        while True:
            self._follow([one.address for one in self._view.members])
            self._view.watchful = self.member is None
            if self.member:
                self.member.tick()
            await asyncio.sleep(TICK_SECONDS if self.member else _IDLE_SECONDS)

    def _follow(self, listed: list[str]) -> None:
        node = self._node
        if listed and node.address not in listed:
            if self.member:
                self.member.close()
            self.member, self._was_outside, self._bootstrap_nodes = None, True, []
        elif self.member is None:
            members = self._bootstrap_nodes or (listed if self._was_outside else [])
            if node.address in members:
                port = RELAYED_PEER_PORT if node.relayed else PEER_PORT
                self.member = RaftMember(node.address, members, port)

    async def outlast(self) -> None:
        """After SIGTERM a follower waits for its removal. Nobody can remove a leader."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._node.last_seconds):
                while self.member and not self.member.leads:
                    await asyncio.sleep(TICK_SECONDS)


def run(node: Node) -> int:
    """Serve until SIGTERM."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C: the rehearsal ends us in its own order
    asyncio.run(_serve(node))
    return 0


async def _serve(node: Node) -> None:
    asked_to_end = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asked_to_end.set)
    gateway = ContractGateway(node.task.raft_port)
    view = View(gateway, node.task.peers, _SEARCH_SECONDS)
    membership = Membership(node, view)
    front = Front(node, ForwardingStore(gateway, view), Health(node), Echo(node))
    api = web.AppRunner(application(lambda: membership.member), access_log=None)
    await api.setup()
    await web.TCPSite(api, node.address, node.task.raft_port).start()
    await front.start()
    await ControlPort(node.task, membership).listen()
    endless = [view.follow, membership.live]
    if node.relayed:
        PeerFiles(node.network).etcd_file(node.address).write_text(str(os.getpid()))
        relay = PeerRelay(node)
        await relay.start()
        endless.append(relay.follow)
    print(f"version {node.version} listening on {node.address}", flush=True)
    async with asyncio.TaskGroup() as group:
        parts = [group.create_task(part()) for part in endless]
        await asked_to_end.wait()
        await front.drain()
        await membership.outlast()
        await api.cleanup()
        for part in parts:
            part.cancel()
    gateway.close()


# The calls of `docs/raft-over-http.yaml` but the promotion, and the data for the fronts.


ANSWER_SECONDS = 0.8
"""The contract wants an answer within 0.9."""

Call = Callable[[RaftMember, web.Request], Awaitable[web.Response]]


def application(current: Callable[[], RaftMember | None]) -> web.Application:
    """``current``: the node's member, while it has one."""

    def served(call: Call, seconds: float = ANSWER_SECONDS) -> Handler:
        async def handle(request: web.Request) -> web.Response:
            member = current()
            if call is not _status and not (member and member.leads):
                return _no(HTTPStatus.MISDIRECTED_REQUEST, "this node is not the leader")
            if member is None:
                return _no(
                    HTTPStatus.SERVICE_UNAVAILABLE,
                    "this node has not been added to the cluster yet",
                )
            try:
                async with asyncio.timeout(seconds):
                    return await call(member, request)
            except (NotNow, TimeoutError) as error:
                return _no(
                    HTTPStatus.SERVICE_UNAVAILABLE, str(error) or "the change is still in progress"
                )

        return handle

    app = web.Application()
    app.router.add_get("/raft/status", served(_status))
    app.router.add_post("/raft/members", served(_admit))
    app.router.add_delete("/raft/members/{id}", served(_remove))
    app.router.add_post("/raft/leader", served(_transfer))
    app.router.add_post("/data/put", served(_put, RETRY_SECONDS))
    app.router.add_post("/data/get", served(_get, RETRY_SECONDS))
    app.router.add_post("/data/page", served(_page, RETRY_SECONDS))
    return app


async def _status(member: RaftMember, _request: web.Request) -> web.Response:
    return web.json_response(member.status())


async def _admit(member: RaftMember, request: web.Request) -> web.Response:
    await member.change((await request.json())["address"], member=True)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _remove(member: RaftMember, request: web.Request) -> web.Response:
    if request.match_info["id"] == member.address:
        return _no(HTTPStatus.CONFLICT, "PySyncObj can't remove the leader")
    await member.change(request.match_info["id"], member=False)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _transfer(member: RaftMember, request: web.Request) -> web.Response:
    heir = (await request.json())["id"]
    if heir not in member.members:
        return _no(HTTPStatus.CONFLICT, "the node is not a voter")
    await member.transfer(heir)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _put(member: RaftMember, request: web.Request) -> web.Response:
    asked = await request.json()
    return web.json_response(await member.write(asked["key"], asked["value"]))


async def _get(member: RaftMember, request: web.Request) -> web.Response:
    asked = await request.json()
    return web.json_response((await member.read()).get(asked["key"]))


async def _page(member: RaftMember, request: web.Request) -> web.Response:
    asked, values = await request.json(), await member.read()
    keys = sorted(key for key in values if key.startswith(asked["prefix"]) and key > asked["after"])
    return web.json_response([(key, values[key]) for key in keys[: int(asked["limit"])]])


def _no(status: HTTPStatus, why: str) -> web.Response:
    return web.json_response({"error": why}, status=status)
