"""Apache ZooKeeper 3.5 and later, unmodified. Its protocol is Zab, which has Raft's quorums."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorumshift.config.keys import STATIC
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.ports.raft import CheckedRaft, RaftControl, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class ZooKeeper(ServerKind):
    name = "zookeeper"

    # Running

    abilities = frozenset({Ability.COMPARE})
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=False,
        removal=True,
        index_restarts_each_term=True,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        return _build_client(settings.raft_port, access, managed=settings.membership != STATIC)

    snapshots_leave_files = True

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift_guard.servers.zookeeper.snapshots import AdminServer

        return AdminServer(settings.raft_options.admin_port, access)

    # Provisioning

    launcher = f"{__name__}.launcher.member"

    def more_peer_ports(self, configuration: Configuration) -> tuple[int, ...]:
        from quorumshift_guard.servers.zookeeper.config import ELECTION_PORT

        return (ELECTION_PORT,) if configuration.raft.launcher else ()  # else the team chooses

    def snapshot_port(self, configuration: Configuration) -> int:
        return int(configuration.raft.options.admin_port)

    def needs_libraries(self, configuration: Configuration) -> bool:
        return True

    # Doctor, probe and adoption

    manual = "docs/servers/zookeeper.md"
    rejoins_on_empty_disk = True  # the leader sends it a snapshot
    static_settings = ("ZOO_SERVERS", "ZOO_MY_ID", "ZOOKEEPER_SERVERS", "ZOOKEEPER_SERVER_ID")
    images = ("zookeeper", "cp-zookeeper", "zkServer")
    variables = ("ZOO_MY_ID", "ZOO_SERVERS", "ZOOKEEPER_SERVER")
    has_raft_check = True

    def check_container(self, container: Container, serving: Container) -> Iterable[Finding]:
        from quorumshift_guard.servers.zookeeper.revisions import check_container

        return check_container(container, serving)

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        from quorumshift.adapters.connection import has_port

        # An address includes a port only if nodes share an IP address.
        if has_port(nodes.spare):
            raise InvalidRequest(
                "the spare ZooKeeper node needs its own IP address, because it uses the same "
                "ports as the other nodes"
            )
        # Only --change requires an ensemble that allows reconfiguration.
        raft = _build_client(nodes.port, access, managed=options.change)
        return raft, NodeApi(self.manual, fields=self.manual, blue_green=False)


def _build_client(port: int, access: Access, *, managed: bool) -> CheckedRaft:
    try:
        from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
    except ImportError as error:
        raise InvalidRequest("the ZooKeeper client library is not installed") from error
    from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft

    return ZooKeeperRaft(ZooKeeperClient(port, access), managed=managed)


KIND = ZooKeeper()
