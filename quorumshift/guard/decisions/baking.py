"""Decides which new nodes must prove themselves, and follows the bake of the first one.

That a version has once run says nothing about a task that starts now: a secret may have changed, or
the data. So every deployment and every rollback bakes before it gives up a second healthy node.

A bake counts for every service that gets the same images and the same edit, values included. A node
that pulled another image for the same tag, or got another value, needs a bake of its own.

Downgrades, forced deployments and ``replace`` bake too. So does a task that replaces a failed one,
because a node in a crash loop can look healthy between crashes. During a retirement, every service
bakes separately, because the extra time doesn't delay anyone's pipeline.

The guard doesn't wait for a bake before it replaces these nodes:

- A node that's already broken. If it broke during the deployment, it gets one minute to recover
  first.
- A node that AWS would retire before the bake ends.
- A node that's likely to fail next, because its version has failed on another node or is being
  rolled back. However, a task that has run for longer than all the failed tasks is probably
  unaffected, so the guard waits for the bake before replacing it.

When the guard rolls back to a version on which the cluster was already down, even nodes that are
likely to fail wait for the bake. For example, if a hotfix ends an outage and is then rolled back,
the old version must pass a full bake before the guard restarts a second healthy node.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.rules import Gate, Rule
from quorumshift.guard.decisions.node_history import started_nodes
from quorumshift.guard.decisions.nodes import may_lead_first
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.poll_state import Bake, PollHistory, PollState, UnhealthyPeriod
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord
from quorumshift.guard.model.services import RanTask

_TRANSFER_SECONDS = 30.0
"""How long the bake tries to make its node the leader. Some servers cannot choose the next one."""
_TOGETHER_SECONDS = 5.0
"""ECS creates the tasks of one batch within this time."""
_STARTS_SECONDS = 240.0
"""A task may need so long from its creation to its vote."""
_SHORT_SECONDS = 10.0
"""A few lost replies in a row last no longer."""
_AGAIN = "again "


def advance(
    observation: Observation, poll: PollState, record: DeploymentRecord, limits: GuardSettings
) -> tuple[PollHistory, Gate | None]:
    """Advance the bake. Returns the new memory, and a gate while the other nodes must wait."""
    if not _is_required(observation, poll, record, limits):
        return poll.memory, None
    nodes = nodes_to_bake(observation, poll, record, limits)
    memory, gate = baked(observation, record, poll.memory, nodes, limits.bake_seconds)
    if gate and memory.baking_task in memory.voters:
        memory = replace(memory, progress_at=poll.at)  # a bake counts toward no node's timeout
    if gate is None and memory.left:
        gate = after_failure(observation, record, memory, limits.bake_seconds)
    return memory, gate


def nodes_to_bake(
    observation: Observation, poll: PollState, record: DeploymentRecord, limits: GuardSettings
) -> list[Node]:
    """Return the nodes that this execution has started and that must still bake."""
    if not _is_required(observation, poll, record, limits):
        return []
    started = started_nodes(observation, record, poll.memory)
    return unproven(observation, record, poll.memory, started)


def _is_required(
    observation: Observation, poll: PollState, record: DeploymentRecord, limits: GuardSettings
) -> bool:
    """Whether there is a bake. A rollback needs none once it has no healthy node left to stop."""
    if not limits.bake_seconds or Rule.BAKING in record.skips:
        return False
    return not (
        record.rolls_back and observation.outdated <= _likely_to_fail(observation, poll, record)
    )


def exempt(observation: Observation, poll: PollState, record: DeploymentRecord) -> frozenset[str]:
    """Return the outdated tasks that needn't wait for a bake, because they're broken or will be."""
    already_broken = broken(observation, poll.memory) & observation.outdated
    return frozenset(already_broken | _likely_to_fail(observation, poll, record))


def _likely_to_fail(
    observation: Observation, poll: PollState, record: DeploymentRecord
) -> set[str]:
    """Return the outdated tasks that are safer to replace now than to keep.

    A rollback distrusts all of the new tasks, unless they got different values or its own tasks
    fail too. If the old version was already down, it has nothing better to offer any of them.
    """
    if record.rolls_back and record.old_version_was_down:
        return set()
    is_one_edit = len({*record.edit_hashes(observation.services).values()}) <= 1
    condemned = record.rolls_back and is_one_edit and not poll.failures
    return failing(observation, record, poll.memory, condemned=condemned)


def unproven(
    observation: Observation, record: DeploymentRecord, memory: PollHistory, new: Sequence[Node]
) -> list[Node]:
    """Return those ``new`` nodes that must still bake."""
    claims = _claims(observation, record)
    proven = {*record.baked, *memory.baked}
    if memory.bake and memory.bake.done and memory.bake.task in claims:
        proven.add(claims[memory.bake.task])
    return [node for node in new if node.task in claims and claims[node.task] not in proven]


def _claims(observation: Observation, record: DeploymentRecord) -> dict[str, str]:
    """Task → what its bake would prove. One of an earlier part says nothing about this one."""
    claims = {}
    for service in (
        service for service in observation.services if service.primary.id not in record.inherited
    ):
        good = record.good(service.name)
        edit = service.edit_hash(good, service.version)
        for task in service.current:
            is_new = good.differs(task.version) or good.setup_differs(service.version)
            claims[task.arn] = ("" if is_new else _AGAIN) + task.version.key_of_images + edit
    return claims


def after_failure(
    observation: Observation, record: DeploymentRecord, memory: PollHistory, seconds: int
) -> Gate | None:
    """Return the gate while a task has not baked that follows a failed task, or that a failed
    change has left in another service. A node that keeps crashing looks healthy in between."""

    def has_baked(task: RanTask) -> bool:
        voted = min(memory.voted.get(task.arn, observation.at), task.created + _STARTS_SECONDS)
        return observation.at - voted >= seconds

    healthy = {node.task: node for node in observation.facts.health.healthy}
    for service in observation.services:
        failed = max((task.created for task in service.current if task.failure), default=math.inf)
        left = () if service.name in record.targets else record.suspect_tasks(service)
        serving = (task for task in service.current if task.arn in healthy)
        later = [task for task in serving if task.created > failed or task.arn in left]
        if later and not any(map(has_baked, later)):
            why = f"started after a failure, so it must stay healthy for {seconds} s."
            return Gate(Rule.BAKING, f"{healthy[later[0].arn].address} {why}")
    return None


def remember_hangs(
    memory: PollHistory, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> PollHistory:
    """Add the suspect tasks that hang. Once replaced, they look like any that ECS has stopped."""
    nodes = observation.nodes
    members = (node for node in nodes if not limits.is_removed(node))
    answering = {node.task for node in observation.responding}
    locked = {node.task for node in members if answering and has_our_lock(node, observation.at)}
    known = {
        *memory.hung,
        *(task.arn for _, task in _suspects(observation, record) if task.arn in locked),
    }
    return replace(memory, hung=tuple(sorted(known - answering)))


def failing(
    observation: Observation, record: DeploymentRecord, memory: PollHistory, *, condemned: bool
) -> set[str]:
    """Return the outdated tasks that are likely to fail, because one of their version has. A task
    that is older than every failed one has outlived that fault. ``condemned``: if none has failed,
    other evidence speaks against them all."""
    suspects = _suspects(observation, record)
    since = dict[str, float]()
    for version, task in suspects:
        if task.failure or task.arn in memory.hung:
            since[version] = min(task.created - _TOGETHER_SECONDS, since.get(version, math.inf))
    otherwise = 0.0 if condemned else math.inf
    return {
        task.arn
        for version, task in suspects
        if task.wanted and task.created >= since.get(version, otherwise)
    }


def _suspects(observation: Observation, record: DeploymentRecord) -> list[tuple[str, RanTask]]:
    """Return each suspect task that is not current, after a key of its version."""
    suspects = []
    for service in observation.services:
        arns = record.suspect_tasks(service) - {task.arn for task in service.current}
        for task in (task for task in service.tasks if task.arn in arns):
            is_new = record.good(service.name).differs(task.version)
            suspects.append((task.version.key_of_images if is_new else _AGAIN, task))
    return suspects


def broken(observation: Observation, memory: PollHistory) -> set[str]:
    """Return the tasks that take no part in the cluster. One that has done so during this
    deployment gets a minute to come back."""
    cluster = observation.facts.observation
    lasts = observation.at - memory.steady_since >= LAG_SECONDS
    return {
        node.task
        for node in cluster.nodes
        if node.task and node not in observation.facts.health.healthy
        if cluster.declared or not node.knows_leader
        if lasts or node.task not in memory.voted
    }


def baked(
    observation: Observation,
    record: DeploymentRecord,
    memory: PollHistory,
    new: Sequence[Node],
    seconds: int,
) -> tuple[PollHistory, Gate | None]:
    """Return the memory after this observation, and the gate while a node bakes. ``new``: from
    :func:`unproven`. If AWS stops the node that bakes, the next new voter begins anew."""
    bake = memory.bake
    facts = observation.facts
    healthy = [node for node in new if node in facts.health.healthy]
    baking_node = next((node for node in new if bake and node.task == bake.task), None)
    if not (node := baking_node or next(iter(healthy), None)):
        return memory, None
    if bake and baking_node:
        memory, bake = _after_setback(observation, memory, bake, node)
    else:
        bake = Bake(str(node.task), observation.at)
    term = facts.health.term if node is facts.health.leader else bake.term
    done = node in healthy and observation.at - bake.since >= seconds
    memory = replace(memory, bake=replace(bake, term=term, done=done))
    if done:
        memory = replace(memory, baked=(*memory.baked, _claims(observation, record)[bake.task]))
        return baked(
            observation, record, memory, unproven(observation, record, memory, new), seconds
        )
    transfers = (
        may_lead_first(facts) and term is None and observation.at - bake.since < _TRANSFER_SECONDS
    )
    why = f"{node.address} is baking and must stay healthy for {seconds} s."
    return memory, Gate(Rule.BAKING, why, node.address if transfers else "")


def _after_setback(
    observation: Observation, memory: PollHistory, bake: Bake, node: Node
) -> tuple[PollHistory, Bake]:
    """Return the memory and the bake after a setback, if there was one. The bake begins again if
    its node has lost the leadership, or was unhealthy. While old voters miss replies too, a short
    trouble may be our network's, and counts against nobody."""
    health = observation.facts.health
    troubles = dict(memory.unhealthy_periods)
    deposed = bake.term is not None and (health.leader, health.term) != (node, bake.term)
    trouble = troubles.pop(bake.task, UnhealthyPeriod())
    if node not in health.healthy or not (deposed or trouble.observations):
        return memory, bake
    is_shared = memory.old_missed_at is not None and trouble.seconds < _SHORT_SECONDS
    setbacks = bake.setbacks if is_shared and not deposed else bake.setbacks + 1
    new_bake = Bake(bake.task, observation.at, setbacks=setbacks)
    return replace(memory, unhealthy_periods=troubles), new_bake
