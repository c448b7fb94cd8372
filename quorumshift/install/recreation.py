"""Decides how to recreate a stack's deleted resources, without changing anything else.

CloudFormation creates a resource only when it's new in the template. So one update removes the
deleted resources from the deployed template, and a second update returns to that template. In the
first, references to them become the values that they already had. CloudFormation therefore leaves
the other resources alone. Reverting all drift instead would reset the listeners' weights.

The first update's template also stores the complete one, so that a rerun can finish the work.
"""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any

from quorumshift.doctor.inventory import (
    StackResource,
    build_recreation_record,
    list_references,
    parse_reference,
)
from quorumshift.doctor.resource_types import RESOURCE_TYPES
from quorumshift.install.assembly import Json, Stack, packed
from quorumshift.install.changes import Action, ResourceChange

_JSON_STRING = re.compile(r'"(?:[^"\\]|\\.)*"')
_OWNER_PROPERTIES = {
    "AWS::IAM::Policy": "Roles",
    "AWS::Lambda::EventInvokeConfig": "FunctionName",
    "AWS::Lambda::Permission": "FunctionName",
    "AWS::S3::BucketPolicy": "Bucket",
    "AWS::SNS::Subscription": "TopicArn",
    "AWS::SNS::TopicPolicy": "Topics",
    "AWS::SQS::QueuePolicy": "Queues",
}
"""Types that AWS deletes together with another resource → the property that refers to it."""


def with_template(stack: Stack, template: Json) -> Stack:
    """Return a deployed stack with another template, which needs no new packages."""
    key, text = packed(template)
    return replace(stack, template=template, key=key, objects={key: text})


def repair_non_ascii(template: Json, stored_configuration: str) -> Json:
    """Put the configuration's non-ASCII values back into a template that GetTemplate returned.

    GetTemplate returns ``?`` for each such character, unless the template was uploaded with JSON
    escapes (aws-cloudformation/cloudformation-coverage-roadmap, issue 1220). The stored
    configuration always has escapes. The result is a guess, which a change set must confirm.
    """
    text = json.dumps(template)
    for literal in _JSON_STRING.findall(stored_configuration):
        garbled = json.dumps(json.loads(literal).encode("ascii", "replace").decode())
        text = text.replace(garbled, literal)
    repaired: Json = json.loads(text)
    return repaired


def list_unexplained(changes: Sequence[ResourceChange], old: Json, new: Json) -> list[str]:
    """Return the logical IDs that a change set modifies, although neither their definition nor
    anything that they refer to differs between the templates."""

    def is_edited(name: str) -> bool:
        definition = new["Resources"].get(name)
        return definition != old["Resources"].get(name) or any(
            map(is_edited, {*list_references(definition)})
        )

    return [change.resource for change in changes if not is_edited(change.resource)]


def list_needed(changes: Sequence[ResourceChange], template: Json) -> set[str]:
    """Return the logical IDs of the resources that an update to ``template`` expects to exist:
    those that it modifies in place, and those that a changed resource refers to."""
    needed = {change.resource for change in changes if change.action is Action.MODIFY}
    for change in changes:
        needed.update(list_references(template["Resources"].get(change.resource)))
    return needed - {change.resource for change in changes if change.action is not Action.MODIFY}


def remove_from_template(template: Json, resources: Sequence[StackResource]) -> Json:
    """Return the template without these resources, and without those that AWS deleted with them."""
    by_id = {resource.logical_id: resource for resource in resources}
    removed = {*by_id, *_list_owned(template, by_id)}

    def replace_reference(value: Json) -> Any:
        logical_id, attribute = parse_reference(value)
        return _get_attribute(by_id[logical_id], attribute) if logical_id in by_id else value

    result: Json = json.loads(json.dumps(template), object_hook=replace_reference)
    for logical_id in removed:
        del result["Resources"][logical_id]
    for definition in result["Resources"].values():
        dependencies = definition.pop("DependsOn", [])
        dependencies = [dependencies] if isinstance(dependencies, str) else dependencies
        if remaining := [name for name in dependencies if name not in removed]:
            definition["DependsOn"] = remaining
    result.setdefault("Metadata", {}).update(build_recreation_record(template, resources))
    return result


def _list_owned(template: Json, owners: Collection[str]) -> Iterator[str]:
    """Yield the logical IDs of the policies and subscriptions that belong to these resources."""
    for logical_id, definition in template["Resources"].items():
        if key := _OWNER_PROPERTIES.get(definition["Type"]):
            references = list_references(definition["Properties"].get(key))
            if any(name in owners for name in references):
                yield logical_id


def _get_attribute(resource: StackResource, attribute: str) -> str:
    """Return the value that ``Ref`` (an empty ``attribute``) or ``Fn::GetAtt`` had."""
    name = resource.physical_id
    basename = re.split("[:/]", name)[-1]  # of an ARN or a queue's URL
    if attribute in ("Name", "QueueName", "TopicName"):
        return basename
    if attribute not in ("", "Arn", "TopicArn"):
        raise ValueError(f"cannot work out the {attribute} attribute of {resource.describe()}")
    if not (attribute and (arn := RESOURCE_TYPES[resource.type].arn)):
        return name
    _, partition, _, region, account, *_ = resource.stack_id.split(":")
    path = resource.properties.get("Path", "/")
    return f"arn:{partition}:" + arn.format(
        region=region, account=account, path=path, name=name, basename=basename
    )
