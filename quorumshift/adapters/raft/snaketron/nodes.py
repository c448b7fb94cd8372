"""Asks all nodes at once for their status."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Sequence

from quorumshift.adapters.raft.calls import NoReply, NotSent
from quorumshift.adapters.raft.snaketron import relay
from quorumshift.adapters.raft.snaketron.relay import Call, ChangeReply, Declined
from quorumshift.adapters.raft.snaketron.statuses import NodeStatus, read_status
from quorumshift.adapters.raft.snaketron.table import Table, read_table
from quorumshift.adapters.raft.snaketron.view import Round, view_of
from quorumshift.domain.cluster.observation import Membership, RaftView
from quorumshift.ports.raft import NodeRegistry

UNIMPLEMENTED = "UNIMPLEMENTED"
_HINTS = {
    "UNAVAILABLE": "its Raft has not started",
    UNIMPLEMENTED: "it does not know the call: it is not SnakeTron, or another version of it",
}


class SnaketronNodes:
    """The nodes at ``via``, and those that the table of servers lists as alive.

    ``port``: of gRPC. ``timeout``: seconds for one call to one node. ``registry``: the table of
    servers, if there is one; it is read once, when it is first needed.
    """

    def __init__(
        self, via: Sequence[str], port: int, timeout: float, registry: NodeRegistry | None
    ) -> None:
        self.via = tuple(dict.fromkeys(via))
        self.port = port
        self.timeout = timeout
        self._registry = registry

    @functools.cached_property
    def table(self) -> Table:
        """The table of servers. Reading it blocks the event loop, on which nothing else runs
        then."""
        return read_table(self._registry)

    async def observe(self) -> RaftView:
        """Ask all at once. Silent nodes cost one timeout together."""
        rows = (row.address for row in self.table.servers)
        asked = tuple(dict.fromkeys((*self.via, *rows)))
        if not asked:
            return RaftView((), Membership.UNKNOWN, {}, (*self.table.doubts, "No address to ask."))
        answers = await asyncio.gather(*(self.ask(address) for address in asked))
        statuses = [answer for answer in answers if isinstance(answer, NodeStatus)]
        silent = {
            address: answer
            for address, answer in zip(asked, answers, strict=True)
            if isinstance(answer, str)
        }
        return view_of(Round(statuses, silent, self.table))

    async def ask(self, address: str) -> NodeStatus | str:
        """The node's status, or why there is none."""
        try:
            status = await relay.status(address, self.port, self.timeout)
            return read_status(address, status)
        except Declined as error:
            return declined(address, error)
        except (NotSent, NoReply) as error:
            return f"{address}: {error}"
        except ValueError as error:
            return f"{address} sent a status that cannot be used ({error})"

    def rows(self, address: str) -> str:
        """What the table says about this address, for a person."""
        if self._registry is None:
            return "there is no table of servers"
        ids = ", ".join(self.table.ids(address)) or "none"
        return " ".join(self.table.doubts) or f"ids in the table of servers: {ids}"

    async def change(self, address: str, call: Call) -> ChangeReply:
        """Ask one node for a change. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
        return await relay.change(address, self.port, call, self.timeout)


def declined(address: str, error: Declined) -> str:
    """A gRPC status other than OK, for a person."""
    hint = _HINTS.get(error.code)
    return f"{address} answered {error}" + (f" ({hint})" if hint else "")
