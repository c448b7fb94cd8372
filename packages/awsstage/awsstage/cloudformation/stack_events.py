"""Finds stacks, and records their events. moto has no events for a stack's resources."""

from typing import Any

from awsstage.core.unsupported import Refused
from awsstage.core.world import ACCOUNT, REGION


class InvalidRequest(Refused):
    """The request is invalid, or the stack's state doesn't allow it."""

    code = "ValidationError"


def backend() -> Any:
    """Return moto's CloudFormation records."""
    from moto.cloudformation.models import cloudformation_backends

    return cloudformation_backends[ACCOUNT][REGION]


def list_live_stacks() -> list[Any]:
    """Return moto's records of the stacks that haven't been deleted."""
    return list(backend().stacks.values())


def find_stack(name_or_id: str) -> Any:
    """Return a stack that is not deleted, or ``None``."""
    return next(
        (stack for stack in list_live_stacks() if name_or_id in (stack.name, stack.stack_id)), None
    )


def add_event(
    resources: Any, logical_id: str, kind: str, status: str, physical_id: str = "", reason: str = ""
) -> None:
    """Add a resource's event to the stack whose moto resource map is ``resources``."""
    from moto.cloudformation.models import Event

    for stack in list_live_stacks():
        if stack.resource_map is resources:
            identifiers = (stack.stack_id, stack.name, logical_id, physical_id, kind)
            stack.events.append(Event(*identifiers, status, reason or None, None))


def set_status(stack: Any, status: str, reason: str | None = None) -> None:
    """Change a stack's status, and add the event that reports it."""
    stack.stack_status_reason, stack.status = reason, status
    stack._add_stack_event(status, resource_status_reason=reason)
