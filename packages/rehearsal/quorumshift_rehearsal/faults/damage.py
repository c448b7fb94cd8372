"""Corrupts one etcd member's database, as a crash of etcd 3.5.0 to 3.5.2 could.

In those versions, the database could record entries as applied when they weren't, so the member
skipped them on restart (etcd-io/etcd issue 13766). Such a member is caught up with the log and
raises no alarm, but is missing writes.
"""

import contextlib
import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from awsstage.core.world import World
from quorumshift.adapters.connection import CallFailed
from quorumshift_rehearsal.credentials import load_credentials
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for

LOST_WRITES = 5
_DEADLINE_SECONDS = 30.0
_CONSISTENT_INDEX = re.compile(rb"(?<=consistent_index)\0{4}.{4}", re.S)
"""Matches the applied index, eight big-endian bytes. In bbolt's pages, a value follows its key."""


def lose_writes(world: World, container_pid: int, follower: str, leader: str) -> None:
    """Make the follower skip some of the load's writes, and wait until it responds again.

    Freezes the follower's etcd while the leader commits writes, marks those as applied, and kills
    etcd. The task's main process, ``container_pid``, then restarts it.
    """
    pid, data_dir = next(find_etcd_processes(container_pid), (0, Path()))
    if not pid:
        raise RuntimeError(f"the task at {follower} is not running etcd")
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(
            world,
            lambda: _fetch_position(world, leader).revision > 0,
            "the leader",
            _DEADLINE_SECONDS,
        )
        target_revision = _fetch_position(world, leader).revision + LOST_WRITES
        wait_for(
            world,
            lambda: _fetch_position(world, leader).revision >= target_revision,
            "writes",
            _DEADLINE_SECONDS,
        )
        index = _fetch_position(world, leader).commit_index
        claim_applied(data_dir, index)
    finally:
        os.kill(pid, signal.SIGKILL)
    world.events.say("fault", f"etcd at {follower} crashes and loses writes", node=follower)
    wait_for(
        world,
        lambda: _fetch_position(world, follower).commit_index > index,
        "the crashed etcd to restart",
        _DEADLINE_SECONDS,
    )


class _Position(NamedTuple):
    revision: int
    commit_index: int


def _fetch_position(world: World, address: str) -> _Position:
    """Return a member's revision and commit index, or zeros if it doesn't respond."""
    client = load_credentials(world.directory).connect_as_root(CLIENT_PORT)
    with contextlib.suppress(CallFailed, KeyError):
        status = client.post(address, "/v3/maintenance/status", {}, 2).body
        return _Position(int(status["header"]["revision"]), int(status["raftIndex"]))
    return _Position(0, 0)


def find_etcd_processes(pid: int) -> Iterator[tuple[int, Path]]:
    """Yield the PID and data directory of each descendant process that has ``--data-dir``.

    The path goes through ``/proc``, because the task may have its own mounts.
    """
    for children_file in Path(f"/proc/{pid}/task").glob("*/children"):
        for child in map(int, children_file.read_text().split()):
            command_line = Path(f"/proc/{child}/cmdline").read_text()
            if match := re.search(r"--data-dir[=\0]([^\0]+)", command_line):
                yield child, Path(f"/proc/{child}/root{match[1]}")
            yield from find_etcd_processes(child)


def claim_applied(data_dir: Path, index: int) -> None:
    """Edit a stopped member's database to record the log as applied up to ``index``."""
    file = data_dir / "member/snap/db"
    content, replacements = _CONSISTENT_INDEX.subn(lambda _: index.to_bytes(8), file.read_bytes())
    if not replacements:
        raise RuntimeError(f"could not corrupt {file}: it has no consistent_index")
    file.write_bytes(content)
