"""Tests that access-denied errors include the missing IAM action.

Users get these errors when their policy was written for an earlier release.
"""

import io
import json

import botocore.session
import pytest
from botocore.awsrequest import AWSResponse

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.client import Client
from quorumshift.domain.errors import ObservationFailed
from quorumshift.names import Names


class ResponseBody(io.BytesIO):
    def stream(self):
        yield self.getvalue()


@pytest.mark.parametrize(
    ("service", "operation", "given", "said", "action"),
    [
        ("stepfunctions", "list_state_machines", {}, "denied", "states:ListStateMachines"),
        ("lambda", "invoke", {"FunctionName": "f"}, "denied", "lambda:InvokeFunction"),
        ("ecs", "list_tasks", {}, "ada is not authorized to perform: iam:PassRole", "iam:PassRole"),
    ],
)
def test_an_access_denied_error_includes_the_missing_iam_action(
    service, operation, given, said, action
):
    """``given`` is the call's parameters, and ``said`` is AWS's error message."""
    client = botocore.session.Session().create_client(
        service, "us-east-1", aws_access_key_id="a", aws_secret_access_key="b"
    )
    denial = "AccessDeniedException"
    body = ResponseBody(json.dumps({"__type": denial, "message": said}).encode())
    answer = AWSResponse("", 403, {"x-amzn-errortype": denial, "x-amzn-requestid": "1"}, body)
    client.meta.events.register("before-send", lambda **_: answer)
    wanted = f"your credentials lack the {action} permission.*docs/reference/permissions.md"
    with pytest.raises(ObservationFailed, match=wanted) as raised, readable_errors(Names("sample")):
        getattr(Client(lambda: client), operation)(**given)
    assert action in str(raised.value.__cause__)
