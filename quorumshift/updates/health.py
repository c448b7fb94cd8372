"""Checks an edit of the target groups' health check, which applies to the running tasks at once.

ECS replaces a task that fails its health check, even if the task is locked. The edit is compared
with the target groups themselves, because somebody may have changed them outside CloudFormation.
"""

from collections.abc import Iterator, Mapping

from quorumshift.domain.text import and_list
from quorumshift.updates.model import Edit, HealthCheck, RunningService

_HEALTH_CHECK_KEYS = (
    "load_balancer.health_interval_seconds",
    "load_balancer.health_timeout_seconds",
    "load_balancer.healthy_threshold",
    "load_balancer.unhealthy_threshold",
    "service.extra_health_port",
    "service.health_path",
    "service.health_port",
)
_NOT_SERVING = ("draining", "initial", "unhealthy", "unhealthy.draining")
"""The states of a target that isn't passing the current check, so a new one can't make it worse."""


def check_health_check(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal if the edit closes the current health check's port, or sets a check that the
    tasks fail or that can't be tested yet."""
    old, new = edit.old, edit.new
    if not new.is_blue_green or not edit.list_changed(_HEALTH_CHECK_KEYS):
        return
    current = service.list_health_checks()
    wanted = HealthCheck(*new.service.health, new.load_balancer.health_timeout_seconds)
    is_stricter = new.balancer_checks_health_path and not all(
        _is_at_least_as_strict(check, wanted) for check in current
    )
    closed_ports = old.service.open_ports - new.service.open_ports
    if is_stricter and wanted.port not in old.service.open_ports:
        yield (
            f"The health check on port {wanted.port} cannot be tested until the security groups "
            "allow that port. Undo the edit, and update the stacks with "
            f"service.extra_health_port = {wanted.port} first."
        )
    elif port := next((check.port for check in current if check.port in closed_ports), None):
        yield (
            f"The update would close port {port} while the target groups still use it for health "
            f"checks. Set service.extra_health_port = {port}, and remove that in a later update."
        )
    elif is_stricter:
        failures = _list_failures(service.read_target_states(), service.try_health_check(wanted))
        if failures:
            yield (
                f"ECS would stop the tasks that fail the new health check (GET {wanted.path} on "
                f"port {wanted.port} within {wanted.timeout_seconds} s): {and_list(failures)}. "
                "Undo the edit, deploy a version that passes both the old and the new check, and "
                "then make the edit again."
            )


def _is_at_least_as_strict(current: HealthCheck, wanted: HealthCheck) -> bool:
    """Return whether a task that passes the current check also passes the wanted one."""
    is_same_request = (current.port, current.path) == (wanted.port, wanted.path)
    return is_same_request and current.timeout_seconds <= wanted.timeout_seconds


def _list_failures(target_states: Mapping[str, str], status_codes: Mapping[str, int]) -> list[str]:
    """Describe the failures that rule out a new health check.

    Every serving task must pass. If none is serving, the edit is a repair, and it's enough that one
    task passes, because ECS is constantly replacing the tasks.
    """
    passing = {address for address, status in status_codes.items() if 200 <= status < 300}
    required = {address for address, state in target_states.items() if state not in _NOT_SERVING}
    if not required and not passing:
        required = set(status_codes)
    return [
        f"{address} returned {status_codes[address]}"
        if status_codes.get(address)
        else f"{address} did not respond"
        for address in sorted(required - passing)
    ]
