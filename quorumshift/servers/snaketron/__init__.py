"""SnakeTron: nodes that speak gRPC and register in PostgreSQL."""

from pathlib import Path
from types import MappingProxyType, ModuleType
from typing import TYPE_CHECKING

from quorumshift.config.keys import FROM_DATABASE
from quorumshift.domain.cluster.policy import Capabilities, LimitedContract
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.ports.raft import RaftControl
    from quorumshift.servers.base import AwsClients
    from quorumshift.servers.snaketron.view import NodeRegistry

_LAMBDA_PACKAGE_DIR = Path(__file__).resolve().parents[3]


class Snaketron(ServerKind):
    name = "snaketron"

    # Running

    # These are the capabilities of nodes with the extended contract (docs/servers/snaketron.md).
    # A node that only has the first contract reports that in ``MemberStatus.capabilities``.
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,
        learners_in_all=1,
        limited_contract=LimitedContract(
            name="SnakeTron's first contract",
            lacks=("RequestRemoval", "RequestLeadershipTransfer"),
            page="docs/servers/snaketron.md",
        ),
    )
    # Without it, each node requests its own promotion, and green votes before any traffic moves.
    required_variables = MappingProxyType({"SNAKETRON_RAFT_PROMOTION": "orchestrated"})

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift.servers.snaketron.control import SnaketronRaft

        return SnaketronRaft(port=settings.raft_port, registry=self.node_registry(settings, aws))

    def node_registry(self, settings: Settings, aws: AwsClients) -> NodeRegistry | None:
        """Return a reader for the PostgreSQL table in which the nodes register their IDs, or
        ``None`` if discovery doesn't use the database."""
        if settings.discovery != FROM_DATABASE:
            return None
        from quorumshift.servers.snaketron.postgres import DatabaseSecret
        from quorumshift.servers.snaketron.registry import PostgresRegistry

        return PostgresRegistry(
            DatabaseSecret(aws("secretsmanager"), settings.database_secret),
            region=settings.database_region,
            port=settings.raft_port,
            tls=settings.database_tls,
            ca_file=_LAMBDA_PACKAGE_DIR / settings.database_ca if settings.database_ca else None,
        )

    # Provisioning

    def needs_libraries(self, configuration: Configuration) -> bool:
        return True

    # Doctor, probe and adoption

    manual = "docs/servers/snaketron.md"

    def checks(self) -> ModuleType:
        from quorumshift.servers.snaketron import doctor

        return doctor


KIND = Snaketron()
