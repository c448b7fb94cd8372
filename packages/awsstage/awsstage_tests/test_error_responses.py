"""Tests that the simulator reports unsupported requests as errors, in every AWS protocol."""

import time
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.unsupported import UNSUPPORTED_ERROR_CODE, build_error_response
from awsstage.core.world import World
from awsstage.server import EmbeddedAws, Gate


@pytest.mark.parametrize(
    ("service", "method", "arguments"),
    [
        ("codebuild", "retry_build", {"id": "x"}),
        ("ec2", "describe_fpga_images", {}),
        (
            "cloudformation",
            "describe_stack_drift_detection_status",
            {"StackDriftDetectionId": "x" * 36},
        ),
        ("lambda", "list_code_signing_configs", {}),
    ],
)
def test_an_unsupported_operation_returns_400_and_logs_an_error(
    world: World, service: str, method: str, arguments: dict[str, Any]
) -> None:
    with pytest.raises(ClientError) as caught:
        getattr(world.client(service), method)(**arguments)
    answer = caught.value.response
    assert answer["Error"]["Code"] == UNSUPPORTED_ERROR_CODE
    assert answer["ResponseMetadata"]["HTTPStatusCode"] == 400
    name = caught.value.operation_name
    assert f"{service}:{name} is not supported by the AWS simulator" in answer["Error"]["Message"]
    errors = [event for event in world.events.all("error") if event.data.get("operation") == name]
    assert errors
    assert errors[-1].data["service"] == service


def test_a_simulator_bug_is_reported_with_its_own_error_code_and_logged(
    aws: EmbeddedAws, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clients would retry an InternalFailure (status 500), and mistake it for an AWS outage."""

    def broken(*_: Any) -> Any:
        raise ZeroDivisionError("a bug of ours")

    monkeypatch.setattr("moto.sqs.responses.SQSResponse.list_queues", broken)
    with pytest.raises(ClientError) as caught:
        world.client("sqs").list_queues()
    assert caught.value.response["Error"]["Code"] == "StageBroke"
    assert "ZeroDivisionError: a bug of ours" in str(caught.value)
    assert "a bug of ours" in (world.directory / "aws.log").read_text()


def test_a_missing_resource_keeps_its_normal_not_found_error(world: World) -> None:
    with pytest.raises(ClientError) as caught:
        world.client("lambda").get_function(FunctionName="no-such-function")
    assert caught.value.response["Error"]["Code"] == "ResourceNotFoundException"
    with pytest.raises(ClientError) as caught:
        world.client("s3").head_object(Bucket="no-such-bucket", Key="x")
    assert caught.value.response["Error"]["Code"] == "404"


@pytest.mark.parametrize(
    ("environ", "service", "expected"),
    [
        ({"HTTP_X_AMZ_TARGET": "A.B"}, "ecs", b'"__type": "Code"'),
        (
            {"CONTENT_TYPE": "application/x-www-form-urlencoded"},
            "sns",
            b"<ErrorResponse><Error><Type>Sender</Type><Code>Code</Code>",
        ),
        (
            {"CONTENT_TYPE": "application/x-www-form-urlencoded"},
            "ec2",
            b"<Response><Errors><Error><Code>Code</Code>",
        ),
        ({}, "s3", b"<Error><Code>Code</Code><Message>a &lt; b</Message></Error>"),
        ({}, "scheduler", b'"message": "a < b"'),
    ],
)
def test_an_error_response_uses_the_protocol_of_the_request(
    environ: dict[str, str], service: str, expected: bytes
) -> None:
    status, _, body = build_error_response(environ, service, "Code", "a < b")
    assert status == 400
    assert expected in body


def test_the_http_server_routes_requests_through_the_gate_middleware(aws: EmbeddedAws) -> None:
    """``Gate`` wraps moto, and produces the errors that this module tests."""
    assert isinstance(aws._server.app, Gate)


def test_a_scheduled_eventbridge_rule_is_refused(world: World) -> None:
    with pytest.raises(ClientError, match="scheduled rules are not supported"):
        world.client("events").put_rule(Name="hourly", ScheduleExpression="rate(1 hour)")


def test_an_unsupported_eventbridge_target_is_refused(world: World) -> None:
    events = world.client("events")
    events.put_rule(Name="to-nowhere", EventPattern='{"source": ["x"]}')
    with pytest.raises(ClientError, match="targets can be lambda, logs, sns, sqs, states"):
        events.put_targets(
            Rule="to-nowhere",
            Targets=[{"Id": "1", "Arn": "arn:aws:kinesis:us-east-1:123456789012:stream/x"}],
        )


def test_json_log_filter_patterns_are_refused_and_plain_terms_are_applied(world: World) -> None:
    """moto would silently ignore the JSON pattern."""
    logs = world.client("logs")
    logs.create_log_group(logGroupName="filtered")
    logs.create_log_stream(logGroupName="filtered", logStreamName="one")
    now = int(time.time() * 1000)
    logs.put_log_events(
        logGroupName="filtered",
        logStreamName="one",
        logEvents=[{"timestamp": now, "message": message} for message in ("one", "two")],
    )
    with pytest.raises(ClientError, match=r"filter pattern '\{ \$\.n = 1 \}'"):
        logs.filter_log_events(logGroupName="filtered", filterPattern="{ $.n = 1 }")
    for pattern, expected in (('"two"', ["two"]), ("one", ["one"]), ("", ["one", "two"])):
        found = logs.filter_log_events(logGroupName="filtered", filterPattern=pattern)["events"]
        assert [event["message"] for event in found] == expected
