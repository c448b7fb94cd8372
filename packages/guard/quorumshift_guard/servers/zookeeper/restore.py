"""The steps that restore ZooKeeper from a snapshot."""

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps that restore a snapshot.

    The snapshot includes the old member list, so only a static ensemble (``target.containers``) can
    load it directly. Otherwise, the znodes are copied through a standalone server.
    """
    command = (
        'curl --fail -H "Authorization: digest ${LOGIN:?}" \\',
        "  -H 'Content-Type: application/octet-stream' \\",
        f'  --data-binary @{SNAPSHOT_FILE} "${{ADMIN_URL:?}}/commands/restore"',
    )
    instructions = (
        "set ADMIN_URL to its AdminServer URL, set LOGIN to the USER:PASSWORD of a user with all "
        "permissions on the root znode, and run this command."
    )
    if target.containers:
        return [
            ManualStep(
                "Block all client traffic, then start the servers with empty data directories."
            ),
            ManualStep(f"For each server, {instructions}", command),
        ]
    return [
        ManualStep(f"Start a standalone server. Then {instructions}", command),
        ManualStep("Copy that server's znodes, except /zookeeper, to a new ensemble."),
    ]
