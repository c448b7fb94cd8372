"""A refusal never blames someone who didn't start the other deployment."""

import json
from unittest.mock import Mock

import pytest

from quorumshift.domain.deployment.ownership import Owner
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.request.request import Request
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.deployment.ownership import Ownership


@pytest.mark.parametrize(
    ("has_deployment", "is_running", "origin"),
    [
        pytest.param(True, [True], " (execution first, started by alice)", id="its owner runs"),
        pytest.param(True, [False], "", id="the last owner has ended"),
        pytest.param(False, [True], "", id="the owner waits for it too"),
        pytest.param(True, Transient("throttled"), "", id="unknown"),
    ],
)
def test_only_a_running_owner_with_a_deployment_is_named(has_deployment, is_running, origin):
    owner = Owner("arn:first", has_deployment=has_deployment, initiator="alice")
    table = Mock(get=lambda _: Mock(text=json.dumps(to_json(owner))))
    deployments = Mock(active=lambda: "d-1")
    ownership = Ownership(table, Mock(side_effect=is_running), deployments, Mock(), list, 0)
    with pytest.raises(DeploymentActive) as refusal:
        ownership.claim(Mock(request=Request("config"), claim=Mock(owns=False)))
    assert str(refusal.value).startswith(f"deployment d-1 is in progress{origin};")
