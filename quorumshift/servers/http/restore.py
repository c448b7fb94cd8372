"""The steps that restore a team's own server from a snapshot, where ``recover`` can't."""

from __future__ import annotations

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.domain.snapshots.integrity import HASH_BYTES
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps. Only the team knows how its server loads a snapshot."""
    load = ManualStep(
        f"Start a new cluster from {SNAPSHOT_FILE} with your server's own tools. The file is what "
        f"GET /raft/snapshot sent, so its last {HASH_BYTES} bytes are a SHA-256 hash."
    )
    return [target.stop, load, target.start] if target.containers else [load]
