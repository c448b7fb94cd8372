"""Adds each observation to the poll: the cluster's state, and the evidence about the version."""

from dataclasses import replace

from quorumshift.domain.deployment.progress import select_effective_results
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift_guard.decisions import baking, labels, node_history, verdict, waits
from quorumshift_guard.decisions.advice import advise_if_held, find_urgent_advice
from quorumshift_guard.decisions.availability import find_static_outage, is_down
from quorumshift_guard.decisions.outage import LASTING_SECONDS, may_be_cluster_wide_unreadiness
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import MAX_HISTORY_ITEMS, WAIT, PollHistory, PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import primary_by_service, select_services


def start_poll(observation: Observation, last: PollState, settings: GuardSettings) -> PollState:
    """Return the last poll, updated with the state of the cluster."""
    history = node_history.remember_cluster(last, observation)
    return replace(
        last,
        at=observation.at,
        waited=int(observation.at - last.history.began),
        cluster=observation.analysis.observation,
        verdict=observation.analysis.verdict,
        health=observation.health,
        advice=find_urgent_advice(observation, settings),
        if_held=advise_if_held(observation, settings),
        healthy=tuple(sorted(observation.healthy_tasks)),
        aws_error="",
        labels=labels.build_labels(observation, last.labels) if last.deployment.id else {},
        assessment=WAIT,
        history=node_history.remember_silence(history, observation),
    )


def collect(observation: Observation, poll: PollState, record: DeploymentRecord) -> PollState:
    """Add the failed tasks, alarms and check results that count against this execution."""
    services = observation.services
    history = poll.history
    if record.status is RecordStatus.RUNNING:
        history = replace(
            history, targets={**history.targets, **record.find_primary_targets(services)}
        )
    targets = record.find_targets_to_assess(services)
    if record.rolls_back:
        targets = primary_by_service(filter(record.is_on_good_version, services))
        if history.failed_before is None:  # a deployment that ECS reactivates has its old failures
            failed = tuple(task.arn for task in observation.all_tasks if task.failure)
            history = replace(history, failed_before=failed)
    failures = list(poll.failures)
    for service in select_services(services, targets):
        failures += service.list_task_failures(targets[service.name].id)
    failures_by_task = {
        failure.task: failure
        for failure in failures
        if waits.counts_against_version(failure, record)
        and failure.task not in (history.failed_before or ())
    }
    return replace(
        poll,
        history=history,
        failures=tuple(failures_by_task.values())[-MAX_HISTORY_ITEMS:],
        alarms=tuple(
            alarm
            for alarm in observation.alarms
            if alarm.name not in record.ignored_alarms_and_tasks
        ),
        checks=select_effective_results((*poll.checks, *observation.checks)),
    )


def evaluate_version(
    observation: Observation,
    poll: PollState,
    record: DeploymentRecord,
    settings: GuardSettings,
    gap: float,
) -> PollState:
    """Record how the nodes behave, and look for a fault unless one is already known. ``gap`` is
    the number of seconds since the previous observation."""
    if gap >= ECS_LAG_SECONDS:
        # The guard couldn't act during the gap, so that time doesn't count against a node.
        poll = poll.with_more_time(gap)
    history = node_history.remember_loading(poll.history, observation)
    history = baking.remember_hangs(history, observation, record, settings)
    history = _with_downtime(history, observation, record, settings)
    awaits_version = _awaits_version(observation, poll, record, settings)
    history = waits.remember_wait(history, poll.at, awaits=awaits_version)
    if history.inherited is None:  # the first poll records the tasks that already run
        tasks = (task for service in observation.tasks for task in service.tasks)
        history = replace(history, inherited=tuple(sorted(tasks)))
    if observation.unlock:  # what the operator does to the nodes says nothing about the version
        history = replace(history, progress_at=poll.at, unhealthy_periods={}, elections=())
    else:
        history = node_history.remember_version(history, observation, record, gap)
    if not history.fault:
        fault = verdict.find_fault(replace(poll, history=history), observation, record, settings)
        history = replace(history, fault=fault, fault_at=poll.at)
    return replace(poll, history=history)


def _with_downtime(
    history: PollHistory,
    observation: Observation,
    record: DeploymentRecord,
    settings: GuardSettings,
) -> PollHistory:
    """Record when an outage began, and whether the version could have caused it. A long outage
    doesn't count toward any node's timeout."""
    now = observation.at
    if history.down_since is not None and may_be_cluster_wide_unreadiness(
        observation.analysis.observation
    ):
        return history  # the nodes weren't ready before this one restarted, so the outage continues
    since = history.down_since or now
    history = node_history.remember_outage(
        history, observation, record, find_static_outage(observation, settings)
    )
    if is_down(observation, settings):
        return replace(history, down_since=since)
    if now - since >= LASTING_SECONDS:
        history = replace(history, progress_at=now)
    return replace(history, down_since=None)


def _awaits_version(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> bool:
    """Whether the current wait counts against the version. A slow rollback is only held, so any
    wait counts, except for capacity."""
    if record.rolls_back:
        return not waits.lacks_capacity(poll, observation)
    new = node_history.new_nodes(observation, record, poll.history)
    return waits.awaits_version(poll, observation, record, new, managed=settings.managed)
