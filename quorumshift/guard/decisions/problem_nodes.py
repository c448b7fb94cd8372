"""Finds the nodes that need an operator: those that hang, are unreachable or block a fix."""

from __future__ import annotations

from itertools import combinations

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import short_ids
from quorumshift.domain.cluster.observation import Node, quorum
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.guard.decisions.absences import crashing
from quorumshift.guard.decisions.availability import (
    find_static_outage,
)
from quorumshift.guard.decisions.current_deployment import (
    classify_tasks,
    list_services_under_evaluation,
)
from quorumshift.guard.decisions.outage import Outage, known_broken, may_be_cluster_wide_unreadiness
from quorumshift.guard.decisions.watch import dismissed
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.record import RecordStatus
from quorumshift.guard.model.services import as_nodes


def unreachable_despite_quorum(observation: Observation, limits: GuardSettings) -> list[str]:
    """Return the unreachable nodes that keep the guard from verifying a working cluster's leader.
    They include the leader or part of its majority, so at least one of them must be healthy."""
    facts = observation.facts
    if facts.health.leader or not facts.observation.has_proven_quorum:
        return []
    return sorted(
        get_node_name(node, observation)
        for node in observation.nodes
        if node.task and not (node.report or limits.is_removed(node))
    )


def nodes_in_the_way(observation: Observation) -> list[str]:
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
    """Return the declared node to unlock after an unlock that has not helped; empty: none. The
    others' no looks like an echo of the successor's start, but it may be older than that."""
    cluster = observation.facts.observation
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
        or observation.facts.health.healthy
    ):
        return ""
    lasting = {service.name for service in observation.services if service.version.keeps_data}
    outdated = {task for service in observation.tasks_in(lasting) for task in service.outdated}
    due = observation.nodes_of(outdated)
    if not due or not all(has_our_lock(node, cluster.at) for node in due):
        return ""  # the unlocked task has yet to stop
    return min(get_node_name(node, observation) for node in due)


def choose_nodes_to_unlock(current_outage: Outage, observation: Observation) -> list[str]:
    """Return the names of the nodes that the operator may unlock. Without a volume, an unlock gives
    up a declared node's data. So a majority must stay, and if no node is ready, a no is no reason:
    it may be about another one. While no node answers, that holds for every server.

    A declared node that answers may be sound, and only its check wrong. So at most one such is
    named, and only after those that are unreachable."""
    cluster = observation.facts.observation
    keeps_data = all(service.version.keeps_data for service in observation.services)
    if not cluster.declared and (keeps_data or observation.responding):
        return [*current_outage.waiting]
    answering = {
        get_node_name(node, observation) for node in cluster.nodes if node.task and node.report
    }
    only_copies = {get_node_name(node, observation) for node in cluster.nodes if node.loses_data}
    going = [
        name
        for name in current_outage.waiting
        if keeps_data or observation.facts.health.healthy or name not in answering
        if name not in only_copies
    ]
    if not keeps_data and len(answering - {*going}) < quorum(cluster.desired):
        return []
    return [name for name in going if name not in answering] or going[:1]


def find_services_failing_after_rollback(observation: Observation) -> list[str]:
    """Return the services whose restarted nodes fail although every service has been rolled back.
    Neither ``stop`` nor ``resume`` helps them."""
    record = observation.record
    if not record or record.only_waits or not record.is_back_everywhere(observation.services):
        return []
    healthy = observation.healthy_tasks
    never_joined = dismissed(observation.facts) - {node.task for node in observation.responding}
    return [
        service.name
        for service, tasks in zip(observation.services, observation.tasks, strict=True)
        if len(tasks.tasks & healthy) < tasks.desired
        or tasks.current & never_joined
        or service.name in crashing(observation)
        if any(task.created >= record.since for task in service.current)
    ]


def find_services_stopped_by_circuit_breaker(observation: Observation) -> list[str]:
    """Return the services in which ECS's circuit breaker has stopped the good version too."""
    record = observation.record
    return [
        service.name
        for service in observation.services
        if record and record.is_back(service) and service.why_failed(service.primary.id)
    ]


def is_recent_replacement(node: Node, observation: Observation) -> bool:
    """Whether the node's task has replaced one of the same deployment, which ECS still lists.
    If the node has a service to itself, it doesn't matter whether the two overlapped."""
    return any(
        task.arn == node.task
        and (not earlier.wanted if service.desired == 1 else 0 < earlier.exited <= task.created)
        for service in observation.services
        for earlier, task in combinations(service.current, 2)
    )


def find_tasks_restored_by_rollback(observation: Observation) -> set[str | None]:
    """Return the tasks that a rollback has made current again: they are older than an outdated one,
    or the operator has unlocked them by name. ECS no longer stops such a task, and it has no
    lock."""
    outdated = observation.outdated
    tasks: set[str | None] = set()
    for service in observation.services if observation.facts.observation.declared else ():
        arns = [task.arn for task in service.tasks]
        last = max((index for index, arn in enumerate(arns) if arn in outdated), default=0)
        unlock = observation.state.unlock
        ids = unlock.tasks.get(service.name, ()) if unlock else ()
        tasks |= {
            *arns[:last],
            *(arn for arn in arns if arn_suffix(arn).startswith(ids)),
        } - outdated
    return tasks


def outlasts_rollback(current_outage: Outage, observation: Observation) -> bool:
    """Whether ``unlock`` would gain nothing: the guard releases the nodes that wait for a rollback
    by itself, and too many others stay as they are."""
    broken = {
        node.task for node in known_broken(observation.facts.observation, observation.services)
    }
    waiting = (
        service
        for service in as_nodes(observation.tasks, ())
        if service.name in current_outage.waiting
    )
    rescued = all(service.tasks & broken for service in waiting)
    rolls_back = observation.record and observation.record.status is RecordStatus.ROLLING_BACK
    return bool(rolls_back and rescued and current_outage.of_current_nodes)


def find_hung_nodes(observation: Observation, limits: GuardSettings) -> list[Node]:
    """Return the nodes that hang or are cut off, whose task may be stopped at once, and which the
    guard does not replace itself. None is starting: it has answered and has our lock, or has run
    for twice as long as a node may take."""
    facts = observation.facts
    cluster = observation.facts.observation
    if find_static_outage(observation, limits):
        spare = [node for node in known_broken(cluster, observation.services) if not node.report]
    elif may_be_cluster_wide_unreadiness(cluster):
        spare = [node for node in cluster.nodes if not node.report]
    elif facts.known and not cluster.unsupported:
        needed = cluster.desired - 1 if cluster.declared else quorum(len(cluster.voters))
        out = [node for node in cluster.nodes if not _takes_part(node, declared=cluster.declared)]
        removed = dismissed(facts) - {node.task for node in cluster.voters}
        out = [node for node in out if node.task not in removed and not node.why_needed]
        spare = out if len(facts.health.healthy) >= needed else []
    else:
        return []
    kept = (
        service
        for service in classify_tasks(observation)
        if service.may_retire and service.name not in list_services_under_evaluation(observation)
    )
    current = {task for service in kept for task in service.current}
    old = {
        node.task for node in spare if has_our_lock(node, cluster.at)
    } | find_tasks_restored_by_rollback(observation)
    since = observation.at - 2 * limits.node_seconds
    late = {task.arn for task in observation.all_tasks if task.created < since}
    if limits.managed:  # a successor doesn't respond while it waits for its turn to join
        late -= {
            task for service in observation.tasks if service.outdated for task in service.tasks
        }
    old |= {node.task for node in spare if node.task in late and node.ready and not node.report}
    return [node for node in spare if node.task in current and node.task in old]


def _takes_part(node: Node, *, declared: bool) -> bool:
    """Whether a node knows a leader or, if declared, is ready."""
    report = node.report
    return bool(report and (not report.unhealthy_reason if declared else report.leader))


def get_node_name(node: Node, observation: Observation) -> str:
    """Return the name by which a command takes this node."""
    if not (
        home := next((service for service in observation.tasks if node.task in service.tasks), None)
    ):
        return node.address  # its task has ended between two reads
    is_own = len(observation.tasks) > 1 and home.desired <= 1
    return home.name if is_own else short_ids({*home.tasks})[str(node.task)]
