"""Reads a template's dependencies, and the state of the resources that were created from it.

``resources`` is always moto's map of a stack. Looking up a logical ID in that map, or resolving a
reference to it, creates the resource if it doesn't exist yet.
"""

import graphlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from awsstage.cloudformation.stack_events import backend

Json = dict[str, Any]
_SUBSTITUTED_NAME = re.compile(r"\$\{(\w+)[.}]")


@dataclass(frozen=True, slots=True)
class Resource:
    """A physical resource. ``definition`` is its entry in the template, and ``properties`` has the
    references resolved."""

    logical_id: str
    physical_id: str
    definition: Json
    properties: Json

    @property
    def kind(self) -> str:
        """The resource type, such as ``AWS::IAM::Role``."""
        return str(self.definition["Type"])


class Inputs(NamedTuple):
    """What a stack is created or updated from."""

    template: str
    parameters: Json
    tags: Json


def load_inputs(stack: Any, inputs: Inputs) -> None:
    """Make moto resolve the stack's references with this template and these parameters."""
    resources = stack.resource_map
    stack.template = inputs.template
    stack._parse_template()
    stack.description = stack.template_dict.get("Description")
    resources._template = stack.template_dict
    resources._resource_json_map = stack.template_dict["Resources"]
    resources.input_parameters, resources.tags = inputs.parameters, dict(inputs.tags)
    resources.cross_stack_resources = backend().exports
    resources.resolved_parameters = {}
    resources.load_mapping()
    resources.load_parameters()
    resources.load_conditions()


def parameter_values(template: Json, supplied: Json) -> Json:
    """Return the supplied value, or else the default, for each of a template's parameters."""
    declared = template.get("Parameters", {})
    return {name: supplied.get(name, declared[name].get("Default", "")) for name in declared}


def read_resource(resources: Any, logical_id: str) -> Resource:
    """Describe a resource as the stack's current template defines it, creating it if necessary."""
    from moto.cloudformation import parsing

    definition = resources._resource_json_map[logical_id]
    # moto's security group rules have no physical ID.
    physical_id = getattr(resources[logical_id], "physical_resource_id", "")
    resolved = parsing.parse_resource(definition, resources)[1]
    return Resource(logical_id, physical_id, definition, resolved["Properties"])


def existing_resources(resources: Any) -> dict[str, Resource]:
    """Return the resources that have been created, in dependency order."""
    return {
        logical_id: read_resource(resources, logical_id)
        for logical_id in creation_order(resources)
        if logical_id in resources._parsed_resources
    }


def creation_order(resources: Any) -> list[str]:
    """Return the logical IDs whose condition is true, each after its dependencies."""
    definitions = resources._resource_json_map
    graph = {
        logical_id: [
            name
            for name in (*depends_on(definition), *references(definition))
            if name in definitions
        ]
        for logical_id, definition in definitions.items()
    }
    order = graphlib.TopologicalSorter(graph).static_order()
    return [name for name in order if is_enabled(definitions[name], resources)]


def is_enabled(definition: Json, resources: Any) -> bool:
    """Whether a resource or output has no condition, or a true one."""
    condition = definition.get("Condition")
    return not condition or bool(resources.lazy_condition_map[condition])


def depends_on(definition: Json) -> list[str]:
    """Return a resource's explicit dependencies."""
    names = definition.get("DependsOn", [])
    return [names] if isinstance(names, str) else list(names)


def references(value: Any) -> Iterator[str]:
    """Yield the resources and parameters that a part of a template refers to."""
    yield from arguments_of("Ref", value)
    for logical_id, _ in arguments_of("Fn::GetAtt", value):
        yield logical_id
    for argument in arguments_of("Fn::Sub", value):
        yield from _SUBSTITUTED_NAME.findall(argument if isinstance(argument, str) else argument[0])


def arguments_of(function: str, value: Any) -> Iterator[Any]:
    """Yield the argument of each use of an intrinsic function in a part of a template."""
    if isinstance(value, dict):
        if function in value:
            yield value[function]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from arguments_of(function, item)
