"""What quorumshift needs to know of one kind of server.

Every function imports this module and each server kind's ``__init__``, so both stay light: a method
imports what it needs when it is called.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from types import MappingProxyType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from quorumshift.config.keys import LEARNERS, TRANSFER, ConfigExtension

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.adapters.aws.client import Client
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.domain.cluster.policy import Capabilities, Finding
    from quorumshift.domain.handover.steps import StepKind
    from quorumshift.guard.model.versions import IrreversibleUpgrades
    from quorumshift.ports.raft import CheckedRaft, RaftControl, SnapshotSource
    from quorumshift.probe.nodes import Nodes

    AwsClients = Callable[[str], Client]
    """Returns the client of an AWS service, by the service's name."""


OWN_RAFT_PAGE = "docs/servers/your-own-raft.md"


class NodeApi(NamedTuple):
    """What ``raft check`` reports about the API through which it queries the nodes."""

    manual: str = OWN_RAFT_PAGE
    """The page that says what the nodes must answer."""
    fields: str = "docs/raft-over-http.yaml"
    """The page that lists the fields of a node's status."""
    gaps: tuple[str, ...] = ()
    """Why a handover through this API is unsafe; empty: it is safe."""
    remedy: str = ""
    """What to do about the gaps."""
    blue_green: bool = True
    """Whether to plan a blue/green handover too; not for a server that is only deployed rolling."""
    aimed_transfer: bool = True
    """Whether leadership goes to the chosen voter, and not to any other."""


class ServerKind:
    """Everything that depends on ``raft.dialect``."""

    name: str
    """The value of ``raft.dialect``."""

    # Configuration

    @property
    def own_keys(self) -> ConfigExtension:
        """Return the kind's configuration keys, defaults and rules, from its module ``config``."""
        return ConfigExtension()

    counts_votes = True
    """Whether a quorum is seen. Otherwise any size will do, and a service may run several nodes
    whose members we do not change."""

    def server(self, configuration: Configuration) -> str:
        """Return the name of the server that runs."""
        return self.name

    # Running

    full_capabilities: Capabilities
    """What the server's Raft can do, before ``raft.without`` takes anything away. One that can only
    be read has no ``removal``, so no change is ever planned. Of several Raft groups it describes
    the one that holds the member list; the client reports trouble in the others as
    ``Report.alarms``."""
    required_variables: Mapping[str, str] = MappingProxyType({})
    """The container variables, with their values, without which a new node takes a vote by
    itself."""

    needs_volumes = False
    """Whether the client reads ``Task.volumes``."""

    def checks_replacements(self, settings: Settings) -> bool:
        """Whether the guard sets ``Task.unproven`` and ``Task.storage_change``."""
        return False

    def find_data_directories(self, container: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the data directories that a container definition sets."""
        return ()

    def capabilities(self, without: Collection[str] = ()) -> Capabilities:
        """Return what the service's Raft can do. ``without``: ``raft.without``."""
        found = self.full_capabilities
        if LEARNERS in without:
            found = replace(found, learners_at_a_time=0)
        return replace(found, leadership_transfer=False) if TRANSFER in without else found

    def environment(self, waits_with: str) -> Mapping[str, str]:
        """Return the variables that every revision's container must have: ``required_variables``,
        and ``raft.waits_with``, which is ``NAME=value`` or empty."""
        variable, _, value = waits_with.partition("=")
        return {**({variable: value} if variable else {}), **self.required_variables}

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        """Return the client that reads the cluster and changes its members. It connects to nothing
        until it is used."""
        raise NotImplementedError

    def requests(self, settings: Settings) -> frozenset[StepKind]:
        """Return which of ``DRAIN`` and ``DONE`` surround each restart. With ``TRANSFER``, the
        leader is drained of its leadership."""
        return frozenset()

    def one_way(self, settings: Settings) -> IrreversibleUpgrades | None:
        """Return the upgrades that cannot be rolled back, by the server's makers."""
        return None

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        """Return the source of the cluster's snapshots. Only a kind that accepts
        ``raft.snapshot_days`` needs one."""
        raise NotImplementedError

    # Provisioning

    launcher: str = ""
    """The module whose ``launch(options, health_socket)`` runs the unmodified server as a task's
    main process; empty: there is none. It is in the kind's package ``launcher``. The kind's folder
    ``starter`` holds the other files that ``init --server`` writes."""

    gossips = False
    """Whether the tasks also use :meth:`more_peer_ports` with UDP."""

    calls_peer_port = False
    """Whether the client also connects to ``raft.peer_port``."""
    own_libraries: tuple[str, ...] = ()
    """The libraries that are left out of every other kind's Lambda layer."""

    def is_called(self, configuration: Configuration) -> bool:
        """Whether the client calls the nodes."""
        return True

    def more_peer_ports(self, configuration: Configuration) -> tuple[int, ...]:
        """Return the TCP ports beside ``raft.peer_port`` on which the tasks call each other."""
        return ()

    def snapshot_port(self, configuration: Configuration) -> int:
        """Return the port from which the functions read a snapshot."""
        return configuration.raft.port

    def needs_libraries(self, configuration: Configuration) -> bool:
        """Whether the client imports libraries that Lambda's runtime lacks. The functions then get
        the layer that ``infra/packaging/libraries.txt`` lists."""
        return False

    # Doctor, probe and adoption

    manual = OWN_RAFT_PAGE
    """The page that says what the nodes must answer."""
    rejoins_on_empty_disk: bool | None = None
    """Whether a node may come back under its old id without its data, as with static membership
    and no volume. ``None``: not known."""
    images: tuple[str, ...] = ()
    """The last parts of its usual images' names, and its programs. ``init --from-service`` knows it
    by them, by its ports, and by :attr:`variables`."""
    variables: tuple[str, ...] = ()
    """How the variables begin that a server has, and none of its clients."""
    static_settings: tuple[str, ...] = ()
    """The variables and options that fix a node's id, or list the members."""
    has_raft_check = False
    """Whether ``raft check --dialect`` offers this kind. Then it needs :meth:`raft_check`."""
    raft_check_reads_file = False
    """Whether ``raft check`` accepts ``--api`` for this kind."""
    drafted_bake: tuple[int, str] | None = None
    """The ``deployment.node_bake_seconds`` that ``init`` drafts, and the reason for it."""

    def find_ports(self, environments: Iterable[Mapping[str, str]]) -> Mapping[str, int]:
        """Return the port keys of ``[raft]`` that follow from the containers' variables."""
        return {}

    def may_use_only_peer_port(self, environment: Mapping[str, str]) -> bool:
        """Whether a node with these variables can be read without ``raft.port``."""
        return False

    def has_alternative_to_volume(self, container: Mapping[str, Any]) -> bool:
        """Whether a configuration key would let this node run without a persistent volume."""
        return True

    def replaces_preset(self, tasks: int, variables: Collection[str]) -> bool:
        """Whether ``init`` prefers this kind to the preset of the same name, for a service with
        that many tasks and these environment variables."""
        return True

    def may_lose_disk(self, settings: Settings) -> bool | None:
        """Return :attr:`rejoins_on_empty_disk`, unless the configuration knows better."""
        return self.rejoins_on_empty_disk

    def own_raft_check(self, options: Namespace, nodes: Nodes, access: Access) -> list[Any]:
        """Return the groups of checks of ``raft check``; none: :meth:`raft_check` has the client
        for the usual ones. ``doctor`` imports this module, so their class is not named."""
        return []

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        """Return the client with which ``raft check`` tests these nodes, and its API. Raises
        ``InvalidRequest`` for unusable options, and if a change could hit the wrong node."""
        raise NotImplementedError

    def judge_container(
        self, container: Mapping[str, Any], serving: Mapping[str, Any]
    ) -> Iterable[Finding]:
        """Judge the node's container definition, as ECS describes it, for a rolling deployment.
        ``serving``: that of the revision which it replaces; the same if there is none, or if
        an unfinished deployment is rolled back."""
        return ()

    def judge_task(self, settings: Settings, definition: Mapping[str, Any]) -> Iterable[Finding]:
        """The same for a whole task definition."""
        return ()

    def judge_node(
        self, settings: Settings, container: Mapping[str, Any], volumes: Collection[str]
    ) -> Iterable[Finding]:
        """The same for a static node's container, given its persistent mount points."""
        return ()

    def checks(self) -> ModuleType | None:
        """Return the module with this kind's queries and checks for `quorumshift doctor`."""
        return None
