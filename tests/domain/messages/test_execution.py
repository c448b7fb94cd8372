"""Tests how an execution's result is classified, and the links to the AWS console."""

from typing import Any

import pytest

from quorumshift.domain.messages.console import link_to_alarm, link_to_build, link_to_execution
from quorumshift.domain.messages.execution import (
    Execution,
    ExecutionResult,
    Position,
    classify_execution,
)

WITH_DEPLOYMENT = {"deployment": {"id": "d-1"}}


@pytest.mark.parametrize(
    ("status", "last", "document", "expected"),
    [
        ("RUNNING", "PollDeployment", WITH_DEPLOYMENT, ExecutionResult.RUNNING),
        ("SUCCEEDED", "Deployed", WITH_DEPLOYMENT, ExecutionResult.DEPLOYED),
        ("SUCCEEDED", "Skipped", {}, ExecutionResult.SKIPPED),
        ("FAILED", "RolledBack", WITH_DEPLOYMENT, ExecutionResult.ROLLED_BACK),
        ("FAILED", "Failed", {}, ExecutionResult.REFUSED),
        ("PENDING_REDRIVE", "Observe", WITH_DEPLOYMENT, ExecutionResult.RUNNING),
        ("FAILED", "Failed", WITH_DEPLOYMENT, ExecutionResult.FAILED),
        # The execution changed the service ("touched"), although it has no deployment ID.
        ("FAILED", "Failed", {"outcome": {"touched": True}}, ExecutionResult.FAILED),
        # An outcome in another release's format is ignored.
        ("FAILED", "Failed", {"outcome": "another version's"}, ExecutionResult.REFUSED),
        ("ABORTED", "VerifyRaft", {}, ExecutionResult.REFUSED),
        # A deployment may already exist.
        ("ABORTED", "CreateDeployment", {}, ExecutionResult.STOPPED),
        ("ABORTED", "WaitForDeployment", WITH_DEPLOYMENT, ExecutionResult.STOPPED),
        ("ABORTED", "RolledBack", WITH_DEPLOYMENT, ExecutionResult.STOPPED),
        ("TIMED_OUT", "PollRollback", WITH_DEPLOYMENT, ExecutionResult.TIMED_OUT),
        ("TIMED_OUT", "VerifyRaft", {}, ExecutionResult.REFUSED),
    ],
)
def test_execution_result_follows_from_its_status_last_state_and_data(
    status: str, last: str, document: dict[str, Any], expected: ExecutionResult
) -> None:
    """``REFUSED`` means that the execution ended before it could have created a deployment."""
    assert classify_execution(status, Position(last, document)) is expected


@pytest.mark.parametrize(
    ("status", "running"),
    [
        ("RUNNING", True),
        ("PENDING_REDRIVE", True),
        ("SUCCEEDED", False),
        ("FAILED", False),
        ("ABORTED", False),
        ("TIMED_OUT", False),
    ],
)
def test_execution_reports_whether_it_is_running_and_its_start_time(
    status: str, running: bool
) -> None:
    found = Execution("arn:e", "e", status, 1_790_000_000.75, None, {}, "", "")
    assert found.running is running
    assert found.since == "2026-09-21T14:13:20+00:00"


# Links into the console, in each partition.


ACCOUNT_ID = "123456789012"


@pytest.mark.parametrize(
    ("partition", "region", "host"),
    [
        ("aws", "eu-west-1", "eu-west-1.console.aws.amazon.com"),
        ("aws-cn", "cn-north-1", "cn-north-1.console.amazonaws.cn"),
        ("aws-us-gov", "us-gov-west-1", "us-gov-west-1.console.amazonaws-us-gov.com"),
    ],
)
def test_console_links_use_the_host_of_the_arns_partition(
    partition: str, region: str, host: str
) -> None:
    arn = f"arn:{partition}:states:{region}:{ACCOUNT_ID}:execution:sample-deploy:one"
    assert link_to_execution(arn) == (
        f"https://{host}/states/home?region={region}#/v2/executions/details/{arn}"
    )
    build = f"arn:{partition}:codebuild:{region}:{ACCOUNT_ID}:build/sample-build:0f-1"
    assert link_to_build(build) == (
        f"https://{host}/codesuite/codebuild/{ACCOUNT_ID}/projects/sample-build/"
        f"build/sample-build%3A0f-1/?region={region}"
    )
    alarm = f"arn:{partition}:cloudwatch:{region}:{ACCOUNT_ID}:alarm:blue: a/b"
    assert link_to_alarm(alarm) == (
        f"https://{host}/cloudwatch/home?region={region}#alarmsV2:alarm/blue%3A%20a%2Fb"
    )


@pytest.mark.parametrize("page", [link_to_execution, link_to_build, link_to_alarm])
@pytest.mark.parametrize(
    "arn",
    ["", "one", "arn:aws", "ARN:aws:x:r:1:z", f"arn:aws-iso:x:us-iso-east-1:{ACCOUNT_ID}:y:z"],
)
def test_an_invalid_arn_or_unknown_partition_has_no_link(page: object, arn: str) -> None:
    assert callable(page)
    assert page(arn) == ""
