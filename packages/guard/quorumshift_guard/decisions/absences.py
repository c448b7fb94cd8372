"""Finds the services whose tasks are missing or keep crashing. Only the task history distinguishes
these from a normal restart."""

from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.services import ServiceState

_RESTART_SECONDS = 300.0
"""The time for ECS to replace a task, and for the successor to show whether it stays up."""
_MIN_CRASH_LOOP_FAILURES = 3
_MIN_CRASH_LOOP_SECONDS = 600.0


def list_services_missing_tasks(observation: Observation) -> list[str]:
    """Return the services that are below their desired count. During a deployment, ignore those
    that may just be restarting."""
    is_deploying = observation.state.has_open_deployment
    return [
        service.name
        for service in observation.services
        if len(service.wanted_tasks) < service.desired
        and not (is_deploying and _may_be_restarting(service, observation.at))
    ]


def _may_be_restarting(service: ServiceState, now: float) -> bool:
    """Whether a task that ECS has told to stop is still stopping, or has only just exited."""
    exit_times = (task.exited or now for task in service.tasks if not task.wanted)
    return any(now - exited_at < _RESTART_SECONDS for exited_at in exit_times)


def list_crashing_services(observation: Observation) -> list[str]:
    """Return the services with a node whose tasks keep failing, even if it is up just now."""
    return [
        service.name
        for service in observation.services
        if _is_in_crash_loop(service, observation.at)
    ]


def _is_in_crash_loop(service: ServiceState, now: float) -> bool:
    """Whether tasks have failed repeatedly and recently, and too few older tasks survive to fill
    the service."""
    failed = [task for task in service.primary_tasks if task.failure]
    if len(failed) < _MIN_CRASH_LOOP_FAILURES:
        return False
    last_failed = failed[-1]
    survivors = sum(task.wanted and task.created <= last_failed.created for task in service.tasks)
    return (
        survivors < service.desired
        and last_failed.created - failed[0].created >= _MIN_CRASH_LOOP_SECONDS
        and now - max(last_failed.created, last_failed.exited) < _RESTART_SECONDS
    )
