"""Deletes a stack, removing each resource before the ones that it depends on."""

from typing import Any

from awsstage.cloudformation import exports
from awsstage.cloudformation.removal import is_retained, remove
from awsstage.cloudformation.stack_events import backend, set_status
from awsstage.cloudformation.template import existing_resources
from awsstage.core.world import World


def delete(world: World, stack: Any, *, is_new: bool) -> None:
    """Delete a stack that is ``DELETE_IN_PROGRESS``. ``is_new`` means that its creation failed."""
    _remove_resources(world, stack, "DELETE_FAILED", is_new=is_new)
    exports.withdraw(stack)
    backend().deleted_stacks[stack.stack_id] = stack
    del backend().stacks[stack.stack_id]
    set_status(stack, "DELETE_COMPLETE")


def roll_back_creation(world: World, stack: Any, reason: str) -> None:
    """Remove the resources of a stack whose creation failed, and keep the empty stack."""
    set_status(stack, "ROLLBACK_IN_PROGRESS", reason)
    _remove_resources(world, stack, "ROLLBACK_FAILED", is_new=True)
    set_status(stack, "ROLLBACK_COMPLETE")


def _remove_resources(world: World, stack: Any, failed_status: str, *, is_new: bool) -> None:
    """Delete or retain each resource. At the first error, set ``failed_status`` and re-raise."""
    resources = stack.resource_map
    try:
        for resource in reversed(existing_resources(resources).values()):
            remove(world, resources, resource, retain=is_retained(resource, is_new=is_new))
            del resources._parsed_resources[resource.logical_id]
    except Exception as error:
        set_status(stack, failed_status, str(error))
        raise
