"""Apache Kafka in KRaft mode, unmodified. The adapter only reads.

Brokers need locks as much as controllers do, but they don't vote. So the guard treats each task as
it treats a declared server's: the adapter reports whether it is ready, and whether it may stop.

``connection`` speaks the protocol, ``client`` turns responses into the types in ``model``,
``control`` chooses which nodes to query, and ``view`` applies the safety rules.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.doctor.checks import Group
    from quorumshift.domain.ecs.task_definitions import Container
    from quorumshift.ports.raft import RaftControl
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Kafka(ServerKind):
    name = "kafka"

    # Configuration

    counts_votes = False

    # Running

    abilities = frozenset({Ability.OBSERVE_TASKS})
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=0,
        leadership_transfer=False,
        removal=False,
        membership_list=False,
    )
    needs_volumes = True

    def checks_replacements(self, settings: Settings) -> bool:
        return True

    def find_data_directories(self, container: Container) -> tuple[str, ...]:
        from quorumshift_guard.servers.kafka.revisions import find_log_dirs

        return find_log_dirs(container)

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        _require_library()
        from quorumshift_guard.servers.kafka.client import KafkaClient
        from quorumshift_guard.servers.kafka.control import KafkaNodes

        ports = settings.raft_port, settings.raft_peer_port
        client = KafkaClient(*ports, settings.raft_options, access)
        return KafkaNodes(client, self.full_capabilities)

    # Provisioning

    calls_peer_port = True
    own_libraries = ("kafka-python",)

    def needs_libraries(self, configuration: Configuration) -> bool:
        return True

    # Doctor, probe and adoption

    manual = "docs/servers/kafka.md"
    has_raft_check = True
    raft_check_reads_file = True
    # After the election, followers take up to 45 seconds to drop out of sync.
    drafted_bake = 420, "outlasts Kafka's five-minute interval between leader elections"

    def find_ports(self, environments: Iterable[Mapping[str, str]]) -> Mapping[str, int]:
        from quorumshift_guard.servers.kafka.listeners import find_ports

        return find_ports(environments)

    def may_use_only_peer_port(self, environment: Mapping[str, str]) -> bool:
        """Whether the node may be only a controller, which has no listener on ``raft.port``."""
        from quorumshift_guard.servers.kafka.revisions import read_settings

        return "broker" not in read_settings(environment).get("PROCESS_ROLES", "")

    def has_alternative_to_volume(self, container: Container) -> bool:
        """Whether the node is only a broker, which can use ``raft.kafka.empty_disk`` instead."""
        from quorumshift_guard.servers.kafka.revisions import read_settings

        return read_settings(container.environment).get("PROCESS_ROLES") == "broker"

    def replaces_preset(self, tasks: int, variables: Collection[str]) -> bool:
        """Whether to use this dialect instead of the Kafka preset. The dialect needs one task per
        service, and KRaft rather than ZooKeeper."""
        return tasks == 1 and not any(name.endswith("_ZOOKEEPER_CONNECT") for name in variables)

    def may_lose_disk(self, settings: Settings) -> bool:
        return bool(settings.raft_options.empty_disk)

    def check_static_node(
        self, settings: Settings, container: Container, volumes: Collection[str]
    ) -> Iterable[Finding]:
        from quorumshift_guard.servers.kafka.revisions import check_container

        return check_container(settings, container, volumes)

    def run_custom_raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> list[Group]:
        _require_library()
        from quorumshift_guard.servers.kafka.doctor import check_nodes

        return check_nodes(options, nodes, access, self.full_capabilities)


def _require_library() -> None:
    try:
        import kafka.protocol.sasl  # noqa: F401 # older versions don't have this module
    except ImportError as error:
        raise InvalidRequest("the Kafka client library is not installed") from error


KIND = Kafka()
