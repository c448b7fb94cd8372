"""Finds the nodes that need an operator: those that hang, are unreachable or block a fix.

A node's ``report`` is ``None`` if it didn't respond. A ``wanted`` task is one that ECS hasn't told
to stop. A service ``may_retire`` its old nodes unless its new version is bad. ``keeps_data`` means
that the data outlives the task. An outage's ``waiting`` nodes are the failing ones whose locks
block a deployment.
"""

from itertools import combinations

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import shorten_task_ids
from quorumshift.domain.cluster.observation import Node, quorum
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift_guard.decisions.absences import list_crashing_services
from quorumshift_guard.decisions.availability import (
    find_static_outage,
)
from quorumshift_guard.decisions.current_deployment import (
    classify_tasks,
    list_services_under_evaluation,
)
from quorumshift_guard.decisions.outage import (
    Outage,
    list_confirmed_broken_nodes,
    may_be_cluster_wide_unreadiness,
)
from quorumshift_guard.decisions.watch import find_departing_tasks
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.services import split_into_nodes


def list_unreachable_despite_quorum(observation: Observation, settings: GuardSettings) -> list[str]:
    """Return the unreachable nodes that keep the guard from verifying a working cluster's leader.
    They include the leader or part of its majority, so at least one of them must be healthy."""
    analysis = observation.analysis
    if analysis.health.leader or not analysis.observation.has_proven_quorum:
        return []
    return sorted(
        get_node_name(node, observation)
        for node in observation.nodes
        if node.task and not (node.report or settings.is_removed(node))
    )


def list_blocking_nodes(observation: Observation) -> list[str]:
    """Return the locked nodes that a new version is waiting for, if their data is on a volume."""
    outdated = {
        task
        for service, tasks in zip(observation.services, observation.tasks, strict=True)
        if service.version.keeps_data
        and service.name in list_services_under_evaluation(observation)
        for task in tasks.outdated
    }
    return sorted(
        get_node_name(node, observation)
        for node in observation.nodes_of(outdated & observation.locked_tasks)
    )


def find_next_node_to_unlock(observation: Observation) -> str:
    """Return the next declared node to unlock if an earlier unlock hasn't helped, or an empty
    string.

    The other nodes seem to be unready only because the successor is starting, but their problem may
    be older.
    """
    cluster = observation.analysis.observation
    record = observation.record
    if not (
        record
        and list_services_under_evaluation(observation)
        and observation.state.was_unlocked_since(record.began)
    ):
        return ""
    has_started = (
        all(node.report for node in cluster.nodes) and len(cluster.nodes) >= cluster.desired
    )
    if (
        not (may_be_cluster_wide_unreadiness(cluster) and has_started)
        or observation.analysis.health.healthy
    ):
        return ""
    with_volume = {service.name for service in observation.services if service.version.keeps_data}
    outdated = {task for service in observation.tasks_in(with_volume) for task in service.outdated}
    due = observation.nodes_of(outdated)
    if not due or not all(has_our_lock(node, cluster.at) for node in due):
        return ""  # the unlocked task has yet to stop
    return min(get_node_name(node, observation) for node in due)


def choose_nodes_to_unlock(current_outage: Outage, observation: Observation) -> list[str]:
    """Return the names of the nodes to suggest unlocking during an outage.

    Without a volume, unlocking a declared node loses its data, so a responding majority must
    remain. If no node is ready, "not ready" doesn't justify that loss, because another node may be
    the cause. While no node responds, these limits apply to every type of server.

    A responding declared node may be healthy and merely have a faulty check. So at most one is
    suggested, and only if no candidate is unreachable.
    """
    cluster = observation.analysis.observation
    keeps_data = all(service.version.keeps_data for service in observation.services)
    if not cluster.declared and (keeps_data or observation.responding):
        return [*current_outage.waiting]
    answering = {
        get_node_name(node, observation) for node in cluster.nodes if node.task and node.report
    }
    only_copies = {get_node_name(node, observation) for node in cluster.nodes if node.loses_data}
    candidates = [
        name
        for name in current_outage.waiting
        if keeps_data or observation.analysis.health.healthy or name not in answering
        if name not in only_copies
    ]
    if not keeps_data and len(answering - {*candidates}) < quorum(cluster.desired):
        return []
    return [name for name in candidates if name not in answering] or candidates[:1]


def find_services_failing_after_rollback(observation: Observation) -> list[str]:
    """Return the services whose restarted nodes fail although every service has been rolled back.
    Neither ``stop`` nor ``resume`` helps them."""
    record = observation.record
    if (
        not record
        or record.is_held_without_failure
        or not record.all_on_good_version(observation.services)
    ):
        return []
    healthy = observation.healthy_tasks
    never_joined = find_departing_tasks(observation.analysis) - {
        node.task for node in observation.responding
    }
    return [
        service.name
        for service, tasks in zip(observation.services, observation.tasks, strict=True)
        if len(tasks.tasks & healthy) < tasks.desired
        or tasks.current & never_joined
        or service.name in list_crashing_services(observation)
        if any(task.created >= record.new_tasks_since for task in service.primary_tasks)
    ]


def find_services_stopped_by_circuit_breaker(observation: Observation) -> list[str]:
    """Return the services in which ECS's circuit breaker has stopped the good version too."""
    record = observation.record
    return [
        service.name
        for service in observation.services
        if record and record.is_on_good_version(service) and service.why_failed(service.primary.id)
    ]


def is_recent_replacement(node: Node, observation: Observation) -> bool:
    """Whether the node's task has replaced one of the same deployment, which ECS still lists.
    If the node has a service to itself, it doesn't matter whether the two overlapped."""
    return any(
        task.arn == node.task
        and (not earlier.wanted if service.desired == 1 else 0 < earlier.exited <= task.created)
        for service in observation.services
        for earlier, task in combinations(service.primary_tasks, 2)
    )


def find_tasks_started_by_rollback(observation: Observation) -> set[str | None]:
    """Return the tasks that a rollback has made current again: they are older than an outdated one,
    or the operator has unlocked them by name. ECS no longer stops such a task, and it has no
    lock."""
    outdated = observation.outdated
    tasks: set[str | None] = set()
    if not observation.analysis.observation.declared:
        return tasks
    for service in observation.services:
        arns = [task.arn for task in service.tasks]
        last_outdated_index = max(
            (index for index, arn in enumerate(arns) if arn in outdated), default=0
        )
        unlock = observation.state.unlock
        unlocked_ids = unlock.tasks.get(service.name, ()) if unlock else ()
        tasks |= {
            *arns[:last_outdated_index],
            *(arn for arn in arns if arn_suffix(arn).startswith(unlocked_ids)),
        } - outdated
    return tasks


def outlasts_rollback(current_outage: Outage, observation: Observation) -> bool:
    """Whether the outage will outlast the rollback, so that ``unlock`` wouldn't help. The guard
    releases the waiting nodes automatically, but too many other broken nodes won't be replaced."""
    broken = {
        node.task
        for node in list_confirmed_broken_nodes(
            observation.analysis.observation, observation.services
        )
    }
    waiting = (
        service
        for service in split_into_nodes(observation.tasks, serving_tasks=())
        if service.name in current_outage.waiting
    )
    rescued = all(service.tasks & broken for service in waiting)
    rolls_back = observation.record and observation.record.status is RecordStatus.ROLLING_BACK
    return bool(rolls_back and rescued and current_outage.of_current_nodes)


def find_hung_nodes(observation: Observation, settings: GuardSettings) -> list[Node]:
    """Return the hung or isolated nodes that are safe to stop now, and that the guard won't replace
    automatically.

    Nodes that may still be starting are excluded. A node is past startup if it has our lock (so it
    once responded), was brought back by a rollback, or has run for twice the node timeout.
    """
    analysis = observation.analysis
    cluster = observation.analysis.observation
    if find_static_outage(observation, settings):
        stoppable = [
            node
            for node in list_confirmed_broken_nodes(cluster, observation.services)
            if not node.report
        ]
    elif may_be_cluster_wide_unreadiness(cluster):
        stoppable = [node for node in cluster.nodes if not node.report]
    elif analysis.is_plannable and not cluster.unsupported:
        needed = cluster.desired - 1 if cluster.declared else quorum(len(cluster.voters))
        dropped_out = [
            node for node in cluster.nodes if not _is_participating(node, declared=cluster.declared)
        ]
        removed = find_departing_tasks(analysis) - {node.task for node in cluster.voters}
        dropped_out = [
            node for node in dropped_out if node.task not in removed and not node.why_needed
        ]
        stoppable = dropped_out if len(analysis.health.healthy) >= needed else []
    else:
        return []
    idle_services = (
        service
        for service in classify_tasks(observation)
        if service.may_retire and service.name not in list_services_under_evaluation(observation)
    )
    current = {task for service in idle_services for task in service.current}
    past_startup = {node.task for node in stoppable if has_our_lock(node, cluster.at)}
    past_startup |= find_tasks_started_by_rollback(observation)
    startup_cutoff = observation.at - 2 * settings.node_seconds
    long_running = {task.arn for task in observation.all_tasks if task.created < startup_cutoff}
    if settings.managed:  # a successor doesn't respond while it waits for its turn to join
        long_running -= {
            task for service in observation.tasks if service.outdated for task in service.tasks
        }
    past_startup |= {
        node.task
        for node in stoppable
        if node.task in long_running and node.ready and not node.report
    }
    return [node for node in stoppable if node.task in current and node.task in past_startup]


def _is_participating(node: Node, *, declared: bool) -> bool:
    """Whether a node knows a leader or, if declared, is ready."""
    report = node.report
    return bool(report and (not report.unhealthy_reason if declared else report.leader))


def get_node_name(node: Node, observation: Observation) -> str:
    """Return the name that CLI commands accept for this node."""
    own_service = next(
        (service for service in observation.tasks if node.task in service.tasks), None
    )
    if not own_service:
        return node.address  # its task has ended between two reads
    is_single_node_service = len(observation.tasks) > 1 and own_service.desired <= 1
    return (
        own_service.name
        if is_single_node_service
        else shorten_task_ids({*own_service.tasks})[str(node.task)]
    )
