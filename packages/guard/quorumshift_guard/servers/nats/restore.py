"""The steps that restore NATS from a snapshot."""

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps that load the snapshot's streams into a running cluster."""
    return [
        ManualStep(
            "Stop the applications that use NATS, and wait until `quorumshift status` shows that "
            "the servers have a leader (an empty cluster is fine)."
        ),
        ManualStep(
            "On a host that can reach the servers, set NODE_IP to any server's IP address, and run "
            "this command. It restores the streams that are missing or empty, and replaces another "
            "only if you add --overwrite ACCOUNT/STREAM. If it's interrupted, run it again.",
            (
                f"{target.print_secret} |",
                f"  quorumshift raft restore {target.node_arguments} \\",
                f"  --dialect nats --snapshot {SNAPSHOT_FILE} --secret-file /dev/stdin",
            ),
        ),
    ]
