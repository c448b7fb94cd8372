"""Lets the observer poll the unmodified servers of the ``stock`` package."""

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
    """Adapts a ``StockServer`` to the interface of :class:`Gateway`, the etcd client that the
    observer uses."""

    def __init__(self, server: StockServer, folder: Path) -> None:
        super().__init__(0)
        self._server, self._folder = server, folder
        self._threads = ThreadPoolExecutor(32)
        self._last: dict[str, NodeView] = {}

    async def status(self, address: str, seconds: float) -> Status:
        """Query a node's status in a worker thread, with a timeout of ``seconds``, and keep the
        response for :meth:`members`.

        The member count stands in for the applied index, so the observer prefers the longest member
        list.
        """
        query = self._server.look
        loop = asyncio.get_running_loop()
        try:
            view = await loop.run_in_executor(self._threads, query, self._folder, address, seconds)
        except TimeoutError:
            raise Silent(f"{address} did not respond") from None
        except OSError as error:
            raise Refused(f"{address} did not respond: {error}") from None
        self._last[address] = view
        is_learner = any(
            member.raft_id == view.raft_id and not member.votes for member in view.members
        )
        return Status(view.raft_id, "", view.term, view.leader, 0, len(view.members), is_learner)

    async def members(self, address: str, seconds: float, *, confirmed: bool = False) -> Members:
        """Return the member list from the node's last status response, without a new request."""
        view = self._last.get(address)
        if view is None or not view.members:
            raise Silent(f"{address} returned an empty member list")
        members = (
            Member(member.raft_id, member.raft_id, member.address, not member.votes)
            for member in view.members
        )
        return Members(view.raft_id, view.term, tuple(members))
