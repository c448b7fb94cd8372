"""Updates a stack, and rolls it back if the update fails.

Resources are visited one at a time, in dependency order. A resource is updated if its *resolved*
properties differ, so a change reaches everything that refers to a replaced resource or to a custom
resource's ``Data``. Nothing is deleted until the cleanup phase at the end.

A rollback makes the same pass over the old template, and then deletes what the update created.
If it fails, ContinueUpdateRollback resumes it at the resource that failed.
Unlike CloudFormation, the update doesn't wait for the deployment that a changed ECS service starts.
"""

import copy
import dataclasses
from collections.abc import Callable, Collection
from typing import Any

from awsstage.cloudformation import changes, conflicts, custom, exports, replacement
from awsstage.cloudformation.changes import Change
from awsstage.cloudformation.removal import is_retained, remove
from awsstage.cloudformation.resource_operations import CreationFailed, track_resource_operation
from awsstage.cloudformation.stack_events import InvalidRequest, add_event, set_status
from awsstage.cloudformation.template import (
    Inputs,
    Json,
    Resource,
    creation_order,
    existing_resources,
    load_inputs,
    read_resource,
)
from awsstage.core.world import World


def check_updatable(stack: Any) -> None:
    """Raise :class:`InvalidRequest` if the stack's status doesn't allow an update."""
    is_busy_or_stuck = stack.status.endswith(("_IN_PROGRESS", "ROLLBACK_FAILED", "DELETE_FAILED"))
    if is_busy_or_stuck or stack.status == "ROLLBACK_COMPLETE":
        raise InvalidRequest(
            f"Stack:{stack.stack_id} is in {stack.status} state and can not be updated."
        )


def resume_rollback(stack: Any, skipped: Collection[str]) -> Callable[[], None]:
    """Accept a ContinueUpdateRollback request, and return the function that does the work.
    ``skipped`` lists the logical IDs that count as rolled back without being changed."""
    if stack.status != "UPDATE_ROLLBACK_FAILED":
        raise InvalidRequest(
            f"ContinueUpdateRollback cannot be called from current stack status {stack.status}"
        )
    operation: StackUpdate = stack.failed_update
    operation.skip(skipped)
    set_status(stack, "UPDATE_ROLLBACK_IN_PROGRESS", "User Initiated")
    return operation.finish_rollback


class StackUpdate:
    """One update of one stack, with the state that its rollback needs.

    A *model* is moto's object for a physical resource. These attributes are keyed by logical ID:

    ``_models``: moto's live dictionary of the stack's models. moto recreates a missing one on use.
    ``_old``, ``_current``: the resources before the update, and with the in-place updates so far.
    ``_replaced_models``: the original models of the resources that have been replaced.

    ``_to_roll_back`` lists the logical IDs that the rollback has yet to visit.
    """

    def __init__(self, world: World, stack: Any, inputs: Inputs) -> None:
        self._world, self._stack, self._resources = world, stack, stack.resource_map
        self._old_inputs = Inputs(stack.template, stack.parameters, stack.tags)
        self._new_inputs = inputs
        self._models: Json = self._resources._parsed_resources
        self._old = existing_resources(self._resources)
        self._current = dict(self._old)
        self._created: list[Resource] = []
        self._replaced_models: Json = {}
        self._updated: set[str] = set()
        self._to_roll_back = list(self._old)

    def run(self) -> None:
        """Apply the new template. If that fails, roll back and raise the error."""
        stack = self._stack
        try:
            self._apply()
        except Exception as error:
            self._roll_back(error)
            raise
        stack.parameters, stack.tags = self._new_inputs.parameters, self._new_inputs.tags
        set_status(stack, "UPDATE_COMPLETE_CLEANUP_IN_PROGRESS")
        try:
            self._remove_obsolete()
        finally:
            set_status(stack, "UPDATE_COMPLETE")

    def _apply(self) -> None:
        """Create or update each resource of the new template, and then publish the exports."""
        load_inputs(self._stack, self._new_inputs)
        exports.check_imports(self._stack)
        exports.check_before_update(self._stack)
        is_retagged = self._new_inputs.tags != self._old_inputs.tags
        for logical_id in creation_order(self._resources):
            if old := self._old.get(logical_id):
                follows_tags = old.kind in changes.FOLLOW_STACK_TAGS
                self._update(logical_id, force=is_retagged and follows_tags)
            else:
                self._create(logical_id)
        exports.publish(self._stack)

    def _roll_back(self, cause: Exception) -> None:
        """Restore the replaced resources, reapply the old template, and delete the new
        resources."""
        stack = self._stack
        set_status(stack, "UPDATE_ROLLBACK_IN_PROGRESS", str(cause))
        load_inputs(self._stack, self._old_inputs)
        for resource in self._created:
            self._models.pop(resource.logical_id, None)
        for logical_id, model in self._replaced_models.items():
            self._models[logical_id] = model
            self._current[logical_id] = self._old[logical_id]
        try:
            self.finish_rollback()
        except CreationFailed as error:
            raise CreationFailed(f"{cause}; then UPDATE_ROLLBACK_FAILED: {error}") from error

    def skip(self, logical_ids: Collection[str]) -> None:
        """Leave out the resource at which the rollback failed. No other one can be skipped."""
        if others := sorted(set(logical_ids) - set(self._to_roll_back[:1])):
            raise InvalidRequest(f"Resources {others} are not in UPDATE_FAILED state")
        if logical_ids:
            skipped = self._old[self._to_roll_back.pop(0)]
            add_event(self._resources, skipped.logical_id, skipped.kind, "UPDATE_COMPLETE")

    def finish_rollback(self) -> None:
        """Roll back the remaining resources, and delete the new ones. Raises ``CreationFailed``."""
        stack, created = self._stack, list(self._created)
        updated_in_place = self._updated - self._replaced_models.keys()
        try:
            while self._to_roll_back:
                logical_id = self._to_roll_back[0]
                self._update(logical_id, force=logical_id in updated_in_place)
                del self._to_roll_back[0]
            set_status(stack, "UPDATE_ROLLBACK_COMPLETE_CLEANUP_IN_PROGRESS")
            for resource in reversed(created):
                self._clean_up(resource, retain=is_retained(resource, is_new=True))
        except Exception as error:
            stack.failed_update = self
            set_status(stack, "UPDATE_ROLLBACK_FAILED", str(error))
            raise CreationFailed(str(error)) from error
        set_status(stack, "UPDATE_ROLLBACK_COMPLETE")

    def _create(self, logical_id: str) -> None:
        """Create a resource, which moto does on first read, and remember it for the rollback. A
        custom resource needs a Delete request even if its creation failed."""
        try:
            self._created.append(read_resource(self._resources, logical_id))
        except CreationFailed as error:
            if isinstance(failure := error.__cause__, custom.CreateFailed):
                self._created.append(failure.resource)
            raise

    def _update(self, logical_id: str, *, force: bool) -> None:
        """Update or replace a resource if its properties differ, or if ``force`` is set."""
        current = self._current[logical_id]
        with track_resource_operation(
            logical_id, current.kind, self._resources, "UPDATE", report_success=False
        ):
            desired = read_resource(self._resources, logical_id)
            if desired.kind != current.kind:
                raise ValueError("Update of resource type is not permitted.")
        change = Change(current.physical_id, current.properties, desired.properties)
        if not (change.differing or force):
            return
        with track_resource_operation(logical_id, desired.kind, self._resources, "UPDATE"):
            conflicts.check_tags(desired.definition, self._resources)
            if desired.kind == custom.TYPE:
                self._update_custom(desired, change)
            elif replacement.is_required(desired.kind, change):
                replacement.check_name(desired.kind, change)
                self._replaced_models[logical_id] = self._models.pop(logical_id)
                self._create(logical_id)
            else:
                updater = changes.find_updater(desired.kind, change)
                if (attributes := updater(self._world, change)) is not None:
                    self._models[logical_id].attributes = attributes
                self._record_update(desired)

    def _update_custom(self, desired: Resource, change: Change) -> None:
        """Send a custom resource's Update request, and store the physical ID and data returned."""
        if "ServiceToken" in change.differing:
            raise ValueError("Modifying service token is not allowed.")
        self._record_update(desired)  # a failed request is rolled back too
        physical_id, data = custom.update(self._world, self._stack.stack_id, desired, change.before)
        model = self._models[desired.logical_id]
        if physical_id != desired.physical_id:  # the function has replaced the resource
            self._replaced_models[desired.logical_id] = copy.copy(model)
            self._created.append(dataclasses.replace(desired, physical_id=physical_id))
        model.physical_resource_id, model.attributes = physical_id, data

    def _record_update(self, desired: Resource) -> None:
        self._current[desired.logical_id] = desired
        self._updated.add(desired.logical_id)

    def _remove_obsolete(self) -> None:
        """Delete the resources that the update removed or replaced, unless a policy retains
        them."""
        remaining = set(creation_order(self._resources))
        for logical_id, resource in reversed(self._old.items()):
            if logical_id not in remaining:
                del self._models[logical_id]
                self._clean_up(resource, retain=is_retained(resource, is_new=False))
            elif logical_id in self._replaced_models:
                policy = self._resources._resource_json_map[logical_id].get("UpdateReplacePolicy")
                self._clean_up(resource, retain=policy == "Retain")

    def _clean_up(self, resource: Resource, *, retain: bool) -> None:
        """Delete or retain a resource, and only report a failure: CloudFormation abandons a
        resource that it can't delete, and completes the update."""
        try:
            remove(self._world, self._resources, resource, retain=retain)
        except CreationFailed as error:
            self._world.events.say("error", f"stack {self._stack.name} failed to delete {error}")
