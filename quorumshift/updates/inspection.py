"""Inspects the running tasks for a stack update. This runs in the deployed ``Observe`` function."""

import re
from concurrent.futures import ThreadPoolExecutor

from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.config.keys import PATH
from quorumshift.domain.errors import InvalidRequest
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.ports.traffic import Probe
from quorumshift.updates.model import HealthCheck

_MAX_TIMEOUT_SECONDS = 30
"""Keeps a hung task from using up the function's own timeout."""


def list_revisions_in_use(tasks: TaskDiscovery, definitions: EcsTaskDefinitions) -> list[str]:
    """Return the ARNs of the running revisions, and of the one that ``rollback`` would deploy."""
    revisions = {tasks.live(), *tasks.revisions().values()}
    number = definitions.find_previous_number()
    previous = definitions.find(number) if number else None
    if previous and not definitions.why_rollback_is_unsafe(previous.arn):
        revisions.add(previous.arn)
    return sorted(revisions)


def try_health_check(check: HealthCheck, tasks: TaskDiscovery, probe: Probe) -> dict[str, int]:
    """Send the health check to every running task, and return the status codes by address.

    Anyone who may run ``status`` can invoke this, so it never returns a response's body, and the
    caller can't choose the host.
    """
    if not re.fullmatch(PATH["pattern"], check.path):
        raise InvalidRequest(f"the health check path must be {PATH['allowed']}")
    seconds = min(check.timeout_seconds, _MAX_TIMEOUT_SECONDS)

    def request_status(address: str) -> int:
        return probe.status(f"http://{address}:{check.port}{check.path}", seconds).code

    addresses = list(tasks.revisions())
    with ThreadPoolExecutor(max(len(addresses), 1)) as pool:
        return dict(zip(addresses, pool.map(request_status, addresses), strict=True))
