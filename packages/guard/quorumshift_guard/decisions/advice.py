"""Words the operator's next step, for both notifications and ``status``.

A *late failure* happens during the *watch*, the 30 minutes after a deployment. In an outage,
``gone`` nodes have no task, ``mute`` ones are unhealthy or unreachable, and ``waiting`` ones are
mute nodes whose locks block a deployment. ``why_needed`` is the server's reason not to stop a node.

A suggested command must work in the current state and do no harm. So no command is suggested if
only a person can decide, for example if a node may be serving clients while the guard can't reach
it.

Advice is a clause, or an empty string if there is none. A *serial tool* is a deployment tool that
updates one service at a time. ``availability`` and ``problem_nodes`` detect the problems.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import Node, quorum
from quorumshift.domain.cluster.state import LostQuorum, find_lost_quorum
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.messages.failure import LOOK_OUTSIDE
from quorumshift.domain.reconciler.gaps import QUORUM_LOST, ProtectionGap
from quorumshift.domain.recovery.quorum_recovery import RECOVERY_PAGE
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions.absences import list_crashing_services, list_services_missing_tasks
from quorumshift_guard.decisions.availability import (
    find_static_outage,
    is_down,
    is_start_overdue,
    list_starting_services,
    may_outage_end_soon,
)
from quorumshift_guard.decisions.current_deployment import (
    classify_tasks,
    find_held_record,
    find_open_or_held_record,
    list_services_under_evaluation,
)
from quorumshift_guard.decisions.outage import (
    Outage,
    list_confirmed_broken_nodes,
    may_be_cluster_wide_unreadiness,
)
from quorumshift_guard.decisions.problem_nodes import (
    choose_nodes_to_unlock,
    find_hung_nodes,
    find_next_node_to_unlock,
    find_services_failing_after_rollback,
    find_services_stopped_by_circuit_breaker,
    find_tasks_started_by_rollback,
    get_node_name,
    is_recent_replacement,
    list_blocking_nodes,
    list_unreachable_despite_quorum,
    outlasts_rollback,
)
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import Watch

_CHECK_CONNECTIVITY = (
    "run `quorumshift doctor` to check that the Lambda functions can reach the nodes"
)
_FIX_FORWARD = (
    "This deployment is irreversible and cannot be rolled back, so deploy a fix without waiting "
    "for it to end. If you use quorumshift for that, add --replace to `deploy`, or --skip-queue to "
    "`wait`"
)
READ_LOGS = "leave all tasks running and check the node logs"
WITHOUT_SNAPSHOT = (
    "fix the snapshot error, and the deployment will continue automatically. To continue without "
    "a snapshot, use `resume --skip snapshot`"
)


def next_step(observation: Observation, settings: GuardSettings) -> str:
    """Return the operator's most urgent next step. The result is empty if there's nothing to do
    other than end a hold."""
    if urgent := find_urgent_advice(observation, settings):
        return urgent
    if find_held_record(observation):
        return ""
    if observation.unlock:
        return _advise_while_unlocked(observation, settings)
    if names := list_unreachable_despite_quorum(observation, settings):
        return (
            "leave all tasks running and check the network path from the guard's Lambda functions "
            f"to {and_list(names)}, including security groups and network ACLs"
        )
    record = find_open_or_held_record(observation)
    failed_watch = (
        observation.state.watch if observation.state.has_failed_late and not record else None
    )
    if failed_watch and not failed_watch.rollback_is_futile:
        rollback_advice = (
            "run `quorumshift rollback`, unless you know that the new version is not the cause"
        )
        return _append_late_failure(
            "deploy a fixed version" if failed_watch.irreversible else rollback_advice, failed_watch
        )
    prefix = f"{LOOK_OUTSIDE}. Then " if failed_watch else ""
    if names := _list_broken_services_awaiting_update(observation, settings):
        return (
            f"the deployment is waiting for {and_list(names)}, which your deployment tool hasn't "
            f"updated yet. Check the logs, then deploy a fix or this version to {names[0]} first. "
            f"If a restart on the old version is enough, use `replace {names[0]}`"
        )
    # After a late failure, a second node may keep crashing.
    is_cause_unclear = failed_watch and may_be_cluster_wide_unreadiness(
        observation.analysis.observation
    )
    if not is_cause_unclear and (nodes := find_hung_nodes(observation, settings)):
        return prefix + _advise_replacement(nodes[0], observation)
    if current_outage := find_static_outage(observation, settings):
        return _advise_investigation(current_outage, observation)
    if (
        record
        and record.lacks_snapshot
        and not record.snapshot_is_old  # a stale snapshot is simply saved again
        and record.status is RecordStatus.RUNNING
        and observation.outdated
    ):
        return WITHOUT_SNAPSHOT
    if failed_watch:
        return _append_late_failure(f"{prefix}deploy a fix with your usual tool", failed_watch)
    return (
        _advise_if_rollback_is_blocked(observation, settings)
        or _advise_if_never_safe_to_stop(observation, settings)
        or _advise_on_missing_tasks(observation)
    )


def _list_broken_services_awaiting_update(
    observation: Observation, settings: GuardSettings
) -> list[str]:
    """Return the broken services that a serial tool won't update, because it is waiting for a
    healthy node that the cluster can't spare."""
    record = observation.record
    reached = list_services_under_evaluation(observation)
    is_waiting = any(service.outdated for service in observation.tasks_in(reached))
    if not (record and record.started_externally and is_waiting):
        return []
    if find_static_outage(observation, settings):
        return []
    hanging = {get_node_name(node, observation) for node in find_hung_nodes(observation, settings)}
    return sorted({*hanging, *list_crashing_services(observation)} - {*reached})


def _advise_while_unlocked(observation: Observation, settings: GuardSettings) -> str:
    """Advise how to end the operator's unlock. In an outage, first point out the unresponsive nodes
    that are still locked."""
    advice = "when you are done, run `quorumshift resume`"
    current_outage = find_static_outage(observation, settings)
    locked = {
        get_node_name(node, observation)
        for node in observation.nodes
        if has_our_lock(node, observation.at) and not node.report
    }
    if current_outage and locked:
        return (
            f"check the logs for {and_list(sorted(locked))} (still locked and not responding); "
            f"{advice}"
        )
    return advice


def _advise_on_missing_tasks(observation: Observation) -> str:
    if names := list_crashing_services(observation):
        advice = (
            "leave all tasks running and check the logs to see why tasks keep failing in "
            f"{and_list(names)}"
        )
        record = observation.record
        if record and record.is_open and record.is_past_rollback(observation.services):
            return f"{advice}. {_FIX_FORWARD}"
        return advice
    if names := list_services_missing_tasks(observation):
        verb = "is missing" if len(names) == 1 else "are missing"
        return (
            "leave all tasks running and check the ECS service events to see why "
            f"{and_list(names)} {verb} a task"
        )
    return ""


def _append_late_failure(advice: str, watch: Watch) -> str:
    """Append the failure that followed the deployment, because the nodes may no longer show it."""
    # ECS's text must not look like a command.
    failure = watch.failure.replace("`", "'").rstrip(". ")
    return f"{advice}. Shortly after deployment {watch.deployment}, {failure}"


def advise_operator(observation: Observation, settings: GuardSettings) -> str:
    """Return the next step, or otherwise the options for ending a hold, if there is one."""
    held = find_held_record(observation)
    return next_step(observation, settings) or (held.explain_hold_options() if held else "")


def _advise_if_never_safe_to_stop(observation: Observation, settings: GuardSettings) -> str:
    """Advise on a declared cluster whose ``spare`` check keeps reporting that no outdated node is
    safe to stop. The cause may be a slow recovery, or a new node that only seems ready."""
    record = observation.record
    deploying_services = observation.tasks_in(list_services_under_evaluation(observation))
    outdated = {task for service in deploying_services for task in service.outdated}
    nodes = observation.nodes_of(outdated)
    if not (record and nodes and all(node.why_needed for node in nodes)):
        return ""
    if len(observation.analysis.health.healthy) < observation.analysis.observation.desired:
        return ""  # the missing node explains the refusal
    if observation.at - record.began < settings.node_seconds:
        return ""
    # The advice suspects a new node, so there must be one.
    if not any(service.current for service in deploying_services):
        return ""
    return (
        "fix the problem that the server reports, or run `quorumshift stop` if a new node is "
        "causing it"
    )


def _advise_if_rollback_is_blocked(observation: Observation, settings: GuardSettings) -> str:
    """Suggest ``unlock`` if a rollback is stuck because the server reports its nodes as unsafe to
    stop.

    A cluster-wide check never passes if the bad node is what fails it. The other nodes must be
    ready, and the node's data must be on a volume.
    """
    record = find_open_or_held_record(observation)
    if not record or observation.at - record.began < settings.node_seconds:
        return ""
    is_held = not (record.is_open or record.is_held_without_failure)
    if not (record.rolls_back or (is_held and record.all_on_good_version(observation.services))):
        return ""
    services = classify_tasks(observation)
    due = {task for service in services if service.may_retire for task in service.outdated}
    nodes = observation.nodes_of(due)
    if observation.unlock or not all(node.why_needed for node in nodes):
        return ""
    with_volume = {task.arn for task in observation.all_tasks if task.version.keeps_data}
    with_volume -= {node.task for node in nodes if node.loses_data}
    for node in nodes:
        healthy_peers = observation.healthy_tasks - {node.task}
        if (
            node.task in with_volume
            and len(healthy_peers) >= observation.analysis.observation.desired - 1
        ):
            name = get_node_name(node, observation)
            return (
                f"check why the server reports that {name} is not safe to stop. If that node is "
                f"itself the cause, run `quorumshift unlock {name}` to let the rollback replace it"
            )
    return ""


def find_urgent_advice(observation: Observation, settings: GuardSettings) -> str:
    """Return the advice that takes priority over ending a hold, such as how to recover a lost
    quorum or let a fix through during an outage."""
    cluster = observation.analysis.observation
    current_outage = find_static_outage(observation, settings)
    if settings.managed and (lost := find_lost_quorum(cluster)):
        return _advise_recovery(lost, settings)
    if settings.managed and is_down(observation, settings):
        return _CHECK_CONNECTIVITY
    if name := find_next_node_to_unlock(observation):
        return (
            "no node has become ready since a node was last unlocked, so check the new task's "
            f"logs and run `quorumshift unlock {name}` if that task is only waiting for its peers"
        )
    if not (current_outage and current_outage.waiting):
        if find_held_record(observation):
            return advise_if_held(observation, settings)
        return _advise_if_waiting_at_healthy_node(observation) if current_outage else ""
    if outlasts_rollback(current_outage, observation):
        return _advise_investigation(current_outage, observation)
    if (
        (starting_services := list_starting_services(observation))
        and list_confirmed_broken_nodes(cluster, observation.services)
        and not current_outage.gone
    ):
        task = f"the new task in {and_list(starting_services)}"
        unlock = (
            f"To unlock the next node without waiting, use `unlock {current_outage.waiting[0]}`"
        )
        if is_start_overdue(observation):
            fix = "If the task is broken, deploy a fix with your usual tool"
            return f"check the logs for {task}. {fix}. {unlock}"
        return f"wait for {task}, and check its logs if it is slow to start. {unlock}"
    if not (broken := choose_nodes_to_unlock(current_outage, observation)):
        names = and_list(current_outage.mute)
        logs = f"Check the logs for {names}, and unlock only the node that is causing the outage"
        return f"leave all tasks running, because stopping a task deletes its data. {logs}"
    caution = ""
    if len(broken) == 1 and len(current_outage.waiting) > 1:
        caution = (
            ". The other nodes may be fine, so wait for the replacement to start before unlocking "
            "another"
        )
    condition = "if the pending deployment is the fix"
    if not (observation.responding or current_outage.leaderless):
        condition = (
            "check whether your clients can use the cluster, because the guard cannot read any "
            "node's status. Only if they confirm an outage and the pending deployment is the fix"
        )
    return (
        f"{condition}, run `quorumshift unlock {' '.join(broken)}`. The "
        f"command shows what could be lost and asks for confirmation{caution}"
    )


def _advise_if_waiting_at_healthy_node(observation: Observation) -> str:
    """Return the advice for an outage in which a serial tool has only reached healthy nodes."""
    analysis = observation.analysis
    names = list_blocking_nodes(observation)
    reached = observation.tasks_in(list_services_under_evaluation(observation))
    responding = {node.task for node in observation.responding}
    is_replacing = not all((service.tasks - service.unlocked) & responding for service in reached)
    may_serve = len(analysis.health.healthy) >= quorum(analysis.observation.desired)
    if not names or is_replacing or may_serve or len(reached) == len(observation.tasks):
        return ""
    return (
        f"the deployment is waiting to replace {names[0]}, which is still responding. If the "
        f"cluster is down and this deployment is the fix, run `quorumshift unlock {names[0]}`"
    )


def advise_if_held(observation: Observation, settings: GuardSettings) -> str:
    """Return the advice for a hold that the usual options wouldn't resolve. For example, a rollback
    doesn't help broken old nodes, or a service whose rollback ECS has given up on."""
    if names := find_services_stopped_by_circuit_breaker(observation):
        why = f"ECS will not start tasks for {and_list(names)} until the next deployment"
        return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool, because {why}"
    current_outage = find_static_outage(observation, settings)
    if not current_outage:
        nodes = [
            node
            for node in find_hung_nodes(observation, settings)
            if node.task in find_tasks_started_by_rollback(observation)
        ]
        if nodes:
            return _advise_replacement(nodes[0], observation)
    if current_outage and current_outage.of_old_nodes:
        return _advise_investigation(current_outage, observation)
    if names := find_services_failing_after_rollback(observation):
        why = f"{and_list(names)} didn't recover on the old version either"
        return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool, because {why}"
    return _advise_if_rollback_is_blocked(observation, settings)


def _advise_replacement(node: Node, observation: Observation) -> str:
    name = get_node_name(node, observation)
    if is_recent_replacement(node, observation):
        return (
            f"check the logs for {name}, which dropped out of the cluster again after a restart. "
            "Then deploy a fix with your usual tool, or resolve the cause and use "
            f"`replace {name}`"
        )
    return (
        f"check the logs for {name}, which has dropped out of the cluster, then run "
        f"`quorumshift replace {name}`"
    )


def with_advice(gap: ProtectionGap, advice: str) -> ProtectionGap:
    """Replace a lost-quorum gap's generic fix with the guard's advice, because ``recover`` may
    refuse to run. Other gaps are unchanged."""
    if gap.code != QUORUM_LOST:
        return gap
    return replace(gap, fix=advice or READ_LOGS)


def _advise_recovery(lost: LostQuorum, settings: GuardSettings) -> str:
    """Return the advice for a managed cluster that has lost its quorum."""
    if lost.may_come_back:
        unreachable = [node.address for node in lost.unreachable]
        return (
            f"find out why {and_list(unreachable)} did not respond. Leave all tasks running, "
            "because stopping a task deletes its data. If you cannot fix the cause, "
            f"follow {RECOVERY_PAGE}"
        )
    if settings.recovers:
        return (
            "leave all tasks running and run `quorumshift recover`, which asks before making "
            "changes"
        )
    return f"leave all tasks running and follow {RECOVERY_PAGE} to recover manually"


def _advise_investigation(current_outage: Outage, observation: Observation) -> str:
    """Return the advice for an outage that none of our commands ends."""
    if current_outage.gone:
        names = and_list(current_outage.gone)
        return (
            f"leave all tasks running and check the ECS service events to see why {names} cannot "
            "start"
        )
    logs = f"check the logs for {and_list(current_outage.mute)}"
    if may_outage_end_soon(observation):
        return logs
    all_answer = all(node.report for node in observation.nodes if node.task)
    first_step = (
        logs if current_outage.leaderless or all_answer else f"{_CHECK_CONNECTIVITY}, then {logs}"
    )
    return f"{first_step}. If the nodes are broken, deploy a fix with your usual tool"
