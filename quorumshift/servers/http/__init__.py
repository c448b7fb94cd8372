"""A team's own Raft, reached through an HTTP API."""

from __future__ import annotations

from quorumshift.servers.base import ServerKind


class Http(ServerKind):
    name = "http"

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Http()
