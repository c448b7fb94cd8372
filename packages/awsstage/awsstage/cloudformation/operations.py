"""Starts a stack's creation, update or deletion.

As on AWS, a request returns immediately, and the operation reports its progress in stack events.
The exception is ``World.client``, with which tests and rehearsals set up their stacks. Its
CreateStack (without ``OnFailure``), UpdateStack and DeleteStack calls wait for the operation, and
return its failure as an error. Such a CreateStack doesn't wait for an ECS service's tasks, so that
its caller can still provide what they need, such as container instances.
"""

import logging
import threading
from collections.abc import Callable
from typing import Any

from awsstage.cloudformation import deletion, exports, update, waiting
from awsstage.cloudformation.stack_events import InvalidRequest, find_stack, set_status
from awsstage.cloudformation.template import Inputs
from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import Refused
from awsstage.core.world import USER_AGENT, World
from awsstage.core.wrapping import wrap_moto_method
from awsstage.eventbridge.events import emit

_log = logging.getLogger("awsstage")
_request = threading.local()
"""Passes the current request's options to moto's ``Stack``, which doesn't receive them."""


def install(world: World) -> None:
    """Patch moto's stack operations. Call this after the other modules have patched moto."""
    from moto.cloudformation.models import CloudFormationBackend, Stack
    from moto.cloudformation.responses import CloudFormationResponse
    from moto.core.responses import ActionResult

    def record_options(original: Any, self: Any) -> Any:
        _request.waits = USER_AGENT in self.headers.get("User-Agent", "").split()
        keeps_resources = self._get_bool_param("DisableRollback")
        _request.on_failure = "DO_NOTHING" if keeps_resources else self._get_param("OnFailure")
        return original()

    def create_resources(self: Any) -> None:
        if _request.waits and not _request.on_failure:
            original_create(self)
        else:
            start_creation(world, self, _request.on_failure)

    def update_stack(
        self: Any, template: str, role_arn: Any = None, parameters: Any = None, tags: Any = None
    ) -> None:
        update.check_updatable(self)
        self.role_arn = role_arn or self.role_arn
        inputs = Inputs(
            template, parameters or self.parameters, self.tags if tags is None else tags
        )
        start_update(world, self, inputs, wait=_request.waits)

    def delete_stack(self: Any, name_or_stack_id: str) -> None:
        stack = find_stack(name_or_stack_id)
        if stack is not None and stack.status != "DELETE_IN_PROGRESS":
            _start_deletion(world, stack, wait=_request.waits)

    def continue_update_rollback(self: Any) -> Any:
        stack = self.cloudformation_backend.get_stack(self._get_param("StackName"))
        rollback = update.resume_rollback(stack, self._get_param("ResourcesToSkip") or ())
        _run(world, stack, rollback, wait=False)
        return ActionResult({})

    def update_termination_protection(self: Any) -> Any:
        stack = self.cloudformation_backend.get_stack(self._get_param("StackName"))
        stack.enable_termination_protection = self._get_bool_param("EnableTerminationProtection")
        return ActionResult({"StackId": stack.stack_id})

    for name in ("create_stack", "update_stack", "delete_stack"):
        wrap_moto_method(CloudFormationResponse, name, "self", record_options)
    original_create = patch_moto(Stack, "create_resources", create_resources, "self")
    patch_moto(Stack, "update", update_stack, "self template role_arn parameters tags")
    patch_moto(CloudFormationBackend, "delete_stack", delete_stack, "self name_or_stack_id")
    response_class: Any = CloudFormationResponse
    response_class.continue_update_rollback = continue_update_rollback
    response_class.update_termination_protection = update_termination_protection


def start_creation(world: World, stack: Any, on_failure: str | None) -> None:
    """Create the stack's resources in the background. By default, a failure is rolled back."""

    def create() -> None:
        try:
            exports.check_imports(stack)
            stack.resource_map.create(stack.template_dict)
            waiting.raise_if_cancelled(stack.stack_id)
            stack.mark_creation_complete()
        except Exception as error:
            if creation.cancelled.is_set():  # the deletion removes the resources
                return
            if on_failure == "DO_NOTHING":
                set_status(stack, "CREATE_FAILED", str(error))
            elif on_failure == "DELETE":
                set_status(stack, "DELETE_IN_PROGRESS", str(error))
                deletion.delete(world, stack, is_new=True)
            else:
                deletion.roll_back_creation(world, stack, str(error))
            raise
        finally:
            waiting.unregister(stack)

    creation = waiting.register(stack)
    stack.status = "CREATE_IN_PROGRESS"
    _run(world, stack, create, wait=False)


def start_update(world: World, stack: Any, inputs: Inputs, *, wait: bool) -> None:
    """Update the stack, and roll it back if that fails."""
    operation = update.StackUpdate(world, stack, inputs)
    set_status(stack, "UPDATE_IN_PROGRESS", "User Initiated")
    _run(world, stack, operation.run, wait=wait)


def _start_deletion(world: World, stack: Any, *, wait: bool) -> None:
    """Delete the stack, unless it has termination protection or is being updated. If another stack
    imports one of its exports, the stack returns to its previous status. A creation that is in
    progress is cancelled first."""
    status = stack.status
    creation = waiting.find_creation(stack.stack_id)
    if stack.enable_termination_protection:
        raise InvalidRequest(
            f"Stack [{stack.name}] cannot be deleted while TerminationProtection is enabled"
        )
    if status.startswith("UPDATE_") and status.endswith("_IN_PROGRESS"):
        raise InvalidRequest(f"Stack [{stack.name}] cannot be deleted while in status {status}")

    def delete() -> None:
        if creation:
            creation.ended.wait()
        try:
            exports.check_before_deletion(stack)
        except exports.ExportInUse as error:  # aws/aws-cdk#33395
            set_status(stack, status, f"Delete canceled. {error}")
            raise
        deletion.delete(world, stack, is_new=status == "CREATE_FAILED")

    if creation:
        creation.cancelled.set()
    set_status(stack, "DELETE_IN_PROGRESS", "User Initiated")
    _run(world, stack, delete, wait=wait)


def _run(world: World, stack: Any, operation: Callable[[], None], *, wait: bool) -> None:
    """Run the operation in this thread if ``wait`` is set, and otherwise in the background. Only
    its final status goes to EventBridge."""

    def run() -> None:
        try:
            operation()
        finally:  # CloudFormation User Guide, "Stack Status Change event detail"
            status = {"status": stack.status, "status-reason": ""}
            detail = {"stack-id": stack.stack_id, "status-details": status}
            kind = "CloudFormation Stack Status Change"
            emit(world, "aws.cloudformation", kind, detail, (stack.stack_id,))

    def run_in_background() -> None:
        try:
            run()
        except Refused:
            pass  # the stack's events report it
        except Exception as error:  # noqa: BLE001 # no request is waiting for this error
            _log.exception("stack %s", stack.name)
            world.events.say("error", str(error))

    if wait:
        run()
    else:
        threading.Thread(target=run_in_background, name=f"stack {stack.name}", daemon=True).start()
