"""Publishes a stack's outputs and exports, and protects the exports that another stack imports."""

from typing import Any

from awsstage.cloudformation.resource_operations import CreationFailed
from awsstage.cloudformation.stack_events import backend, list_live_stacks
from awsstage.cloudformation.template import Json, arguments_of, is_enabled, references
from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import Refused


class ExportInUse(Refused):
    """The operation would change or remove an export that another stack imports."""

    code = "ValidationError"


def install() -> None:
    """Publish a new stack's exports after its resources exist. moto resolves them first, which
    creates resources before the stack is ``CREATE_IN_PROGRESS``."""
    from moto.cloudformation.models import Stack

    def mark_creation_complete(self: Any) -> None:
        publish(self)
        self.stack_status_reason = None
        original(self)

    original = patch_moto(Stack, "mark_creation_complete", mark_creation_complete, "self")
    stack_class: Any = Stack
    stack_class.exports = property(_list_published_exports)


def check_imports(stack: Any) -> None:
    """Fail an operation that imports a missing export. CloudFormation doesn't check this until a
    change set is executed (awslabs/aws-media-replay-engine#61, aws-amplify/amplify-js#6367)."""
    if missing := _list_imports(stack) - _all_exports().keys():
        raise CreationFailed(f"No export named {min(missing)} found")


def check_before_update(stack: Any) -> None:
    """Raise :class:`ExportInUse` if the new template alone shows that an imported value would
    change. A value that depends on a resource isn't known until :func:`publish`."""
    declared = _get_declared_exports(stack)
    logical_ids = set(stack.resource_map.resources)
    for export in _list_published_exports(stack):
        if export.name not in declared:
            _check_unused(export.name, "deleted")
            continue
        value = declared[export.name]
        if logical_ids.isdisjoint(references(value)) and _resolve(value, stack) != export.value:
            _check_unused(export.name, "updated")


def check_before_deletion(stack: Any) -> None:
    """Raise :class:`ExportInUse` if another stack imports anything from this one."""
    for export in _list_published_exports(stack):
        _check_unused(export.name, "deleted")


def publish(stack: Any) -> None:
    """Replace the stack's outputs and exports with its template's, or raise and change nothing."""
    from moto.cloudformation.parsing import Export

    # Resolve the outputs now, so that DescribeStacks keeps returning them during the next update.
    outputs = dict(stack._create_output_map())
    values = {name: _resolve(value, stack) for name, value in _get_declared_exports(stack).items()}
    for name, value in values.items():
        if (export := _all_exports().get(name)) is None:
            continue
        if export.exporting_stack_id != stack.stack_id:
            owner = export.exporting_stack_id.split("/")[1]
            raise CreationFailed(f"Export with name {name} is already exported by stack {owner}")
        if export.value != value:
            _check_unused(name, "updated")
    withdraw(stack)
    stack.output_map = outputs
    _all_exports().update({name: Export(stack.stack_id, name, values[name]) for name in values})


def withdraw(stack: Any) -> None:
    """Remove all of the stack's outputs and exports."""
    stack.output_map = {}
    for export in _list_published_exports(stack):
        del _all_exports()[export.name]


def _check_unused(name: str, verb: str) -> None:
    """Raise :class:`ExportInUse` if a stack imports the export. A stack whose creation was rolled
    back doesn't count."""
    for stack in list_live_stacks():
        if stack.status != "ROLLBACK_COMPLETE" and name in _list_imports(stack):
            raise ExportInUse(f"Export {name} cannot be {verb} as it is in use by {stack.name}")


def _list_imports(stack: Any) -> set[str]:
    return {_resolve(name, stack) for name in arguments_of("Fn::ImportValue", stack.template_dict)}


def _get_declared_exports(stack: Any) -> Json:
    """Return the unresolved value of each export in the stack's template, by name."""
    return {
        _resolve(output["Export"]["Name"], stack): output["Value"]
        for output in (stack.template_dict.get("Outputs") or {}).values()
        if "Export" in output and is_enabled(output, stack.resource_map)
    }


def _list_published_exports(stack: Any) -> list[Any]:
    exports = list(_all_exports().values())
    return [export for export in exports if export.exporting_stack_id == stack.stack_id]


def _all_exports() -> dict[str, Any]:
    """Return moto's mutable dictionary of every stack's exports, by name."""
    by_name: dict[str, Any] = backend().exports
    return by_name


def _resolve(value: Any, stack: Any) -> Any:
    """Evaluate the intrinsic functions, such as ``Ref``, in a part of the stack's template."""
    from moto.cloudformation import parsing

    return parsing.clean_json(value, stack.resource_map)
