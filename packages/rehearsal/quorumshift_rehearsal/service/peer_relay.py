"""Stands between a node's etcd and its peers, in rehearsals of a fault of the network.

etcd listens on a port that nobody knows, and this relay on the one that its peers do. A relay
knows who calls, and every node has one. So a node that is cut off is so in both directions: its
own relay holds back everybody, and every other relay holds *it* back. Its ports for clients and
for requests stay as they are.
"""

from __future__ import annotations

import asyncio
import os
import socket
import sys
from pathlib import Path

from quorumshift_rehearsal.service.node import PEER_PORT, RELAYED_PEER_PORT, Node
from quorumshift_rehearsal.service.peer_files import Cuts, PeerFiles
from quorumshift_rehearsal.service.peer_link import Link

_POLL_SECONDS = 0.01


class PeerRelay:
    """The relay of one node. To be made inside a running event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._files = PeerFiles(node.network)
        self._cuts = Cuts()
        self._links: set[Link] = set()
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Listen; what is cut already is so from the first connection on."""
        self._obey(self._files.cuts())
        self._server = await asyncio.get_running_loop().create_server(
            lambda: Link(self._accept, self._links.discard).peer, self._node.address, PEER_PORT
        )

    async def follow(self) -> None:
        """Cut and mend as told, until cancelled; then break everything off."""
        try:
            while True:
                await asyncio.sleep(_POLL_SECONDS)
                cuts = self._files.cuts()
                if cuts != self._cuts:
                    self._obey(cuts)
        finally:
            if self._server is not None:
                self._server.close()
            for link in tuple(self._links):
                link.abort()

    def _obey(self, cuts: Cuts) -> None:
        """Cut and mend, and then report that it was done."""
        before, self._cuts = self._cuts, cuts
        for link in tuple(self._links):
            if self._is_cut(link, cuts):
                link.cut()
            elif self._is_cut(link, before):
                link.mend()
        self._files.tell(self._node.address, cuts.revision, slow=self._node.slow_learner)

    def _accept(self, link: Link) -> None:
        self._links.add(link)
        if not self._find_caller(link):
            link.abort()
        elif self._is_cut(link, self._cuts):
            link.cut()
        else:
            link.open(
                self._node.address,
                RELAYED_PEER_PORT,
                slow_in=self._node.slow_learner,
                slow_out=link.caller is not None and self._files.is_slow(link.caller),
            )

    def _find_caller(self, link: Link) -> bool:
        """Note which node calls; ``False`` when the caller has gone already."""
        assert link.peer.transport is not None
        there: Endpoint = link.peer.transport.get_extra_info("peername")
        name = far_socket((self._node.address, PEER_PORT), there)
        if name is None:
            return False
        etcds = self._files.etcds().items()
        link.caller = next((each for each, process in etcds if holds(process, name)), None)
        return True

    def _is_cut(self, link: Link, cuts: Cuts) -> bool:
        return self._node.address in cuts.addresses or link.caller in cuts.addresses


# Which process is at the other end of a loopback connection.
#
# The source address does not tell: whatever dials a loopback address comes from 127.0.0.1, and
# etcd 3.5 cannot be told to use another. Nor do the requests: etcd names itself (`X-Server-From`)
# in Raft's own, and not when it asks for versions or the member list, or passes a promotion on.
# The kernel knows: `/proc/net/tcp` gives the number of the socket at the far end, and
# `/proc/<pid>/fd` who holds it, for processes of one's own user.


Endpoint = tuple[str, int]

_TRIES = 3


def far_socket(here: Endpoint, there: Endpoint) -> str | None:
    """The name, ``socket:[…]``, of the socket at ``there`` that is connected to ``here``; ``None``
    when nobody holds it any more."""
    wanted = f" {_kernel_form(there)} {_kernel_form(here)} ".encode()
    for _ in range(_TRIES):  # a table that changes while it is read may lack a row
        table = Path("/proc/net/tcp").read_bytes()
        at = table.find(wanted)
        if at >= 0:
            inode = table[at : table.find(b"\n", at)].split()[8].decode()
            return None if inode == "0" else f"socket:[{inode}]"
    return None


def holds(process: int, name: str) -> bool:
    """Whether the process has this socket open; ``False`` for one that is gone."""
    folder = f"/proc/{process}/fd"
    try:
        return any(_target(f"{folder}/{each}") == name for each in os.listdir(folder))
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return False


def _target(link: str) -> str:
    try:
        return os.readlink(link)
    except FileNotFoundError:
        return ""  # closed since it was listed


def _kernel_form(endpoint: Endpoint) -> str:
    address, port = endpoint
    return f"{int.from_bytes(socket.inet_aton(address), sys.byteorder):08X}:{port:04X}"
