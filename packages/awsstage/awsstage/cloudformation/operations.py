"""Operations that run in the background and report by events, as all of CloudFormation's do: a
creation with ``OnFailure=DELETE``, and the execution of a change set. The others answer when they
have ended. An update that fails ends as ``UPDATE_ROLLBACK_COMPLETE``.
"""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Callable
from typing import Any

from awsstage.cloudformation.blame import CreationFailed
from awsstage.cloudformation.update import check_updatable
from awsstage.core.loud import NotStaged, Refused
from awsstage.core.patching import replace
from awsstage.core.world import World
from awsstage.core.wrapping import wrap

_asked = threading.local()


def install(world: World) -> None:
    """Patch moto, after the other modules have."""
    from moto.cloudformation.models import ChangeSet, CloudFormationBackend, Stack
    from moto.cloudformation.responses import CloudFormationResponse
    from moto.core.responses import ActionResult

    def in_background(stack: Any, act: Callable[[], None], after: Callable[[], None]) -> None:
        def run() -> None:
            try:
                act()
            except (Refused, NotStaged) as error:
                if isinstance(error, NotStaged):
                    world.events.say("error", str(error))
                after()

        threading.Thread(target=run, name=f"stack {stack.name}", daemon=True).start()

    def create_stack(original: Any, self: Any) -> Any:
        deletes = self._get_param("OnFailure") == "DELETE"
        _asked.backend = self.cloudformation_backend if deletes else None
        return original()

    def create_resources(self: Any) -> None:
        def delete() -> None:
            with contextlib.suppress(CreationFailed):  # the stack says DELETE_FAILED
                backend.delete_stack(self.stack_id)

        if (backend := vars(_asked).pop("backend", None)) is None:
            create(self)
            return
        self.status = "CREATE_IN_PROGRESS"
        in_background(self, lambda: create(self), delete)

    def execute_change_set(self: Any, change_set_name: str, stack_name: Any = None) -> None:
        changes = self.describe_change_set(change_set_name)
        if (changes.change_set_type, changes.execution_status) != ("UPDATE", "AVAILABLE"):
            raise NotStaged(
                "executing a change set other than an available update is not supported"
            )
        stack = self.stacks[changes.stack_id]
        check_updatable(stack)
        stack.status, changes.execution_status = "UPDATE_IN_PROGRESS", "EXECUTE_COMPLETE"

        def update() -> None:
            stack.update(changes.template, None, changes.parameters, changes.tags)

        in_background(stack, update, lambda: None)  # a failed update rolls itself back

    def delete_stack(self: Any, name_or_stack_id: str) -> None:
        for stack in self.stacks.values():
            named = name_or_stack_id in (stack.name, stack.stack_id)
            if named and stack.enable_termination_protection:
                raise _Protected(
                    f"Stack [{stack.name}] cannot be deleted while TerminationProtection is enabled"
                )
        delete(self, name_or_stack_id)

    def parse_template(self: Any) -> None:
        self.template_dict = json.loads(self.template)  # as YAML it takes seconds

    def known_outputs(self: Any) -> Any:
        """Only published outputs are known. To resolve others, moto would create resources."""
        return outputs(self) if isinstance(self.output_map, dict) else None

    def created_resources(self: Any) -> list[Any]:
        """moto would create the missing resources in order to list them."""
        models = dict(self.resource_map._parsed_resources)
        return [models[name] for name in self.resource_map if name in models]

    def update_termination_protection(self: Any) -> Any:
        stack = self.cloudformation_backend.get_stack(self._get_param("StackName"))
        stack.enable_termination_protection = self._get_bool_param("EnableTerminationProtection")
        return ActionResult({"StackId": stack.stack_id})

    wrap(CloudFormationResponse, "create_stack", "self", create_stack)
    create = replace(Stack, "create_resources", create_resources, "self")
    names = "self change_set_name stack_name"
    replace(CloudFormationBackend, "execute_change_set", execute_change_set, names)
    delete = replace(CloudFormationBackend, "delete_stack", delete_stack, "self name_or_stack_id")
    replace(ChangeSet, "_parse_template", parse_template, "self")
    outputs = vars(Stack)["outputs"].fget
    for owner, name, added in (
        (Stack, "outputs", property(known_outputs)),
        (Stack, "stack_resources", property(created_resources)),
        (CloudFormationResponse, "update_termination_protection", update_termination_protection),
    ):
        setattr(owner, name, added)


class _Protected(Refused):
    code = "ValidationError"
