"""Divides the task's memory, so that no client can use it all. docs/servers/etcd.md has the table.

A task that runs out of memory loses its copy of the data, and a client reaches every task.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.launcher.task import LaunchError, run_tool
from quorumshift.servers.etcd.launcher.settings import find_setting

_CONNECTION_BYTES = 256 << 10
"""What a connection with TLS and a watch costs the launcher and etcd together."""
_DEFAULT_ENTRY_BYTES = 3 << 19
"""The default of ``--max-request-bytes``."""
_COMPACTION_ENTRIES = 100
"""etcd 3.6 and later compact their log in memory after this many entries."""
_MIN_KEPT_ENTRIES, _DEFAULT_KEPT_ENTRIES = 20, 5000


def limit_connections(memory: int) -> int:
    """Return how many connections fit into three eighths of the memory."""
    return memory * 3 // 8 // _CONNECTION_BYTES


def limit_requests(memory: int) -> int:
    """Return the bytes for all requests in progress."""
    return memory // 4


def limit_heap(memory: int) -> int:
    """Return the size at which etcd collects its garbage early, instead of doubling its heap."""
    return memory * 6 // 10


async def build_log_options(memory: int, options: Sequence[str]) -> list[str]:
    """Return the options that fit etcd's log into a quarter of the memory, even if every entry is
    as large as etcd allows. The user's own settings take precedence."""
    configured = find_setting("max-request-bytes", options)
    entry_bytes = int(configured) if configured.isdecimal() else _DEFAULT_ENTRY_BYTES
    entries = memory // 4 // max(entry_bytes, 1)
    kept = min(max(entries - _COMPACTION_ENTRIES, _MIN_KEPT_ENTRIES), _DEFAULT_KEPT_ENTRIES)
    new, old = "snapshot-catchup-entries", "experimental-snapshot-catchup-entries"
    if find_setting(new, options) or find_setting(old, options):
        return []
    if await _accepts(f"--{new}={kept}"):
        return [f"--{new}={kept}"]
    if not await _accepts(f"--{old}={kept}"):
        return []
    if find_setting("snapshot-count", options):
        return [f"--{old}={kept}"]
    # etcd 3.5 compacts its log only when it saves a snapshot.
    return [f"--{old}={kept}", f"--snapshot-count={_COMPACTION_ENTRIES}"]


async def _accepts(option: str) -> bool:
    try:
        await run_tool("etcd", option, "--version")
    except LaunchError:
        return False
    return True
