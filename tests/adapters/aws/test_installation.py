"""What a first installation says if its functions fail. ``tests/engines/rolling/test_removal.py``
has the real ends."""

import json
from unittest.mock import Mock

import pytest

from quorumshift.adapters.aws.installation import why_unreached
from quorumshift.domain.errors import Transient


@pytest.mark.parametrize(
    ("answer", "nodes", "said"),
    [
        ({"errorType": Transient.__name__, "errorMessage": "no ecs.example"}, False, "NAT gateway"),
        ({"errorMessage": "Task timed out after 50.00 seconds"}, False, "cannot reach AWS"),
        ({"errorType": "MissingResource", "errorMessage": "no secret"}, True, "no secret"),
        ({"errorType": "MissingResource", "errorMessage": "no secret"}, False, ""),
    ],
)
def test_a_first_installation_says_what_its_functions_cannot_reach(answer, nodes, said):
    payload = Mock(read=lambda: json.dumps(answer))
    lambdas = Mock(invoke=lambda **_: {"FunctionError": "Unhandled", "Payload": payload})
    why = why_unreached(lambdas, "observe", Mock(now=lambda: 0), 0, nodes=nodes)
    assert (said in why, bool(why)) == (True, bool(said))
