"""Tests the error messages of an installation or update whose Lambda functions fail.

``packages/guard/guard_tests/simulations/test_removal.py`` has the end-to-end tests.
"""

import json
from unittest.mock import Mock

import pytest

from quorumshift.adapters.aws.installation import why_not_migrated, why_unreached
from quorumshift.adapters.aws.table import DynamoTable
from quorumshift.domain.errors import Transient


@pytest.mark.parametrize(
    ("answer", "nodes", "said"),
    [
        ({"errorType": Transient.__name__, "errorMessage": "no ecs.example"}, False, "NAT gateway"),
        (
            {"errorMessage": "Task timed out after 50.00 seconds"},
            False,
            "cannot reach the AWS APIs",
        ),
        ({"errorType": "MissingResource", "errorMessage": "no secret"}, True, "no secret"),
        ({"errorType": "MissingResource", "errorMessage": "no secret"}, False, ""),
    ],
)
def test_first_installation_reports_why_its_lambda_function_failed(answer, nodes, said):
    """``nodes`` is whether the function must also reach the nodes. ``said`` is part of the expected
    message, or "" if the failure is ignored."""
    payload = Mock(read=lambda: json.dumps(answer))
    lambdas = Mock(invoke=lambda **_: {"FunctionError": "Unhandled", "Payload": payload})
    why = why_unreached(lambdas, "observe", Mock(now=lambda: 0), 0, nodes=nodes)
    assert said in why
    assert bool(why) == bool(said)


def test_update_that_cannot_reach_dynamodb_suggests_a_gateway_endpoint():
    down = Mock(get_item=Mock(side_effect=Transient("no reply from AWS")))
    with pytest.raises(Transient) as raised:
        DynamoTable(down, "guard").get("state")
    payload = Mock(read=lambda: json.dumps({"errorMessage": str(raised.value)}))
    lambdas = Mock(invoke=lambda **_: {"FunctionError": "Unhandled", "Payload": payload})
    why = why_not_migrated(lambdas, "reconcile", Mock(now=lambda: 0), 0)
    assert "gateway endpoint com.amazonaws.REGION.dynamodb" in why
