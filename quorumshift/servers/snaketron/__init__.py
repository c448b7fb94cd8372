"""SnakeTron: nodes that speak gRPC and register in PostgreSQL."""

from __future__ import annotations

from quorumshift.config.keys import OwnKeys
from quorumshift.servers.base import ServerKind


class Snaketron(ServerKind):
    name = "snaketron"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.servers.snaketron.config import KEYS

        return KEYS

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Snaketron()
