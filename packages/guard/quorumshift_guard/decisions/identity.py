"""Stops the guard from changing a different or wiped cluster that responds in place of its own.

Such a cluster looks healthy, and mistaking it for ours would release the tasks that have the data.
This module also distinguishes a member that has lost its task from one that runs in an unguarded
service.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, Node, RaftRole
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.identity import (
    Identity,
    identity_by_leader,
    identity_by_ready_nodes,
    why_different_cluster,
)
from quorumshift.domain.text import and_list
from quorumshift_guard.model.services import Services, ServiceTasks, why_twins

UNGUARDED_VOTER_ADVICE = (
    "if you added nodes, add their services to cluster.services, increase service.desired_count "
    "and run `quorumshift install`. If a member is permanently gone, remove it with your server's "
    "admin tool"
)


def identity_of(analysis: ClusterAnalysis) -> Identity | None:
    """Return the cluster's identity, or ``None`` if the cluster is unhealthy or has none."""
    if analysis.observation.unsupported or not analysis.is_plannable:
        return None
    if analysis.observation.declared:
        return identity_by_ready_nodes(analysis)
    is_healthy = len(analysis.health.healthy) >= analysis.policy.minimum_voters
    return identity_by_leader(analysis) if is_healthy else None


def check_identity(
    analysis: ClusterAnalysis, expected: Identity, static: Sequence[ServiceTasks]
) -> ClusterObservation:
    """Return the observation, marked as unsupported if it shows twins, another cluster or a static
    learner.

    An unsupported cluster is never changed, and fails every health check. ``static`` lists the
    services with static membership.
    """
    cluster = analysis.observation
    twins = why_twins(static)
    why = (
        f"{twins}."
        if twins
        else why_different_cluster(analysis, expected) or _explain_static_learner(analysis, static)
    )
    return replace(cluster, unsupported=(why, *cluster.unsupported)) if why else cluster


def find_unguarded_voters(
    cluster: ClusterObservation, expected: Identity, services: Services, *, managed: bool
) -> tuple[str, ...]:
    """Return the addresses of voters outside the guarded services, if each node has its own
    service. An unresponsive voter may still be alive, because its security group may block the
    guard."""
    if len(services) == 1 or cluster.membership_unknown or cluster.declared:
        return ()
    without_task = [node for node in cluster.voters if not (node.task or node.stopping)]
    if not managed:
        # A static voter without a task is just down, unless voters outnumber the services.
        return tuple(node.address for node in without_task if len(cluster.voters) > len(services))
    task_addresses = {
        task.address for service in services for task in service.tasks if task.started
    }

    def was_ours(node: Node) -> bool:
        """Whether our services may have run the voter. A stopped EC2 task can lack an address."""
        # An address may have a suffix, as in "10.0.0.1 (member 7)".
        return node.raft_id in expected.members or bool(
            {node.address.split()[0], ""} & task_addresses
        )

    return tuple(node.address for node in without_task if node.report or not was_ours(node))


def block_changes_if_unguarded(
    cluster: ClusterObservation, outside: Sequence[str]
) -> ClusterObservation:
    """Mark the cluster's state as unknown if any voters are ``outside`` the guarded services, so
    that no membership change is made."""
    if not outside:
        return cluster
    why = (
        f"Voter {and_list(outside)} does not belong to a guarded service. "
        f"Next: {UNGUARDED_VOTER_ADVICE}."
    )
    return replace(cluster, unknown=(why, *cluster.unknown))


def _explain_static_learner(analysis: ClusterAnalysis, static: Sequence[ServiceTasks]) -> str:
    """Describe a static node that is a learner, or return an empty string. Nothing promotes a
    static member, so the guard would wait forever for it to vote after a restart."""
    for node in analysis.observation.nodes:
        if node.role is RaftRole.LEARNER and node.report and node.report.learns:
            for name in (service.name for service in static if node.task in service.tasks):
                return (
                    f"{node.address} is an observer or learner, and the guard only protects "
                    f"voters. Remove service {name} from cluster.services, or make the node a "
                    "voter."
                )
    return ""
