"""Decides from an observation whether the cluster is down, and whether it may recover soon."""

from __future__ import annotations

from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.current_deployment import (
    classify_tasks,
    list_services_under_evaluation,
)
from quorumshift.guard.decisions.outage import (
    Outage,
    outage,
    says_leaderless,
)
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.services import select

_STARTS_SECONDS = 240.0
"""If a new task has not answered by then, the operator should look whether it ever will."""


def find_static_outage(observation: Observation, limits: GuardSettings) -> Outage | None:
    """Return the outage of a static cluster."""
    if limits.managed or observation.missing:
        return None
    return outage(observation.facts.observation, classify_tasks(observation))


def is_down(observation: Observation, limits: GuardSettings) -> bool:
    """Whether so many nodes fail that the rules release none."""
    cluster = observation.facts.observation
    if not limits.managed:
        return bool(find_static_outage(observation, limits))
    none_answers = cluster.nodes and not observation.responding
    return bool(find_lost_quorum(cluster) or none_answers) and not cluster.unsupported


def why_no_quorum(observation: Observation, limits: GuardSettings) -> str:
    """Say which nodes cost the quorum; empty: it is not known to be lost."""
    if current_outage := find_static_outage(observation, limits):
        return f"Quorum lost: {current_outage.text()}" if current_outage.leaderless else ""
    cluster = observation.facts.observation
    if not (says_leaderless(cluster) and (lost := find_lost_quorum(cluster))):
        return ""
    unreachable = [node.address for node in (*lost.unreachable, *lost.gone)]
    return f"Quorum lost: {and_list(unreachable)} did not respond."


def takes_a_fix(observation: Observation, limits: GuardSettings) -> bool:
    """Whether a deployment may begin although the cluster is not healthy. Nodes that only we do
    not reach must be locked, or ECS would stop them all at once."""
    cluster = observation.facts.observation
    current_outage = find_static_outage(observation, limits)
    locked = all(has_our_lock(node, cluster.at) for node in cluster.nodes if node.task)
    return bool(observation.unlock or (current_outage and (current_outage.leaderless or locked)))


def may_end_soon(observation: Observation) -> bool:
    """Whether an outage may be over once the tasks of a new version have started."""
    record = observation.record
    unlock = observation.state.unlock
    if not (
        record
        and list_services_under_evaluation(observation)
        and list_starting_services(observation)
    ):
        return False
    since = max(record.began, unlock.until if unlock else 0)
    return observation.at - since < _STARTS_SECONDS


def is_start_overdue(observation: Observation) -> bool:
    """Whether new tasks have never answered, and all of them have had the time to."""
    starting = list_starting_services(observation)
    services = select(observation.services, starting)
    created = (task.created for service in services for task in service.current)
    return observation.at - max(created, default=observation.at) >= _STARTS_SECONDS


def list_starting_services(observation: Observation) -> list[str]:
    """Return the services whose new task has never answered."""
    cluster = observation.facts.observation
    unreachable = {
        node.task for node in cluster.nodes if not (node.report or has_our_lock(node, cluster.at))
    }
    return [service.name for service in observation.tasks if service.current & unreachable]
