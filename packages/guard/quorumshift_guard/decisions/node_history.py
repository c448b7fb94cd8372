"""Records how the nodes behave from poll to poll, for ``verdict`` to evaluate.

``history.voted`` has every task that was seen as a healthy voter, and ``history.checked`` the new
voters that have been checked. ``is_plannable`` means that the member list is trusted and the
leader, if needed, is known.

Each ``remember_`` function returns an updated ``PollHistory``. An *unproven* task comes from a
deployment that didn't finish. A node's ``report`` is ``None`` if it didn't respond.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.health import why_member_unhealthy
from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.text import comma_list
from quorumshift_guard.decisions.outage import (
    Outage,
    has_no_ready_node,
    is_caused_by_old_nodes,
    may_be_cluster_wide_unreadiness,
)
from quorumshift_guard.decisions.waits import lags_with_old_node
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import (
    Loading,
    PollHistory,
    PollState,
    SteadyVoters,
    UnhealthyPeriod,
)
from quorumshift_guard.model.record import DeploymentRecord

_EVIDENCE_EXPIRY_SECONDS = 300.0
"""After this time an election, or a moment in which a node was unhealthy, no longer counts."""
_TRANSFER_SECONDS = 10.0
"""How long after a leadership transfer a new term isn't counted as an election."""
_MAX_SECONDS_PER_OBSERVATION = 10.0
"""The most that one observation adds to a node's unhealthy time."""


def new_nodes(
    observation: Observation, record: DeploymentRecord, history: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes that run the new version. A service counts only once ECS shows its
    deployment, because until then its old tasks look current."""
    names = record.targets.keys() & history.targets.keys()
    tasks = {task for service in observation.tasks_in(names) for task in service.current}
    return tuple(observation.nodes_of(tasks))


def rollback_nodes(
    observation: Observation, record: DeploymentRecord, history: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes that were started for a rollback, excluding the old tasks that ECS's
    built-in rollback keeps."""
    tasks = {
        task.arn
        for service in observation.services
        if record.is_on_good_version(service)
        for task in service.primary_tasks
        if service.primary.id != record.get_good_version(service.name).deployment
        or task.created >= min(record.new_tasks_since, history.began)
    }
    return tuple(observation.nodes_of(tasks))


def started_nodes(
    observation: Observation, record: DeploymentRecord, history: PollHistory
) -> tuple[Node, ...]:
    """Return the nodes that were started for this deployment or, if it's rolling back, for the
    rollback."""
    find = rollback_nodes if record.rolls_back else new_nodes
    return find(observation, record, history)


def remember_cluster(last: PollState, observation: Observation) -> PollHistory:
    """Record the healthy voters, the leader, the number of outdated tasks, and when each ongoing
    problem began. Unproven tasks don't count towards stability, because they may be what disturbs
    the cluster."""
    analysis = observation.analysis
    now = observation.at
    record = observation.record
    services = record.annotate_tasks(observation.tasks, observation.services) if record else ()
    unproven = {task for service in services for task in service.unproven}
    healthy = observation.healthy_tasks
    history = _remember_voters(last.history, observation, healthy, unproven)
    if (outdated_count := len(observation.outdated)) != history.outdated_count:
        history = replace(history, outdated_count=outdated_count, progress_at=now, elections=())
    history = _remember_leader(history, last, observation, healthy, unproven)
    unsupported_since = (
        (history.unsupported_since or now) if analysis.observation.unsupported else None
    )
    locks_expiring_since = (
        (history.renewal_overdue_since or now) if why_locks_run_out(observation) else None
    )
    copies = _find_sole_copies(history, analysis)
    none_ready_since = (history.none_ready_since or now) if has_no_ready_node(analysis) else None
    return replace(
        history,
        unsupported_since=unsupported_since,
        renewal_overdue_since=locks_expiring_since,
        sole_copies=copies,
        data_places=_find_expected_data_places(history, observation),
        none_ready_since=none_ready_since,
    )


def remember_silence(history: PollHistory, observation: Observation) -> PollHistory:
    """Record when each unresponsive task stopped responding. A task that's silent from the first
    observation gets time 0, so its only grace period is the stabilisation wait."""
    previous = history.silent_since
    nodes = observation.nodes
    silent = (node.task for node in nodes if node.task and not node.report)
    since = {
        task: 0.0 if previous is None else previous.get(task, observation.at) for task in silent
    }
    return replace(history, silent_since=since)


def _remember_voters(
    history: PollHistory, observation: Observation, healthy: set[str], unproven: set[str]
) -> PollHistory:
    """Record the healthy, proven voters, and when that set last changed. A reply that's missed for
    a single observation doesn't reset that time."""
    cluster = observation.analysis.observation
    now = observation.at
    voters = tuple(sorted(healthy - unproven))
    is_down = not (healthy or unproven or may_be_cluster_wide_unreadiness(cluster))
    before_interruption = history.interrupted
    history = replace(history, interrupted=None)
    if before_interruption and before_interruption.voters == voters:  # only we have missed a reply
        history = replace(history, voters=voters, steady_since=before_interruption.since)
    elif (voters != history.voters and healthy) or is_down:
        misses_reply = any(
            node.task in history.voters and not node.report for node in cluster.nodes
        )
        interrupted = SteadyVoters(history.voters, history.steady_since) if misses_reply else None
        history = replace(history, voters=voters, steady_since=now, interrupted=interrupted)
    return replace(history, voted=dict.fromkeys(voters, now) | dict(history.voted))


def _remember_leader(
    history: PollHistory,
    last: PollState,
    observation: Observation,
    healthy: set[str],
    unproven: set[str],
) -> PollHistory:
    """Add the leader and its term. A change counts as an election, unless a transfer, an unproven
    task or the loss of the last leader explains it."""
    analysis = observation.analysis
    now = observation.at
    leader = analysis.health.leader if analysis.is_plannable else None
    if leader and (analysis.health.term or 0, leader.task) != (history.term, history.leader):
        transferred = any(
            step.kind is StepKind.TRANSFER and now - step.at < _TRANSFER_SECONDS + now - last.at
            for step in last.steps
        )
        if history.leader in healthy and not (transferred or unproven):
            recent = (time for time in history.elections if now - time < _EVIDENCE_EXPIRY_SECONDS)
            history = replace(history, steady_since=now, elections=(*recent, now))
        history = replace(history, term=analysis.health.term or 0, leader=str(leader.task))
    return history


def _find_sole_copies(
    history: PollHistory, analysis: ClusterAnalysis
) -> dict[str, tuple[str, ...]]:
    """Return the data that only one member has, by Raft id. An unreachable one keeps its entry."""
    if not (members := [node for node in analysis.observation.nodes if node.raft_id]):
        return dict(history.sole_copies)
    previous = history.sole_copies
    return {
        str(node.raft_id): names
        for node in members
        if (names := node.report.sole_copies if node.report else previous.get(str(node.raft_id)))
    }


def _find_expected_data_places(
    history: PollHistory, observation: Observation
) -> dict[str, tuple[int, ...]]:
    """Return where each old node had unreplicated data when it was last healthy and locked. An
    operator who unlocks a node may be moving its files."""
    places = dict(history.data_places)
    settled = observation.healthy_tasks & observation.locked_tasks
    for service in observation.tasks:
        for node in observation.nodes_of(service.outdated & settled):
            report = node.report
            places[service.name] = report.data_places if report and report.must_keep_places else ()
        if service.unlocked:
            places[service.name] = ()
    return {name: expected for name, expected in places.items() if expected}


def remember_loading(history: PollHistory, observation: Observation) -> PollHistory:
    """Record whether a new node is still loading: its log grows while it lags, or ECS keeps it
    running before its health check has passed. Silence alone doesn't count, because it looks the
    same as a hang."""
    analysis = observation.analysis
    leader = observation.analysis.health.leader
    started = observation.started
    new = observation.nodes_of(started - history.voted.keys())
    applied = {
        str(node.task): node.report.applied_index
        for node in new
        if node.report and leader and not analysis.observation.declared
        if why_member_unhealthy(node, leader, analysis.observation.voters, analysis.policy)
    }
    advancing = {
        task for task, index in applied.items() if index > history.applied.get(task, index)
    }
    loading = (
        Loading(node.address, observation.at)
        for node in new
        if node.task in advancing or not node.ready
    )
    return replace(history, applied=applied, loading=next(loading, history.loading))


def remember_outage(
    history: PollHistory, observation: Observation, record: DeploymentRecord, outage: Outage | None
) -> PollHistory:
    """Record whether a static cluster's outage is unrelated to the new version: it began before the
    version had a member, or the old nodes alone explain it. If so, discard the elections and any
    unfinished bake.

    Call this before setting ``down_since``.
    """
    untouched = (
        _has_no_member(new_nodes(observation, record, history), history) and not history.checked
    )
    began_before = history.outage_is_unrelated or (history.down_since is None and untouched)
    # Only the keys matter. Without forward targets, ``before`` supplies every service's name.
    reached = record.forward_targets or record.before
    of_old_nodes = is_caused_by_old_nodes(
        observation.analysis.observation, observation.tasks, reached
    )
    if not (outage and (began_before or of_old_nodes)):
        return replace(history, outage_is_unrelated=False)
    bake = history.bake if history.bake and history.bake.done else None
    return replace(history, outage_is_unrelated=True, bake=bake, elections=())


def remember_version(
    history: PollHistory, observation: Observation, record: DeploymentRecord, gap: float
) -> PollHistory:
    """Record the evidence about the new version, such as how long each new voter has been
    unhealthy. ``gap`` is the number of seconds since the previous observation."""
    analysis = observation.analysis
    new = new_nodes(observation, record, history)
    evaluated = _list_nodes_to_evaluate(history, observation, new)
    unhealthy = (str(node.task) for node in evaluated if node not in analysis.health.healthy)
    missed = tuple(task for task in unhealthy if task in history.voted)
    bystanders = {node.task for node in evaluated if _only_lacks_a_leader(node, analysis)}
    periods = _filter_unhealthy_periods(history, observation, new)
    for task in {*missed} & {*history.missed}:  # a single miss may just be a lost reply
        period = periods.get(task, UnhealthyPeriod())
        # Another node's election adds to the time, but isn't counted as this node's failure.
        count = period.observations if task in bystanders else period.observations + 1
        periods[task] = UnhealthyPeriod(
            period.seconds + min(gap, _MAX_SECONDS_PER_OBSERVATION), count, observation.at
        )
    return replace(
        history,
        unhealthy_periods=periods,
        missed=missed,
        old_missed_at=_find_last_miss_by_old_voter(history, observation, new),
        earlier_alarms=_find_preexisting_alarms(history, analysis, record, new),
        elections=() if _has_no_member(new, history) else history.elections,
    )


def _list_nodes_to_evaluate(
    history: PollHistory, observation: Observation, new: Sequence[Node]
) -> list[Node]:
    """Return the new nodes whose health now says something about their version."""
    analysis = observation.analysis
    if not observation.responding:
        return []  # the fault may be that of our network
    # A declared node may report "not ready" only because another node is away.
    excused = history.outage_is_unrelated or _is_a_node_away(analysis)
    unexcused = (node for node in new if not (excused and node.report))
    return [node for node in unexcused if not lags_with_old_node(node, observation, new)]


def _filter_unhealthy_periods(
    history: PollHistory, observation: Observation, new: Sequence[Node]
) -> dict[str, UnhealthyPeriod]:
    """Return the recent unhealthy periods, by task. While a declared node is away, drop those of
    responding new nodes, which may only reflect its absence."""
    periods = {
        task: period
        for task, period in history.unhealthy_periods.items()
        if observation.at - period.at < _EVIDENCE_EXPIRY_SECONDS
    }
    if _is_a_node_away(observation.analysis):
        answering = {node.task for node in new if node.report}
        return {task: period for task, period in periods.items() if task not in answering}
    return periods


def _find_preexisting_alarms(
    history: PollHistory, analysis: ClusterAnalysis, record: DeploymentRecord, new: Sequence[Node]
) -> tuple[str, ...] | None:
    """Return the cluster alarms that the new version didn't cause, or ``None`` if they aren't known
    yet. If a new node had already joined at the first poll, its version is blamed for every alarm,
    unless the operator resumed the deployment despite them."""
    has_no_member = _has_no_member(new, history)
    if analysis.is_plannable and history.earlier_alarms is None:
        return list_cluster_alarms(analysis) if has_no_member or record.resumed else ()
    if analysis.is_plannable and has_no_member and not history.checked:
        return list_cluster_alarms(analysis)
    return history.earlier_alarms


def _find_last_miss_by_old_voter(
    history: PollHistory, observation: Observation, new: Sequence[Node]
) -> float | None:
    """Return when a locked voter of the old version last missed a reply, if that was recent."""
    unreachable = (node for node in observation.nodes if not (node.report or node in new))
    if any(
        node.task in history.voted and has_our_lock(node, observation.at) for node in unreachable
    ):
        return observation.at
    last = history.old_missed_at
    return last if last is not None and observation.at - last < _EVIDENCE_EXPIRY_SECONDS else None


def _only_lacks_a_leader(node: Node, analysis: ClusterAnalysis) -> bool:
    """Whether the whole cluster has no leader, and this node is not the one that raises the
    term."""
    if not analysis.health.why_leaderless or not node.report or node.report.unhealthy_reason:
        return False
    others = (
        voter.report for voter in analysis.observation.voters if voter is not node and voter.report
    )
    return any(report.term >= node.report.term for report in others)


def _is_a_node_away(analysis: ClusterAnalysis) -> bool:
    """Whether a declared node has no task, or one that has never been ready."""
    cluster = analysis.observation
    back = sum(
        node in analysis.health.healthy or has_our_lock(node, cluster.at) for node in cluster.nodes
    )
    return cluster.declared and back < cluster.desired


def _has_no_member(new: Sequence[Node], history: PollHistory) -> bool:
    """Whether none of the new nodes has joined the cluster yet."""
    return not any(node.raft_id or node.task in history.voted for node in new)


def list_cluster_alarms(analysis: ClusterAnalysis) -> tuple[str, ...]:
    reports = (node.report for node in analysis.observation.voters if node.report)
    return tuple(sorted({alarm for report in reports for alarm in report.alarms}))


def why_locks_run_out(observation: Observation) -> str:
    """Describe the outdated voters with less than half of their lock time left, or return an empty
    string.

    Locks are normally renewed much earlier. But ECS may refuse to renew an outdated task's lock,
    and then stops all old voters when their locks expire.
    """
    analysis = observation.analysis
    outdated = observation.outdated
    seconds_left = {
        node.address: (node.locked_until or 0) - observation.at
        for node in observation.nodes_of(outdated & observation.locked_tasks)
        if node.role is not RaftRole.LEARNER
    }
    half_of_lock_seconds = analysis.policy.lock_minutes * 60 / 2
    expiring = sorted(
        address for address, seconds in seconds_left.items() if seconds < half_of_lock_seconds
    )
    if not expiring:
        return ""
    hours = min(seconds_left.values()) / 3600
    return (
        f"ECS is not renewing the lock on {comma_list(expiring)} and will stop that voter in "
        f"{hours:.1f} hours"
    )
