"""etcd 3.5 and later, unmodified."""

from __future__ import annotations

from types import ModuleType
from typing import TYPE_CHECKING

from quorumshift.config.keys import OwnKeys
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.ports.raft import RaftControl, SnapshotSource
    from quorumshift.servers.base import AwsClients


class Etcd(ServerKind):
    name = "etcd"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.servers.etcd.config import KEYS

        return KEYS

    # Running

    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift.servers.etcd.client import EtcdClient
        from quorumshift.servers.etcd.control import EtcdRaft

        return EtcdRaft(
            EtcdClient(settings.raft_port, access, grpc=settings.raft_grpc),
            peer_port=settings.raft_peer_port,
            max_learners=settings.raft_max_learners,
        )

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots

        return EtcdSnapshots(EtcdClient(settings.raft_port, access, grpc=settings.raft_grpc))

    # Provisioning

    launcher = f"{__name__}.launcher.member"

    def needs_libraries(self, configuration: Configuration) -> bool:
        return configuration.raft.grpc

    # Doctor, probe and adoption

    manual = "docs/etcd.md"

    def checks(self) -> ModuleType:
        from quorumshift.servers.etcd import doctor

        return doctor


KIND = Etcd()
