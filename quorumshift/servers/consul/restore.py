"""The steps that restore Consul from a snapshot."""

from __future__ import annotations

from quorumshift.domain.recovery.lone_restart import ManualStep
from quorumshift.servers.restore import FILE, Target


def steps(target: Target) -> list[ManualStep]:
    """The leader of a running cluster takes the file."""
    return [
        ManualStep(
            "Let the servers form a cluster, which may be empty. If it is new and has ACLs, get a "
            "token with `consul acl bootstrap`."
        ),
        ManualStep(
            "Set CONSUL_HTTP_ADDR to a server, and with ACLs CONSUL_HTTP_TOKEN to a management "
            "token. After this command the old cluster's tokens count.",
            (f"consul snapshot restore {FILE}",),
        ),
    ]
