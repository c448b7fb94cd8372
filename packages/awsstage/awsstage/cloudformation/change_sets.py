"""Creates, describes, executes and deletes change sets.

A change set's name is unique only within its stack: the CDK uses the same name for every stack.
"""

import uuid
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from awsstage.cloudformation import operations, preview, update
from awsstage.cloudformation.stack_events import InvalidRequest, backend, find_stack, set_status
from awsstage.cloudformation.template import Inputs, Json, load_inputs, parameter_values
from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged, Refused
from awsstage.core.world import ACCOUNT, REGION, World

_IN_REVIEW = "REVIEW_IN_PROGRESS"
_NO_CHANGES = (
    "The submitted information didn't contain changes. Submit different information to create a "
    "change set."
)


class _NotFound(Refused):
    code = "ChangeSetNotFound"


class _AlreadyExists(Refused):
    code = "AlreadyExistsException"


class _InvalidStatus(Refused):
    code = "InvalidChangeSetStatus"


@dataclass
class _ChangeSet:
    """A stored change set. ``request`` has the parameters of the CreateChangeSet call."""

    arn: str
    request: Json
    stack: Any
    inputs: Inputs
    changes: list[Json]
    execution_status: str
    created: datetime = field(default_factory=lambda: datetime.now(UTC))

    def describe(self) -> Json:
        """Return the DescribeChangeSet response. A change set without changes is ``FAILED``."""
        is_empty = self.execution_status == "UNAVAILABLE"
        return {
            "ChangeSetId": self.arn,
            "ChangeSetName": self.request["ChangeSetName"],
            "StackId": self.stack.stack_id,
            "StackName": self.stack.name,
            "CreationTime": self.created,
            "Status": "FAILED" if is_empty else "CREATE_COMPLETE",
            "StatusReason": _NO_CHANGES if is_empty else None,
            "ExecutionStatus": self.execution_status,
            "Parameters": self.inputs.parameters,
            "Changes": self.changes,
        }


def install(world: World) -> None:
    """Replace moto's change set operations."""
    from moto.cloudformation.responses import CloudFormationResponse
    from moto.core.responses import ActionResult, EmptyResult

    def create_change_set(self: Any) -> Any:
        request = dict(self._get_params())
        if url := request.get("TemplateURL"):
            request["TemplateBody"] = self._get_stack_from_s3_url(url)
        change_set = _create(request)
        return ActionResult({"Id": change_set.arn, "StackId": change_set.stack.stack_id})

    def describe_change_set(self: Any) -> Any:
        return ActionResult(_require_change_set(self._get_params()).describe())

    def list_change_sets(self: Any) -> Any:
        pending = _list_pending(backend().get_stack(self._get_param("StackName")))
        return ActionResult({"Summaries": [change_set.describe() for change_set in pending]})

    def execute_change_set(self: Any) -> Any:
        if self._get_bool_param("DisableRollback"):
            raise NotStaged("executing a change set with DisableRollback")
        _execute(world, _require_change_set(self._get_params()))
        return EmptyResult()

    def delete_change_set(self: Any) -> Any:
        if change_set := _find_change_set(
            self._get_params()
        ):  # the CDK deletes one that may not exist
            del backend().change_sets[change_set.arn]
        return EmptyResult()

    def describe_events(self: Any) -> Any:
        """List a change set's failed events. It has none, because early validation isn't
        simulated."""
        request = self._get_params()
        if "ChangeSetName" not in request or not request.get("Filters", {}).get("FailedEvents"):
            raise NotStaged("DescribeEvents for anything but a change set's failed events")
        _require_change_set(request)
        return ActionResult({"OperationEvents": []})

    setattr(CloudFormationResponse, describe_events.__name__, describe_events)  # moto has none
    for handler in (
        create_change_set,
        describe_change_set,
        list_change_sets,
        execute_change_set,
        delete_change_set,
    ):
        patch_moto(CloudFormationResponse, handler.__name__, handler, "self")


def _create(request: Json) -> _ChangeSet:
    """Store a new change set, by comparing the stack with a scratch stack for the new inputs."""
    stack = _select_stack(request)
    name = request["ChangeSetName"]
    if _find_change_set(request):
        raise _AlreadyExists(f"ChangeSet [{name}] already exists")
    inputs = _read_inputs(request, stack)
    proposed = _new_stack(stack.name)
    load_inputs(proposed, inputs)
    proposed.tags = inputs.tags
    changes = preview.list_changes(stack, proposed)
    has_effect = changes or _stack_settings(stack) != _stack_settings(proposed)
    arn = f"arn:aws:cloudformation:{REGION}:{ACCOUNT}:changeSet/{name}/{uuid.uuid4()}"
    status = "AVAILABLE" if has_effect else "UNAVAILABLE"
    change_set = _ChangeSet(arn, request, stack, inputs, changes, status)
    backend().change_sets[arn] = change_set
    return change_set


def _select_stack(request: Json) -> Any:
    """Return the stack for a new change set. A ``CREATE`` change set gets an empty stack."""
    name, kind = request["StackName"], request.get("ChangeSetType", "UPDATE")
    stack = find_stack(name)
    exists = stack is not None and stack.status != _IN_REVIEW
    if kind == "UPDATE":
        if not exists:
            raise InvalidRequest(f"Stack [{name}] does not exist")
        update.check_updatable(stack)
    elif kind != "CREATE":
        raise NotStaged(f"a change set of type {kind}")
    elif exists:
        raise InvalidRequest(f"Stack [{name}] already exists and cannot be created again")
    elif stack is None:
        stack = _new_stack(name)
        set_status(stack, _IN_REVIEW, "User Initiated")
        backend().stacks[stack.stack_id] = stack
    return stack


def _new_stack(name: str) -> Any:
    """Return an empty moto stack that isn't registered with the backend."""
    from moto.cloudformation.models import Stack
    from moto.cloudformation.utils import generate_stack_id

    stack_class: Any = Stack  # moto leaves some of its abstract methods unimplemented
    stack = stack_class(generate_stack_id(name, REGION, ACCOUNT), name, {}, {}, ACCOUNT, REGION)
    stack.template = ""
    return stack


def _read_inputs(request: Json, stack: Any) -> Inputs:
    """Return the request's template, parameters and tags, filling in the stack's previous values
    where the request asks for them or omits the tags."""
    template = stack.template if request.get("UsePreviousTemplate") else request["TemplateBody"]
    previous = parameter_values(stack.template_dict, stack.parameters)
    declared = stack.parse_template(template).get("Parameters", {})
    parameters = {}
    for parameter in request.get("Parameters") or ():
        key = parameter["ParameterKey"]
        if key not in declared:
            raise InvalidRequest(f"Parameters: [{key}] do not exist in the template")
        if not parameter.get("UsePreviousValue"):
            parameters[key] = parameter["ParameterValue"]
        elif key in previous:
            parameters[key] = previous[key]
        else:
            raise InvalidRequest(f"Parameter {key} is not in the previous template")
    for key, value in parameters.items():
        _check_allowed_values(key, value, declared[key])
    tags = {tag["Key"]: tag["Value"] for tag in request.get("Tags") or ()}
    return Inputs(template, parameters, tags if "Tags" in request else stack.tags)


def _check_allowed_values(key: str, value: str, declaration: Json) -> None:
    """Reject a parameter value that isn't among the template's ``AllowedValues``."""
    if value in map(str, declaration.get("AllowedValues", [value])):
        return
    if reason := declaration.get("ConstraintDescription"):
        raise InvalidRequest(f"Parameter {key} failed to satisfy constraint: {reason}")
    raise InvalidRequest(f"Parameter '{key}' must be one of AllowedValues")


def _stack_settings(stack: Any) -> tuple[Any, ...]:
    """Return what an update can change even if it changes no resource."""
    return stack.template_dict.get("Outputs"), stack.stack_parameters, stack.tags


def _execute(world: World, change_set: _ChangeSet) -> None:
    """Start the stack's creation or update, and delete its other change sets, now outdated."""
    stack, inputs, request = change_set.stack, change_set.inputs, change_set.request
    if change_set.execution_status != "AVAILABLE":
        raise _InvalidStatus(
            f"ChangeSet [{change_set.arn}] cannot be executed in its current execution status of "
            f"[{change_set.execution_status}]"
        )
    if stack.status != _IN_REVIEW:
        update.check_updatable(stack)
    change_set.execution_status = "EXECUTE_COMPLETE"
    for outdated in _list_pending(stack):
        del backend().change_sets[outdated.arn]
    stack.role_arn = request.get("RoleARN") or stack.role_arn
    if stack.status == _IN_REVIEW:
        load_inputs(stack, inputs)
        stack.parameters, stack.tags = inputs.parameters, inputs.tags
        set_status(stack, "CREATE_IN_PROGRESS", "User Initiated")
        operations.start_creation(world, stack, request.get("OnStackFailure"))
    else:
        operations.start_update(world, stack, inputs, wait=False)


def _list_pending(stack: Any) -> list[_ChangeSet]:
    """Return the stack's change sets that haven't been executed."""
    return [
        change_set
        for change_set in list(backend().change_sets.values())
        if change_set.stack is stack and change_set.execution_status != "EXECUTE_COMPLETE"
    ]


def _find_change_set(request: Json) -> _ChangeSet | None:
    """Look up the request's change set by ARN, or by name among its stack's pending ones."""
    name = request["ChangeSetName"]
    if name.startswith("arn:"):
        by_arn: dict[str, _ChangeSet] = backend().change_sets
        return by_arn.get(name)
    pending = _list_pending(backend().get_stack(request.get("StackName")))
    return next(
        (candidate for candidate in pending if candidate.request["ChangeSetName"] == name), None
    )


def _require_change_set(request: Json) -> _ChangeSet:
    if change_set := _find_change_set(request):
        return change_set
    raise _NotFound(f"ChangeSet [{request['ChangeSetName']}] does not exist")
