"""Watches the voters for half an hour after a deployment or a rollback has started them.

The bake lasts minutes. A version that fails later fails on its first node first, and the others
follow by the length of the bake. That leaves time to go back, if somebody is told at once.
"""

from dataclasses import replace

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import Services
from quorumshift_guard.model.state import WATCH_SECONDS, Watch

PAUSE_SECONDS = 40
"""The time between observations. A hung node is reported only after two of them."""


def start_watch(
    record: DeploymentRecord, services: Services, now: float, *, no_way_back: bool
) -> Watch:
    """Return the watch over the tasks that have started for a deployment. ``no_way_back`` means
    that a rollback wouldn't help, because the previous version is the same or had failed too."""
    since = record.new_tasks_since
    tasks = (task for service in services for task in service.primary_tasks)
    return Watch(
        deployment=record.id,
        until=now + WATCH_SECONDS,
        irreversible=record.metadata.irreversible,
        voters=tuple(task.arn for task in tasks if task.wanted and task.created >= since),
        tasks_created_since=since,
        rollback_is_futile=no_way_back,
    )


def find_departing_tasks(analysis: ClusterAnalysis) -> set[str | None]:
    """Return the tasks that are leaving on purpose: the target of ``replace``, and non-voters in a
    cluster with enough healthy voters, as after a scale-in. Such tasks hang or exit once they're
    removed."""
    cluster = analysis.observation
    is_whole = not cluster.declared and len(analysis.health.healthy) >= cluster.desired_voters
    return {
        node.task
        for node in cluster.nodes
        if node.leaving or (is_whole and node not in cluster.voters)
    }


def update_watch(watch: Watch, analysis: ClusterAnalysis, services: Services) -> Watch | None:
    """Update the watch with one observation, or return ``None`` if it's over.

    A watched voter fails if its task stops or stays unhealthy across observations. The failure is
    kept until the new tasks are healthy and ECS no longer lists a failed one.
    """
    cluster = analysis.observation
    healthy = {str(node.task) for node in analysis.health.healthy}
    current = [(service.name, task) for service in services for task in service.primary_tasks]
    current = [(name, task) for name, task in current if task.created >= watch.tasks_created_since]
    if not watch.is_active(cluster.at):
        has_problem = any(
            task.failure or (task.wanted and task.arn not in healthy) for _, task in current
        )
        return watch if watch.failure and (has_problem or cluster.at < watch.until) else None
    watched = {*watch.voters, *healthy} - find_departing_tasks(analysis)
    voters = [(name, task) for name, task in current if task.arn in watched]
    for name, task in voters:
        if task.failure:
            return replace(watch, failure=f"a task in {name} stopped: {task.failure.reason}")
    if not any(node.report for node in cluster.nodes):  # the fault may be that of our network
        return watch
    unhealthy = {task.arn: name for name, task in voters if task.wanted and task.arn not in healthy}
    # ``watch.unwell`` lists the voters that were already unhealthy at ``unwell_at``.
    still_unhealthy = [
        node for node in cluster.nodes if node.task in unhealthy and node.task in watch.unwell
    ]
    if any(not node.report and node.task not in unhealthy for node in cluster.voters):
        # Another voter is unreachable, which may be why the responding nodes look unhealthy.
        still_unhealthy = [node for node in still_unhealthy if not node.report]
    if still_unhealthy and cluster.at - watch.unwell_at >= PAUSE_SECONDS / 2:
        node = min(still_unhealthy, key=lambda node: (node.report is not None, node.address))
        why = analysis.health.complaints.get(node.address) or "is not following a leader"
        name = unhealthy[str(node.task)] if len(services) > 1 else node.address
        return replace(watch, failure=f"{name} {why}")
    since = watch.unwell_at if still_unhealthy or not unhealthy else cluster.at
    voter_arns = tuple(sorted(task.arn for _, task in voters))
    return replace(watch, voters=voter_arns, unwell=tuple(sorted(unhealthy)), unwell_at=since)
