"""One member of a PySyncObj cluster, from its start to its removal.

The library runs in the event loop, without a thread of its own. So all that is read between two
``await`` is of one moment, as the contract wants. A member's id is its address.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Iterable
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.batteries import ReplDict

from quorumshift_rehearsal.service.node import PEER_PORT

TICK_SECONDS = 0.02


class NotNow(Exception):
    """The cluster did not do it; it may in a moment."""


class RaftMember:
    """``members``: addresses. ``port``: where it listens for its peers."""

    def __init__(self, address: str, members: Iterable[str], port: int) -> None:
        self.address = address
        self._values = ReplDict()
        self._notes = ReplDict()
        self._proposed: object = None
        settings = SyncObjConf(
            autoTick=False,
            bindAddress=f"{address}:{port}",  # else it listens on all addresses
            dynamicMembershipChange=True,
            commandsWaitLeader=False,
            appendEntriesPeriod=3 * TICK_SECONDS,
            connectionRetryTime=0.1,  # a new member must be reached before it stands for election
            raftMinTimeout=1.0,  # as etcd; with its own 0.4 s a busy machine causes elections
            raftMaxTimeout=2.0,
            leaderFallbackTimeout=2.0,
            useFork=False,
        )
        peers = [_peer(one) for one in members]
        self._raft = SyncObj(_peer(address), peers, settings, consumers=[self._values, self._notes])

    @property
    def leader(self) -> str | None:
        """The leader that it follows."""
        leader = self._raft.getStatus()["leader"]
        return leader and leader.host

    @property
    def leads(self) -> bool:
        """Whether it believes that it leads."""
        return self.leader == self.address

    @property
    def members(self) -> list[str]:
        """The last configuration in its log."""
        return sorted([self.address, *(one.host for one in self._raft.otherNodes)])

    @property
    def committed(self) -> bool:
        """Whether that configuration is committed. The library does not tell, so each leader writes
        a note after each change: once the note is applied, all before it is committed."""
        return self._notes.get("members") == self._configuration()

    def _configuration(self) -> tuple[int, list[str]]:
        return self._raft.raftCurrentTerm, self.members

    def tick(self) -> None:
        """Let the library work."""
        if self._proposed != self._configuration() and self.leads:
            self._proposed = self._configuration()
            self._notes.setdefault("cluster", uuid.uuid4().hex)
            self._notes.set("members", self._proposed)
        self._raft.doTick()

    def status(self) -> dict[str, Any]:
        """The answer to ``GET /raft/status``. Raises :class:`NotNow`."""
        if self._notes.get("cluster") is None:
            raise NotNow("this node has not received the first Raft log entries yet")
        return {
            "id": self.address,
            "cluster": self._notes.get("cluster"),
            "term": self._raft.raftCurrentTerm,
            "leader": self.leader,
            "lastIndex": self._raft.raftCommitIndex,
            "appliedIndex": self._raft.raftLastApplied,
            "members": [{"id": one, "address": one, "role": "voter"} for one in self.members],
            "membersCommitted": self.committed,
        }

    async def change(self, address: str, *, member: bool) -> None:
        """Admit or remove a node, one change at a time, and return when that is committed."""
        ask = self._raft.addNodeToCluster if member else self._raft.removeNodeFromCluster
        while not (self.committed and (address in self.members) is member):
            if self.committed and self.leads:
                ask(_peer(address))
                self.tick()  # so that another request finds this change under way
            await asyncio.sleep(TICK_SECONDS)

    async def transfer(self, address: str) -> None:
        """Hand leadership over. The library denies that while the voter lacks a single entry."""
        while self.leads and address != self.address:
            self._raft.transferLeadership(_peer(address))
            await asyncio.sleep(TICK_SECONDS)

    async def write(self, key: str, value: str) -> int:
        """Returns how far the log is applied afterwards. Raises :class:`NotNow`."""
        await _applied(self._values.set, key, value)
        return self._raft.raftLastApplied

    async def read(self) -> dict[str, str]:
        """All values, with every write that was acknowledged before. Raises :class:`NotNow`."""
        await _applied(self._notes.set, "read", "")
        return self._values.rawData()

    def close(self) -> None:
        """Close its port and its connections."""
        self._raft.destroy()


async def _applied(command: Callable[..., object], *arguments: str) -> None:
    answers: asyncio.Queue[int] = asyncio.Queue()
    command(*arguments, callback=lambda _, reason: answers.put_nowait(reason))
    if (reason := await answers.get()) != FAIL_REASON.SUCCESS:
        raise NotNow(f"PySyncObj returned FAIL_REASON {reason}")


def _peer(address: str) -> str:
    return f"{address}:{PEER_PORT}"
