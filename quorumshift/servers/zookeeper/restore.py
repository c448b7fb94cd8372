"""The steps that restore ZooKeeper from a snapshot."""

from __future__ import annotations

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import FILE, Target


def steps(target: Target) -> list[ManualStep]:
    """The file has the old member list too, which fits only a static ensemble."""
    command = (
        'curl --fail -H "Authorization: digest ${LOGIN:?}" \\',
        "  -H 'Content-Type: application/octet-stream' \\",
        f'  --data-binary @{FILE} "${{ADMIN_URL:?}}/commands/restore"',
    )
    how = (
        "set ADMIN_URL to its AdminServer URL, set LOGIN to the USER:PASSWORD of a user with all "
        "permissions on the root znode, and run this command."
    )
    if target.containers:
        return [
            ManualStep(
                "Block all client traffic, then start the servers with empty data directories."
            ),
            ManualStep(f"For each server, {how}", command),
        ]
    return [
        ManualStep(f"Start a standalone server. Then {how}", command),
        ManualStep("Copy that server's znodes, except /zookeeper, to a new ensemble."),
    ]
