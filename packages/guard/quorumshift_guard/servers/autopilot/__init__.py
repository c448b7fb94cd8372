"""What the servers of Consul and Nomad have in common: hashicorp/raft under one autopilot.

A server joins the gossip pool, the leader lists it as a non-voter, and autopilot promotes it, even
if it has died meanwhile. No setting of autopilot is changed here. The packages ``consul`` and
``nomad`` say where the two differ.

Autopilot can promote a non-voter at any time, so the guard's quorum calculation treats each
non-voter as a voter that isn't healthy yet.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from quorumshift.config.keys import LEARNERS, STATIC, TRANSFER, ConfigExtension
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.servers.base import NodeApi, ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource
    from quorumshift.config.settings import Settings
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.ports.raft import CheckedRaft, RaftControl, SnapshotSource
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Table(NamedTuple):
    """A listing that a server reads from its own copy of the data."""

    name: str
    """What is compared, for the operator."""
    path: str
    entry: Callable[[Any], str]
    """Turns an element of the listing into what all copies must agree on."""


class AutopilotKind(ServerKind):
    """The base of both kinds. Paths follow ``/v1/``; ``{gossip}`` is a server's host and port."""

    title: str
    """The product's name in a sentence."""
    defaults: Mapping[str, Any]
    """Default values for configuration keys, such as ``raft.port``."""
    oldest: tuple[int, int]
    """The oldest supported release."""
    transfers_from: tuple[int, int]
    """The first release that can transfer leadership."""
    transfer: tuple[str, str]
    """The HTTP method and path that transfer leadership."""
    join: str
    """The path that makes a member join another server."""
    leave = ""
    """The path that makes a server leave the gossip pool and exit, or empty if there is none."""
    snapshot: str
    """The path of a snapshot."""
    rights: str
    """Describes the ACL token that the Lambda functions need, for use in messages."""
    rights_test: tuple[str, str]
    """The HTTP method and path of a harmless call that tests the token's permissions, beyond those
    needed for reads and for the write that confirms the member list."""
    tables: tuple[Table, ...]
    """The listings that are compared to check that all servers have the same data."""
    filters_listings = False
    """Whether a token with :attr:`rights` may get empty listings, instead of a refusal."""
    whole_snapshots_from = (0, 0)
    """The first release whose snapshots have the keys with which it encrypts its data."""

    manual = "docs/servers/consul-nomad.md"
    rejoins_on_empty_disk = False  # at its old address it votes at once, without its log
    has_raft_check = True
    gossips = True
    abilities = frozenset({Ability.COMPARE})

    def __init__(self) -> None:
        self.full_capabilities = Capabilities(
            self.name, 0, leadership_transfer=True, removal=True, automatic_promotion=True
        )

    @property
    def own_keys(self) -> ConfigExtension:
        # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
        exclusive = {
            "raft.without": "the other dialects have fixed capabilities",
            "raft.snapshot_days": "this dialect does not support snapshots",
            "raft.tls": "this dialect does not support TLS",
            "raft.secret": "this dialect does not use credentials",
        }
        return ConfigExtension(
            exclusive=exclusive, defaults=self.defaults, check=self._check_configuration
        )

    def _check_configuration(self, configuration: Configuration, source: ConfigSource) -> None:
        raft = configuration.raft
        if raft.voters != "all":
            source.refuse(
                "raft.voters", f'must be "all", because every {self.title} server is a voter'
            )
        if LEARNERS in raft.without:
            source.refuse("raft.without", f'can only contain "{TRANSFER}" for {self.title}')

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift_guard.servers.autopilot.control import AutopilotRaft

        capabilities = self.capabilities(settings.raft_without)
        managed = settings.membership != STATIC
        return AutopilotRaft(self, settings.raft_port, access, capabilities, managed=managed)

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        from quorumshift_guard.servers.autopilot.control import AutopilotSnapshots

        return AutopilotSnapshots(self, settings.raft_port, access)

    def more_peer_ports(self, configuration: Configuration) -> tuple[int, ...]:
        return (configuration.raft.peer_port + 1,)  # gossip, as in the defaults of both

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        from quorumshift_guard.servers.autopilot.control import AutopilotRaft

        capabilities = self.capabilities(options.without or self.defaults.get("raft.without", ()))
        client = AutopilotRaft(self, nodes.port, access, capabilities)
        return client, NodeApi(self.manual, fields=self.manual, blue_green=False)

    def check_container(self, container: Container, serving: Container) -> Iterable[Finding]:
        from quorumshift_guard.servers.autopilot.unsafe_settings import judge_container

        return judge_container(self, container, serving)
