"""The steps that restore ZooKeeper from a snapshot."""

from __future__ import annotations

from quorumshift.domain.recovery.lone_restart import ManualStep
from quorumshift.servers.restore import FILE, Target


def steps(target: Target) -> list[ManualStep]:
    """The file has the old member list too, which fits only a static ensemble."""
    command = (
        'curl --fail -H "Authorization: digest ${LOGIN:?}" \\',
        "  -H 'Content-Type: application/octet-stream' \\",
        f'  --data-binary @{FILE} "${{ADMIN_URL:?}}/commands/restore"',
    )
    how = (
        "set ADMIN_URL to its AdminServer, and LOGIN to USER:PASSWORD of a user with all rights on "
        "the root znode, and run this."
    )
    if target.containers:
        return [
            ManualStep("Keep all clients away. Start the servers on empty data directories."),
            ManualStep(f"For each server, {how}", command),
        ]
    return [
        ManualStep(f"Start a standalone server. Then {how}", command),
        ManualStep("Copy its znodes, without /zookeeper, to a new ensemble."),
    ]
