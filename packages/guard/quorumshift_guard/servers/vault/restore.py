"""The steps that restore Vault from a snapshot."""

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps that send the snapshot to the active node. Without ``-force``, Vault
    rejects a snapshot that it can't unseal."""
    return [
        ManualStep(
            "Start the nodes with the same seal key as before. If they have no data, run `vault "
            "operator init` on one of them."
        ),
        ManualStep(
            "Set VAULT_ADDR to the active node's address and VAULT_TOKEN to its root token. Then "
            "run this command, and use the old cluster's tokens and recovery keys afterwards.",
            (f"vault operator raft snapshot restore {SNAPSHOT_FILE}",),
        ),
    ]
