"""Custom resources: a Lambda function gets the request, and puts its answer at a signed URL of S3
(CloudFormation User Guide, "Custom resource request objects").

The function is called once, and must have answered when it ends.
"""

from __future__ import annotations

import json
import uuid
from typing import Any

from awsstage.cloudformation.stack_events import stacks
from awsstage.cloudformation.template import Json, Resource
from awsstage.core.world import World

TYPE = "AWS::CloudFormation::CustomResource"
_BUCKET = "cloudformation-custom-resource-response"
_MAX_RESPONSE_BYTES = 4096


class CustomFailed(Exception):
    """The function has failed the request, or has not answered it."""


class CreateFailed(CustomFailed):
    """A Create request failed during a stack update, whose rollback must delete ``resource``."""

    def __init__(self, reason: str, resource: Resource) -> None:
        super().__init__(reason)
        self.resource = resource


def create(world: World, stack_id: str, logical_id: str, definition: Json) -> tuple[str, Json]:
    """Return the physical ID and the ``Data``. Raises :class:`CustomFailed`."""
    properties = definition["Properties"]
    answer = _ask(world, logical_id, "Create", StackId=stack_id, ResourceProperties=properties)
    if answer["Status"] == "SUCCESS":
        return _result(answer)
    reason = str(answer.get("Reason"))
    resource = Resource(logical_id, answer["PhysicalResourceId"], definition, properties)
    if any(one.stack_id == stack_id and one.status == "UPDATE_IN_PROGRESS" for one in stacks()):
        raise CreateFailed(reason, resource)
    try:
        delete(world, stack_id, resource)
    except CustomFailed as error:
        raise CustomFailed(f"{reason}; then ROLLBACK_FAILED: {error}") from error
    raise CustomFailed(reason)


def update(world: World, stack_id: str, resource: Resource, before: Json) -> tuple[str, Json]:
    """Return the new physical ID and ``Data``. Raises :class:`CustomFailed`."""
    fields = {**_request_fields(stack_id, resource), "OldResourceProperties": before}
    return _result(_ask(world, resource.logical_id, "Update", **fields))


def delete(world: World, stack_id: str, resource: Resource) -> None:
    """Send the Delete request. Raises :class:`CustomFailed`."""
    _result(_ask(world, resource.logical_id, "Delete", **_request_fields(stack_id, resource)))


def _request_fields(stack_id: str, resource: Resource) -> Json:
    return {
        "StackId": stack_id,
        "PhysicalResourceId": resource.physical_id,
        "ResourceProperties": resource.properties,
    }


def _result(answer: Json) -> tuple[str, Json]:
    if answer["Status"] != "SUCCESS":
        raise CustomFailed(str(answer.get("Reason")))
    return str(answer["PhysicalResourceId"]), answer.get("Data") or {}


def _ask(world: World, logical_id: str, kind: str, **more: Any) -> Json:
    s3, request = world.client("s3"), str(uuid.uuid4())
    s3.create_bucket(Bucket=_BUCKET)
    where = {"Bucket": _BUCKET, "Key": request}
    event = {
        "RequestType": kind,
        "RequestId": request,
        "LogicalResourceId": logical_id,
        "ResourceType": TYPE,
        "ResponseURL": s3.generate_presigned_url("put_object", where),
        **_as_text(more),
    }
    function = more["ResourceProperties"]["ServiceToken"]
    ran = world.client("lambda").invoke(FunctionName=function, Payload=json.dumps(event))
    try:
        response = s3.get_object(**where)["Body"].read()
    except s3.exceptions.NoSuchKey:
        said = ran["Payload"].read().decode(errors="replace")
        raise CustomFailed(f"the function did not answer the {kind}: {said}") from None
    if len(response) > _MAX_RESPONSE_BYTES:
        raise CustomFailed("Response object is too long.")
    return dict(json.loads(response))


def _as_text(value: Any) -> Any:
    """CloudFormation sends numbers and booleans as strings."""
    if isinstance(value, dict):
        return {key: _as_text(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_as_text(each) for each in value]
    return value if isinstance(value, str) else json.dumps(value)
