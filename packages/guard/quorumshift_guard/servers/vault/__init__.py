"""HashiCorp Vault with integrated storage, unmodified, in the community edition."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.settings import Settings
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.ports.raft import CheckedRaft, RaftControl, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Vault(ServerKind):
    name = "vault"

    # Running

    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=0,
        leadership_transfer=True,
        removal=True,
        automatic_promotion=True,
        newer_may_lead=False,  # a newer active node may change what is stored
    )

    def find_irreversible_upgrades(self, settings: Settings) -> IrreversibleUpgrades:
        """Declare even patch upgrades irreversible, because Vault must not fail over to an older
        release. Starting a newer standby is still reversible, since a standby converts no data."""
        from quorumshift.domain.upgrades import PATCH, IrreversibleUpgrades

        return IrreversibleUpgrades((self.name,), PATCH, at_first_start=False)

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift_guard.servers.vault.client import VaultClient
        from quorumshift_guard.servers.vault.control import VaultRaft

        return VaultRaft(
            VaultClient(settings.raft_port, access, settings.raft_options),
            self.full_capabilities,
            managed=settings.manages_members,
        )

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift_guard.servers.vault.client import VaultClient

        return VaultClient(settings.raft_port, access, settings.raft_options)

    # Doctor, probe and adoption

    manual = "docs/servers/vault.md"
    rejoins_on_empty_disk = False  # it would vote at once, without its log
    static_settings = ("VAULT_RAFT_NODE_ID",)
    images = ("vault", "openbao")
    variables = ("VAULT_LOCAL_CONFIG", "VAULT_CLUSTER_ADDR", "VAULT_RAFT_")
    has_raft_check = True

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        from quorumshift_guard.servers.vault.client import VaultClient
        from quorumshift_guard.servers.vault.control import VaultRaft

        client = VaultClient(nodes.port, access)
        addresses = (*nodes.addresses, *filter(None, [nodes.spare]))
        # Only --change needs the permissions and setup for managed membership.
        raft = VaultRaft(client, self.full_capabilities, managed=options.change, known=addresses)
        return raft, NodeApi(
            self.manual, fields=self.manual, blue_green=False, aimed_transfer=False
        )

    def check_container(self, container: Container, serving: Container) -> Iterable[Finding]:
        from quorumshift_guard.servers.vault.unsafe_settings import check_container

        return check_container(container, serving)


KIND = Vault()
