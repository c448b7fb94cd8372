"""Damages the copy of one etcd member, as a crash of etcd 3.5.0 to 3.5.2 could.

There the database could say that it had applied entries which it had not, so the member skipped
them at its next start (etcd-io/etcd issue 13766). It is then caught up with the log, lacks writes,
and raises no alarm.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path

from awsstage.core.world import World
from quorumshift.adapters.connection import CallFailed
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for

LOST_WRITES = 5
_DEADLINE_SECONDS = 30.0
_APPLIED = re.compile(rb"(?<=consistent_index)\0{4}.{4}", re.S)
"""In bbolt's pages a value follows its key. This one has eight bytes, the highest first."""


def lose_writes(world: World, container: int, follower: str, leader: str) -> None:
    """Make the follower skip some of the load's writes. ``container``: the id of its task's main
    process, which starts etcd again. Returns when the member answers again."""
    pid, data = next(_etcds_under(container), (0, Path()))
    if not pid:
        raise RuntimeError(f"the task at {follower} is not running etcd")
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(world, lambda: _position(leader)[0] > 0, "the leader", _DEADLINE_SECONDS)
        enough = _position(leader)[0] + LOST_WRITES
        wait_for(world, lambda: _position(leader)[0] >= enough, "writes", _DEADLINE_SECONDS)
        index = _position(leader)[1]
        claim_applied(data, index)
    finally:
        os.kill(pid, signal.SIGKILL)
    world.events.say("fault", f"etcd at {follower} crashes and loses writes", node=follower)
    wait_for(
        world,
        lambda: _position(follower)[1] > index,
        "the crashed etcd to restart",
        _DEADLINE_SECONDS,
    )


def _position(address: str) -> tuple[int, int]:
    """A member's revision and commit index; zeros if it does not answer."""
    with contextlib.suppress(CallFailed, KeyError):
        status = EtcdClient(CLIENT_PORT).post(address, "/v3/maintenance/status", {}, 2).body
        return int(status["header"]["revision"]), int(status["raftIndex"])
    return 0, 0


def _etcds_under(pid: int) -> Iterator[tuple[int, Path]]:
    """The descendants of this process that have a data directory, and where we see that."""
    for listed in Path(f"/proc/{pid}/task").glob("*/children"):
        for child in map(int, listed.read_text().split()):
            words = Path(f"/proc/{child}/cmdline").read_text()
            if found := re.search(r"--data-dir[=\0]([^\0]+)", words):
                yield child, Path(f"/proc/{child}/root{found[1]}")
            yield from _etcds_under(child)


def claim_applied(data: Path, index: int) -> None:
    """Make the database of a stopped member say that it has applied the log up to ``index``."""
    file = data / "member/snap/db"
    changed, found = _APPLIED.subn(lambda _: index.to_bytes(8), file.read_bytes())
    if not found:
        raise RuntimeError(f"could not corrupt {file}: it has no consistent_index")
    file.write_bytes(changed)
