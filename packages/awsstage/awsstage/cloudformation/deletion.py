"""Deletes a stack, removing each resource before the ones that it depends on."""

from __future__ import annotations

from typing import Any

from awsstage.cloudformation import exports
from awsstage.cloudformation.removal import is_retained, remove
from awsstage.cloudformation.stack_events import set_status, stacks
from awsstage.cloudformation.template import existing_resources
from awsstage.core.patching import replace
from awsstage.core.world import World


def install(world: World) -> None:
    """Replace moto's DeleteStack."""
    from moto.cloudformation.models import CloudFormationBackend

    def delete_stack(self: Any, name_or_stack_id: str) -> None:
        for stack in [one for one in stacks() if name_or_stack_id in (one.name, one.stack_id)]:
            exports.check_before_deletion(stack)
            _remove_resources(world, stack)
            exports.withdraw(stack)
            self.deleted_stacks[stack.stack_id] = self.stacks.pop(stack.stack_id)
            set_status(stack, "DELETE_COMPLETE")

    replace(CloudFormationBackend, "delete_stack", delete_stack, "self name_or_stack_id")


def _remove_resources(world: World, stack: Any) -> None:
    resources, is_new = stack.resource_map, stack.status == "CREATE_FAILED"
    set_status(stack, "DELETE_IN_PROGRESS")
    try:
        for resource in reversed(existing_resources(resources).values()):
            remove(world, resources, resource, retain=is_retained(resource, is_new=is_new))
            del resources._parsed_resources[resource.logical_id]
    except Exception as error:
        set_status(stack, "DELETE_FAILED", str(error))
        raise
