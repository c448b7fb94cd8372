"""Custom resources: a Lambda function gets the request, and puts its answer at a signed URL of S3
(CloudFormation User Guide, "Custom resource request objects").

The function is called once, and must have answered when it ends. If it fails a request, it also
gets the request of the rollback.
"""

from __future__ import annotations

import json
import uuid
from typing import Any

from awsstage.core.world import World

TYPE = "AWS::CloudFormation::CustomResource"
_BUCKET = "cloudformation-custom-resource-response"

Json = dict[str, Any]


class CustomFailed(Exception):
    """The function has failed the request, or has not answered it."""


def create(world: World, stack: str, logical_id: str, properties: Json) -> str:
    """Return the physical id. ``stack``: its id. Raises :class:`CustomFailed`."""
    answer = _ask(world, logical_id, "Create", StackId=stack, ResourceProperties=properties)
    if answer["Status"] != "SUCCESS":
        undo = {"StackId": stack, "PhysicalResourceId": answer["PhysicalResourceId"]}
        _fail(answer, _ask(world, logical_id, "Delete", ResourceProperties=properties, **undo))
    return str(answer["PhysicalResourceId"])


def update(
    world: World, stack: str, logical_id: str, physical_id: str, before: Json, after: Json
) -> str:
    """Return the physical id from now on. Raises :class:`CustomFailed`."""

    def change(old: Json, new: Json) -> Json:
        both = {"OldResourceProperties": old, "ResourceProperties": new}
        return _ask(
            world, logical_id, "Update", StackId=stack, PhysicalResourceId=physical_id, **both
        )

    answer = change(before, after)
    if answer["Status"] != "SUCCESS":
        _fail(answer, change(after, before))
    if answer["PhysicalResourceId"] != physical_id:  # that counts as a replacement
        _ask(
            world,
            logical_id,
            "Delete",
            StackId=stack,
            PhysicalResourceId=physical_id,
            ResourceProperties=before,
        )
    return str(answer["PhysicalResourceId"])


def delete(world: World, stack: str, logical_id: str, physical_id: str, properties: Json) -> None:
    """``stack``: its id. Raises :class:`CustomFailed`."""
    which = {"StackId": stack, "PhysicalResourceId": physical_id}
    answer = _ask(world, logical_id, "Delete", ResourceProperties=properties, **which)
    if answer["Status"] != "SUCCESS":
        raise CustomFailed(str(answer.get("Reason")))


def _fail(answer: Json, rollback: Json) -> None:
    stuck = "" if rollback["Status"] == "SUCCESS" else "UPDATE_ROLLBACK_FAILED after: "
    raise CustomFailed(f"{stuck}{answer.get('Reason')}")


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
        return dict(json.load(s3.get_object(**where)["Body"]))
    except s3.exceptions.NoSuchKey:
        said = ran["Payload"].read().decode(errors="replace")
        raise CustomFailed(f"the function did not answer the {kind}: {said}") from None


def _as_text(value: Any) -> Any:
    """CloudFormation sends numbers and booleans as strings."""
    if isinstance(value, dict):
        return {key: _as_text(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_as_text(each) for each in value]
    return value if isinstance(value, str) else json.dumps(value)
