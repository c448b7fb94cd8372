"""One task: the front of the other samples, and a member of PySyncObj while the leader lists it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator

from aiohttp import web

from quorumshift.launcher.control import Bootstrap, Conflict, ControlPort
from quorumshift.launcher.etcd.client import View
from quorumshift_rehearsal.service.front import Front
from quorumshift_rehearsal.service.health import Health
from quorumshift_rehearsal.service.node import PEER_PORT, RELAYED_PEER_PORT, Node
from quorumshift_rehearsal.service.peer_files import PeerFiles
from quorumshift_rehearsal.service.peer_relay import PeerRelay
from quorumshift_rehearsal.service.sockets import Echo
from quorumshift_rehearsal.syncobj.api import application
from quorumshift_rehearsal.syncobj.client import ContractGateway, ForwardingStore
from quorumshift_rehearsal.syncobj.member import TICK_SECONDS, RaftMember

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
        raise Conflict("this sample has no disk to start again from")

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Raises ``Conflict``."""
        raise Conflict("this sample takes no snapshot")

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
    told_to_end = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, told_to_end.set)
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
    print(f"version {node.version} listens on {node.address}", flush=True)
    async with asyncio.TaskGroup() as group:
        parts = [group.create_task(part()) for part in endless]
        await told_to_end.wait()
        await front.drain()
        await membership.outlast()
        await api.cleanup()
        for part in parts:
            part.cancel()
    gateway.close()
