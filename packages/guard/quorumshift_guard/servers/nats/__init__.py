"""NATS JetStream 2.9.10 and later, unmodified."""

from collections.abc import Callable, Iterable
from types import ModuleType
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding, Policy
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.domain.outage_risks import Outage
    from quorumshift.ports.raft import CheckedRaft, RaftControl, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Nats(ServerKind):
    name = "nats"

    # Running

    abilities = frozenset({Ability.COMPARE})
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=0,
        leadership_transfer=True,
        removal=True,
        automatic_promotion=True,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift_guard.servers.nats.client import NatsClient
        from quorumshift_guard.servers.nats.control import NatsRaft

        client = NatsClient(settings.raft_port, access)
        return NatsRaft(client, settings.policy.trailing_entries, managed=settings.manages_members)

    def checks_replacements(self, settings: Settings) -> bool:
        """Only with static membership, where a replacement must find the old task's files."""
        return not settings.manages_members

    def find_data_directories(self, container: Container) -> tuple[str, ...]:
        from quorumshift_guard.servers.containers import read_option

        option = read_option(container, "--?sd|--?store_dir")
        directory = option or container.environment.get("DATA_DIR")  # as in the starter image
        return (directory,) if directory else ()

    logs_every_write = False  # each stream has its own log

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift_guard.servers.nats.client import NatsClient
        from quorumshift_guard.servers.nats.snapshots import StreamSnapshots

        return StreamSnapshots(NatsClient(settings.raft_port, access))

    def load_snapshot(
        self, options: Namespace, nodes: Nodes, access: Access, report: Callable[[str], None]
    ) -> list[str]:
        try:
            from quorumshift_guard.servers.nats.client import NatsClient
        except ImportError as error:
            raise InvalidRequest("--dialect nats requires the NATS client library") from error
        from quorumshift_guard.servers.nats.loading import Loader

        client, address = NatsClient(nodes.port, access), nodes.addresses[0]
        return Loader(
            client, address, options.snapshot, options.overwrite, options.patience, report
        ).run()

    # Provisioning

    def needs_libraries(self, configuration: Configuration) -> bool:
        return True

    def find_failing_outages(
        self, configuration: Configuration, check: str
    ) -> frozenset[Outage] | None:
        from quorumshift.domain.outage_risks import Outage
        from quorumshift_guard.servers.nats.health_checks import needs_quorum

        return frozenset({Outage.NO_QUORUM}) if needs_quorum(check) else None

    def suggest_health_check(self, configuration: Configuration, key: str) -> str:
        from quorumshift_guard.servers.nats.health_checks import SAFE_PATH

        return f"make {key} request {SAFE_PATH}"

    # Doctor, probe and adoption

    manual = "docs/servers/nats.md"
    rejoins_on_empty_disk = False  # its streams with one replica would come back empty
    static_settings = ("--server_name", "--name")
    images = ("nats", "nats-server")
    has_raft_check = True

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        if nodes.spare:
            raise InvalidRequest(
                "--spare is not supported for NATS, because a server joins as soon as it starts "
                "and cannot rejoin after it is removed"
            )
        try:
            from quorumshift_guard.servers.nats.client import NatsClient
        except ImportError as error:
            raise InvalidRequest("--dialect nats requires the NATS client library") from error
        from quorumshift_guard.servers.nats.control import NatsRaft

        client = NatsClient(nodes.port, access)
        trailing = Policy().trailing_entries
        raft = NatsRaft(client, trailing, managed=True, known=nodes.addresses)
        return raft, NodeApi(self.manual, fields=self.manual, blue_green=False)

    def check_container(self, container: Container, serving: Container) -> Iterable[Finding]:
        from quorumshift_guard.servers.nats.versions import check_image_change

        return check_image_change(container, serving)

    def checks(self) -> ModuleType:
        from quorumshift_guard.servers.nats import doctor

        return doctor


KIND = Nats()
