"""Decides whether a deployment that makes no progress waits for its own version.

Only that is evidence against the version. Any other wait is reported, and goes on.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.outage import LASTING_SECONDS
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.poll_state import PollHistory, PollState
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import SETUP

_OF_PLACEMENT = {
    *("cpu", "memory", "memoryReservation", "resourceRequirements", "ephemeralStorage"),
    *("networkMode", "portMappings", "volumes", "placementConstraints", "runtimePlatform"),
    *("requiresCompatibilities", "logConfiguration", "linuxParameters", SETUP),
}
"""The edits that decide where a task can run."""
_NO_CAPACITY = ("RESOURCE:", "EMPTY CAPACITY PROVIDER", "Capacity is unavailable")
"""ECS stops a task with these words if it has found no place for it (ECS Developer Guide, "API
failure reasons")."""


def counts_against(failure: TaskFailure, record: DeploymentRecord) -> bool:
    """Whether a stopped task says something about the version."""
    may_be_its_fault = _edits_placement(record) or not _lacked_room(failure)
    return may_be_its_fault and failure.task not in record.ignored_alarms_and_tasks


def _lacked_room(failure: TaskFailure) -> bool:
    return any(words in failure.reason for words in _NO_CAPACITY)


def _edits_placement(record: DeploymentRecord) -> bool:
    return not _OF_PLACEMENT.isdisjoint(record.edits)


def unplaced(poll: PollState, observation: Observation) -> list[str]:
    """Return the services for which ECS has not started a task that the next step needs."""
    first = next((due for due in poll.due[:1] if due.rule is Rule.SUCCESSOR_NOT_READY), None)
    node = observation.facts.observation.node(first.address) if first else None
    names = []
    for service, tasks in zip(observation.services, observation.tasks, strict=True):
        needed = tasks.desired + bool(node and node.task in tasks.tasks)
        if sum(task.started for task in service.wanted) < needed:
            names.append(service.name)
    return names


def lacks_capacity(poll: PollState, observation: Observation) -> bool:
    """Whether a task is missing although none has failed. After failures, ECS's circuit breaker may
    have given up."""
    names = unplaced(poll, observation)
    tasks = (
        task
        for service in observation.services
        if service.name in names
        for task in service.current
    )
    return bool(names) and all(_lacked_room(task.failure) for task in tasks if task.failure)


def shares_trouble(node: Node, observation: Observation, new: Sequence[Node]) -> bool:
    """Whether the cluster serves, and an old node lags as this one does."""
    healthy = observation.facts.health.healthy
    cluster = observation.facts.observation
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
    """Whether a ``new`` task runs and does not become a healthy node, or the change itself may be
    why ECS places none."""
    if _edits_placement(record) and record.targets.keys() & {*unplaced(poll, observation)}:
        return True
    started = observation.started
    unwell = (
        node
        for node in new
        if node.task in started and node not in observation.facts.health.healthy
    )
    return any(
        not managed or node.role is not RaftRole.NON_MEMBER or _may_join(node, poll, observation)
        for node in unwell
        if not shares_trouble(node, observation, new)
    )


def remember_wait(memory: PollHistory, now: float, *, awaits: bool) -> PollHistory:
    """Add whether the deployment waits for its version. A short interruption does not restart that
    wait, or an old node that lags now and then would keep a bad version for good."""
    if awaits:
        return replace(memory, awaited_since=memory.awaited_since or now, unawaited_since=None)
    since = memory.unawaited_since or now
    if memory.awaited_since is None or now - since >= LASTING_SECONDS:
        return replace(memory, awaited_since=None, unawaited_since=None)
    return replace(memory, unawaited_since=since)


def has_waited(memory: PollHistory, now: float, seconds: float) -> bool:
    """Whether the deployment waits for its version now, and has for so long."""
    since = memory.awaited_since
    return since is not None and memory.unawaited_since is None and now - since >= seconds


def _may_join(node: Node, poll: PollState, observation: Observation) -> bool:
    """Whether it is the turn of this task, which is no member."""
    cluster = observation.facts.observation
    if not observation.facts.known:  # no member is listed
        return node.task in poll.memory.voted
    service = next(tasks for tasks in observation.tasks if node.task in tasks.tasks)
    voters = {voter.address for voter in cluster.voters if voter.task in service.tasks}
    free = (due.address for due in poll.due[:1] if due.rule in (None, Rule.SUCCESSOR_NOT_READY))
    return len(voters) < min(service.desired, cluster.desired_voters) + len(voters & {*free})
