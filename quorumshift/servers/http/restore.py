"""The steps that restore a team's own server from a snapshot, where ``recover`` can't."""

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.domain.snapshots.integrity import HASH_BYTES
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps. Only the team knows how its server loads a snapshot."""
    load = ManualStep(
        "Check that these commands print the same hash. Then start a new cluster from state.bin, "
        "which has your server's own format.",
        (
            f"head -c -{HASH_BYTES} {SNAPSHOT_FILE} | tee state.bin | sha256sum",
            f"tail -c {HASH_BYTES} {SNAPSHOT_FILE} | od -An -v -tx1 | tr -d ' \\n'",
        ),
    )
    return [target.stop, load, target.start] if target.containers else [load]
