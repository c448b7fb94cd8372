"""Corrects the outputs, resources, parameters, template and attributes that moto reports."""

from typing import Any

from awsstage.cloudformation.template import Json, parameter_values
from awsstage.core.wrapping import wrap_moto_method


def install() -> None:
    """Replace the properties of moto's ``Stack``."""
    from moto.cloudformation.models import CloudFormationBackend, Stack
    from moto.logs.models import LogGroup

    def list_outputs(stack: Any) -> Any:
        """Return the outputs once ``exports.publish`` has stored them in a dictionary. Before
        that, moto would create resources in order to resolve them."""
        return original_outputs(stack) if isinstance(stack.output_map, dict) else None

    original_outputs = vars(Stack)["outputs"].fget
    stack_class: Any = Stack
    stack_class.outputs = property(list_outputs)
    stack_class.stack_resources = property(_list_resources)
    stack_class.parameter_list = property(_list_parameters)
    wrap_moto_method(CloudFormationBackend, "get_template", "self name_or_stack_id", _get_template)
    wrap_moto_method(LogGroup, "get_cfn_attribute", "self attribute_name", _get_log_group_arn)


def _get_log_group_arn(original: Any, _: Any, attribute_name: str) -> str:
    """Like AWS, end the only attribute, ``Arn``, with ``:*``
    (aws-cloudformation/cloudformation-coverage-roadmap, issue 206)."""
    return f"{original(attribute_name)}:*"


def _get_template(original: Any, _: Any, name_or_stack_id: str) -> str:
    """Like AWS, return ``?`` for each character that isn't ASCII
    (aws-cloudformation/cloudformation-coverage-roadmap, issue 1220)."""
    return str(original(name_or_stack_id)).encode("ascii", "replace").decode()


def _list_resources(stack: Any) -> list[Any]:
    """Return only the resources that exist. moto would create the missing ones to list them."""
    models = dict(stack.resource_map._parsed_resources)
    return [models[name] for name in stack.resource_map if name in models]


def _list_parameters(stack: Any) -> list[Json]:
    """List the parameters. For one from SSM, AWS reports the name, but moto reports the value."""
    values = parameter_values(stack.template_dict, stack.resource_map.input_parameters)
    return [{"ParameterKey": key, "ParameterValue": value} for key, value in values.items()]
