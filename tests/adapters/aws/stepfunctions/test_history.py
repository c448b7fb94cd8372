"""Tests parsing Step Functions executions and history events from the SDK and the AWS CLI."""

from datetime import UTC, datetime
from typing import Any

import pytest

from quorumshift.adapters.aws.stepfunctions.executions import HandoverHistories
from quorumshift.adapters.aws.stepfunctions.history import (
    read_event,
    read_execution,
    to_epoch_seconds,
)
from quorumshift.domain.errors import Transient
from quorumshift.domain.messages.execution import Event, EventType
from tests.adapters.aws.api import Api, make_client_error


@pytest.mark.parametrize(
    "written",
    [
        1795416299.25,
        datetime(2026, 11, 23, 6, 44, 59, 250_000, UTC),
        "2026-11-23T06:44:59.250000+00:00",
        "2026-11-23T07:44:59.250+01:00",
        "2026-11-23T06:44:59.250Z",
    ],
)
def test_sdk_and_cli_timestamp_formats_convert_to_epoch_seconds(written: Any) -> None:
    assert to_epoch_seconds(written) == 1795416299.25


def parse_event(kind: str, **details: Any) -> Event | None:
    return read_event({"id": 7, "type": kind, "timestamp": 1.5, **details})


def test_state_exited_event_includes_the_states_output() -> None:
    left = {"name": "PollBuild", "output": '{"build": {"status": "running"}}'}
    assert parse_event("TaskStateExited", stateExitedEventDetails=left) == Event(
        7, 1.5, EventType.LEFT, "PollBuild", {"build": {"status": "running"}}
    )


@pytest.mark.parametrize("output", ['{"build": {"sta', "[1]", None])
def test_truncated_or_non_object_output_is_read_as_empty(output: Any) -> None:
    found = parse_event("TaskStateExited", stateExitedEventDetails={"name": "X", "output": output})
    assert found is not None
    assert found.document == {}


@pytest.mark.parametrize(
    ("kind", "mark", "error"),
    [
        ("LambdaFunctionTimedOut", EventType.FAILED, "LambdaFunctionTimedOut"),
        ("ExecutionTimedOut", EventType.ENDED, ""),
        ("ExecutionAborted", EventType.ENDED, ""),
    ],
)
def test_event_type_is_the_default_error_for_a_failed_task_but_not_an_ended_execution(
    kind: str, mark: EventType, error: str
) -> None:
    assert parse_event(kind) == Event(7, 1.5, mark, error=error)


def test_cause_is_extracted_from_lambdas_error_json() -> None:
    cause = '{"errorMessage": "nobody answers", "errorType": "Transient"}'
    failed = parse_event(
        "LambdaFunctionFailed", lambdaFunctionFailedEventDetails={"error": "T", "cause": cause}
    )
    assert failed == Event(7, 1.5, EventType.FAILED, error="T", cause="nobody answers")


def test_redrive_event_includes_the_redrive_count() -> None:
    details = {"redriveCount": 2}
    assert parse_event("ExecutionRedriven", executionRedrivenEventDetails=details) == Event(
        7, 1.5, EventType.REDRIVEN, count=2
    )


@pytest.mark.parametrize("kind", ["LambdaFunctionScheduled", "TaskSucceeded", "FromTomorrow"])
def test_irrelevant_and_unknown_event_types_are_skipped(kind: str) -> None:
    assert parse_event(kind) is None


def test_an_execution_is_the_same_from_an_sdk_and_from_the_cli() -> None:
    plain = {"executionArn": "arn:e", "name": "e", "status": "FAILED", "input": '{"image": "v2"}'}
    end = {"error": "AlarmRang", "cause": "it rang"}
    sdk = {"startDate": datetime.fromtimestamp(5, UTC), "stopDate": datetime.fromtimestamp(9, UTC)}
    cli = {"startDate": "1970-01-01T00:00:05Z", "stopDate": 9.0}
    read = read_execution({**plain, **end, **sdk})
    assert read == read_execution({**plain, **end, **cli})
    assert (read.started, read.stopped, read.request) == (5.0, 9.0, {"image": "v2"})


# Polling the histories of a deployment's handovers.


MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:app-handover"
NOW = datetime.now(UTC)


def get_history(**parameters: Any) -> Any:
    """Fake GetExecutionHistory. Only the handover and the first reverse handover exist."""
    if not str(parameters["executionArn"]).endswith(("-green", "-blue-1")):
        return make_client_error("ExecutionDoesNotExist")
    return {"events": [{"id": 1, "type": "ExecutionStarted", "timestamp": NOW}]}


def test_events_read_before_an_error_are_returned_by_the_next_poll() -> None:
    def failing(**asked: Any) -> Any:
        missing = asked["executionArn"].endswith("blue-1")
        return Transient("no reply") if missing else get_history(**asked)

    api = Api("stepfunctions", get_execution_history=failing)
    histories = HandoverHistories(api, MACHINE)
    with pytest.raises(Transient):
        histories.read_new_events("d-1")
    api.answers["get_execution_history"] = get_history
    assert len(histories.read_new_events("d-1")) == 2  # one event from each execution
    assert histories.read_new_events("d-1") == []


def test_poll_stops_at_the_first_handover_execution_that_does_not_exist() -> None:
    """The web page polls several times a second, and AWS counts the calls."""
    api = Api("stepfunctions", get_execution_history=get_history)
    HandoverHistories(api, MACHINE).read_new_events("d-1")
    asked = [
        str(call["executionArn"]).rpartition(":")[2] for call in api.asked("get_execution_history")
    ]
    assert asked == ["d-1-green", "d-1-blue-1", "d-1-blue-2"]
