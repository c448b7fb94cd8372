"""A team's own Raft, reached through an HTTP API."""

from __future__ import annotations

from quorumshift.config.keys import OwnKeys
from quorumshift.servers.base import ServerKind


class Http(ServerKind):
    name = "http"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.servers.http.config import KEYS

        return KEYS

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Http()
