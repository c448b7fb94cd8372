"""Finds an outage of static nodes, and the nodes that are known to be broken.

That we do not reach a node is no proof that it is broken: it may serve behind a fault of our
network. So the guard releases it only on the word of a node or of ECS. Otherwise it keeps the lock,
and ``advice`` names the command that releases it.

A cluster isn't in an outage if a quorum has just confirmed its member list, however few nodes the
guard can reach. For example, etcd and ZooKeeper confirm the list through a follower even if a
security group blocks the guard from reaching the leader. The guard can't check the nodes' health
without the leader, so it keeps them locked and the deployment waits. ``status`` and an alert name
the unreachable node.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Node, quorum
from quorumshift.domain.cluster.state import nodes_report_no_leader
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.text import and_list
from quorumshift_guard.model.services import Services, ServiceTasks, split_into_nodes

LASTING_SECONDS = 30.0
"""How long a problem must last to rule out an election or a server restart."""
OUTAGE_SECONDS = 45.0
"""How long an outage lasts before it's reported. A node that's known to be broken is released
sooner."""


@dataclass(frozen=True, slots=True)
class Outage:
    """Too many nodes are down. They are named by their services."""

    mute: tuple[str, ...]
    """The nodes that have a running task, but are unhealthy or unreachable."""
    gone: tuple[str, ...]
    """The nodes that have no task."""
    waiting: tuple[str, ...]
    """The ``mute`` nodes whose locks block a deployment that isn't known to be bad."""
    leaderless: bool
    """The quorum is known to be lost: the nodes say so, or too few tasks are left."""
    of_old_nodes: bool = False
    """Whether the failing outdated nodes alone are enough to cause the outage."""
    of_current_nodes: bool = False
    """Whether the failing nodes that no deployment will replace are enough to cause the outage."""

    def text(self, services: Services = ()) -> str:
        """Describe the nodes that are down. With ``services``, add the latest ECS event for a
        missing task."""
        events = {service.name: service.events for service in services}
        messages = [
            str(event["message"]) for name in self.gone for event in events.get(name, ())[:1]
        ]
        parts = []
        if self.mute:
            verb = "is" if len(self.mute) == 1 else "are"
            parts.append(f"{and_list(self.mute)} {verb} unhealthy or unreachable")
        if self.gone:
            parts.append(f"ECS has no running task for {and_list(self.gone)}")
        return " ".join(
            (f"{', and '.join(parts)}.", *(f"ECS event: {message}" for message in messages[:1]))
        )


def detect_outage(cluster: ClusterObservation, services: Sequence[ServiceTasks]) -> Outage | None:
    """Return the outage of a static cluster, or ``None`` if it has proven its quorum, or if a
    majority responds and has a leader.

    Nobody knows the quorum of declared nodes, but the rules release none while two are down."""
    up = {
        node.task
        for node in cluster.nodes
        if node.report and not (cluster.declared and node.report.unhealthy_reason)
    }
    if may_be_cluster_wide_unreadiness(cluster) or cluster.has_proven_quorum:
        return None
    services = split_into_nodes(services, up)
    down = [service for service in services if not service.tasks & up]
    needed = len(services) - 1 if cluster.declared else quorum(len(services))
    tolerated = len(services) - needed
    reports_no_leader = nodes_report_no_leader(cluster)
    if not (len(down) > max(0, tolerated) or reports_no_leader) or cluster.unsupported:
        return None
    of_old_nodes = sum(bool(service.outdated) for service in down) > tolerated
    # If every node responds but none has a leader, they all count as down.
    down = down or list(services)
    too_few = sum(bool(service.tasks) for service in services) < needed
    return Outage(
        mute=tuple(service.name for service in down if service.tasks),
        gone=tuple(dict.fromkeys(service.name for service in down if not service.tasks)),
        waiting=tuple(
            service.name
            for service in down
            if service.may_retire and service.outdated - service.unlocked
        ),
        leaderless=reports_no_leader or (too_few and not cluster.declared),
        of_old_nodes=of_old_nodes,
        of_current_nodes=sum(not service.outdated for service in down) > tolerated,
    )


def is_caused_by_old_nodes(
    cluster: ClusterObservation, services: Sequence[ServiceTasks], reached: Collection[str]
) -> bool:
    """Whether the old nodes alone explain an outage, counting those whose services a serial tool
    hasn't ``reached`` yet. A *serial* tool updates one service at a time."""
    adjusted_services = [
        service if service.name in reached else replace(service, outdated=service.tasks)
        for service in services
    ]
    current_outage = detect_outage(cluster, adjusted_services)
    return bool(current_outage and current_outage.of_old_nodes)


def may_be_cluster_wide_unreadiness(cluster: ClusterObservation) -> bool:
    """Whether one declared node is away or silent, and all others say that they are not ready. Then
    their answer may be about the cluster, and not about themselves."""
    locked = [node for node in cluster.nodes if has_our_lock(node, cluster.at) and node.report]
    all_unready = all(node.report and node.report.unhealthy_reason for node in locked)
    return cluster.declared and len(locked) == cluster.desired - 1 and all_unready


def has_no_ready_node(analysis: ClusterAnalysis) -> bool:
    """Whether no declared node is ready while one is away. Some servers report that during every
    restart, but a failed failover looks the same."""
    return may_be_cluster_wide_unreadiness(analysis.observation) and not analysis.health.healthy


def list_confirmed_broken_nodes(cluster: ClusterObservation, services: Services) -> list[Node]:
    """Return the nodes that are safe to stop during an outage: their data outlives their tasks, and
    they're known to be broken.

    Either ECS reports the task as unhealthy, or the nodes report no leader. The latter implicates
    the unreachable nodes, or every node if all of them respond.
    """
    tasks = {task.arn: task for service in services for task in service.tasks}
    nodes = [node for node in cluster.nodes if node.task in tasks]
    unreachable = [node for node in nodes if not node.report]
    implicated = (unreachable or nodes) if nodes_report_no_leader(cluster) else []

    def is_broken(node: Node) -> bool:
        task = tasks[str(node.task)]
        return task.version.keeps_data and (
            node in implicated or (task.started and not task.healthy)
        )

    return [node for node in nodes if is_broken(node)]
