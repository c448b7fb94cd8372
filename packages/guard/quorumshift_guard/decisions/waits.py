"""Decides whether a stalled deployment is waiting for its own new version.

Only such a wait is evidence against the version. Any other wait is reported, and continues.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.outage import LASTING_SECONDS
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import PollHistory, PollState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import SETUP

_PLACEMENT_SETTINGS = {
    *("cpu", "memory", "memoryReservation", "resourceRequirements", "ephemeralStorage"),
    *("networkMode", "portMappings", "volumes", "placementConstraints", "runtimePlatform"),
    *("requiresCompatibilities", "logConfiguration", "linuxParameters", SETUP),
}
"""The edits that decide where a task can run."""
_NO_CAPACITY_PHRASES = ("RESOURCE:", "EMPTY CAPACITY PROVIDER", "Capacity is unavailable")
"""ECS stops a task with these words if it has found no place for it (ECS Developer Guide, "API
failure reasons")."""


def counts_against_version(failure: TaskFailure, record: DeploymentRecord) -> bool:
    """Whether a task's failure is evidence against the version. A lack of capacity counts only if
    the deployment changed a placement setting."""
    may_be_its_fault = _edits_placement(record) or not _failed_for_capacity(failure)
    return may_be_its_fault and failure.task not in record.ignored_alarms_and_tasks


def _failed_for_capacity(failure: TaskFailure) -> bool:
    return any(phrase in failure.reason for phrase in _NO_CAPACITY_PHRASES)


def _edits_placement(record: DeploymentRecord) -> bool:
    return not _PLACEMENT_SETTINGS.isdisjoint(record.edits)


def list_services_awaiting_placement(poll: PollState, observation: Observation) -> list[str]:
    """Return the services for which ECS has not started a task that the next step needs."""
    awaiting_successor = next(
        (due for due in poll.due[:1] if due.rule is Rule.SUCCESSOR_NOT_READY), None
    )
    node = (
        observation.analysis.observation.node(awaiting_successor.address)
        if awaiting_successor
        else None
    )
    names = []
    for service, tasks in zip(observation.services, observation.tasks, strict=True):
        successors = 1 if node and node.task in tasks.tasks else 0
        needed = tasks.desired + successors
        if sum(task.started for task in service.wanted_tasks) < needed:
            names.append(service.name)
    return names


def lacks_capacity(poll: PollState, observation: Observation) -> bool:
    """Whether a task is missing, and none has failed for a reason other than capacity. After other
    failures, the cause may be ECS's circuit breaker instead."""
    names = list_services_awaiting_placement(poll, observation)
    tasks = (
        task
        for service in observation.services
        if service.name in names
        for task in service.primary_tasks
    )
    return bool(names) and all(_failed_for_capacity(task.failure) for task in tasks if task.failure)


def lags_with_old_node(node: Node, observation: Observation, new: Sequence[Node]) -> bool:
    """Whether both this node and an old node are lagging, while some voters are healthy. Such lag
    isn't evidence against the new version."""
    healthy = observation.analysis.health.healthy
    cluster = observation.analysis.observation
    lagging = [
        member
        for member in cluster.voters
        if member not in healthy and member.report and (cluster.declared or member.report.leader)
    ]
    return bool(healthy) and node in lagging and any(member not in new for member in lagging)


def awaits_version(
    poll: PollState,
    observation: Observation,
    record: DeploymentRecord,
    new: Sequence[Node],
    *,
    managed: bool,
) -> bool:
    """Whether the new version is causing the wait: a ``new`` task is running but not healthy, or
    the change may be why ECS can't place a task."""
    if _edits_placement(record) and record.targets.keys() & {
        *list_services_awaiting_placement(poll, observation)
    }:
        return True
    started = observation.started
    unhealthy = (
        node
        for node in new
        if node.task in started and node not in observation.analysis.health.healthy
    )
    return any(
        not managed or node.role is not RaftRole.NON_MEMBER or _may_join(node, poll, observation)
        for node in unhealthy
        if not lags_with_old_node(node, observation, new)
    )


def remember_wait(history: PollHistory, now: float, *, awaits: bool) -> PollHistory:
    """Record whether the new version is causing the wait. A short interruption doesn't reset the
    timer, or an old node that lags occasionally could keep a bad version running forever."""
    if awaits:
        return replace(history, awaited_since=history.awaited_since or now, unawaited_since=None)
    since = history.unawaited_since or now
    if history.awaited_since is None or now - since >= LASTING_SECONDS:
        return replace(history, awaited_since=None, unawaited_since=None)
    return replace(history, unawaited_since=since)


def has_waited(history: PollHistory, now: float, seconds: float) -> bool:
    """Whether the new version is causing the wait now, and has been for at least ``seconds``."""
    since = history.awaited_since
    return since is not None and history.unawaited_since is None and now - since >= seconds


def _may_join(node: Node, poll: PollState, observation: Observation) -> bool:
    """Whether this non-member could join now, because its service is short of voters or has the
    next voter to be replaced."""
    cluster = observation.analysis.observation
    if not observation.analysis.is_plannable:  # no member is listed
        return node.task in poll.history.voted
    service = next(tasks for tasks in observation.tasks if node.task in tasks.tasks)
    voters = {voter.address for voter in cluster.voters if voter.task in service.tasks}
    replaceable = (
        due.address for due in poll.due[:1] if due.rule in (None, Rule.SUCCESSOR_NOT_READY)
    )
    # The voter that's next to be replaced makes room for one more.
    return len(voters) < min(service.desired, cluster.desired_voters) + len(voters & {*replaceable})
