"""A team's own Raft, reached through an HTTP API."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.config.keys import OwnKeys
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.config.settings import Settings
    from quorumshift.ports.raft import RaftControl
    from quorumshift.servers.base import AwsClients


class Http(ServerKind):
    name = "http"

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.servers.http.config import KEYS

        return KEYS

    # Running

    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=1,
        leadership_transfer=True,
        removal=True,
        joins_need_every_voter=True,  # not known of a service, so assume the stricter rule
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift.servers.http.control import HttpRaft

        capabilities = self.capabilities(settings.raft_without)
        if not settings.raft_http:
            return HttpRaft(settings.raft_port, access, dialect=capabilities)
        from quorumshift.servers.http.config import AdminApi
        from quorumshift.servers.http.mapped import MappedRaft

        api = AdminApi(settings.raft_http, settings.raft_without)
        return MappedRaft(api, settings.raft_port, access, dialect=capabilities)

    # Provisioning

    # Doctor, probe and adoption


KIND = Http()
