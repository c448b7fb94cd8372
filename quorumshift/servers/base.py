"""The interface that each *server kind* (one value of ``raft.dialect``) implements.

Every Lambda function imports this module and each kind's ``__init__``. To keep those imports fast,
a method imports its dependencies only when it's called.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from importlib import import_module
from types import MappingProxyType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from quorumshift.config.keys import LEARNERS, TRANSFER, ConfigExtension

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.adapters.aws.client import Client
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.domain.cluster.abilities import Ability
    from quorumshift.domain.cluster.policy import Capabilities, Finding
    from quorumshift.domain.ecs.task_definitions import Container, Definition
    from quorumshift.domain.handover.steps import StepKind
    from quorumshift.domain.outage_risks import Outage
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.ports.raft import (
        CheckedRaft,
        CutOffs,
        RaftControl,
        RecordFile,
        RestoreTester,
        SnapshotSource,
        TaskChecks,
    )
    from quorumshift.probe.nodes import Nodes

    AwsClients = Callable[[str], Client]
    """Returns the client of an AWS service, by the service's name."""


OWN_RAFT_PAGE = "docs/servers/your-own-raft.md"


class NodeApi(NamedTuple):
    """What ``raft check`` reports about the API through which it queries the nodes."""

    manual: str = OWN_RAFT_PAGE
    """The manual page that describes the API that the nodes must provide."""
    fields: str = "docs/raft-over-http.yaml"
    """The page that lists the fields of a node's status."""
    gaps: tuple[str, ...] = ()
    """The reasons why a handover through this API is unsafe, if any."""
    remedy: str = ""
    """What to do about the gaps."""
    blue_green: bool = True
    """Whether to plan a blue/green handover too. False if only rolling deployments are
    supported."""
    aimed_transfer: bool = True
    """Whether leadership goes to the chosen voter, and not to any other."""
    snapshots: SnapshotSource | None = None
    """Is set if ``--change`` also tests the snapshots and recovery of a team's own server."""
    restore_tester: RestoreTester | None = None
    """Is set along with ``snapshots``."""


class ServerKind:
    """Everything that depends on ``raft.dialect``."""

    name: str
    """The value of ``raft.dialect``."""

    # Configuration

    @property
    def own_keys(self) -> ConfigExtension:
        """Return the kind's configuration keys, defaults and rules, from its module ``config``."""
        keys: ConfigExtension = import_module(f"{type(self).__module__}.config").KEYS
        return keys

    counts_votes = True
    """Whether quorumshift can observe the quorum. If not, the cluster may have any size, and one
    service may run several nodes even though quorumshift doesn't change the membership."""

    is_own_code = False
    """Whether the team writes the server. Any release may then break its snapshots, or what it does
    as the leader, so ``install`` and deployments test those."""

    def server(self, configuration: Configuration) -> str:
        """Return the server's name, which for a declared server is the name of its preset, if
        any."""
        return self.name

    # Running

    full_capabilities: Capabilities
    """What the server's Raft can do, before ``raft.without`` is applied.

    A read-only kind has no ``removal``, so no membership change is ever planned. If the server has
    several Raft groups, this describes the group that holds the member list, and the client reports
    problems in the others as ``MemberStatus.alarms``.
    """
    abilities: frozenset[Ability] = frozenset()
    """The optional interfaces that the kind's client implements. Callers read the client's own
    ``abilities``, because a configuration may select a client that has fewer."""
    required_variables: Mapping[str, str] = MappingProxyType({})
    """The environment variables and values that stop a new node from making itself a voter."""

    needs_volumes = False
    """Whether the client reads ``Task.volumes``."""

    def checks_replacements(self, settings: Settings) -> bool:
        """Whether the client needs the guard to fill in ``Task.unproven`` and
        ``Task.storage_change``, to decide whether a task is safe to replace.

        ``unproven`` marks a task that an unfinished deployment started. ``storage_change``
        describes a task's storage and its replacement's.
        """
        return False

    def find_data_directories(self, container: Container) -> tuple[str, ...]:
        """Return the data directories that a container definition sets."""
        return ()

    def capabilities(self, without: Collection[str] = ()) -> Capabilities:
        """Return the kind's capabilities, minus those listed in ``without`` (``raft.without``)."""
        capabilities = self.full_capabilities
        if LEARNERS in without:
            capabilities = replace(capabilities, learners_at_a_time=0)
        return (
            replace(capabilities, leadership_transfer=False)
            if TRANSFER in without
            else capabilities
        )

    def environment(self, waits_with: str) -> Mapping[str, str]:
        """Return the variables that every revision's container must have: ``required_variables``,
        and ``raft.waits_with``, which is ``NAME=value`` or empty."""
        variable, _, value = waits_with.partition("=")
        return {**({variable: value} if variable else {}), **self.required_variables}

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        """Return the client that reads the cluster and changes its members. It connects to nothing
        until it is used."""
        raise NotImplementedError

    def list_restart_steps(self, settings: Settings) -> frozenset[StepKind]:
        """Return the optional steps that the guard performs around each restart: ``DRAIN`` before
        it, ``DONE`` after it, and ``TRANSFER`` if draining the leader makes it step down."""
        return frozenset()

    def find_irreversible_upgrades(self, settings: Settings) -> IrreversibleUpgrades | None:
        """Return the upgrades that the server's vendor says cannot be rolled back, if any."""
        return None

    def check_upgrade(self, container: Container, serving: Container) -> Iterable[Finding]:
        """Check whether the server supports the change from the ``serving`` ECS container
        definition to ``container``. Both modes call this, and it may be given a sidecar."""
        return ()

    snapshots_leave_files = False
    """Whether each snapshot also stays on the server's disk. Only our starter is known to purge
    them, so other clusters get one scheduled snapshot a day."""

    logs_every_write = True
    """Whether the log position that the members report grows with every write. Only then can a
    scheduled snapshot be skipped because nothing has changed."""

    def snapshots(self, settings: Settings, access: Access) -> SnapshotSource:
        """Return the source of the cluster's snapshots. Only a kind that accepts
        ``raft.snapshot_days`` needs one."""
        raise NotImplementedError

    def load_snapshot(
        self, options: Namespace, nodes: Nodes, access: Access, report: Callable[[str], None]
    ) -> list[str]:
        """Do the work of ``raft restore``, and return a sentence about each part that wasn't
        restored. ``report`` prints the progress."""
        from quorumshift.domain.errors import InvalidRequest

        raise InvalidRequest(
            f"restore does not support --dialect {self.name}. Run `quorumshift recover` instead"
        )

    def restore_tester(self, settings: Settings, access: Access) -> RestoreTester | None:
        """Return the client that has a node test a snapshot, if the server ``is_own_code``."""
        return None

    has_cut_offs = False
    """Whether ``raft.secure`` gives this server users that a restore would bring back."""

    def cut_offs(self, settings: Settings, access: Access, file: RecordFile) -> CutOffs:
        """Return what keeps deleted users out, if the server ``has_cut_offs``."""
        raise NotImplementedError

    def try_client_secret(
        self, settings: Settings, access: Access, secret: Mapping[str, str], nodes: Sequence[str]
    ) -> str | None:
        """Return what's wrong with the applications' secret of ``raft.secure``, an empty string if
        nothing is, or ``None`` if none of the nodes at these addresses could tell."""
        return None

    def task_checks(self, settings: Settings, access: Access) -> TaskChecks | None:
        """Return the client of the tasks' launchers, if they can check their own tasks."""
        return None

    # Provisioning

    launcher: str = ""
    """The module whose ``launch(options, health_socket)`` runs the unmodified server as a task's
    main process, or an empty string. The module is in the kind's ``launcher`` package. The kind's
    ``starter`` folder holds the other files that ``init --server`` writes."""
    launcher_imports: tuple[str, ...] = ()
    """The kind's other modules that the launcher imports. Lambda's package has no launcher, so code
    that both need can't be in the ``launcher`` package."""

    gossips = False
    """Whether the tasks also use :meth:`more_peer_ports` with UDP."""

    calls_peer_port = False
    """Whether the client also connects to ``raft.peer_port``."""
    own_libraries: tuple[str, ...] = ()
    """The libraries that are left out of every other kind's Lambda layer."""

    def is_called(self, configuration: Configuration) -> bool:
        """Whether the client connects to the nodes, rather than relying only on ECS health
        checks."""
        return True

    def more_peer_ports(self, configuration: Configuration) -> tuple[int, ...]:
        """Return the TCP ports, other than ``raft.peer_port``, on which the tasks call each
        other."""
        return ()

    def snapshot_port(self, configuration: Configuration) -> int:
        """Return the port from which the Lambda functions download a snapshot."""
        return configuration.raft.port

    def needs_libraries(self, configuration: Configuration) -> bool:
        """Whether the client imports libraries that Lambda's runtime lacks. The functions then get
        the layer that ``infra/packaging/libraries.txt`` lists."""
        return False

    def find_failing_outages(
        self, configuration: Configuration, check: str
    ) -> frozenset[Outage] | None:
        """Return the outages in which a health check fails on every task, or ``None`` if that isn't
        known. ``check`` is a command line, or a port and a path such as ``:2379/health``."""
        return None

    def suggest_health_check(self, configuration: Configuration, key: str) -> str:
        """Say how to fix the health check in the configuration key ``key``. Only a kind that
        implements :meth:`find_failing_outages` needs this."""
        raise NotImplementedError

    # Doctor, probe and adoption

    manual = OWN_RAFT_PAGE
    """The manual page that describes the API that the nodes must provide."""
    rejoins_on_empty_disk: bool | None = None
    """Whether a node can rejoin under its old ID without its data, as happens with static
    membership and no volume. ``None`` if this isn't known."""
    images: tuple[str, ...] = ()
    """The server's usual image names (last path segment) and program names. ``init --from-service``
    recognizes the server by these, its ports and :attr:`variables`."""
    variables: tuple[str, ...] = ()
    """Prefixes of the environment variables that the server uses, but its clients don't."""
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

    def has_alternative_to_volume(self, container: Container) -> bool:
        """Whether a configuration key would let this node run without a persistent volume."""
        return True

    def replaces_preset(self, tasks: int, variables: Collection[str]) -> bool:
        """Whether ``init`` prefers this kind to the preset of the same name, for a service with
        that many tasks and these environment variables."""
        return True

    def may_lose_disk(self, settings: Settings) -> bool | None:
        """Whether a node can safely restart without its data, or ``None`` if this isn't known.
        Override this if the answer depends on the configuration."""
        return self.rejoins_on_empty_disk

    def run_custom_raft_check(self, options: Namespace, nodes: Nodes, access: Access) -> list[Any]:
        """Run this kind's own version of ``raft check``, and return the groups of results.

        An empty list selects the standard checks, which use the client from :meth:`raft_check`. The
        groups are typed as ``Any`` because ``doctor``, which defines their class, imports this
        module.
        """
        return []

    def raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> tuple[CheckedRaft, NodeApi]:
        """Return the client with which ``raft check`` tests these nodes, and its API. Raises
        ``InvalidRequest`` for unusable options, and if a change could hit the wrong node."""
        raise NotImplementedError

    def check_container(self, container: Container, serving: Container) -> Iterable[Finding]:
        """Check whether a node's ECS container definition is safe for a rolling deployment.

        ``serving`` is the container in the revision being replaced. It equals ``container`` if
        there's no such revision, or if an unfinished deployment is being rolled back.
        """
        return ()

    def check_task_definition(
        self, settings: Settings, definition: Definition
    ) -> Iterable[Finding]:
        """Check whether a whole task definition is safe for a rolling deployment."""
        return ()

    def check_static_node(
        self, settings: Settings, container: Container, volumes: Collection[str]
    ) -> Iterable[Finding]:
        """Check whether a static node's container is safe for a rolling deployment. ``volumes`` are
        its persistent mount points."""
        return ()

    def checks(self) -> ModuleType | None:
        """Return the module with this kind's queries and checks for `quorumshift doctor`."""
        return None
