"""etcd 3.5 and later, unmodified."""

from collections.abc import Iterable, Mapping, Sequence
from types import ModuleType
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.adapters.launcher_checks import LauncherChecks
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.domain.outage_risks import Outage
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.ports.raft import CheckedRaft, CutOffs, RaftControl, RecordFile, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients
    from quorumshift.servers.etcd.client import EtcdClient


class Etcd(ServerKind):
    name = "etcd"
    static_settings = (
        "ETCD_INITIAL_CLUSTER",
        "--initial-cluster",
        "ETCD_DISCOVERY",
        "--discovery",
        "ETCD_DISCOVERY_SRV",
        "--discovery-srv",
    )
    images = (name,)
    variables = ("ETCD_INITIAL_", "ETCD_LISTEN_")

    # Running

    abilities = frozenset(
        {Ability.COMPARE, Ability.FENCE, Ability.INSPECT_SNAPSHOTS, Ability.REPORT_USAGE}
    )
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,
    )

    def find_irreversible_upgrades(self, settings: Settings) -> IrreversibleUpgrades:
        from quorumshift.servers.etcd.upgrades import UPGRADES

        return UPGRADES

    def check_upgrade(self, container: Container, serving: Container) -> Iterable[Finding]:
        from quorumshift.servers.etcd.upgrades import check_upgrade

        return check_upgrade(container, serving)

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift.servers.etcd.control import EtcdRaft

        return EtcdRaft(
            _connect(settings, access),
            peer_port=settings.raft_peer_port,
            max_learners=settings.raft_max_learners,
            launchers=self.task_checks(settings, access),
        )

    def task_checks(self, settings: Settings, access: Access) -> LauncherChecks | None:
        from quorumshift.adapters.launcher_checks import LauncherChecks

        if not settings.launcher:
            return None
        return LauncherChecks(settings.bootstrap_port, access, settings.raft_secure)

    def try_client_secret(
        self, settings: Settings, access: Access, secret: Mapping[str, str], nodes: Sequence[str]
    ) -> str | None:
        from quorumshift.servers.etcd.client_login import try_client_secret

        return try_client_secret(secret, nodes, settings.raft_port, access)

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift.servers.etcd.client import EtcdSnapshots

        return EtcdSnapshots(_connect(settings, access))

    has_cut_offs = True

    def cut_offs(self, settings: Settings, access: Access, file: RecordFile) -> CutOffs:
        from quorumshift.servers.etcd.cut_offs import EtcdCutOffs
        from quorumshift.servers.etcd.signing_client import SigningEtcdClient

        client = SigningEtcdClient(settings.raft_port, access)
        return EtcdCutOffs(client, access, file, settings.recovery_port)

    # Provisioning

    launcher = f"{__name__}.launcher.main"
    launcher_imports = (
        "quorumshift.domain.etcd_cut_offs",
        "quorumshift.domain.etcd_users",
        *(f"{__name__}.{module}" for module in ("experimental", "restored_revisions", "tokens")),
    )

    def needs_libraries(self, configuration: Configuration) -> bool:
        return configuration.raft.grpc

    def find_failing_outages(
        self, configuration: Configuration, check: str
    ) -> frozenset[Outage] | None:
        from quorumshift.servers.etcd.health_checks import find_failing_outages

        return find_failing_outages(configuration, check)

    def suggest_health_check(self, configuration: Configuration, key: str) -> str:
        from quorumshift.servers.etcd.health_checks import suggest_setting

        return suggest_setting(configuration, key)

    # Doctor, probe and adoption

    manual = "docs/servers/etcd.md"
    rejoins_on_empty_disk = False  # it exits, or panics at the leader's first heartbeat
    has_raft_check = True

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        """Build the client for ``raft check``, which may add and remove a *spare* node as a test.

        Raises ``InvalidRequest`` if gRPC's packages are missing, or if the spare's peer URL belongs
        to another member, which the test would then change by mistake.
        """
        from quorumshift.adapters.connection import has_port
        from quorumshift.servers.etcd.client import EtcdClient
        from quorumshift.servers.etcd.control import EtcdRaft

        try:
            client = EtcdClient(nodes.port, access, grpc=options.grpc)
        except ImportError as error:
            raise InvalidRequest("--grpc requires recent versions of h2 and protobuf") from error
        raft = EtcdRaft(
            client,
            peer_port=options.peer_port,
            max_learners=options.max_learners,
            spare=nodes.spare,
            spare_host=nodes.spare_host,
        )
        if has_port(nodes.spare):  # it shares an IP address, so its peer port identifies it
            view = raft.observe(nodes.addresses)
            ids_at_spare = {
                member.raft_id for member in view.members if member.address == nodes.spare
            }
            for address, report in view.reports.items():
                if report.raft_id in ids_at_spare and address != nodes.spare:
                    raise InvalidRequest(
                        f"--peer-port {options.peer_port} is already used by member {address}. "
                        "Pass the spare node's peer port instead"
                    )
        return raft, NodeApi(self.manual)

    def checks(self) -> ModuleType:
        from quorumshift.servers.etcd import doctor

        return doctor


def _connect(settings: Settings, access: Access) -> EtcdClient:
    from quorumshift.servers.etcd.client import EtcdClient
    from quorumshift.servers.etcd.signing_client import SigningEtcdClient

    client_class = SigningEtcdClient if settings.raft_secure else EtcdClient
    return client_class(settings.raft_port, access, grpc=settings.raft_grpc)


KIND = Etcd()
