"""The steps that restore Consul from a snapshot."""

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps that send the snapshot to the leader of a running cluster."""
    return [
        ManualStep(
            "Start the servers and wait for them to form a cluster (an empty one is fine). If the "
            "cluster is new and uses ACLs, get a token with `consul acl bootstrap`."
        ),
        ManualStep(
            "Set CONSUL_HTTP_ADDR to a server's address. If you use ACLs, set CONSUL_HTTP_TOKEN "
            "to a management token. Then run this command, and use the old cluster's tokens "
            "afterwards.",
            (f"consul snapshot restore {SNAPSHOT_FILE}",),
        ),
    ]
