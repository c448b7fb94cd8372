"""What the task of every sample with an etcd is made of: the launcher without its proxy."""

from __future__ import annotations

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
    """A node's member, its view of the cluster, and what both need. To be made inside a running
    event loop."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.gateway = Gateway(CLIENT_PORT)
        self.view = View(self.gateway, node.task.peers)
        self.membership = Membership(node.task, _etcd(node), self.gateway, self.view)
        self.store = Store(self.gateway, self.view)
        self.health = Health(node)
        self._relay = PeerRelay(node) if node.relayed else None
        self._asked_to_end = asyncio.Event()

    async def start(self) -> None:
        """Heed SIGTERM, and listen where peers and functions expect it."""
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._asked_to_end.set)
        if self._relay is not None:
            await self._relay.start()
        await ControlPort(self.node.task, self.membership).listen()

    async def live(
        self, others: Iterable[Coroutine[Any, Any, Any]], drain: Callable[[], Awaitable[None]]
    ) -> int:
        """Returns the exit code: 0 after SIGTERM, 1 when a part failed.

        ``others``: what else is to run, none of which ends by itself. ``drain``: to be done at the
        end, while all of them but the life of the member go on; it stops etcd.
        """
        member = asyncio.create_task(self.membership.supervise())
        look_out = asyncio.create_task(self.view.follow())
        parts = [member, look_out, asyncio.create_task(self._asked_to_end.wait())]
        parts += [asyncio.create_task(other) for other in others]
        if self._relay is not None:
            parts.append(asyncio.create_task(self._relay.follow()))
        ended, _ = await asyncio.wait(parts, return_when=asyncio.FIRST_COMPLETED)
        failures = [error for part in ended if (error := part.exception()) is not None]
        for error in failures:
            log.error("%s", error, exc_info=None if isinstance(error, LaunchError) else error)
        member.cancel()  # no new etcd from now on; what is under way still needs to know the leader
        await drain()
        for part in parts:
            part.cancel()
        await asyncio.gather(*parts, return_exceptions=True)
        self.gateway.close()
        return 1 if failures else 0

    async def outlast(self) -> None:
        """Wait until somebody has removed our member, which ends etcd, or the time is over."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.membership.etcd.wait_for_exit(), self.node.last_seconds)


def _etcd(node: Node) -> Etcd:
    task = replace(node.task, raft_port=CLIENT_PORT, peer_port=PEER_PORT)
    if not node.relayed:
        return Etcd(task, ["--log-level=error"])
    # Relays know etcd by its process id, which is written before it can dial anybody.
    known = PeerFiles(node.network).etcd_file(node.address)
    program = ["/bin/sh", "-c", 'printf $$ >"$0" && exec etcd "$@"', str(known)]
    hidden = f"--listen-peer-urls=http://{node.address}:{RELAYED_PEER_PORT}"
    return Etcd(task, ["--log-level=error", hidden], program=program)
