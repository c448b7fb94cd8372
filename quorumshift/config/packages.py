"""Lists the settings that don't work with quorumshift's Go and Rust packages.

They're valid for other servers, and ``quorumshift.toml`` doesn't say which one a team runs. So
``raft check`` and a first ``install`` refuse them, and every file still opens.
"""

from collections.abc import Iterator

from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import LEARNERS, TLS_OFF


def list_package_conflicts(configuration: Configuration) -> Iterator[tuple[str, str]]:
    """Yield each key's problem, and how to fix it."""
    raft, service = configuration.raft, configuration.service
    if raft.secret or raft.tls != TLS_OFF:
        yield (
            "raft.secret or raft.tls is set, but the package checks no token and serves no TLS",
            "remove those keys and raft.tls_name. Only the Lambda functions and the other tasks "
            "can reach raft.port",
        )
    if raft.port == service.port:
        yield (
            f"raft.port and service.port are both {raft.port}, but the package keeps the "
            "membership API and the snapshots away from clients",
            "set raft.port to an unused port",
        )
    if raft.http:
        yield "[raft.http] maps another API than the package serves", "remove that table"
    if LEARNERS in raft.without:
        yield (
            f'raft.without lists "{LEARNERS}", but the package admits each node as a learner',
            "remove that entry",
        )
    if configuration.adopt.service:  # the team's own task definition sets the ports and peers
        return
    if not raft.bootstrap_port:
        yield (
            "raft.bootstrap_port is not set, so the package would never form a cluster",
            "set raft.bootstrap_port and raft.recovery_port to 2381",
        )
    elif raft.recovery_port not in (0, raft.bootstrap_port):
        yield (
            "raft.recovery_port differs from raft.bootstrap_port, but the package serves both APIs "
            "on one port",
            f"set raft.recovery_port to {raft.bootstrap_port}",
        )
    if configuration.is_blue_green and not configuration.peers_name:
        yield (
            "discovery.cloud_map is not set, so a new task couldn't find the leader for its "
            "clients' requests",
            f'set discovery.cloud_map to "{service.name}.internal"',
        )
