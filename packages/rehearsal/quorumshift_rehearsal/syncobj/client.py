"""How fronts and the observer ask the members of this sample."""

from __future__ import annotations

from typing import Any

from quorumshift.servers.etcd.launcher.client import (
    Declined,
    Gateway,
    Member,
    Members,
    Silent,
    Status,
)
from quorumshift_rehearsal.service.forward import Page, Store


class ContractGateway(Gateway):
    """Learns from ``GET /raft/status`` what :class:`Gateway` learns from etcd."""

    async def status(self, address: str, seconds: float) -> Status:
        """Ask one member about itself."""
        told = await self._told(address, seconds)
        indexes = told["lastIndex"], told["appliedIndex"]
        learns = any(one.learner for one in _members(told) if one.raft_id == told["id"])
        leader = told.get("leader") or None
        return Status(told["id"], told["cluster"], told["term"], leader, *indexes, learns)

    async def members(self, address: str, seconds: float, *, confirmed: bool = False) -> Members:
        """The member list as this member has it; ``confirmed``: only a leader's, once committed."""
        told = await self._told(address, seconds)
        if confirmed and told["leader"] != told["id"]:
            raise Declined(f"{address} is not the leader")
        if confirmed and not told["membersCommitted"]:
            raise Silent(f"the member list on {address} is not committed yet")
        return Members(told["id"], told["term"], _members(told))

    async def _told(self, address: str, seconds: float) -> Any:
        return await self.call(address, "/raft/status", b"", seconds, "GET")


def _members(told: Any) -> tuple[Member, ...]:
    return tuple(
        Member(one["id"], one["id"], one["address"], one["role"] != "voter")
        for one in told["members"]
    )


class ForwardingStore(Store):
    """The keys and values, as the leader has them."""

    async def put(self, key: str, value: str) -> int:
        """Write, and return the index of the log. A majority then has the write in its memory."""
        return int(await self._post_to_leader("/data/put", {"key": key, "value": value}))

    async def get(self, key: str) -> str | None:
        """Read what was last acknowledged; ``None``: no such key."""
        return await self._post_to_leader("/data/get", {"key": key})

    async def page(self, prefix: str, after: str, limit: int) -> Page:
        """Up to ``limit`` keys that begin with ``prefix`` and come behind ``after``, in order."""
        question = {"prefix": prefix, "after": after, "limit": str(limit + 1)}
        items = await self._post_to_leader("/data/page", question)
        return Page(dict(items[:limit]), more=len(items) > limit)
