"""The parts that all etcd-based sample tasks share: the etcd launcher, without its proxy."""

import asyncio
import contextlib
import logging
import signal
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from dataclasses import replace
from typing import Any

from quorumshift.launcher.control import ControlPort
from quorumshift.launcher.task import LaunchError
from quorumshift.servers.etcd.launcher.client import Gateway, View
from quorumshift.servers.etcd.launcher.member import Etcd, Membership
from quorumshift_rehearsal.service.forward import Store
from quorumshift_rehearsal.service.health import Health
from quorumshift_rehearsal.service.node import CLIENT_PORT, PEER_PORT, RELAYED_PEER_PORT, Node
from quorumshift_rehearsal.service.peer_files import PeerFiles
from quorumshift_rehearsal.service.peer_relay import PeerRelay

log = logging.getLogger(__name__)


class Core:
    """Runs a node's etcd member, and tracks the cluster. Create it inside a running event loop."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.gateway = Gateway(CLIENT_PORT)
        self.view = View(self.gateway, node.task.peers)
        self.membership = Membership(node.task, _build_etcd(node), self.gateway, self.view)
        self.store = Store(self.gateway, self.view)
        self.health = Health(node)
        self._relay = PeerRelay(node) if node.relayed else None
        self._stop_requested = asyncio.Event()

    async def start(self) -> None:
        """Handle SIGTERM, and open the control port and the peer relay, if the node has one."""
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._stop_requested.set)
        if self._relay is not None:
            await self._relay.start()
        ControlPort(self.node.task, self.membership).listen()

    async def live(
        self, others: Iterable[Coroutine[Any, Any, Any]], drain: Callable[[], Awaitable[None]]
    ) -> int:
        """Run the node, and return its exit code: 0 after SIGTERM, or 1 if a background job failed.

        ``others`` are additional jobs, which must never return. ``drain`` is called at shutdown,
        while every job except etcd's supervisor is still running, and must stop etcd.
        """
        supervisor = asyncio.create_task(self.membership.supervise())
        watcher = asyncio.create_task(self.view.follow())
        jobs = [supervisor, watcher, asyncio.create_task(self._stop_requested.wait())]
        jobs += [asyncio.create_task(other) for other in others]
        if self._relay is not None:
            jobs.append(asyncio.create_task(self._relay.follow()))
        ended, _ = await asyncio.wait(jobs, return_when=asyncio.FIRST_COMPLETED)
        failures = [error for job in ended if (error := job.exception()) is not None]
        for error in failures:
            log.error("%s", error, exc_info=None if isinstance(error, LaunchError) else error)
        supervisor.cancel()  # don't restart etcd, but keep tracking the leader for open requests
        await drain()
        for job in jobs:
            job.cancel()
        await asyncio.gather(*jobs, return_exceptions=True)
        self.gateway.close()
        return 1 if failures else 0

    async def outlast(self) -> None:
        """Wait up to ``node.last_seconds`` for this member's removal, which makes etcd exit."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.membership.etcd.wait_for_exit(), self.node.last_seconds)


def _build_etcd(node: Node) -> Etcd:
    """Configure the node's etcd. Behind a relay, it leaves the usual peer port to the relay."""
    task = replace(node.task, raft_port=CLIENT_PORT, peer_port=PEER_PORT)
    if not node.relayed:
        return Etcd(task, ["--log-level=error"])
    # Relays identify etcd by its process ID, so write the ID before etcd can connect to a peer.
    pid_file = PeerFiles(node.network).etcd_file(node.address)
    program = ["/bin/sh", "-c", 'printf $$ >"$0" && exec etcd "$@"', str(pid_file)]
    listen_option = f"--listen-peer-urls=http://{node.address}:{RELAYED_PEER_PORT}"
    return Etcd(task, ["--log-level=error", listen_option], program=program)
