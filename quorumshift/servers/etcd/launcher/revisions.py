"""Builds the flags that raise a restored cluster's revision (see ``restored_revisions``)."""

from __future__ import annotations

import re
import time
from pathlib import Path

from quorumshift.launcher.task import LaunchError, run_tool
from quorumshift.servers.etcd.restored_revisions import choose_revision_bump


async def build_revision_flags(snapshot: Path, used_revision: int) -> list[str]:
    """Return the flags for ``etcdutl snapshot restore``, which has them from 3.5.10 on. Raises
    :class:`LaunchError` if the snapshot can't be read."""
    if "--bump-revision" not in await run_tool("etcdutl", "snapshot", "restore", "--help"):
        return []
    status = await run_tool("etcdutl", "snapshot", "status", str(snapshot), "--write-out=json")
    if not (revision := re.search(r'"revision":(\d+)', status)):
        raise LaunchError("`etcdutl snapshot status` did not report a revision")
    bump = choose_revision_bump(int(revision[1]), time.time(), used_revision)
    return [f"--bump-revision={bump}", "--mark-compacted"]
