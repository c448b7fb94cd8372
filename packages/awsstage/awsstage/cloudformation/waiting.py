"""Makes a stack's creation wait for a new ECS service's tasks, as CloudFormation does.

The wait fails if the service's first deployment fails, if the stack's ``TimeoutInMinutes`` or
CloudFormation's own limit passes, or if someone deletes the stack. As on AWS, the stack's events
don't say why the tasks stop.
"""

import threading
from dataclasses import dataclass, field
from typing import Any

from awsstage.cloudformation.template import Json
from awsstage.core.limits import POLL_SECONDS, LoadAwareTimeout
from awsstage.core.world import World

ECS_SERVICE = "AWS::ECS::Service"
STABILIZATION_MINUTES = 180
"""How long CloudFormation waits for a service in a stack without ``TimeoutInMinutes``."""
MIN_WAIT_REAL_SECONDS = 60.0
"""Tasks don't start any faster in a fast simulation, so no timeout is shorter than this."""
_CANCELLED = "Resource creation cancelled"


class WaitFailed(Exception):
    """A resource's creation was cancelled, or its service didn't become stable."""


@dataclass(frozen=True, slots=True)
class Creation:
    """A stack's creation that runs in the background.

    ``timeout_minutes`` is the stack's ``TimeoutInMinutes``. Only the wait for a service counts
    towards it, because the time that other resources take here says nothing about AWS.
    """

    timeout_minutes: int | None
    cancelled: threading.Event = field(default_factory=threading.Event)
    ended: threading.Event = field(default_factory=threading.Event)


_creations: dict[str, Creation] = {}
"""The creations in progress, by stack ID."""


def register(stack: Any) -> Creation:
    """Record that the stack's creation is about to start in the background."""
    minutes = stack.timeout_in_minutes
    creation = _creations[stack.stack_id] = Creation(int(minutes) if minutes else None)
    return creation


def unregister(stack: Any) -> None:
    """Record that the creation has ended, including any rollback."""
    _creations.pop(stack.stack_id).ended.set()


def find_creation(stack_id: str) -> Creation | None:
    """Return the stack's creation, if it's running in the background."""
    return _creations.get(stack_id)


def raise_if_cancelled(stack_id: str) -> None:
    """Raise :class:`WaitFailed` if the stack has been deleted during its creation."""
    creation = find_creation(stack_id)
    if creation and creation.cancelled.is_set():
        raise WaitFailed(_CANCELLED)


def wait_for_service(world: World, stack_id: str, arn: str, cluster: str) -> None:
    """Wait until a new service is stable. Raises :class:`WaitFailed`. Returns immediately unless
    the stack is being created in the background."""
    if (creation := find_creation(stack_id)) is None:
        return
    minutes = min(creation.timeout_minutes or STABILIZATION_MINUTES, STABILIZATION_MINUTES)
    limit = LoadAwareTimeout(max(world.real(60 * minutes), MIN_WAIT_REAL_SECONDS))
    ecs = world.client("ecs")
    while not _is_stable(ecs, cluster, arn):
        raise_if_cancelled(stack_id)
        if limit.is_over() or world.stopping.wait(2 * POLL_SECONDS):
            is_stack_timeout = minutes == creation.timeout_minutes
            raise WaitFailed(
                _CANCELLED if is_stack_timeout else f"Service {arn} did not stabilize."
            )


def _is_stable(ecs: Any, cluster: str, arn: str) -> bool:
    """Return whether all the service's tasks are healthy. Raises :class:`WaitFailed` if that can no
    longer happen."""
    service: Json = ecs.describe_services(cluster=cluster, services=[arn])["services"][0]
    if service["status"] != "ACTIVE":
        raise WaitFailed(f"Service {arn} is {service['status']}.")
    if task_sets := service.get("taskSets"):
        return bool(task_sets[0]["stabilityStatus"] == "STEADY_STATE")
    history = ecs.list_service_deployments(cluster=cluster, service=arn)["serviceDeployments"]
    if history and history[-1]["status"] == "ROLLBACK_FAILED":  # there's nothing to roll back to
        raise WaitFailed("ECS Deployment Circuit Breaker was triggered.")
    return all(entry["rolloutState"] == "COMPLETED" for entry in service["deployments"])
