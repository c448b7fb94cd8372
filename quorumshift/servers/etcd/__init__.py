"""etcd 3.5 and later, unmodified."""

from __future__ import annotations

from quorumshift.servers.base import ServerKind


class Etcd(ServerKind):
    name = "etcd"

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Etcd()
