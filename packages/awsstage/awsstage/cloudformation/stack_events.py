"""The events of a stack's resources. moto has only those of the stack."""

from __future__ import annotations

from typing import Any

from awsstage.core.world import ACCOUNT, REGION


def stacks() -> list[Any]:
    """moto's records of the stacks that are not deleted."""
    from moto.cloudformation.models import cloudformation_backends

    return list(cloudformation_backends[ACCOUNT][REGION].stacks.values())


def add_event(
    resources: Any, logical_id: str, kind: str, status: str, physical_id: str = "", why: str = ""
) -> None:
    """``resources``: moto's map of the stack."""
    from moto.cloudformation.models import Event

    for stack in stacks():
        if stack.resource_map is resources:
            where = (stack.stack_id, stack.name, logical_id, physical_id, kind)
            stack.events.append(Event(*where, status, why or None, None))


def set_status(stack: Any, status: str, reason: str | None = None) -> None:
    """Change a stack's status, and add the event that reports it."""
    stack.status = status
    stack._add_stack_event(status, resource_status_reason=reason)
