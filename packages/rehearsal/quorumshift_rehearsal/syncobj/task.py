"""Runs one task of the PySyncObj sample: the samples' shared web server, plus a Raft member for as
long as the node is in the leader's member list."""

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
"""The pause between urgent leader searches. Every node asks all the others, and the thread that
responds also runs Raft, so searches must not be too frequent."""


class Membership:
    """Starts the node's Raft member after its admission, and stops it after its removal, which
    PySyncObj itself never notices.

    The library identifies members only by address, so a node joins only after it has seen a member
    list without itself. Otherwise, a task at a lost voter's address would vote with an empty log.
    """

    def __init__(self, node: Node, view: View) -> None:
        self.member: RaftMember | None = None
        self._node = node
        self._view = view
        self._was_outside = False
        self._bootstrap_nodes: list[str] = []

    @property
    def has_data(self) -> bool:
        """Whether this node is a member, or is about to bootstrap as one."""
        return bool(self.member or self._bootstrap_nodes)

    @property
    def fresh(self) -> bool:
        """Whether this node has never been a member or seen a cluster."""
        return not (self.has_data or self._view.members)

    def bootstrap(self, record: Bootstrap) -> None:
        """Start as one of the first voters."""
        self._bootstrap_nodes = list(record.nodes)

    async def restart_alone(self, raft_id: str) -> None:
        """Reject quorum recovery, which this sample doesn't support."""
        raise Conflict("this sample has no data on disk to recover from")

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Reject a snapshot restore, which this sample doesn't support."""
        raise Conflict("this sample doesn't support snapshots")

    async def live(self) -> None:
        """Follow the member list and drive the Raft member's clock, until cancelled."""
        while True:
            self._apply_member_list([member.address for member in self._view.members])
            self._view.watchful = self.member is None
            if self.member:
                self.member.tick()
            await asyncio.sleep(TICK_SECONDS if self.member else _IDLE_SECONDS)

    def _apply_member_list(self, addresses: list[str]) -> None:
        """Stop the member if the list excludes this node, or start it if the node was bootstrapped
        or admitted. An empty list means that the members aren't known."""
        node = self._node
        if addresses and node.address not in addresses:
            if self.member:
                self.member.close()
            self.member = None
            self._was_outside = True
            self._bootstrap_nodes = []
        elif self.member is None:
            members = self._bootstrap_nodes or (addresses if self._was_outside else [])
            if node.address in members:
                port = RELAYED_PEER_PORT if node.relayed else PEER_PORT
                self.member = RaftMember(node.address, members, port)

    async def outlast(self) -> None:
        """Give a follower time to be removed after SIGTERM. A leader can't be, so doesn't wait."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._node.last_seconds):
                while self.member and not self.member.leads:
                    await asyncio.sleep(TICK_SECONDS)


def run(node: Node) -> int:
    """Serve until SIGTERM."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the rehearsal stops tasks in its own order
    asyncio.run(_serve(node))
    return 0


async def _serve(node: Node) -> None:
    """Start the task's servers and background loops, and shut them down after SIGTERM."""
    stop_requested = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop_requested.set)
    gateway = ContractGateway(node.task.raft_port)
    view = View(gateway, node.task.peers, _SEARCH_SECONDS)
    membership = Membership(node, view)
    front = Front(node, ForwardingStore(gateway, view), Health(node), Echo(node))
    api = web.AppRunner(build_application(lambda: membership.member), access_log=None)
    await api.setup()
    await web.TCPSite(api, node.address, node.task.raft_port).start()
    await front.start()
    ControlPort(node.task, membership).listen()
    loops = [view.follow, membership.live]
    if node.relayed:
        PeerFiles(node.network).etcd_file(node.address).write_text(str(os.getpid()))
        relay = PeerRelay(node)
        await relay.start()
        loops.append(relay.follow)
    print(f"version {node.version} listening on {node.address}", flush=True)
    async with asyncio.TaskGroup() as group:
        jobs = [group.create_task(loop()) for loop in loops]
        await stop_requested.wait()
        await front.drain()
        await membership.outlast()
        await api.cleanup()
        for job in jobs:
            job.cancel()
    gateway.close()


# The API in `docs/raft-over-http.yaml` (except promotion), and forwarded reads and writes.


ANSWER_SECONDS = 0.8
"""The time limit for a Raft request. The API requires a response within 0.9 seconds."""

Call = Callable[[RaftMember, web.Request], Awaitable[web.Response]]


def build_application(get_member: Callable[[], RaftMember | None]) -> web.Application:
    """Build the Raft and data API. ``get_member`` returns the node's member, if it has one."""

    def wrap_handler(call: Call, seconds: float = ANSWER_SECONDS) -> Handler:
        """Add a timeout to ``call``. Only the leader may handle anything but a status request."""

        async def handle(request: web.Request) -> web.Response:
            member = get_member()
            if call is not _status and not (member and member.leads):
                return _error_response(
                    HTTPStatus.MISDIRECTED_REQUEST, "this node is not the leader"
                )
            if member is None:
                return _error_response(
                    HTTPStatus.SERVICE_UNAVAILABLE,
                    "this node has not been added to the cluster yet",
                )
            try:
                async with asyncio.timeout(seconds):
                    return await call(member, request)
            except (NotNow, TimeoutError) as error:
                return _error_response(
                    HTTPStatus.SERVICE_UNAVAILABLE, str(error) or "the change is still in progress"
                )

        return handle

    app = web.Application()
    app.router.add_get("/raft/status", wrap_handler(_status))
    app.router.add_post("/raft/members", wrap_handler(_admit))
    app.router.add_delete("/raft/members/{id}", wrap_handler(_remove))
    app.router.add_post("/raft/leader", wrap_handler(_transfer))
    app.router.add_post("/data/put", wrap_handler(_put, RETRY_SECONDS))
    app.router.add_post("/data/get", wrap_handler(_get, RETRY_SECONDS))
    app.router.add_post("/data/page", wrap_handler(_page, RETRY_SECONDS))
    return app


async def _status(member: RaftMember, _request: web.Request) -> web.Response:
    return web.json_response(member.status())


async def _admit(member: RaftMember, request: web.Request) -> web.Response:
    await member.change((await request.json())["address"], member=True)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _remove(member: RaftMember, request: web.Request) -> web.Response:
    if request.match_info["id"] == member.address:
        return _error_response(HTTPStatus.CONFLICT, "PySyncObj can't remove the leader")
    await member.change(request.match_info["id"], member=False)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _transfer(member: RaftMember, request: web.Request) -> web.Response:
    target_id = (await request.json())["id"]
    if target_id not in member.members:
        return _error_response(HTTPStatus.CONFLICT, "the node is not a voter")
    await member.transfer(target_id)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _put(member: RaftMember, request: web.Request) -> web.Response:
    body = await request.json()
    return web.json_response(await member.write(body["key"], body["value"]))


async def _get(member: RaftMember, request: web.Request) -> web.Response:
    body = await request.json()
    return web.json_response((await member.read()).get(body["key"]))


async def _page(member: RaftMember, request: web.Request) -> web.Response:
    """Return up to ``limit`` (key, value) pairs whose keys have ``prefix`` and follow ``after``."""
    body, values = await request.json(), await member.read()
    keys = sorted(key for key in values if key.startswith(body["prefix"]) and key > body["after"])
    return web.json_response([(key, values[key]) for key in keys[: int(body["limit"])]])


def _error_response(status: HTTPStatus, message: str) -> web.Response:
    return web.json_response({"error": message}, status=status)
