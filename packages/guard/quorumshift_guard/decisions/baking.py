"""Decides which new nodes must prove themselves, and follows the bake of the first one.

A *gate* is a rule that holds all nodes back. A *suspect* task is one that hasn't proved good. A
service's *edit* is how its settings differ from the good version's.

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

import math
from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions.node_history import started_nodes
from quorumshift_guard.decisions.nodes import can_canary_lead
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import Bake, PollHistory, PollState, UnhealthyPeriod
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ListedTask

_TRANSFER_SECONDS = 30.0
"""How long the bake tries to make its node the leader. Some servers cannot choose the next one."""
_BATCH_SECONDS = 5.0
"""ECS creates the tasks of one batch within this time."""
_MAX_STARTUP_SECONDS = 240.0
"""How long a task may take from its creation until it votes."""
_MAX_NETWORK_GLITCH_SECONDS = 10.0
"""The longest unhealthy period that a few lost replies can explain."""
_SAME_VERSION_KEY = "again "
"""Marks the key of a task that runs the good version again, instead of a new version."""


def advance(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> tuple[PollHistory, Gate | None]:
    """Advance the bake. Return the updated history, and a gate if the other nodes must wait."""
    if not _is_required(observation, poll, record, settings):
        return poll.history, None
    nodes = nodes_to_bake(observation, poll, record, settings)
    history, gate = track_bake(observation, record, poll.history, nodes, settings.bake_seconds)
    if gate and history.baking_task in history.voters:
        history = replace(history, progress_at=poll.at)  # a bake counts toward no node's timeout
    if gate is None and history.outdated_count:
        gate = find_gate_after_failure(observation, record, history, settings.bake_seconds)
    return history, gate


def nodes_to_bake(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> list[Node]:
    """Return the nodes that this execution has started and that must still bake."""
    if not _is_required(observation, poll, record, settings):
        return []
    started = started_nodes(observation, record, poll.history)
    return unproven(observation, record, poll.history, started)


def _is_required(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> bool:
    """Whether a bake is needed. A rollback needs none if all remaining outdated tasks are likely to
    fail."""
    if not settings.bake_seconds or Rule.BAKING in record.skips:
        return False
    return not (
        record.rolls_back
        and observation.outdated <= _find_tasks_likely_to_fail(observation, poll, record)
    )


def find_exempt_tasks(
    observation: Observation, poll: PollState, record: DeploymentRecord
) -> frozenset[str]:
    """Return the outdated tasks that needn't wait for a bake, because they're broken or will be."""
    already_broken = find_broken_tasks(observation, poll.history) & observation.outdated
    return frozenset(already_broken | _find_tasks_likely_to_fail(observation, poll, record))


def _find_tasks_likely_to_fail(
    observation: Observation, poll: PollState, record: DeploymentRecord
) -> set[str]:
    """Return the outdated tasks that are safer to replace now than to keep.

    A rollback distrusts all of the new tasks, unless they got different values or its own tasks
    fail too. If the old version was already down, it has nothing better to offer any of them.
    """
    if record.rolls_back and record.old_version_was_down:
        return set()
    is_one_edit = len({*record.hash_edits(observation.services).values()}) <= 1
    condemned = record.rolls_back and is_one_edit and not poll.failures
    return find_tasks_of_failed_versions(observation, record, poll.history, condemned=condemned)


def unproven(
    observation: Observation, record: DeploymentRecord, history: PollHistory, nodes: Sequence[Node]
) -> list[Node]:
    """Return the nodes that no completed bake covers."""
    bake_keys = _build_bake_keys(observation, record)
    baked_keys = {*record.baked, *history.baked}
    if history.bake and history.bake.done and history.bake.task in bake_keys:
        baked_keys.add(bake_keys[history.bake.task])
    return [
        node for node in nodes if node.task in bake_keys and bake_keys[node.task] not in baked_keys
    ]


def _build_bake_keys(observation: Observation, record: DeploymentRecord) -> dict[str, str]:
    """Map each current task to a key for its images and edit. One bake covers all tasks with the
    same key.

    ECS deployments inherited from an earlier part of the change are omitted, because they prove
    nothing about this part.
    """
    bake_keys = {}
    for service in observation.services:
        if service.primary.id in record.inherited:
            continue
        good = record.get_good_version(service.name)
        edit = service.edit_hash(good, service.version)
        for task in service.primary_tasks:
            is_new = good.differs(task.version) or good.setup_differs(service.version)
            bake_keys[task.arn] = (
                ("" if is_new else _SAME_VERSION_KEY) + task.version.images_fingerprint + edit
            )
    return bake_keys


def find_gate_after_failure(
    observation: Observation, record: DeploymentRecord, history: PollHistory, seconds: int
) -> Gate | None:
    """Return a gate until a suspect task has baked, because a crashing node looks healthy between
    crashes.

    A task is suspect if it started after a failed task, or if a failed change left it in a service
    that this deployment doesn't update.
    """

    def has_baked(task: ListedTask) -> bool:
        # This execution may have first seen the task long after it began to vote.
        voted = min(
            history.voted.get(task.arn, observation.at), task.created + _MAX_STARTUP_SECONDS
        )
        return observation.at - voted >= seconds

    healthy = {node.task: node for node in observation.analysis.health.healthy}
    for service in observation.services:
        last_failed_start = max(
            (task.created for task in service.primary_tasks if task.failure), default=math.inf
        )
        leftovers = () if service.name in record.targets else record.find_suspect_tasks(service)
        serving = (task for task in service.primary_tasks if task.arn in healthy)
        suspects = [
            task for task in serving if task.created > last_failed_start or task.arn in leftovers
        ]
        if suspects and not any(map(has_baked, suspects)):
            why = f"started after a failure, so it must stay healthy for {seconds} s."
            return Gate(Rule.BAKING, f"{healthy[suspects[0].arn].address} {why}")
    return None


def remember_hangs(
    history: PollHistory,
    observation: Observation,
    record: DeploymentRecord,
    settings: GuardSettings,
) -> PollHistory:
    """Record the locked suspect tasks that don't respond while other nodes do. Once replaced, they
    look like any other task that ECS has stopped."""
    nodes = observation.nodes
    members = (node for node in nodes if not settings.is_removed(node))
    answering = {node.task for node in observation.responding}
    locked = {node.task for node in members if answering and has_our_lock(node, observation.at)}
    candidates = {
        *history.hung,
        *(
            task.arn
            for _, task in _list_outdated_suspects(observation, record)
            if task.arn in locked
        ),
    }
    return replace(history, hung=tuple(sorted(candidates - answering)))


def find_tasks_of_failed_versions(
    observation: Observation, record: DeploymentRecord, history: PollHistory, *, condemned: bool
) -> set[str]:
    """Return the outdated tasks that are likely to fail, because another task of their version has.

    A task that's older than every failed task has outlived the fault, and is omitted. With
    ``condemned``, there's other evidence against the tasks, so versions without a failure are
    included too.
    """
    suspects = _list_outdated_suspects(observation, record)
    cutoffs = dict[str, float]()
    for version, task in suspects:
        if task.failure or task.arn in history.hung:
            cutoffs[version] = min(task.created - _BATCH_SECONDS, cutoffs.get(version, math.inf))
    default_cutoff = 0.0 if condemned else math.inf
    return {
        task.arn
        for version, task in suspects
        if task.wanted and task.created >= cutoffs.get(version, default_cutoff)
    }


def _list_outdated_suspects(
    observation: Observation, record: DeploymentRecord
) -> list[tuple[str, ListedTask]]:
    """Return a (version key, task) pair for each outdated task that the record regards as
    suspect."""
    suspects = []
    for service in observation.services:
        arns = record.find_suspect_tasks(service) - {task.arn for task in service.primary_tasks}
        for task in (task for task in service.tasks if task.arn in arns):
            is_new = record.get_good_version(service.name).differs(task.version)
            suspects.append(
                (task.version.images_fingerprint if is_new else _SAME_VERSION_KEY, task)
            )
    return suspects


def find_broken_tasks(observation: Observation, history: PollHistory) -> set[str]:
    """Return the tasks that have dropped out of the cluster. A task that was a healthy voter during
    this deployment gets a minute to come back."""
    cluster = observation.analysis.observation
    grace_has_passed = observation.at - history.steady_since >= ECS_LAG_SECONDS
    return {
        node.task
        for node in cluster.nodes
        if node.task and node not in observation.analysis.health.healthy
        if cluster.declared or not node.knows_leader
        if grace_has_passed or node.task not in history.voted
    }


def track_bake(
    observation: Observation,
    record: DeploymentRecord,
    history: PollHistory,
    new: Sequence[Node],
    seconds: int,
) -> tuple[PollHistory, Gate | None]:
    """Start, continue or finish the bake of a node in ``new``, the nodes that must still bake.

    Returns the updated history, and a gate while a node is baking. If AWS stops that node, the next
    new voter starts from the beginning.
    """
    bake = history.bake
    analysis = observation.analysis
    healthy = [node for node in new if node in analysis.health.healthy]
    baking_node = next((node for node in new if bake and node.task == bake.task), None)
    node = baking_node or next(iter(healthy), None)
    if not node:
        return history, None
    if bake and baking_node:
        history, bake = _restart_bake_after_setback(observation, history, bake, node)
    else:
        bake = Bake(str(node.task), observation.at)
    # The term stays None until the node has led. Until then, the gate may request a transfer.
    term = analysis.health.term if node is analysis.health.leader else bake.term
    done = node in healthy and observation.at - bake.since >= seconds
    history = replace(history, bake=replace(bake, term=term, done=done))
    if done:
        history = replace(
            history, baked=(*history.baked, _build_bake_keys(observation, record)[bake.task])
        )
        return track_bake(
            observation, record, history, unproven(observation, record, history, new), seconds
        )
    should_transfer = (
        can_canary_lead(analysis)
        and term is None
        and observation.at - bake.since < _TRANSFER_SECONDS
    )
    why = f"{node.address} is baking and must stay healthy for {seconds} s."
    return history, Gate(Rule.BAKING, why, leader=node.address if should_transfer else "")


def _restart_bake_after_setback(
    observation: Observation, history: PollHistory, bake: Bake, node: Node
) -> tuple[PollHistory, Bake]:
    """Restart the bake if its node is healthy now, but has lost leadership or been unhealthy.

    A brief unhealthy period doesn't add to the setback count if old voters have missed replies too,
    because the guard's network may be at fault.
    """
    health = observation.analysis.health
    periods = dict(history.unhealthy_periods)
    lost_leadership = bake.term is not None and (health.leader, health.term) != (node, bake.term)
    period = periods.pop(bake.task, UnhealthyPeriod())
    if node not in health.healthy or not (lost_leadership or period.observations):
        return history, bake
    may_be_network = (
        history.old_missed_at is not None and period.seconds < _MAX_NETWORK_GLITCH_SECONDS
    )
    setbacks = bake.setbacks if may_be_network and not lost_leadership else bake.setbacks + 1
    new_bake = Bake(bake.task, observation.at, setbacks=setbacks)
    return replace(history, unhealthy_periods=periods), new_bake
