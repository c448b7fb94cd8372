"""etcd 3.5 and later, unmodified."""

from __future__ import annotations

from quorumshift.config.keys import OwnKeys
from quorumshift.servers.base import ServerKind


class Etcd(ServerKind):
    name = "etcd"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.servers.etcd.config import KEYS

        return KEYS

    # Running

    # Provisioning

    # Doctor, probe and adoption


KIND = Etcd()
