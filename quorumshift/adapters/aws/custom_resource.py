"""Answers CloudFormation for a custom resource (CloudFormation Template Reference, "Custom resource
request and response reference")."""

import json
import urllib.request
from collections.abc import Mapping
from typing import Any

_DELETING = ("DELETE_IN_PROGRESS", "ROLLBACK_IN_PROGRESS")
"""The second is the rollback of a stack's creation, which deletes all its resources too."""


def is_being_deleted(cloudformation: Any, stack: str) -> bool:
    """Whether the whole stack is being deleted. A resource also gets a ``Delete`` from an update
    that removes it, and from the rollback of an update that added it."""
    return _read_stack_status(cloudformation, stack) in _DELETING


def is_being_created(cloudformation: Any, stack: str) -> bool:
    """Whether the whole stack is new. An update that adds a resource sends ``Create`` too."""
    return _read_stack_status(cloudformation, stack) == "CREATE_IN_PROGRESS"


def is_rolling_back(cloudformation: Any, stack: str) -> bool:
    """Whether an update is being undone. That sends ``Update`` too."""
    return _read_stack_status(cloudformation, stack) == "UPDATE_ROLLBACK_IN_PROGRESS"


def _read_stack_status(cloudformation: Any, stack: str) -> str:
    (description,) = cloudformation.describe_stacks(StackName=stack)["Stacks"]
    return str(description["StackStatus"])


def send_response(request: Mapping[str, Any], failure: str) -> None:
    """Send the result; ``failure`` is empty for a success. The physical id never changes, so no
    update counts as a replacement."""
    body = {
        **{key: request[key] for key in ("StackId", "RequestId", "LogicalResourceId")},
        "Status": "FAILED" if failure else "SUCCESS",
        "Reason": failure,
        "PhysicalResourceId": request.get("PhysicalResourceId", request["LogicalResourceId"]),
    }
    # The URL is signed for an empty content type.
    put = urllib.request.Request(
        request["ResponseURL"], json.dumps(body).encode(), {"Content-Type": ""}, method="PUT"
    )
    urllib.request.urlopen(put, timeout=20).close()
