"""A proxy between a node's etcd and its peers, for rehearsals with network faults.

The relay listens on the advertised peer port, and etcd on a private one. Every node has a relay,
which identifies the node behind each connection (*link*). A *cut* therefore isolates a node in both
directions: its own relay blocks all peers, and the other relays block that node. etcd's client port
and the service's port aren't affected.
"""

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
    """One node's relay. Create it inside a running event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._files = PeerFiles(node.network)
        self._cuts = Cuts()
        self._links: set[Link] = set()
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Load the current cuts, so that they apply from the first connection, and listen."""
        self._apply_cuts(self._files.cuts())
        self._server = await asyncio.get_running_loop().create_server(
            lambda: Link(self._accept, self._links.discard).peer, self._node.address, PEER_PORT
        )

    async def follow(self) -> None:
        """Poll for changed cuts and apply them. When cancelled, close the port and all links."""
        try:
            while True:
                await asyncio.sleep(_POLL_SECONDS)
                cuts = self._files.cuts()
                if cuts != self._cuts:
                    self._apply_cuts(cuts)
        finally:
            if self._server is not None:
                self._server.close()
            for link in tuple(self._links):
                link.abort()

    def _apply_cuts(self, cuts: Cuts) -> None:
        """Block or resume each link to match ``cuts``, and report the applied revision."""
        previous_cuts, self._cuts = self._cuts, cuts
        for link in tuple(self._links):
            if self._is_cut(link, cuts):
                link.cut()
            elif self._is_cut(link, previous_cuts):
                link.mend()
        self._files.write_relay_status(
            self._node.address, cuts.revision, slow=self._node.slow_learner
        )

    def _accept(self, link: Link) -> None:
        """Forward a new connection to etcd, unless its caller has gone or either node is cut
        off."""
        self._links.add(link)
        if not self._identify_caller(link):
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

    def _identify_caller(self, link: Link) -> bool:
        """Set ``link.caller`` to the connecting node. Return false if it has disconnected."""
        assert link.peer.transport is not None
        remote: Endpoint = link.peer.transport.get_extra_info("peername")
        name = find_remote_socket((self._node.address, PEER_PORT), remote)
        if name is None:
            return False
        etcds = self._files.etcds().items()
        link.caller = next((address for address, pid in etcds if has_socket_open(pid, name)), None)
        return True

    def _is_cut(self, link: Link, cuts: Cuts) -> bool:
        return self._node.address in cuts.addresses or link.caller in cuts.addresses


# Finding the process at the other end of a loopback connection.
#
# The source address is always 127.0.0.1, and etcd 3.5 has no option to change it. etcd identifies
# itself (`X-Server-From`) in Raft requests, but not when it fetches versions or the member list, or
# forwards a promotion. So we ask the kernel: `/proc/net/tcp` has the inode of the remote socket,
# and `/proc/<pid>/fd` shows which of the current user's processes has it open.


Endpoint = tuple[str, int]

_TRIES = 3


def find_remote_socket(local: Endpoint, remote: Endpoint) -> str | None:
    """Return the name, ``socket:[inode]``, of the socket at ``remote`` that is connected to
    ``local``, or ``None`` if no process has it open any more."""
    endpoints = f" {_format_endpoint(remote)} {_format_endpoint(local)} ".encode()
    for _ in range(_TRIES):  # a table that changes while it is read may lack a row
        table = Path("/proc/net/tcp").read_bytes()
        offset = table.find(endpoints)
        if offset >= 0:
            inode = table[offset : table.find(b"\n", offset)].split()[8].decode()
            return None if inode == "0" else f"socket:[{inode}]"
    return None


def has_socket_open(pid: int, name: str) -> bool:
    """Whether the process exists and has this socket open."""
    folder = f"/proc/{pid}/fd"
    try:
        return any(_read_symlink(f"{folder}/{fd}") == name for fd in os.listdir(folder))
    except FileNotFoundError, ProcessLookupError, PermissionError:
        return False


def _read_symlink(link: str) -> str:
    try:
        return os.readlink(link)
    except FileNotFoundError:
        return ""  # closed since it was listed


def _format_endpoint(endpoint: Endpoint) -> str:
    """Format an address and port in hexadecimal, as ``/proc/net/tcp`` does."""
    address, port = endpoint
    return f"{int.from_bytes(socket.inet_aton(address), sys.byteorder):08X}:{port:04X}"
