"""Makes a restored cluster's revision higher than any that its clients have seen.

A client that resumes a watch after a revision that the cluster hasn't reached gets neither events
nor an error (etcd-io/etcd issue 16028), and locks use the revision as their fencing token.

The cluster that is being replaced may be gone, so its revision is unknown. A restore therefore
continues from the clock, in microseconds. No cluster writes that fast, so each restore starts above
every earlier cluster. The result stays below 2**53, which JavaScript's numbers can still hold.
"""

from __future__ import annotations

import re
import time
from pathlib import Path

from quorumshift.launcher.task import LaunchError, run_tool

_FALLBACK_BUMP = 1_000_000_000
"""Added to the revision of a snapshot that is already ahead of the clock."""


async def build_revision_flags(snapshot: Path) -> list[str]:
    """Return the flags for ``etcdutl snapshot restore``, which has them from 3.5.10 on. Raises
    :class:`LaunchError` if the snapshot can't be read."""
    if "--bump-revision" not in await run_tool("etcdutl", "snapshot", "restore", "--help"):
        return []
    status = await run_tool("etcdutl", "snapshot", "status", str(snapshot), "--write-out=json")
    if not (revision := re.search(r'"revision":(\d+)', status)):
        raise LaunchError("`etcdutl snapshot status` did not report a revision")
    behind_clock = time.time_ns() // 1000 - int(revision[1])
    bump = behind_clock if behind_clock > 0 else _FALLBACK_BUMP
    return [f"--bump-revision={bump}", "--mark-compacted"]
