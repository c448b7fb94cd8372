"""Decides from an observation whether the cluster is down, and whether it may recover soon.

An outage is ``leaderless`` if the loss of quorum is confirmed. A node's ``report`` is ``None`` if
it didn't respond.
"""

from quorumshift.domain.cluster.state import find_lost_quorum, nodes_report_no_leader
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions.current_deployment import (
    classify_tasks,
    list_services_under_evaluation,
)
from quorumshift_guard.decisions.outage import Outage, detect_outage
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.services import select_services

_MAX_STARTUP_SECONDS = 240.0
"""How long a new task may take to respond before the operator should investigate."""


def find_static_outage(observation: Observation, settings: GuardSettings) -> Outage | None:
    """Return the current outage, if any. Always ``None`` if membership is managed or a service no
    longer exists."""
    if settings.managed or observation.missing_services:
        return None
    return detect_outage(observation.analysis.observation, classify_tasks(observation))


def is_down(observation: Observation, settings: GuardSettings) -> bool:
    """Whether so many nodes are failing that the normal rules can't release any."""
    cluster = observation.analysis.observation
    if not settings.managed:
        return bool(find_static_outage(observation, settings))
    none_answers = cluster.nodes and not observation.responding
    return bool(find_lost_quorum(cluster) or none_answers) and not cluster.unsupported


def why_no_quorum(observation: Observation, settings: GuardSettings) -> str:
    """Describe the nodes that caused a loss of quorum, or return an empty string if no loss is
    confirmed."""
    if current_outage := find_static_outage(observation, settings):
        return f"Quorum lost: {current_outage.text()}" if current_outage.leaderless else ""
    cluster = observation.analysis.observation
    if not (nodes_report_no_leader(cluster) and (lost := find_lost_quorum(cluster))):
        return ""
    unreachable = [node.address for node in (*lost.unreachable, *lost.gone)]
    return f"Quorum lost: {and_list(unreachable)} did not respond."


def can_deploy_while_unhealthy(observation: Observation, settings: GuardSettings) -> bool:
    """Whether a deployment may start in an unhealthy cluster, because of an unlock or a static
    outage.

    If the nodes may merely be unreachable from the guard, they must be locked, or ECS would stop
    them all at once.
    """
    cluster = observation.analysis.observation
    current_outage = find_static_outage(observation, settings)
    all_locked = all(has_our_lock(node, cluster.at) for node in cluster.nodes if node.task)
    return bool(
        observation.unlock or (current_outage and (current_outage.leaderless or all_locked))
    )


def may_outage_end_soon(observation: Observation) -> bool:
    """Whether an outage may be over once the tasks of a new version have started."""
    record = observation.record
    unlock = observation.state.unlock
    if not (
        record
        and list_services_under_evaluation(observation)
        and list_starting_services(observation)
    ):
        return False
    # An operator's unlock lets more tasks start, so count from its end.
    since = max(record.began, unlock.until if unlock else 0)
    return observation.at - since < _MAX_STARTUP_SECONDS


def is_start_overdue(observation: Observation) -> bool:
    """Whether new tasks have never responded, although even the newest has had time to start."""
    starting = list_starting_services(observation)
    services = select_services(observation.services, starting)
    created = (task.created for service in services for task in service.primary_tasks)
    return observation.at - max(created, default=observation.at) >= _MAX_STARTUP_SECONDS


def list_starting_services(observation: Observation) -> list[str]:
    """Return the services whose new task has never responded. It would have been locked if it
    had."""
    cluster = observation.analysis.observation
    unreachable = {
        node.task for node in cluster.nodes if not (node.report or has_our_lock(node, cluster.at))
    }
    return [service.name for service in observation.tasks if service.current & unreachable]
