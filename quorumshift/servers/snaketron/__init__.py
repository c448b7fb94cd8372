"""SnakeTron: nodes that speak gRPC and register in PostgreSQL."""

from __future__ import annotations

from quorumshift.servers.base import ServerKind


class Snaketron(ServerKind):
    name = "snaketron"

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Snaketron()
