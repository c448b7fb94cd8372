"""Explains what the cluster is waiting for when the guard has no step to take."""

from collections.abc import Iterable

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.text import comma_list
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner


def explain_wait(planner: ReplacementPlanner) -> str:
    """Return what the cluster is waiting for, or an empty string if there's nothing."""
    if planner.victim:
        return (
            f"Waiting for a new task in {planner.service_of(planner.victim).name} to become ready."
        )
    if planner.queue:
        first = planner.queue[0]
        if reason := planner.why_alarm_keeps(first) or planner.why_no_room(first):
            return reason
    if complaints := planner.facts.health.complaints:
        return " ".join(f"{address} {why}." for address, why in sorted(complaints.items()))
    if not planner.is_fully_healthy:
        noun = planner.observation.noun
        missing = f"Only {len(planner.healthy)} of {planner.wanted} {noun}s are available."
        return " ".join(planner.observation.incomplete) or missing
    if planner.queue and planner.lacks_successor(planner.queue[0]):
        service = planner.service_of(planner.queue[0])
        return f"Waiting for a new task in {service.name} to become ready."
    if planner.queue and (report := planner.queue[0].report) and report.needed:
        return f"{planner.queue[0].address} {report.needed}."
    protected = (*planner.surge_nodes, *filter(planner.is_locked, planner.healthy))
    if unlocked := _join_addresses(node for node in planner.healthy if node not in protected):
        return f"Cannot lock {unlocked}: ECS protects at most desiredCount tasks."
    if planner.observation.desired < planner.wanted:
        desired = planner.observation.desired
        return f"The desired count is {desired}, but the cluster needs {planner.wanted} voters."
    outdated = [node for node in planner.tasks if not planner.is_current(node)]
    if externally_protected := _join_addresses(
        node for node in outdated if has_external_protection(node, planner.observation.at)
    ):
        return f"Another user or tool has enabled scale-in protection on {externally_protected}."
    return f"Old tasks are still running: {_join_addresses(outdated)}." if outdated else ""


def _join_addresses(nodes: Iterable[Node]) -> str:
    return comma_list(addresses) if (addresses := [node.address for node in nodes]) else ""
