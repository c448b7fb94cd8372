"""Watches the voters for half an hour after a deployment or a rollback has started them.

The bake lasts minutes. A version that fails later fails on its first node first, and the others
follow by the length of the bake. That leaves time to go back, if somebody is told at once.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import Services
from quorumshift.guard.model.state import WATCH_SECONDS, Watch

PAUSE_SECONDS = 40
"""Between two observations. A node that hangs must show in two of them."""


def begun(record: DeploymentRecord, services: Services, now: float, *, no_way_back: bool) -> Watch:
    """Return the watch over the tasks that have started for a deployment."""
    since = record.since
    tasks = (task for service in services for task in service.current)
    return Watch(
        deployment=record.id,
        until=now + WATCH_SECONDS,
        irreversible=record.metadata.irreversible,
        voters=tuple(task.arn for task in tasks if task.wanted and task.created >= since),
        since=since,
        no_way_back=no_way_back,
    )


def dismissed(facts: ClusterAnalysis) -> set[str | None]:
    """Return the tasks that leave on purpose: the one that ``replace`` has a successor for, and
    those that a whole cluster has no seat for, as after a scale-in. Removed, they hang or exit."""
    cluster = facts.observation
    is_whole = not cluster.declared and len(facts.health.healthy) >= cluster.desired_voters
    return {
        node.task
        for node in cluster.nodes
        if node.leaving or (is_whole and node not in cluster.voters)
    }


def observed(watch: Watch, facts: ClusterAnalysis, services: Services) -> Watch | None:
    """Return the watch after one observation; ``None``: it is over. A failure is remembered until
    the cluster is whole, and ECS remembers no failed task."""
    cluster = facts.observation
    healthy = {str(node.task) for node in facts.health.healthy}
    current = [(service.name, task) for service in services for task in service.current]
    current = [(name, task) for name, task in current if task.created >= watch.since]
    if not watch.is_on(cluster.at):
        troubled = any(
            task.failure or (task.wanted and task.arn not in healthy) for _, task in current
        )
        return watch if watch.failure and (troubled or cluster.at < watch.until) else None
    watched = {*watch.voters, *healthy} - dismissed(facts)
    voters = [(name, task) for name, task in current if task.arn in watched]
    for name, task in voters:
        if task.failure:
            return replace(watch, failure=f"a task in {name} stopped: {task.failure.reason}")
    if not any(node.report for node in cluster.nodes):  # the fault may be that of our network
        return watch
    unwell = {task.arn: name for name, task in voters if task.wanted and task.arn not in healthy}
    lasting = [node for node in cluster.nodes if node.task in unwell and node.task in watch.unwell]
    if any(not node.report and node.task not in unwell for node in cluster.voters):
        lasting = [node for node in lasting if not node.report]  # the others may only miss that one
    if lasting and cluster.at - watch.unwell_at >= PAUSE_SECONDS / 2:
        node = min(lasting, key=lambda node: (node.report is not None, node.address))
        why = facts.health.complaints.get(node.address) or "is not following a leader"
        name = unwell[str(node.task)] if len(services) > 1 else node.address
        return replace(watch, failure=f"{name} {why}")
    since = watch.unwell_at if lasting or not unwell else cluster.at
    known = tuple(sorted(task.arn for _, task in voters))
    return replace(watch, voters=known, unwell=tuple(sorted(unwell)), unwell_at=since)
