"""Tests the ``keep_revision`` custom resource's responses to CloudFormation.

``tests/usecases/deployment/test_stack_settings.py`` tests the revisions that it copies.
"""

import json
from unittest.mock import Mock

import pytest

from quorumshift.adapters.aws import keep_revision


@pytest.fixture
def send(monkeypatch):
    put = Mock()
    monkeypatch.setattr(keep_revision.urllib.request, "urlopen", put)
    monkeypatch.setattr(keep_revision.botocore.session, "get_session", Mock())

    def send_request(kind, count, physical_id="none", error=None):
        monkeypatch.setattr(keep_revision, "keep_revision", Mock(side_effect=error))
        event = dict.fromkeys(("StackId", "RequestId", "LogicalResourceId"), "id") | {
            "RequestType": kind,
            "PhysicalResourceId": physical_id,
            "ResponseURL": "http://127.0.0.1:9",
            "ResourceProperties": {"Service": "app", "ServiceProperties": {"desiredCount": count}},
        }
        keep_revision.handler(event, None)
        return json.loads(put.call_args.args[0].data)

    return send_request


def test_an_ecs_error_fails_the_update_but_not_its_rollback_or_a_deletion(send):
    """The update raises the desired count from 3 to 5, and its rollback restores 3. The physical ID
    is a hash of the last accepted properties, so the rollback doesn't need to call ECS."""
    error = OSError("throttled")
    failed = send("Update", 5, send("Create", 3)["PhysicalResourceId"], error)
    assert failed["Status"] == "FAILED"
    assert "throttled" in failed["Reason"]
    assert send("Update", 3, failed["PhysicalResourceId"], error)["Status"] == "SUCCESS"
    assert send("Delete", 5, error=error)["Status"] == "SUCCESS"
