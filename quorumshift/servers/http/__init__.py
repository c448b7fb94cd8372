"""A team's own Raft, reached through an HTTP API."""

from typing import TYPE_CHECKING

from quorumshift.config.keys import STATIC
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.settings import Settings
    from quorumshift.ports.raft import CheckedRaft, RaftControl, RestoreTester, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Http(ServerKind):
    name = "http"
    is_own_code = True

    # Running

    abilities = frozenset({Ability.COMPARE, Ability.FENCE})
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,  # not known of a service, so assume the stricter rule
        has_own_snapshots=True,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        """Return a client for our standard HTTP contract, or for the API that ``[raft.http]``
        maps."""
        return self._connect(settings, access)

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift.servers.http.snapshots import HttpSnapshots

        return HttpSnapshots(self._connect(settings, access), settings.raft_port, access)

    def restore_tester(self, settings: Settings, access: Access) -> RestoreTester:
        from quorumshift.servers.http.restore_test import HttpRestoreTester

        return HttpRestoreTester(self.snapshots(settings, access), settings.raft_port, access)

    def _connect(self, settings: Settings, access: Access) -> RaftControl:
        from quorumshift.servers.http.standard import StandardRaft

        capabilities = self.capabilities(settings.raft_without)
        if not settings.raft_http:
            return StandardRaft(settings.raft_port, access, dialect=capabilities)
        from quorumshift.servers.http.config import AdminApi
        from quorumshift.servers.http.mapped import MappedRaft

        api = AdminApi(
            settings.raft_http, settings.raft_without, static=settings.membership == STATIC
        )
        return MappedRaft(api, settings.raft_port, access, dialect=capabilities)

    # Doctor, probe and adoption

    has_raft_check = True
    raft_check_reads_file = True

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        """Build the client for ``raft check``, using the ``[raft.http]`` table in ``--api`` if
        given.

        Raises ``InvalidRequest`` if nodes share an IP address (which is when their addresses
        include a port), and a change that identifies a node by address could therefore hit the
        wrong one.
        """
        from quorumshift.adapters.connection import has_port
        from quorumshift.config.reading import load_raft
        from quorumshift.servers.http.config import PAGE, AdminApi
        from quorumshift.servers.http.mapped import MappedRaft
        from quorumshift.servers.http.restore_test import HttpRestoreTester
        from quorumshift.servers.http.snapshots import HttpSnapshots
        from quorumshift.servers.http.standard import StandardRaft

        own_address_advice = "its own IP address, such as 127.0.0.4"
        if has_port(nodes.spare):
            raise InvalidRequest(
                f"--spare {options.spare} has the same IP address as a member, but new members "
                f"are added by IP address only. Give the spare node {own_address_advice}"
            )
        if not options.api:
            capabilities = self.capabilities(options.without)
            standard = StandardRaft(nodes.port, access, dialect=capabilities)
            snapshots = HttpSnapshots(standard, nodes.port, access)
            tester = HttpRestoreTester(snapshots, nodes.port, access)
            return standard, NodeApi(snapshots=snapshots, restore_tester=tester)
        raft = load_raft(options.api)
        if not raft.http:
            raise InvalidRequest(f"--api requires a file with a [raft.http] table. See {PAGE}")
        templates = (raft.http.get(change, "") for change in ("promote", "remove", "transfer"))
        by_address = any("{address}" in template for template in templates)
        if options.change and by_address and any(map(has_port, nodes.addresses)):
            raise InvalidRequest(
                "cannot use --change, because [raft.http] identifies members by {address}. Give "
                f"each node {own_address_advice}, and use the same port for all nodes"
            )
        api = AdminApi(raft.http, (*raft.without, *options.without))
        remedy = (
            f"add the missing keys to [raft.http] if your API provides them. Otherwise, see {PAGE}"
        )
        client = MappedRaft(api, nodes.port, access, dialect=self.capabilities(api.without))
        return client, NodeApi(PAGE, fields=PAGE, gaps=api.list_handover_risks(), remedy=remedy)


KIND = Http()
