"""The adapter that a service's settings name."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from quorumshift.config.settings import Settings
from quorumshift.ports.raft import NodeRegistry, RaftControl
from quorumshift.servers.dialects import dialect, named

if TYPE_CHECKING:
    from quorumshift.adapters.nodes.security import Access


def _etcd(settings: Settings, _registry: NodeRegistry | None, access: Access | None) -> RaftControl:
    from quorumshift.servers.etcd.client import EtcdClient
    from quorumshift.servers.etcd.control import EtcdRaft

    client = EtcdClient(settings.raft_port, access, grpc=settings.raft_grpc)
    return EtcdRaft(
        client, peer_port=settings.raft_peer_port, max_learners=settings.raft_max_learners
    )


def _http(settings: Settings, _registry: NodeRegistry | None, access: Access | None) -> RaftControl:
    from quorumshift.servers.http.control import HttpRaft

    can = dialect(settings.dialect, settings.raft_without)
    if settings.raft_http:
        from quorumshift.servers.http.config import AdminApi
        from quorumshift.servers.http.mapped import MappedRaft

        api = AdminApi(settings.raft_http, settings.raft_without)
        return MappedRaft(api, settings.raft_port, access, dialect=can)
    return HttpRaft(settings.raft_port, access, dialect=can)


def _snaketron(
    settings: Settings, registry: NodeRegistry | None, _access: Access | None
) -> RaftControl:
    # gRPC is loaded where it is spoken only: other services' functions start without it.
    from quorumshift.servers.snaketron.control import SnaketronRaft

    return SnaketronRaft(port=settings.raft_port, registry=registry)


DIALECTS: Mapping[str, Callable[[Settings, NodeRegistry | None, Access | None], RaftControl]] = {
    "etcd": _etcd,
    "http": _http,
    "snaketron": _snaketron,
}


def raft_control(
    settings: Settings, registry: NodeRegistry | None = None, access: Access | None = None
) -> RaftControl:
    """The adapter that ``settings.dialect`` names. ``registry``: where the service's nodes
    register themselves, for a dialect that needs it. ``access``: how the nodes let us in, for a
    dialect that speaks HTTP; ``None``: they let everybody in.

    Raises ``InvalidConfiguration`` when there is none of that name.
    """
    return named(settings.dialect, DIALECTS)(settings, registry, access)
