"""Compares the copies of an ensemble's servers at one zxid, while writes go on.

**The digest** covers every znode's path, data and stat. From 3.6 on, a server keeps it for each
zxid that is a multiple of 128 (``DataTree.logZxidDigest``), and the word ``hash`` lists them. We
commit transactions that change nothing until the next such zxid has passed.

**The number of znodes** is compared if a server does not allow that word. The reply to a read has
the zxid at which it was made, because no commit runs beside a read (``CommitProcessor``). All
servers are asked again and again, until they have answered at the same zxid.
"""

import contextlib
import re
import struct
import time
from collections.abc import Mapping, Sequence

from kazoo.exceptions import NoAuthError, ZookeeperError
from kazoo.protocol.serialization import CheckVersion, Transaction, write_string

from quorumshift.adapters.connection import CallFailed, Deadline
from quorumshift.domain.cluster.replica_consistency import (
    Comparison,
    Reading,
    build_unknown_comparison,
    build_unsupported_comparison,
    compare_readings,
)
from quorumshift.domain.errors import QuorumshiftError
from quorumshift_guard.servers.zookeeper.client import Session, ZooKeeperClient
from quorumshift_guard.servers.zookeeper.nodes import CONFIG

_DIGEST_INTERVAL_ZXIDS = 128
_READS_AT_ONCE = 50
"""Reads are sent in batches, because a batch sees consecutive zxids at any write rate."""
_NO_CHANGE = Transaction([CheckVersion(CONFIG, -1)])  # -1 matches any version
_ALLOW_HASH = 'add "hash" to 4lw.commands.whitelist'
_REMEDY = (
    "Replace that node first with `quorumshift replace`. If it has a volume, stop the node and "
    "delete its version-2 directories (docs/servers/copies.md)."
)


class _CountZnodes:
    """The request ``getAllChildrenNumber("/")``, which kazoo lacks. It takes constant time."""

    type = 104

    def serialize(self) -> bytes:
        return bytes(write_string("/"))

    def deserialize(self, reply: bytes, offset: int) -> int:
        return int(struct.unpack_from("!i", reply, offset)[0])


class ZooKeeperCopies:
    """Implements ``ports.raft.Comparing``. ``seconds``: the limit for a whole comparison."""

    def __init__(self, client: ZooKeeperClient, seconds: float = 8.0) -> None:
        self._client, self._seconds = client, seconds

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Compare the digests, or else the numbers of znodes."""
        if not addresses:
            return build_unknown_comparison("There are no members to query")
        try:
            self._client.access.refresh(self._seconds)
            return self._compare_servers(addresses, Deadline(self._seconds))
        except NoAuthError:
            return build_unsupported_comparison(
                "the ZooKeeper user cannot read the root znode (/). Grant read access, or "
                f"{_ALLOW_HASH}"
            )
        except (CallFailed, QuorumshiftError) as error:
            return build_unknown_comparison(f"A server did not respond: {error}")
        except ZookeeperError as error:
            return build_unknown_comparison(f"A server returned {error!r}")

    def _compare_servers(self, addresses: Sequence[str], deadline: Deadline) -> Comparison:
        """Compare the digests, and also the znode counts unless every server has a digest."""
        for address in addresses:
            if "version: 3.5." in self._client.run_command(address, "srvr", deadline):
                return build_unsupported_comparison(
                    f"{address} runs ZooKeeper 3.5, which does not support data digests"
                )
        with contextlib.ExitStack() as stack:
            sessions = {
                address: stack.enter_context(self._client.session(address, deadline))
                for address in addresses
            }
            digests = self._read_digests(sessions, deadline)
            if digests and len(digests.values) == len(sessions):
                return compare_readings(digests.subject, [digests], _REMEDY)
            counts = _read_znode_counts(sessions, deadline.remaining() / 2)
        if counts is None:
            return build_unknown_comparison(
                "The write rate is too high to read all servers at the same zxid. To compare them "
                f"under load, {_ALLOW_HASH}"
            )
        return compare_readings(counts.subject, filter(None, (counts, digests)), _REMEDY)

    def _read_digests(self, sessions: Mapping[str, Session], deadline: Deadline) -> Reading | None:
        """Commit no-op transactions up to the next zxid that gets a digest, and read each server's
        digest for it. Return ``None`` if no server provides one."""

        def read_hashes(address: str) -> str:
            return self._client.run_command(address, "hash", deadline)

        # A server answers a disabled command with "... is not in the whitelist".
        if not (
            hash_enabled := [
                address for address in sessions if "whitelist" not in read_hashes(address)
            ]
        ):
            return None
        session = sessions[hash_enabled[0]]
        session.call(_NO_CHANGE)
        padding = -session.zxid % _DIGEST_INTERVAL_ZXIDS
        zxid = session.zxid + padding
        session.send(_NO_CHANGE, padding)
        for _ in range(padding):
            session.receive(_NO_CHANGE)
        values = {}
        for address in hash_enabled:
            sessions[address].call(_NO_CHANGE)  # its reply comes after all earlier commits
            match = re.search(rf"^{zxid:x}: (-?\d+)$", read_hashes(address), re.M)
            if match and int(match[1]):  # 0 with digest.enabled=false
                values[address] = f"digest {match[1]}"
        return Reading(f"the znode digest at zxid {zxid:#x}", values) if values else None


def _read_znode_counts(sessions: Mapping[str, Session], seconds: float) -> Reading | None:
    """Count every server's znodes at the same zxid. Return ``None`` if the servers don't respond at
    a common zxid within ``seconds``."""
    request = _CountZnodes()
    deadline = time.monotonic() + seconds
    counts: dict[str, dict[int, int]] = {address: {} for address in sessions}
    while time.monotonic() < deadline:
        for session in sessions.values():
            session.send(request, _READS_AT_ONCE)
        for address, session in sessions.items():
            for _ in range(_READS_AT_ONCE):
                count = session.receive(request)
                counts[address][session.zxid] = count
        if common := set.intersection(*map(set, counts.values())):
            zxid = max(common)
            values = {address: f"{by_zxid[zxid]:,} znodes" for address, by_zxid in counts.items()}
            return Reading(f"the number of znodes at zxid {zxid:#x}", values)
    return None
