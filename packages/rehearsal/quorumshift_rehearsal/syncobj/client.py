"""How fronts and the observer ask the members of this sample."""

from __future__ import annotations

from typing import Any

from quorumshift_rehearsal.service.forward import Page, Store
from quorumshift_rehearsal.service.gateway import Declined, Gateway, Member, Members, Silent, Status

MEMBERS_PORT = 8081


class ContractGateway(Gateway):
    """Learns from ``GET /raft/status`` what :class:`Gateway` learns from etcd."""

    port = MEMBERS_PORT

    async def status(self, address: str, seconds: float) -> Status:
        """Ask one member about itself."""
        told = await self._told(address, seconds)
        indexes = told["lastIndex"], told["appliedIndex"]
        return Status(told["id"], told["cluster"], told["term"], told["leader"], *indexes, False)

    async def members(self, address: str, seconds: float, *, confirmed: bool = False) -> Members:
        """The member list as this member has it; ``confirmed``: only a leader's, once committed."""
        told = await self._told(address, seconds)
        if confirmed and told["leader"] != told["id"]:
            raise Declined(f"{address} does not lead")
        if confirmed and not told["membersCommitted"]:
            raise Silent(f"the member list of {address} is not committed yet")
        listed = (Member(one["id"], one["id"], one["address"], False) for one in told["members"])
        return Members(told["id"], told["term"], tuple(listed))

    async def _told(self, address: str, seconds: float) -> Any:
        return await self.call(address, "/raft/status", b"", seconds, "GET")


class ForwardingStore(Store):
    """The keys and values, as the leader has them."""

    async def put(self, key: str, value: str) -> int:
        """Write, and return the index of the log. A majority then has the write in its memory."""
        return int(await self._ask("/data/put", {"key": key, "value": value}))

    async def get(self, key: str) -> str | None:
        """Read what was last acknowledged; ``None``: no such key."""
        return await self._ask("/data/get", {"key": key})

    async def page(self, prefix: str, after: str, limit: int) -> Page:
        """Up to ``limit`` keys that begin with ``prefix`` and come behind ``after``, in order."""
        question = {"prefix": prefix, "after": after, "limit": str(limit + 1)}
        items = await self._ask("/data/page", question)
        return Page(dict(items[:limit]), more=len(items) > limit)
