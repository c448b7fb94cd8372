"""Records how the nodes behave from poll to poll, for ``verdict`` to evaluate."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import complaint
from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.text import comma_list
from quorumshift.guard.decisions.outage import (
    Outage,
    has_no_ready_node,
    is_of_old_nodes,
    may_be_cluster_wide_unreadiness,
)
from quorumshift.guard.decisions.waits import shares_trouble
from quorumshift.guard.model.observation import Observation
from quorumshift.guard.model.poll_state import (
    Loading,
    PollHistory,
    PollState,
    Steady,
    UnhealthyPeriod,
)
from quorumshift.guard.model.record import DeploymentRecord

_FORGOTTEN_SECONDS = 300.0
"""After this time an election, or a moment in which a node was unhealthy, no longer counts."""
_TRANSFER_SECONDS = 10.0
"""For so long a transfer of leadership explains a new term."""
_LONGEST_GAP = 10.0
"""The most seconds that one observation stands for."""


def new_nodes(
    observation: Observation, record: DeploymentRecord, memory: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes of the new version. Until ECS shows a deployment, all its service's tasks
    look current."""
    names = record.targets.keys() & memory.targets.keys()
    tasks = {task for service in observation.tasks_in(names) for task in service.current}
    return tuple(observation.nodes_of(tasks))


def restored_nodes(
    observation: Observation, record: DeploymentRecord, memory: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes that have started for a rollback. ECS's own keeps the old tasks."""
    tasks = {
        task.arn
        for service in observation.services
        if record.is_back(service)
        for task in service.current
        if service.primary.id != record.good(service.name).deployment
        or task.created >= min(record.since, memory.began)
    }
    return tuple(observation.nodes_of(tasks))


def started_nodes(
    observation: Observation, record: DeploymentRecord, memory: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes that have started for this execution, in whichever direction it goes."""
    find = restored_nodes if record.rolls_back else new_nodes
    return find(observation, record, memory)


def remember_cluster(last: PollState, observation: Observation) -> PollHistory:
    """Add to the memory who is healthy, who leads, and how many tasks are outdated. A task of an
    unfinished deployment may be what unsettles the cluster, so then only the others count."""
    facts = observation.facts
    now = observation.at
    record = observation.record
    marked = record.mark_tasks(observation.tasks, observation.services) if record else ()
    unproven = {task for service in marked for task in service.unproven}
    healthy = observation.healthy_tasks
    memory = _remember_voters(last.memory, observation, healthy, unproven)
    if (left := len(observation.outdated)) != memory.left:
        memory = replace(memory, left=left, progress_at=now, elections=())
    memory = _remember_leader(memory, last, observation, healthy, unproven)
    since = (memory.unsupported_since or now) if facts.observation.unsupported else None
    short = (memory.short_since or now) if why_locks_run_out(observation) else None
    copies = _sole_copies(memory, facts)
    none_ready = (memory.none_ready_since or now) if has_no_ready_node(facts) else None
    return replace(
        memory,
        unsupported_since=since,
        short_since=short,
        sole_copies=copies,
        data_places=_expected_places(memory, observation),
        none_ready_since=none_ready,
    )


def remember_silence(memory: PollHistory, observation: Observation) -> PollHistory:
    """Add since when each task has not answered. One that is silent from the first observation on
    gets only the time in which the cluster must stabilise."""
    before = memory.silent_since
    nodes = observation.nodes
    silent = (node.task for node in nodes if node.task and not node.report)
    since = {task: 0.0 if before is None else before.get(task, observation.at) for task in silent}
    return replace(memory, silent_since=since)


def _remember_voters(
    memory: PollHistory, observation: Observation, healthy: set[str], unproven: set[str]
) -> PollHistory:
    """Add which proven tasks are healthy voters, and since when that has not changed."""
    cluster = observation.facts.observation
    now = observation.at
    voters = tuple(sorted(healthy - unproven))
    is_down = not (healthy or unproven or may_be_cluster_wide_unreadiness(cluster))
    before = memory.interrupted
    memory = replace(memory, interrupted=None)
    if before and before.voters == voters:  # only we have missed a reply
        memory = replace(memory, voters=voters, steady_since=before.since)
    elif (voters != memory.voters and healthy) or is_down:
        misses_reply = any(node.task in memory.voters and not node.report for node in cluster.nodes)
        interrupted = Steady(memory.voters, memory.steady_since) if misses_reply else None
        memory = replace(memory, voters=voters, steady_since=now, interrupted=interrupted)
    return replace(memory, voted=dict.fromkeys(voters, now) | dict(memory.voted))


def _remember_leader(
    memory: PollHistory,
    last: PollState,
    observation: Observation,
    healthy: set[str],
    unproven: set[str],
) -> PollHistory:
    """Add the leader and its term. A change counts as an election, unless a transfer, an unproven
    task or the loss of the last leader explains it."""
    facts = observation.facts
    now = observation.at
    leader = facts.health.leader if facts.known else None
    if leader and (facts.health.term or 0, leader.task) != (memory.term, memory.leader):
        transferred = any(
            step.kind is StepKind.TRANSFER and now - step.at < _TRANSFER_SECONDS + now - last.at
            for step in last.steps
        )
        if memory.leader in healthy and not (transferred or unproven):
            recent = (time for time in memory.elections if now - time < _FORGOTTEN_SECONDS)
            memory = replace(memory, steady_since=now, elections=(*recent, now))
        memory = replace(memory, term=facts.health.term or 0, leader=str(leader.task))
    return memory


def _sole_copies(memory: PollHistory, facts: ClusterAnalysis) -> dict[str, tuple[str, ...]]:
    """Return the data that only one member has, by Raft id. An unreachable one keeps its entry."""
    if not (members := [node for node in facts.observation.nodes if node.raft_id]):
        return dict(memory.sole_copies)
    before = memory.sole_copies
    return {
        str(node.raft_id): names
        for node in members
        if (names := node.report.sole_copies if node.report else before.get(str(node.raft_id)))
    }


def _expected_places(memory: PollHistory, observation: Observation) -> dict[str, tuple[int, ...]]:
    """Return where each old node had unreplicated data when it was last healthy and locked. An
    operator who unlocks a node may be moving its files."""
    places = dict(memory.data_places)
    settled = observation.healthy_tasks & observation.locked_tasks
    for service in observation.tasks:
        for node in observation.nodes_of(service.outdated & settled):
            report = node.report
            places[service.name] = report.data_places if report and report.must_keep_places else ()
        if service.unlocked:
            places[service.name] = ()
    return {name: expected for name, expected in places.items() if expected}


def remember_loading(memory: PollHistory, observation: Observation) -> PollHistory:
    """Add whether a new node is on its way: its log grows while it lags, or ECS lets it run while
    its health check has not passed yet. One that only keeps silent cannot be told from a hang."""
    facts = observation.facts
    leader = observation.facts.health.leader
    started = observation.started
    new = observation.nodes_of(started - memory.voted.keys())
    applied = {
        str(node.task): node.report.applied_index
        for node in new
        if node.report and leader and not facts.observation.declared
        if complaint(node, leader, facts.observation.voters, facts.policy)
    }
    grown = {task for task, index in applied.items() if index > memory.applied.get(task, index)}
    loading = (
        Loading(node.address, observation.at)
        for node in new
        if node.task in grown or not node.ready
    )
    return replace(memory, applied=applied, loading=next(loading, memory.loading))


def remember_outage(
    memory: PollHistory, observation: Observation, record: DeploymentRecord, outage: Outage | None
) -> PollHistory:
    """Add whether an outage of static nodes is none of the version's doing: it began before the
    version had a member, or is that of the old nodes. Call it before ``down_since`` is set."""
    untouched = (
        _has_no_member(new_nodes(observation, record, memory), memory) and not memory.checked
    )
    began_before = memory.outage_is_unrelated or (memory.down_since is None and untouched)
    reached = record.forward_targets or record.before
    of_old_nodes = is_of_old_nodes(observation.facts.observation, observation.tasks, reached)
    if not (outage and (began_before or of_old_nodes)):
        return replace(memory, outage_is_unrelated=False)
    bake = memory.bake if memory.bake and memory.bake.done else None
    return replace(memory, outage_is_unrelated=True, bake=bake, elections=())


def remember_version(
    memory: PollHistory, observation: Observation, record: DeploymentRecord, gap: float
) -> PollHistory:
    """Add how the new nodes are. ``gap``: seconds since the observation before."""
    facts = observation.facts
    new = new_nodes(observation, record, memory)
    judged = _nodes_to_judge(memory, observation, new)
    unwell = (str(node.task) for node in judged if node not in facts.health.healthy)
    missed = tuple(task for task in unwell if task in memory.voted)
    bystanders = {node.task for node in judged if _only_lacks_a_leader(node, facts)}
    troubles = _troubles_that_count(memory, observation, new)
    for task in {*missed} & {*memory.missed}:  # one alone may be a reply that only we have missed
        before = troubles.get(task, UnhealthyPeriod())
        count = before.observations if task in bystanders else before.observations + 1
        troubles[task] = UnhealthyPeriod(
            before.seconds + min(gap, _LONGEST_GAP), count, observation.at
        )
    return replace(
        memory,
        unhealthy_periods=troubles,
        missed=missed,
        old_missed_at=_old_missed_at(memory, observation, new),
        earlier_alarms=_earlier_alarms(memory, facts, record, new),
        elections=() if _has_no_member(new, memory) else memory.elections,
    )


def _nodes_to_judge(
    memory: PollHistory, observation: Observation, new: Sequence[Node]
) -> list[Node]:
    """Return the new nodes whose health now says something about their version."""
    facts = observation.facts
    if not observation.responding:
        return []  # the fault may be that of our network
    # While one is away, a declared node's no may be about that one.
    excused = memory.outage_is_unrelated or _is_a_node_away(facts)
    unexcused = (node for node in new if not (excused and node.report))
    return [node for node in unexcused if not shares_trouble(node, observation, new)]


def _troubles_that_count(
    memory: PollHistory, observation: Observation, new: Sequence[Node]
) -> dict[str, UnhealthyPeriod]:
    """Return the recent troubles, by task. While a declared node is away, those of the new nodes
    that answer are dropped."""
    troubles = {
        task: trouble
        for task, trouble in memory.unhealthy_periods.items()
        if observation.at - trouble.at < _FORGOTTEN_SECONDS
    }
    if _is_a_node_away(observation.facts):
        answering = {node.task for node in new if node.report}
        return {task: trouble for task, trouble in troubles.items() if task not in answering}
    return troubles


def _earlier_alarms(
    memory: PollHistory, facts: ClusterAnalysis, record: DeploymentRecord, new: Sequence[Node]
) -> tuple[str, ...] | None:
    """Return the cluster's alarms that are not the new version's fault; ``None``: not known yet."""
    has_no_member = _has_no_member(new, memory)
    if facts.known and memory.earlier_alarms is None:
        return list_cluster_alarms(facts) if has_no_member or record.resumed else ()
    if facts.known and has_no_member and not memory.checked:
        return list_cluster_alarms(facts)
    return memory.earlier_alarms


def _old_missed_at(
    memory: PollHistory, observation: Observation, new: Sequence[Node]
) -> float | None:
    """Return when a locked voter of the old version last missed a reply, unless it is forgotten."""
    unreachable = (node for node in observation.nodes if not (node.report or node in new))
    if any(
        node.task in memory.voted and has_our_lock(node, observation.at) for node in unreachable
    ):
        return observation.at
    last = memory.old_missed_at
    return last if last is not None and observation.at - last < _FORGOTTEN_SECONDS else None


def _only_lacks_a_leader(node: Node, facts: ClusterAnalysis) -> bool:
    """Whether the whole cluster has no leader, and this node is not the one that raises the
    term."""
    if not facts.health.why_leaderless or not node.report or node.report.unhealthy_reason:
        return False
    others = (
        voter.report for voter in facts.observation.voters if voter is not node and voter.report
    )
    return any(report.term >= node.report.term for report in others)


def _is_a_node_away(facts: ClusterAnalysis) -> bool:
    """Whether a declared node has no task, or one that has never been ready."""
    cluster = facts.observation
    back = sum(
        node in facts.health.healthy or has_our_lock(node, cluster.at) for node in cluster.nodes
    )
    return cluster.declared and back < cluster.desired


def _has_no_member(new: Sequence[Node], memory: PollHistory) -> bool:
    return not any(node.raft_id or node.task in memory.voted for node in new)


def list_cluster_alarms(facts: ClusterAnalysis) -> tuple[str, ...]:
    reports = (node.report for node in facts.observation.voters if node.report)
    return tuple(sorted({alarm for report in reports for alarm in report.alarms}))


def why_locks_run_out(observation: Observation) -> str:
    """Say which outdated tasks have less than half of their lock's time left; empty: none has.

    Locks are renewed long before that. But ECS may refuse it for an outdated task, and then stops
    all old voters when their locks expire.
    """
    facts = observation.facts
    outdated = observation.outdated
    seconds_left = {
        node.address: (node.locked_until or 0) - observation.at
        for node in observation.nodes_of(outdated & observation.locked_tasks)
        if node.role is not RaftRole.LEARNER
    }
    half_of_lock_seconds = facts.policy.lock_minutes * 60 / 2
    short = sorted(address for address, left in seconds_left.items() if left < half_of_lock_seconds)
    if not short:
        return ""
    hours = min(seconds_left.values()) / 3600
    return (
        f"ECS is not renewing the lock on {comma_list(short)} and will stop that voter in "
        f"{hours:.1f} hours"
    )
