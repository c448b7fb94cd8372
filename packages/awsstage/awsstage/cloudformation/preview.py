"""Lists the resource changes of a change set, without touching any resource.

A change is *static* if the templates and parameters show that a property gets a new value. It is
*dynamic* if that isn't known until the update runs, for example because the property is an
attribute of a modified resource. See ``ResourceChange`` in the CloudFormation API reference.
"""

from collections.abc import Iterator
from typing import Any

from awsstage.cloudformation import replacement
from awsstage.cloudformation.changes import FOLLOW_STACK_TAGS
from awsstage.cloudformation.template import Json, arguments_of, creation_order, references

_ATTRIBUTES = ("Metadata", "DeletionPolicy", "UpdateReplacePolicy")


def list_changes(stack: Any, proposed: Any) -> list[Json]:
    """Return a change set's ``Changes``. ``proposed`` is a scratch stack that holds the new
    template, and whose resources must never be created."""
    old, new = _get_definitions(stack), _get_definitions(proposed)
    changed_parameters = {
        name
        for name, value in proposed.stack_parameters.items()
        if stack.stack_parameters.get(name) != value
    }
    changes: dict[str, Json] = {}
    for name, definition in new.items():
        if name not in old:
            changes[name] = {"Action": "Add"}
            continue
        details = list(_compare_definitions(old[name], definition, changed_parameters, changes))
        if stack.tags != proposed.tags and definition["Type"] in FOLLOW_STACK_TAGS:
            details.append(_describe_attribute_change("Tags"))
        if details:
            changes[name] = {
                "Action": "Modify",
                "Replacement": _summarize_replacement(details),
                "Scope": sorted({detail["Target"]["Attribute"] for detail in details}),
                "Details": details,
            }
    changes |= {name: {"Action": "Remove"} for name in old.keys() - new.keys()}
    definitions = old | new
    models = stack.resource_map._parsed_resources
    return [
        {
            "LogicalResourceId": name,
            "PhysicalResourceId": getattr(models.get(name), "physical_resource_id", None),
            "ResourceType": definitions[name]["Type"],
            **changes[name],
        }
        for name in sorted(changes)
    ]


def _get_definitions(stack: Any) -> dict[str, Json]:
    """Return the template's enabled resources by logical ID, in dependency order."""
    order = creation_order(stack.resource_map)
    return {name: stack.template_dict["Resources"][name] for name in order}


def _compare_definitions(
    old: Json, new: Json, changed_parameters: set[str], earlier: dict[str, Json]
) -> Iterator[Json]:
    """Yield one resource's ``Details``. ``earlier`` has the changes of its dependencies."""
    before, after = old.get("Properties", {}), new.get("Properties", {})
    for name in before | after:
        recreation = replacement.requires_recreation(new["Type"], name)
        target = {"Attribute": "Properties", "Name": name, "RequiresRecreation": recreation}
        causes = set(_find_indirect_causes(after.get(name), changed_parameters, earlier))
        if before.get(name) != after.get(name):
            causes.add(("DirectModification", "Static"))
        for source, evaluation in sorted(causes):
            yield {"Target": target, "ChangeSource": source, "Evaluation": evaluation}
    for attribute in _ATTRIBUTES:
        if old.get(attribute) != new.get(attribute):
            yield _describe_attribute_change(attribute)


def _find_indirect_causes(
    value: Any, changed_parameters: set[str], earlier: dict[str, Json]
) -> Iterator[tuple[str, str]]:
    """Yield the ``ChangeSource`` and ``Evaluation`` of each reference whose value may change."""
    for name in references(value):
        replaced = earlier.get(name, {}).get("Replacement", "False")
        if name in changed_parameters:
            yield "ParameterReference", "Static"
        elif replaced != "False":
            yield "ResourceReference", "Static" if replaced == "True" else "Dynamic"
    if any(name in earlier for name, _ in arguments_of("Fn::GetAtt", value)):
        yield "ResourceAttribute", "Dynamic"


def _describe_attribute_change(attribute: str) -> Json:
    """Return the ``Details`` entry for a change outside ``Properties``, such as to the tags."""
    target = {"Attribute": attribute, "RequiresRecreation": "Never"}
    return {"Target": target, "Evaluation": "Static"}


def _summarize_replacement(details: list[Json]) -> str:
    """Return a resource's ``Replacement``: ``True`` if a replacement is certain, ``False`` if no
    change can cause one, and otherwise ``Conditional``."""
    effects = {(detail["Target"]["RequiresRecreation"], detail["Evaluation"]) for detail in details}
    if ("Always", "Static") in effects:
        return "True"
    return "False" if all(recreation == "Never" for recreation, _ in effects) else "Conditional"
