"""Finds the resources that a stack still lists, but that were deleted outside CloudFormation.

CloudFormation compares templates, not resources, so a stack update doesn't notice the deletion.
``doctor`` and ``install`` both report what this module finds, with the same advice.
"""

import base64
import json
import shlex
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import cli_options
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.doctor import resource_types as types
from quorumshift.doctor.checks import QueryResult
from quorumshift.doctor.queries import look_up
from quorumshift.doctor.resource_types import RESOURCE_TYPES, Recreation
from quorumshift.domain.deleted_resources import (
    REBUILD,
    RECREATE,
    RECREATE_ROLE,
    advise_on_deleted_secret,
)
from quorumshift.domain.text import and_list, format_count

Json = dict[str, Any]

_RECREATION_KEY = "quorumshift:recreation"
"""Marks a template that lacks the deleted resources, between the two updates that recreate them."""
_WORKERS = 4
"""Few enough to stay below IAM's rate limit."""


@dataclass(frozen=True, slots=True)
class StackResource:
    """A resource as its stack lists it.

    ``template``: the stack's complete template.
    ``application``: set only for a deployment group.
    ``is_removed``: an interrupted recreation has taken it out of the deployed template.
    ``is_scheduled``: it was found to be scheduled for deletion.
    """

    stack_id: str
    logical_id: str
    physical_id: str
    template: Json = field(repr=False, compare=False)
    application: str = ""
    is_removed: bool = False
    is_scheduled: bool = False

    @property
    def stack(self) -> str:
        """The stack's name."""
        return self.stack_id.split("/")[1]

    @property
    def type(self) -> str:
        return str(self.template["Resources"][self.logical_id]["Type"])

    @property
    def name(self) -> str:
        """The resource's name. Its physical ID may be an ARN, which for a secret has a suffix."""
        if self.type == types.SECRET:
            return str(self.properties.get("Name"))
        return self.physical_id.rpartition(":")[2]

    @property
    def identity(self) -> tuple[str, str]:
        """The type and the name by which other checks know it. They find a listener by its port."""
        return self.type, str(
            self.properties.get("Port")
        ) if self.type == types.LISTENER else self.name

    @property
    def properties(self) -> Json:
        return dict(self.template["Resources"][self.logical_id].get("Properties", {}))

    @property
    def can_be_recreated(self) -> bool:
        """Whether the resource can be recreated without affecting the tasks or their traffic.

        A replacement must not reach the ECS service or its task definition, which would start a
        deployment. Nor may it reach an export, because an export that is in use can't change.
        """
        if self.type not in RESOURCE_TYPES or self.is_scheduled:
            return False
        if (
            recreation := RESOURCE_TYPES[self.type].recreation
        ) is not Recreation.UNLESS_TASKS_USE_IT:
            return recreation is Recreation.ALWAYS
        resources, outputs = self.template["Resources"], self.template.get("Outputs", {})
        fixed = [
            *(item for item in resources.values() if item["Type"].startswith("AWS::ECS::")),
            *(output for output in outputs.values() if "Export" in output),
        ]
        return self.logical_id not in list_references(fixed)

    def describe(self) -> str:
        """Return the resource's name and type, for a message."""
        return f"{self.physical_id} ({self.type})"


@dataclass(frozen=True, slots=True)
class Search:
    """The resources that are gone, and those that couldn't be looked up, each with the reason."""

    deleted: tuple[StackResource, ...]
    unknown: Mapping[StackResource, str]

    def describe_unknown(self) -> str:
        """Summarize the failed lookups, or return an empty string."""
        for resource, reason in self.unknown.items():
            count = format_count(len(self.unknown), "resource")
            return f"Could not look for {count}, such as {resource.describe()}: {reason}."
        return ""


def list_stack_names(service_name: str) -> list[str]:
    """Return the names of the stacks that a service can have, in the order of their creation."""
    return [f"{service_name}-{part}" for part in ("network", "service", "deployment")]


def read_inventory(cloudformation: Any, service_name: str) -> list[StackResource]:
    """List the resources of the service's stacks, except for stacks whose creation hasn't
    succeeded or whose deletion has begun."""
    resources = []
    for name in list_stack_names(service_name):
        try:
            (stack,) = cloudformation.describe_stacks(StackName=name)["Stacks"]
        except ClientError as error:
            if aws_error_code(error) == "ValidationError":  # which means that there is none
                continue
            raise
        is_ours = stack.get("Description", "").startswith(f"Service {service_name}: ")
        if is_ours and stack["StackStatus"].startswith(("CREATE_COMPLETE", "UPDATE_", "IMPORT_")):
            template = cloudformation.get_template(StackName=name)["TemplateBody"]
            listing = cloudformation.list_stack_resources
            ids = {
                summary["LogicalResourceId"]: summary["PhysicalResourceId"]
                for summary in paginate(
                    listing, "StackResourceSummaries", "NextToken", StackName=name
                )
                if summary.get("PhysicalResourceId")
                and not summary["ResourceStatus"].startswith(("CREATE_IN_PROGRESS", "DELETE_"))
            }
            resources += list_stack_resources(stack["StackId"], ids, template)
    return resources


def list_stack_resources(
    stack_id: str, physical_ids: Mapping[str, str], template: Json
) -> list[StackResource]:
    """Combine a stack's physical IDs with its template, including any resources that an
    interrupted recreation has removed."""
    template, removed = read_recreation_record(template)
    ids = {**physical_ids, **removed}
    resources = []
    for logical_id, definition in template["Resources"].items():
        if logical_id in ids:
            application = ""
            if definition["Type"] == types.DEPLOYMENT_GROUP:
                name = definition["Properties"]["ApplicationName"]
                application = name if isinstance(name, str) else ids[name["Ref"]]
            resource = StackResource(stack_id, logical_id, ids[logical_id], template, application)
            resources.append(replace(resource, is_removed=logical_id in removed))
    return resources


def build_recreation_record(template: Json, removed: Sequence[StackResource]) -> dict[str, str]:
    """Return the template metadata from which any later run can finish a recreation. It's
    compressed, because a template is limited to 1 MB."""
    ids = {resource.logical_id: resource.physical_id for resource in removed}
    record = json.dumps({"template": template, "removed": ids}).encode()
    return {_RECREATION_KEY: base64.b64encode(zlib.compress(record)).decode()}


def read_recreation_record(template: Json) -> tuple[Json, dict[str, str]]:
    """Return the complete template, and the physical IDs of the resources that this one lacks."""
    if encoded := template.get("Metadata", {}).get(_RECREATION_KEY):
        record = json.loads(zlib.decompress(base64.b64decode(encoded)))
        return record["template"], record["removed"]
    return template, {}


def find_deleted(client: Callable[[str], Any], resources: Sequence[StackResource]) -> Search:
    """Look for each resource of a supported type. A failed call never counts as a deletion."""
    supported = [resource for resource in resources if resource.type in RESOURCE_TYPES]
    # A botocore session can't create two clients at once, so don't leave that to the threads.
    clients = {
        name: client(name) for name in {RESOURCE_TYPES[item.type].service for item in supported}
    }

    function_logs = _read_function_log_groups(clients.get("logs"), supported)

    def read(resource: StackResource) -> QueryResult[types.Description]:
        if resource.is_removed:
            return QueryResult()
        if resource in function_logs:
            return function_logs[resource]
        name = "/".join(filter(None, (resource.application, resource.physical_id)))
        return look_up(lambda: types.describe_resource(clients.__getitem__, resource.type, name))

    deleted, unknown = [], {}
    with ThreadPoolExecutor(_WORKERS) as pool:
        for resource, result in zip(supported, pool.map(read, supported), strict=True):
            if result.unknown:
                unknown[resource] = result.unknown
            elif result.absent:
                deleted.append(resource)
            elif types.is_scheduled_for_deletion(resource.type, result.required):
                deleted.append(replace(resource, is_scheduled=True))
    return Search(tuple(deleted), unknown)


def _read_function_log_groups(
    logs: Any, resources: Sequence[StackResource]
) -> dict[StackResource, QueryResult[types.Description]]:
    """Look up the Lambda functions' log groups in one listing. There are dozens, and the quota for
    DescribeLogGroups is ten calls a second (CloudWatch Logs User Guide, "Quotas")."""
    wanted = [
        resource
        for resource in resources
        if resource.type == types.LOG_GROUP and resource.physical_id.startswith("/aws/lambda/")
    ]
    if not wanted:
        return {}
    names = [resource.physical_id for resource in wanted]
    prefix = names[0]
    while not all(name.startswith(prefix) for name in names):
        prefix = prefix[:-1]
    groups = paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=prefix)
    listing = look_up(lambda: {group["logGroupName"]: group for group in groups})
    found = listing.value or {}
    return {
        resource: QueryResult(found.get(resource.physical_id), unknown=listing.unknown)
        for resource in wanted
    }


def group_by_advice(resources: Sequence[StackResource], profile: str | None) -> dict[str, str]:
    """Map each way of getting resources back to a list of the resources that it applies to."""
    groups: dict[str, list[str]] = {}
    for resource in resources:
        groups.setdefault(_advise(resource, profile), []).append(resource.describe())
    return {advice: and_list(names) for advice, names in groups.items()}


def _advise(resource: StackResource, profile: str | None) -> str:
    if resource.can_be_recreated:
        return RECREATE
    commands: Sequence[str] = ()
    if resource.is_scheduled:
        commands = RESOURCE_TYPES[resource.type].cancel_deletion
    elif resource.type == types.LOG_GROUP:
        commands = ["logs create-log-group --log-group-name"]
        if days := resource.properties.get("RetentionInDays"):
            commands += [f"logs put-retention-policy --retention-in-days {days} --log-group-name"]
    if commands:
        region = resource.stack_id.split(":")[3]
        rest = shlex.join((resource.physical_id, *cli_options(region, profile)))
        return "run " + and_list([f"`aws {command} {rest}`" for command in commands])
    if resource.type == types.SECRET:
        return advise_on_deleted_secret(resource.name)
    return RECREATE_ROLE if resource.type == types.ROLE else REBUILD


def parse_reference(value: Json) -> tuple[str, str]:
    """Return the logical ID and the attribute in a ``Ref`` or ``Fn::GetAtt``, or empty strings."""
    if value.keys() == {"Ref"}:
        return value["Ref"], ""
    if value.keys() == {"Fn::GetAtt"}:
        logical_id, attribute = value["Fn::GetAtt"]
        return logical_id, attribute
    return "", ""


def list_references(value: Any) -> Iterator[str]:
    """Yield the logical IDs that a part of a template refers to."""
    if isinstance(value, dict):
        if logical_id := parse_reference(value)[0]:
            yield logical_id
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from list_references(item)
