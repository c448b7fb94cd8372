"""Creates, updates and deletes custom resources.

A Lambda function receives each request, and uploads its response to a presigned S3 URL
(CloudFormation User Guide, "Custom resource request objects"). CloudFormation invokes it
asynchronously (Lambda Developer Guide, "Using AWS Lambda with CloudFormation"), so a throttled
request is delayed. Here, the function runs only once, and must respond before it returns.
"""

import json
import uuid
from typing import Any

from awsstage.cloudformation.stack_events import list_live_stacks
from awsstage.cloudformation.template import Json, Resource
from awsstage.core.limits import POLL_SECONDS
from awsstage.core.world import World

TYPE = "AWS::CloudFormation::CustomResource"
_BUCKET = "cloudformation-custom-resource-response"
_MAX_RESPONSE_BYTES = 4096


class CustomFailed(Exception):
    """The function reported a failure, or sent no valid response."""


class CreateFailed(CustomFailed):
    """A Create request failed during a stack update, whose rollback must delete ``resource``."""

    def __init__(self, reason: str, resource: Resource) -> None:
        super().__init__(reason)
        self.resource = resource


def create(world: World, stack_id: str, logical_id: str, definition: Json) -> tuple[str, Json]:
    """Send the Create request, and return the physical ID and ``Data``.

    Raises :class:`CustomFailed`. A resource whose creation failed still gets a Delete request: from
    the rollback during a stack update, and otherwise immediately.
    """
    properties = definition["Properties"]
    response = _send_request(
        world, logical_id, "Create", StackId=stack_id, ResourceProperties=properties
    )
    if response["Status"] == "SUCCESS":
        return _parse_response(response)
    reason = str(response.get("Reason"))
    resource = Resource(logical_id, response["PhysicalResourceId"], definition, properties)
    if any(
        stack.stack_id == stack_id and stack.status == "UPDATE_IN_PROGRESS"
        for stack in list_live_stacks()
    ):
        raise CreateFailed(reason, resource)
    try:
        delete(world, stack_id, resource)
    except CustomFailed as error:
        raise CustomFailed(f"{reason}; then ROLLBACK_FAILED: {error}") from error
    raise CustomFailed(reason)


def update(world: World, stack_id: str, resource: Resource, before: Json) -> tuple[str, Json]:
    """Send the Update request, with ``before`` as the old properties. Return the new physical ID
    and ``Data``, or raise :class:`CustomFailed`."""
    fields = {**_build_request_fields(stack_id, resource), "OldResourceProperties": before}
    return _parse_response(_send_request(world, resource.logical_id, "Update", **fields))


def delete(world: World, stack_id: str, resource: Resource) -> None:
    """Send the Delete request. Raises :class:`CustomFailed`."""
    _parse_response(
        _send_request(
            world, resource.logical_id, "Delete", **_build_request_fields(stack_id, resource)
        )
    )


def _build_request_fields(stack_id: str, resource: Resource) -> Json:
    return {
        "StackId": stack_id,
        "PhysicalResourceId": resource.physical_id,
        "ResourceProperties": resource.properties,
    }


def _parse_response(response: Json) -> tuple[str, Json]:
    """Return a successful response's physical ID and ``Data``, or raise :class:`CustomFailed`."""
    if response["Status"] != "SUCCESS":
        raise CustomFailed(str(response.get("Reason")))
    return str(response["PhysicalResourceId"]), response.get("Data") or {}


def _send_request(world: World, logical_id: str, request_type: str, **fields: Any) -> Json:
    """Invoke the resource's function, and return the response that it uploaded to S3."""
    s3 = world.client("s3")
    request_id = str(uuid.uuid4())
    s3.create_bucket(Bucket=_BUCKET)
    location = {"Bucket": _BUCKET, "Key": request_id}
    event = {
        "RequestType": request_type,
        "RequestId": request_id,
        "LogicalResourceId": logical_id,
        "ResourceType": TYPE,
        "ResponseURL": s3.generate_presigned_url("put_object", location),
        **_stringify_scalars(fields),
    }
    function = fields["ResourceProperties"]["ServiceToken"]
    invocation = _invoke(world, function, event)
    try:
        response = s3.get_object(**location)["Body"].read()
    except s3.exceptions.NoSuchKey:
        output = invocation["Payload"].read().decode(errors="replace")
        raise CustomFailed(f"the function did not answer the {request_type}: {output}") from None
    if len(response) > _MAX_RESPONSE_BYTES:
        raise CustomFailed("Response object is too long.")
    return dict(json.loads(response))


def _invoke(world: World, function: str, event: Json) -> Any:
    """Invoke the function as soon as Lambda has room for it."""
    lambdas = world.client("lambda")
    while True:
        try:
            return lambdas.invoke(FunctionName=function, Payload=json.dumps(event))
        except lambdas.exceptions.TooManyRequestsException:
            if world.stopping.wait(POLL_SECONDS):
                raise


def _stringify_scalars(value: Any) -> Any:
    """Recursively convert numbers and booleans to strings, as CloudFormation does in a request."""
    if isinstance(value, dict):
        return {key: _stringify_scalars(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_stringify_scalars(item) for item in value]
    return value if isinstance(value, str) else json.dumps(value)
