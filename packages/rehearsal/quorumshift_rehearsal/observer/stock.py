"""Lets the observer ask an unmodified server."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorumshift.servers.etcd.launcher.client import (
    Gateway,
    Member,
    Members,
    Refused,
    Silent,
    Status,
)
from quorumshift_rehearsal.stock.base import NodeView, StockServer


class StockGateway(Gateway):
    """Learns from ``StockServer.look`` what :class:`Gateway` learns from etcd."""

    def __init__(self, server: StockServer, folder: Path) -> None:
        super().__init__(0)
        self._server, self._folder = server, folder
        self._threads = ThreadPoolExecutor(32)
        self._last: dict[str, NodeView] = {}

    async def status(self, address: str, seconds: float) -> Status:
        """Ask one node about itself."""
        look, loop = self._server.look, asyncio.get_running_loop()
        try:
            view = await loop.run_in_executor(self._threads, look, self._folder, address, seconds)
        except TimeoutError:
            raise Silent(f"{address} did not respond") from None
        except OSError as error:
            raise Refused(f"{address} did not respond: {error}") from None
        self._last[address] = view
        learns = any(one.raft_id == view.raft_id and not one.votes for one in view.members)
        return Status(view.raft_id, "", view.term, view.leader, 0, len(view.members), learns)

    async def members(self, address: str, seconds: float, *, confirmed: bool = False) -> Members:
        """The list in that node's last answer."""
        view = self._last.get(address)
        if view is None or not view.members:
            raise Silent(f"{address} returned an empty member list")
        listed = (
            Member(one.raft_id, one.raft_id, one.address, not one.votes) for one in view.members
        )
        return Members(view.raft_id, view.term, tuple(listed))
