"""Shows, for ``raft check``, what the guard would decide about each Kafka node."""

from typing import TYPE_CHECKING

from quorumshift.config.reading import load_raft
from quorumshift.doctor.checks import Checklist, Group
from quorumshift.domain.errors import InvalidRequest
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.config import CONTROLLER_PORT, PAGE, KafkaOptions
from quorumshift_guard.servers.kafka.control import KafkaNodes
from quorumshift_guard.servers.kafka.model import Cluster
from quorumshift_guard.servers.kafka.view import Rules

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.domain.cluster.policy import Capabilities
    from quorumshift.probe.nodes import Nodes


def check_nodes(
    options: Namespace, nodes: Nodes, access: Access, dialect: Capabilities
) -> list[Group]:
    """Return a group of checks for each node, and one for the cluster."""
    if options.change:
        raise InvalidRequest("--change is not supported for Kafka, because the guard only reads")
    kafka_options, controller_port = KafkaOptions(), CONTROLLER_PORT
    if options.api:  # the path of a configuration file
        raft = load_raft(options.api)
        if not isinstance(raft.options, KafkaOptions):
            raise InvalidRequest(f'--api: set raft.dialect = "kafka" in {options.api} ({PAGE})')
        kafka_options, controller_port = raft.options, raft.peer_port
    client = KafkaClient(nodes.port, controller_port, kafka_options, access)
    cluster = KafkaNodes(client, dialect).read_cluster(nodes.addresses)
    rules = Rules(cluster)
    groups = [_check_node(address, cluster, rules) for address in nodes.addresses]
    return [*groups, _check_cluster(cluster, rules)]


def _check_node(address: str, cluster: Cluster, rules: Rules) -> Group:
    """Check that a node is ready and, if so, that it could restart without interrupting writes."""
    checks = Checklist(address)
    if failure := cluster.failures.get(address):
        fix = (
            "check the node's logs and URL. This command uses TLS for https:// URLs, and reads "
            "raft.secret from --secret-file and [raft.kafka] from --api"
        )
        checks.fail("ready", failure.why, fix)
        return checks.group()
    server = cluster.servers[address]
    unready_reason = rules.explain_unready(server)
    ready_text = f"{'broker' if server.is_broker else 'controller'} {server.node_id} is in sync"
    fix = "wait for the node to catch up, or check its logs"
    checks.require(not unready_reason, "ready", unready_reason or ready_text, fix)
    if not unready_reason:
        outage = rules.explain_outage(server.node_id)
        fix = "bring the other replicas and controllers back in sync"
        checks.require(not outage, "restart", outage or "the cluster can spare this node", fix)
    return checks.group()


def _check_cluster(cluster: Cluster, rules: Rules) -> Group:
    """Check that all controllers are caught up, and warn about risky settings."""
    checks = Checklist("cluster")
    if quorum := cluster.quorum:
        caught_up = sum(map(quorum.is_caught_up, quorum.voters))
        checks.require(
            caught_up == len(quorum.voters),
            "KRaft quorum",
            f"{caught_up} of {len(quorum.voters)} voters are caught up, and node {quorum.leader} "
            "is the active controller",
            "check the logs of the other controllers",
        )
    for problem, fix in rules.find_warnings(tasks=()):
        checks.warn("server settings", problem, fix)
    checks.skip("only ECS knows the tasks' volumes, so run `quorumshift doctor`", "storage")
    return checks.group()
