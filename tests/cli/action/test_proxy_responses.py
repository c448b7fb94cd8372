"""Tests the GitHub action with the real AWS CLI, when a proxy responds instead of AWS.

The proxy either returns an HTML page with a success status, or drops the response.
"""

import json
import os
import sys
from pathlib import Path

import pytest

from quorumshift.cli.action import main as action
from quorumshift.cli.action.aws_cli import CallFailed, call_aws
from quorumshift.cli.errors import ExitCode
from tests.adapters.aws.loopback import DROPPED, SIGN_IN_PAGE, Reply, serve_fake_aws

pytestmark = pytest.mark.slow

MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
EXECUTION = "arn:aws:states:us-east-1:123456789012:execution:sample-deploy:github-1-job"
SUCCEEDED_EXECUTION = {
    "executionArn": EXECUTION,
    "stateMachineArn": MACHINE,
    "name": "github-1-job",
    "status": "SUCCEEDED",
    "startDate": 1.0,
    "stopDate": 2.0,
    "input": "{}",
}
AWS_RESPONSES = {
    "StartExecution": {"executionArn": EXECUTION, "startDate": 1.0},
    "DescribeExecution": SUCCEEDED_EXECUTION,
    "GetExecutionHistory": {
        "events": [
            {
                "timestamp": 1.0,
                "type": "PassStateEntered",
                "id": 1,
                "stateEnteredEventDetails": {"name": "Deployed"},
            }
        ]
    },
}


@pytest.fixture
def runner(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Set a GitHub runner's environment variables, and return the folder for the job's summary."""
    environment = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "AWS_ACCESS_KEY_ID": "testing",
        "AWS_SECRET_ACCESS_KEY": "testing",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_MAX_ATTEMPTS": "1",
        "HOME": str(tmp_path),
        "QUORUMSHIFT_STATE_MACHINE": MACHINE,
        "QUORUMSHIFT_EVERY_SECONDS": "0.01",
        "GITHUB_RUN_ID": "1",
        "GITHUB_JOB": "job",
        "GITHUB_STEP_SUMMARY": str(tmp_path / "summary"),
        "GITHUB_OUTPUT": str(tmp_path / "output"),
    }
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    return tmp_path


@pytest.mark.parametrize("reply", [SIGN_IN_PAGE, DROPPED], ids=["html", "dropped"])
def test_an_html_or_dropped_response_is_a_transient_failure_without_an_error_code(
    runner: Path, monkeypatch: pytest.MonkeyPatch, reply: Reply
) -> None:
    with serve_fake_aws(lambda *_: reply) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        with pytest.raises(CallFailed) as raised:
            call_aws("describe-execution", execution_arn=EXECUTION)
    assert raised.value.passing  # the failure is transient
    assert not raised.value.code


def test_the_action_retries_calls_that_get_an_html_page_and_still_deploys(
    runner: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    intercepted_once = {"StartExecution", "GetExecutionHistory"}

    def answer(operation: str, body: bytes) -> Reply:
        if operation in intercepted_once:
            intercepted_once.remove(operation)
            return SIGN_IN_PAGE
        return Reply(json.dumps(AWS_RESPONSES[operation]).encode())

    with serve_fake_aws(answer) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        assert action.main() == ExitCode.DEPLOYED
    assert (runner / "summary").read_text().startswith("## ✅ Deployed")


def test_the_summary_warns_that_the_execution_may_have_started_if_every_call_gets_html(
    runner: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("quorumshift.cli.action.aws_cli.MAX_RETRIES", 1)
    with serve_fake_aws(lambda *_: SIGN_IN_PAGE) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        assert action.main() == ExitCode.BROKEN
    summary = (runner / "summary").read_text()
    assert "reported success for describe-execution but printed nothing" in summary
    assert "Could not confirm whether the execution started." in summary
    assert f"quorumshift stop {EXECUTION.rpartition(':')[2]}" in summary
