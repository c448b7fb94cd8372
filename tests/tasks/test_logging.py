"""Tests that handlers log JSON lines that identify their execution and deployment.

``answers_ping`` is the handlers' decorator, which also sets up their logging.
"""

import json
from types import SimpleNamespace

import pytest

from quorumshift.logs import emit_metrics, logger
from tasks.wiring import answers_ping

STATE = {"execution": {"name": "release-7"}, "deployment": {"id": "d-1"}}


@answers_ping
def handler(event, context):
    logger.warning("two\nlines, 100%")
    return {}


@pytest.mark.parametrize(
    ("event", "ids"),
    [
        (STATE, {"execution": "release-7", "deployment": "d-1"}),
        ({"deploymentId": "d-1"}, {"deployment": "d-1"}),
        ({"DeploymentId": "d-1"}, {"deployment": "d-1"}),
        ({"resourceArn": "arn:aws:ecs:::service-deployment/c/s/abc"}, {"deployment": "abc"}),
        ({"requestPayload": {"DeploymentId": "d-1"}}, {"deployment": "d-1"}),
        ({"detail": {"name": "release-7"}}, {"execution": "release-7"}),
        ({"execution": 3, "deployment": {"id": None}}, {}),  # malformed IDs are left out
        (None, {}),
    ],
)
def test_a_record_is_one_json_line_with_the_ids_of_its_event(event, ids, capsys):
    handler(event, SimpleNamespace(aws_request_id="r-1"))
    (line,) = capsys.readouterr().out.splitlines()
    record = {"level": "WARNING", "message": "two\nlines, 100%", "requestId": "r-1"}
    assert json.loads(line) == record | ids


def test_a_handlers_exception_is_logged_with_ids_that_do_not_leak_into_later_messages(capsys):
    """Outside a handler, the logger writes plain text to stderr and escapes control characters."""
    with pytest.raises(KeyError):
        answers_ping(lambda event, _: event["missing"])(STATE, None)
    logger.warning("from the \x1bCLI")
    stdout, stderr = capsys.readouterr()
    ids = {"execution": "release-7", "deployment": "d-1"}
    logged = json.loads(stdout)
    assert logged.pop("location").startswith("tasks/test_logging.py:")
    assert logged == {"level": "ERROR", "message": "KeyError: 'missing'", **ids}
    assert stderr == "from the \\x1bCLI\n"


def test_a_metrics_line_does_not_get_the_execution_and_deployment_ids(capsys):
    answers_ping(lambda *_: emit_metrics({"_aws": {}, "Voters": 3}))(STATE, None)
    assert capsys.readouterr().out == '{"_aws": {}, "Voters": 3}\n'
