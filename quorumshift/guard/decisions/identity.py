"""Tells the guarded cluster from a second or an emptied one that answers in its place.

Such a cluster looks healthy. Taking it for ours would release the tasks that have the data.

It also tells a member that has lost its task from one that runs in a service which we do not know.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, MemberStatus, Node, RaftRole
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.text import and_list
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.services import Services, ServiceTasks, why_twins

GROWN = (
    "if you added nodes, add their services to cluster.services, increase service.desired_count "
    "and run `quorumshift install`. If a member is permanently gone, remove it with your server's "
    "admin tool"
)
_WHAT_NEXT = (
    "Do not stop any locked task, because it may hold the original data. If you restored or "
    "rebuilt the cluster intentionally, run `quorumshift resume --accept-cluster`."
)


def identity_of(facts: ClusterAnalysis) -> Identity | None:
    """Return the identity of a healthy cluster; ``None``: it is not healthy."""
    cluster = facts.observation
    healthy = facts.health.healthy
    whole = facts.known and not cluster.unsupported and len(healthy) >= facts.policy.minimum_voters
    return identity_by_leader(facts) if whole and not cluster.declared else None


def identity_by_leader(facts: ClusterAnalysis) -> Identity | None:
    """Return the identity of a cluster, healthy or not; ``None``: no leader answers."""
    leader = facts.health.leader
    if leader is None or (report := leader.report) is None:
        return None
    members = tuple(sorted(str(node.raft_id) for node in facts.observation.voters))
    return Identity(report.cluster, members, _log_position(facts, report, report.applied_index))


def recognised(
    facts: ClusterAnalysis, known: Identity, static: Sequence[ServiceTasks]
) -> ClusterObservation:
    """Return the observation. If it is or may be of another cluster, it is unsupported: then
    nothing is changed, and it fails every health check. ``static``: the services of static
    members."""
    cluster = facts.observation
    twins = why_twins(static)
    why = f"{twins}." if twins else why_another(facts, known) or _why_no_vote(facts, static)
    return replace(cluster, unsupported=(why, *cluster.unsupported)) if why else cluster


def outsiders(
    cluster: ClusterObservation, known: Identity, services: Services, *, managed: bool
) -> tuple[str, ...]:
    """Return the addresses of the voters that belong to none of the services, if each node has its
    own. One that does not answer may still be alive: its security group need not admit us."""
    if len(services) == 1 or cluster.membership_unknown or cluster.declared:
        return ()
    others = [node for node in cluster.voters if not (node.task or node.stopping)]
    if not managed:
        return tuple(node.address for node in others if len(cluster.voters) > len(services))
    ran = {task.address for service in services for task in service.tasks if task.started}

    def was_ours(node: Node) -> bool:
        """On EC2 a task that has stopped may have no address."""
        return node.raft_id in known.members or bool({node.address.split()[0], ""} & ran)

    return tuple(node.address for node in others if node.report or not was_ours(node))


def sparing(cluster: ClusterObservation, outside: Sequence[str]) -> ClusterObservation:
    """Return the observation by which no member changes while some voters are ``outside``."""
    if not outside:
        return cluster
    why = f"Voter {and_list(outside)} does not belong to a guarded service. Next: {GROWN}."
    return replace(cluster, unknown=(why, *cluster.unknown))


def _why_no_vote(facts: ClusterAnalysis, static: Sequence[ServiceTasks]) -> str:
    """Say which static node is a learner; empty: none is. Nobody promotes a static member, so its
    restart would be waited for in vain."""
    for node in facts.observation.nodes:
        if node.role is RaftRole.LEARNER and node.report and node.report.learns:
            for name in (service.name for service in static if node.task in service.tasks):
                return (
                    f"{node.address} is an observer or learner, and the guard only protects "
                    f"voters. Remove service {name} from cluster.services, or make the node a "
                    "voter."
                )
    return ""


def why_another(facts: ClusterAnalysis, known: Identity) -> str:
    """Say why the cluster that answers is not the known one; empty: it may be."""
    leader = facts.health.leader
    if not (known.members and leader and leader.report) or facts.observation.declared:
        return ""
    report = leader.report
    members = {node.raft_id for node in facts.observation.voters}
    has_id = bool(known.cluster and report.cluster)
    if has_id and report.cluster != known.cluster:
        why = f"the cluster ID is {report.cluster} instead of {known.cluster}"
    elif not has_id and members.isdisjoint(known.members):
        why = "the two clusters have no members in common"
    elif (0, 0) < _log_position(facts, report, report.last_index) < known.log:  # 0: not reported
        why = "its log is shorter than before, so it is either a second cluster or has been wiped"
    else:
        return ""
    return (
        f"The cluster led by {leader.address} is not the one that the guard was protecting: "
        f"{why}. {_WHAT_NEXT}"
    )


def _log_position(facts: ClusterAnalysis, report: MemberStatus, index: int) -> tuple[int, ...]:
    """Return a position in the log that can be compared across terms."""
    return (report.term if facts.capabilities.index_restarts_each_term else 0, index)
