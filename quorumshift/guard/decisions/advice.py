"""Says what the operator should do next about the nodes. Messages and ``status`` both ask here.

A command that the advice names must work in that very state, and do no harm. So the advice names
none where only a person can tell, as when a node may serve behind a fault of our network.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from itertools import combinations

from quorumshift.domain.cluster.naming import short_ids
from quorumshift.domain.cluster.observation import Node, quorum
from quorumshift.domain.cluster.replacement import task_id
from quorumshift.domain.cluster.state import LostQuorum, find_lost_quorum
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.messages.failure import LOOK_OUTSIDE
from quorumshift.domain.recovery.gaps import QUORUM_LOST, ProtectionGap
from quorumshift.domain.recovery.quorum_recovery import PAGE
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.absences import crashing, lacking_tasks
from quorumshift.guard.decisions.outage import (
    Outage,
    known_broken,
    may_be_cluster_wide_unreadiness,
    outage,
    says_leaderless,
)
from quorumshift.guard.decisions.watch import dismissed
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import ServiceTasks, as_nodes, select
from quorumshift.guard.model.state import Watch

_BLIND = "run `quorumshift doctor` to check that the Lambda functions can reach the nodes"
READ_LOGS = "leave all tasks running and check the node logs"
WITHOUT_SNAPSHOT = (
    "fix the snapshot error, and the deployment will continue automatically. To continue without "
    "a snapshot, use `resume --skip snapshot`"
)
_STARTS_SECONDS = 240.0
"""If a new task has not answered by then, the operator should look whether it ever will."""


def next_step(observation: Observation, limits: GuardSettings) -> str:
    """Return the most urgent thing to do, as a clause; empty: nothing, or to end a hold."""
    if urgent := find_urgent_advice(observation, limits):
        return urgent
    if on_hold(observation):
        return ""
    if observation.unlock:
        return _advice_while_unlocked(observation, limits)
    if names := unreachable_despite_quorum(observation, limits):
        return (
            "leave all tasks running and check the network path from the guard's Lambda functions "
            f"to {and_list(names)}, including security groups and network ACLs"
        )
    record = _open_or_held_record(observation)
    watch = observation.state.watch if observation.state.has_failed_late and not record else None
    if watch and not watch.no_way_back:
        back = "run `quorumshift rollback`, unless you know that the new version is not the cause"
        return _after_failure("deploy a fixed version" if watch.irreversible else back, watch)
    first = f"{LOOK_OUTSIDE}. Then " if watch else ""
    if names := _broken_and_not_reached(observation, limits):
        return (
            f"the deployment is waiting for {and_list(names)}, which your deployment tool hasn't "
            f"updated yet. Check the logs, then deploy a fix or this version to {names[0]} first. "
            f"If a restart on the old version is enough, use `replace {names[0]}`"
        )
    is_unsure = watch and may_be_cluster_wide_unreadiness(
        observation.facts.observation
    )  # a second node may keep crashing
    if not is_unsure and (nodes := find_hung_nodes(observation, limits)):
        return first + _advice_to_replace(nodes[0], observation)
    if current_outage := outage_of(observation, limits):
        return _advice_without_command(current_outage, observation)
    if (
        record
        and record.lacks_snapshot
        and not record.snapshot_is_old
        and record.status is RecordStatus.RUNNING
        and observation.outdated
    ):
        return WITHOUT_SNAPSHOT
    return (
        _after_failure(f"{first}deploy a fix with your usual tool", watch)
        if watch
        else _advice_if_rollback_is_blocked(observation, limits)
        or _advice_if_never_spare(observation, limits)
        or _advice_if_absent(observation)
    )


def unreachable_despite_quorum(observation: Observation, limits: GuardSettings) -> list[str]:
    """Return the unreachable nodes that keep the guard from verifying a working cluster's leader.
    They include the leader or part of its majority, so at least one of them must be healthy."""
    facts = observation.facts
    if facts.health.leader or not facts.observation.has_proven_quorum:
        return []
    return sorted(
        _node_name(node, observation)
        for node in observation.nodes
        if node.task and not (node.report or limits.is_removed(node))
    )


def _broken_and_not_reached(observation: Observation, limits: GuardSettings) -> list[str]:
    """Return the broken services that a serial tool won't update, because it is waiting for a
    healthy node that the cluster can't spare."""
    record = observation.record
    reached = _judged_services(observation)
    is_waiting = any(service.outdated for service in observation.tasks_in(reached))
    if not (record and record.started_externally and is_waiting) or outage_of(observation, limits):
        return []
    hanging = {_node_name(node, observation) for node in find_hung_nodes(observation, limits)}
    return sorted({*hanging, *crashing(observation)} - {*reached})


def _advice_while_unlocked(observation: Observation, limits: GuardSettings) -> str:
    """Return how the unlock ends, after the part of an outage that it does not cover."""
    advice = "when you are done, run `quorumshift resume`"
    current_outage = outage_of(observation, limits)
    locked = {
        _node_name(node, observation)
        for node in observation.nodes
        if has_our_lock(node, observation.at) and not node.report
    }
    if current_outage and locked:
        return (
            f"check the logs for {and_list(sorted(locked))} (still locked and not responding); "
            f"{advice}"
        )
    return advice


def _advice_if_absent(observation: Observation) -> str:
    """Return the advice for nodes that ECS does not keep running."""
    if names := crashing(observation):
        return (
            "leave all tasks running and check the logs to see why tasks keep failing in "
            f"{and_list(names)}"
        )
    if names := lacking_tasks(observation):
        lack = "is missing" if len(names) == 1 else "are missing"
        return (
            "leave all tasks running and check the ECS service events to see why "
            f"{and_list(names)} {lack} a task"
        )
    return ""


def _after_failure(advice: str, watch: Watch) -> str:
    """Add the late failure to the advice that follows from it. The nodes may show it no longer."""
    failure = watch.failure.replace("`", "'").rstrip(". ")  # ECS's words must name no command
    return f"{advice}. Shortly after deployment {watch.deployment}, {failure}"


def what_to_do(observation: Observation, limits: GuardSettings) -> str:
    """Return the next step, or else how the hold ends; empty: nothing."""
    held = on_hold(observation)
    return next_step(observation, limits) or (held.explain_hold_options() if held else "")


def _advice_if_never_spare(observation: Observation, limits: GuardSettings) -> str:
    """Return the advice for a declared cluster that keeps refusing to spare a node. A no of
    ``spare`` may be about a slow recovery, or about a new node that only seems ready."""
    record = observation.record
    judged = observation.tasks_in(_judged_services(observation))
    outdated = {task for service in judged for task in service.outdated}
    nodes = observation.nodes_of(outdated)
    if not (record and nodes and all(node.why_needed for node in nodes)):
        return ""
    if len(observation.facts.health.healthy) < observation.facts.observation.desired:
        return ""  # the no is about the node that is missing
    if observation.at - record.began < limits.node_seconds or not any(
        service.current for service in judged
    ):
        return ""
    return (
        "fix the problem that the server reports, or run `quorumshift stop` if a new node is "
        "causing it"
    )


def _advice_if_rollback_is_blocked(observation: Observation, limits: GuardSettings) -> str:
    """Return the advice for a rollback whose nodes the server refuses to spare. A cluster-wide
    check never passes if the bad node is what fails it. The others must be ready, and the node's
    data must be on a volume."""
    record = _open_or_held_record(observation)
    if not record or observation.at - record.began < limits.node_seconds:
        return ""
    is_held = not (record.is_open or record.only_waits)
    if not (record.rolls_back or (is_held and record.is_back_everywhere(observation.services))):
        return ""
    marked = _marked_tasks(observation)
    due = {task for service in marked if service.may_retire for task in service.outdated}
    nodes = observation.nodes_of(due)
    if observation.unlock or not all(node.why_needed for node in nodes):
        return ""
    with_volume = {task.arn for task in observation.all_tasks if task.version.keeps_data}
    with_volume -= {node.task for node in nodes if node.loses_data}
    for node in nodes:
        others = observation.healthy_tasks - {node.task}
        if node.task in with_volume and len(others) >= observation.facts.observation.desired - 1:
            name = _node_name(node, observation)
            return (
                f"check why the server reports that {name} is not safe to stop. If that node is "
                f"itself the cause, run `quorumshift unlock {name}` to let the rollback replace it"
            )
    return ""


def find_urgent_advice(observation: Observation, limits: GuardSettings) -> str:
    """Return what comes even before the end of a hold; empty: nothing does."""
    cluster = observation.facts.observation
    current_outage = outage_of(observation, limits)
    if limits.managed and (lost := find_lost_quorum(cluster)):
        return _advice_to_recover(lost, limits)
    if limits.managed and is_down(observation, limits):
        return _BLIND
    if name := _next_guess(observation):
        return (
            "no node has become ready since a node was last unlocked, so check the new task's "
            f"logs and run `quorumshift unlock {name}` if that task is only waiting for its peers"
        )
    if not (current_outage and current_outage.waiting):
        if on_hold(observation):
            return if_held(observation, limits)
        return _advice_at_healthy_node(observation) if current_outage else ""
    if _outlasts_rollback(current_outage, observation):
        return _advice_without_command(current_outage, observation)
    if (
        (coming := _starting_services(observation))
        and known_broken(cluster, observation.services)
        and not current_outage.gone
    ):
        task = f"the new task in {and_list(coming)}"
        unlock = (
            f"To unlock the next node without waiting, use `unlock {current_outage.waiting[0]}`"
        )
        if is_start_overdue(observation):
            fix = "If the task is broken, deploy a fix with your usual tool"
            return f"check the logs for {task}. {fix}. {unlock}"
        return f"wait for {task}, and check its logs if it is slow to start. {unlock}"
    if not (broken := _nodes_to_unlock(current_outage, observation)):
        names = and_list(current_outage.mute)
        logs = f"Check the logs for {names}, and unlock only the node that is causing the outage"
        return f"leave all tasks running, because stopping a task deletes its data. {logs}"
    rest = (
        ". The other nodes may be fine, so wait for the replacement to start before unlocking "
        "another"
    )
    is_one_of_several = len(broken) == 1 < len(current_outage.waiting)
    condition = "if the pending deployment is the fix"
    if not (observation.responding or current_outage.leaderless):
        condition = (
            "check whether your clients can use the cluster, because the guard cannot read any "
            "node's status. Only if they confirm an outage and the pending deployment is the fix"
        )
    return (
        f"{condition}, run `quorumshift unlock {' '.join(broken)}`. The "
        f"command shows what could be lost and asks for confirmation{rest * is_one_of_several}"
    )


def _advice_at_healthy_node(observation: Observation) -> str:
    """Return the advice for an outage in which a serial tool has only reached healthy nodes."""
    facts = observation.facts
    names = nodes_in_the_way(observation)
    reached = observation.tasks_in(_judged_services(observation))
    responding = {node.task for node in observation.responding}
    is_replacing = not all((service.tasks - service.unlocked) & responding for service in reached)
    may_serve = len(facts.health.healthy) >= quorum(facts.observation.desired)
    if not names or is_replacing or may_serve or len(reached) == len(observation.tasks):
        return ""
    return (
        f"the deployment is waiting to replace {names[0]}, which is still responding. If the "
        f"cluster is down and this deployment is the fix, run `quorumshift unlock {names[0]}`"
    )


def nodes_in_the_way(observation: Observation) -> list[str]:
    """Return the locked nodes that a new version is waiting for, if their data is on a volume."""
    outdated = {
        task
        for service, tasks in zip(observation.services, observation.tasks, strict=True)
        if service.version.keeps_data and service.name in _judged_services(observation)
        for task in tasks.outdated
    }
    return sorted(
        _node_name(node, observation)
        for node in observation.nodes_of(outdated & observation.locked_tasks)
    )


def _next_guess(observation: Observation) -> str:
    """Return the declared node to unlock after an unlock that has not helped; empty: none. The
    others' no looks like an echo of the successor's start, but it may be older than that."""
    cluster = observation.facts.observation
    record = observation.record
    if not (
        record
        and _judged_services(observation)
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
    return min(_node_name(node, observation) for node in due)


def _nodes_to_unlock(current_outage: Outage, observation: Observation) -> list[str]:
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
        _node_name(node, observation) for node in cluster.nodes if node.task and node.report
    }
    only_copies = {_node_name(node, observation) for node in cluster.nodes if node.loses_data}
    going = [
        name
        for name in current_outage.waiting
        if keeps_data or observation.facts.health.healthy or name not in answering
        if name not in only_copies
    ]
    if not keeps_data and len(answering - {*going}) < quorum(cluster.desired):
        return []
    return [name for name in going if name not in answering] or going[:1]


def if_held(observation: Observation, limits: GuardSettings) -> str:
    """Return what replaces the end of a hold as advice: to go back does not help old nodes, nor
    a service whose way back ECS has given up."""
    if names := _given_up_services(observation):
        why = f"ECS will not start tasks for {and_list(names)} until the next deployment"
        return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool, because {why}"
    current_outage = outage_of(observation, limits)
    if not current_outage and (
        nodes := [
            node
            for node in find_hung_nodes(observation, limits)
            if node.task in _tasks_taken_back(observation)
        ]
    ):
        return _advice_to_replace(nodes[0], observation)
    if current_outage and current_outage.of_old_nodes:
        return _advice_without_command(current_outage, observation)
    if names := _failing_after_rollback(observation):
        why = f"{and_list(names)} didn't recover on the old version either"
        return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool, because {why}"
    return _advice_if_rollback_is_blocked(observation, limits)


def _failing_after_rollback(observation: Observation) -> list[str]:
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


def _given_up_services(observation: Observation) -> list[str]:
    """Return the services in which ECS's circuit breaker has stopped the good version too."""
    record = observation.record
    return [
        service.name
        for service in observation.services
        if record and record.is_back(service) and service.why_failed(service.primary.id)
    ]


def _advice_to_replace(node: Node, observation: Observation) -> str:
    name = _node_name(node, observation)
    if _is_recent_replacement(node, observation):
        return (
            f"check the logs for {name}, which dropped out of the cluster again after a restart. "
            "Then deploy a fix with your usual tool, or resolve the cause and use "
            f"`replace {name}`"
        )
    return (
        f"check the logs for {name}, which has dropped out of the cluster, then run "
        f"`quorumshift replace {name}`"
    )


def _is_recent_replacement(node: Node, observation: Observation) -> bool:
    """Whether the node's task has replaced one of the same deployment, which ECS still lists.
    If the node has a service to itself, it doesn't matter whether the two overlapped."""
    return any(
        task.arn == node.task
        and (not earlier.wanted if service.desired == 1 else 0 < earlier.exited <= task.created)
        for service in observation.services
        for earlier, task in combinations(service.current, 2)
    )


def _tasks_taken_back(observation: Observation) -> set[str | None]:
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
        tasks |= {*arns[:last], *(arn for arn in arns if task_id(arn).startswith(ids))} - outdated
    return tasks


def _outlasts_rollback(current_outage: Outage, observation: Observation) -> bool:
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


def on_hold(observation: Observation) -> DeploymentRecord | None:
    """Return the held deployment, unless its version has become the good one meanwhile."""
    record = observation.record
    services = observation.services
    unproven = record and record.holds(services) and observation.state.changed(services)
    return record if unproven else observation.held


def outage_of(observation: Observation, limits: GuardSettings) -> Outage | None:
    """Return the outage of a static cluster."""
    if limits.managed or observation.missing:
        return None
    return outage(observation.facts.observation, _marked_tasks(observation))


def is_down(observation: Observation, limits: GuardSettings) -> bool:
    """Whether so many nodes fail that the rules release none."""
    cluster = observation.facts.observation
    if not limits.managed:
        return bool(outage_of(observation, limits))
    none_answers = cluster.nodes and not observation.responding
    return bool(find_lost_quorum(cluster) or none_answers) and not cluster.unsupported


def why_no_quorum(observation: Observation, limits: GuardSettings) -> str:
    """Say which nodes cost the quorum; empty: it is not known to be lost."""
    if current_outage := outage_of(observation, limits):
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
    current_outage = outage_of(observation, limits)
    locked = all(has_our_lock(node, cluster.at) for node in cluster.nodes if node.task)
    return bool(observation.unlock or (current_outage and (current_outage.leaderless or locked)))


def find_hung_nodes(observation: Observation, limits: GuardSettings) -> list[Node]:
    """Return the nodes that hang or are cut off, whose task may be stopped at once, and which the
    guard does not replace itself. None is starting: it has answered and has our lock, or has run
    for twice as long as a node may take."""
    facts = observation.facts
    cluster = observation.facts.observation
    if outage_of(observation, limits):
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
        for service in _marked_tasks(observation)
        if service.may_retire and service.name not in _judged_services(observation)
    )
    current = {task for service in kept for task in service.current}
    old = {node.task for node in spare if has_our_lock(node, cluster.at)} | _tasks_taken_back(
        observation
    )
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


def with_advice(gap: ProtectionGap, advice: str) -> ProtectionGap:
    """Return a gap with the advice that fits the guard: ``recover`` may refuse."""
    if gap.code != QUORUM_LOST:
        return gap
    return replace(gap, fix=advice or READ_LOGS)


def _advice_to_recover(lost: LostQuorum, limits: GuardSettings) -> str:
    """Return the advice for a managed cluster that has lost its quorum."""
    if lost.may_come_back:
        unreachable = [node.address for node in lost.unreachable]
        return (
            f"find out why {and_list(unreachable)} did not respond. Leave all tasks running, "
            f"because stopping a task deletes its data. If you cannot fix the cause, follow {PAGE}"
        )
    if limits.recovers:
        return (
            "leave all tasks running and run `quorumshift recover`, which asks before making "
            "changes"
        )
    return f"leave all tasks running and follow {PAGE} to recover manually"


def _advice_without_command(current_outage: Outage, observation: Observation) -> str:
    """Return the advice for an outage that none of our commands ends."""
    if current_outage.gone:
        names = and_list(current_outage.gone)
        return (
            f"leave all tasks running and check the ECS service events to see why {names} cannot "
            "start"
        )
    logs = f"check the logs for {and_list(current_outage.mute)}"
    if may_end_soon(observation):
        return logs
    all_answer = all(node.report for node in observation.nodes if node.task)
    first = logs if current_outage.leaderless or all_answer else f"{_BLIND}, then {logs}"
    return f"{first}. If the nodes are broken, deploy a fix with your usual tool"


def may_end_soon(observation: Observation) -> bool:
    """Whether an outage may be over once the tasks of a new version have started."""
    record = observation.record
    unlock = observation.state.unlock
    if not (record and _judged_services(observation) and _starting_services(observation)):
        return False
    since = max(record.began, unlock.until if unlock else 0)
    return observation.at - since < _STARTS_SECONDS


def is_start_overdue(observation: Observation) -> bool:
    """Whether new tasks have never answered, and all of them have had the time to."""
    starting = _starting_services(observation)
    services = select(observation.services, starting)
    created = (task.created for service in services for task in service.current)
    return observation.at - max(created, default=observation.at) >= _STARTS_SECONDS


def _starting_services(observation: Observation) -> list[str]:
    """Return the services whose new task has never answered."""
    cluster = observation.facts.observation
    unreachable = {
        node.task for node in cluster.nodes if not (node.report or has_our_lock(node, cluster.at))
    }
    return [service.name for service in observation.tasks if service.current & unreachable]


def _open_or_held_record(observation: Observation) -> DeploymentRecord | None:
    return (
        observation.record
        if observation.record and observation.record.is_open
        else on_hold(observation)
    )


def _judged_services(observation: Observation) -> Collection[str]:
    """Return the services whose new version the guard is judging."""
    record = observation.record
    return record.judged_targets(observation.services) if record else ()


def _marked_tasks(observation: Observation) -> tuple[ServiceTasks, ...]:
    """Return each service's tasks, with what the record knows of their versions. A deployment that
    is held only for its deadline or a freeze is not known as bad."""
    record = _open_or_held_record(observation)
    if record and (record.is_open or record.ended_by is not EndedBy.NOTHING):
        return record.mark_tasks(observation.tasks, observation.services)
    return observation.tasks


def _node_name(node: Node, observation: Observation) -> str:
    """Return the name by which a command takes this node."""
    if not (
        home := next((service for service in observation.tasks if node.task in service.tasks), None)
    ):
        return node.address  # its task has ended between two reads
    is_own = len(observation.tasks) > 1 and home.desired <= 1
    return home.name if is_own else short_ids({*home.tasks})[str(node.task)]
