"""Tests that RedriveExecution resumes from the unsuccessful state, as AWS documents."""

import json
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.testing.machines import Machines, list_event_types, start, task, wait_for_execution
from awsstage.testing.plugin import Functions
from awsstage.testing.service import until

SOURCE = """
import json, os, pathlib, time

def note(event, context):
    with open(os.environ["NOTES"], "a") as notes:
        notes.write(json.dumps(event) + "\\n")
    return "noted"

def slow(event, context):
    note(event, context)
    while os.path.exists(os.environ["HOLD"]):
        time.sleep(0.01)
    return "slow"

def refuse(event, context): raise RuntimeError("no")
"""
LONG_WAIT_STATES = {"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}}


@pytest.fixture
def notes(tmp_path: Path) -> Callable[[str], list[Any]]:
    """``notes("slow")`` returns the inputs that a function has recorded in the file ``slow``."""

    def read(name: str) -> list[Any]:
        file = tmp_path / name
        lines = file.read_text("utf-8").splitlines() if file.exists() else []
        return [json.loads(line) for line in lines]

    return read


def stop_execution(world: World, execution: str) -> None:
    world.client("stepfunctions").stop_execution(executionArn=execution, error="ByHand")


def redrive_execution(world: World, execution: str, **options: str) -> Any:
    response = world.client("stepfunctions").redrive_execution(executionArn=execution, **options)
    return response["redriveDate"]


def describe_execution(world: World, execution: str) -> dict[str, Any]:
    return dict(world.client("stepfunctions").describe_execution(executionArn=execution))


def test_redrive_reruns_the_interrupted_state_but_not_the_states_that_succeeded(
    world: World,
    machine: Machines,
    functions: Functions,
    notes: Callable[[str], list[Any]],
    tmp_path: Path,
) -> None:
    hold = tmp_path / "hold"
    hold.touch()
    first = functions(SOURCE, "note", NOTES=str(tmp_path / "first"))["note"]
    slow = functions(SOURCE, "slow", NOTES=str(tmp_path / "slow"), HOLD=str(hold))["slow"]
    states = {
        "First": task(first, ResultPath="$.first", Next="Slow"),
        "Slow": task(slow, ResultPath="$.slow", End=True),
    }
    execution = start(world, machine(states), {"asked": 1})
    until(lambda: len(notes("slow")) == 1)
    before = describe_execution(world, execution)
    assert (before["redriveCount"], before["redriveStatus"]) == (0, "NOT_REDRIVABLE")
    stop_execution(world, execution)
    assert describe_execution(world, execution)["redriveStatus"] == "REDRIVABLE"
    assert list_event_types(world, execution)[-1] == "ExecutionAborted"

    redrive_execution(world, execution)
    again = describe_execution(world, execution)
    assert (again["status"], again["redriveCount"]) == ("RUNNING", 1)
    assert again["startDate"] == before["startDate"]
    assert not {"stopDate", "error", "cause"} & set(again)
    until(lambda: len(notes("slow")) == 2)  # while the first call has not ended
    hold.unlink()
    result = wait_for_execution(world, execution)

    assert json.loads(result["output"]) == {"asked": 1, "first": "noted", "slow": "slow"}
    assert notes("first") == [{"asked": 1}]
    assert notes("slow") == [{"asked": 1, "first": "noted"}] * 2
    assert_history_shows_both_attempts(world, execution)


def assert_history_shows_both_attempts(world: World, execution: str) -> None:
    slow_again = ["TaskStateEntered", "LambdaFunctionScheduled", "LambdaFunctionStarted"]
    ends = ["LambdaFunctionSucceeded", "TaskStateExited"]
    assert list_event_types(world, execution) == [
        "ExecutionStarted",
        *slow_again,
        *ends,
        *slow_again,
        "ExecutionAborted",
        "ExecutionRedriven",
        *slow_again,
        *ends,
        "ExecutionSucceeded",
    ]
    history = world.client("stepfunctions").get_execution_history(executionArn=execution)["events"]
    assert [event["id"] for event in history] == list(range(1, len(history) + 1))
    (redriven,) = [event for event in history if event["type"] == "ExecutionRedriven"]
    assert redriven["executionRedrivenEventDetails"] == {"redriveCount": 1}


def test_redrive_restarts_a_stopped_wait_state(
    world: World, machine: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    execution = start(world, machine(LONG_WAIT_STATES))
    stop_execution(world, execution)
    monkeypatch.setattr(world, "speed", 6000)  # only now does the wait take a second
    date = redrive_execution(world, execution)
    assert (wait_for_execution(world, execution)["stopDate"] - date).total_seconds() >= 0.99


def test_redrive_resets_the_retry_count(
    world: World, machine: Machines, functions: Functions
) -> None:
    retry = {"ErrorEquals": ["RuntimeError"], "IntervalSeconds": 1, "MaxAttempts": 2}
    name = functions(SOURCE, "refuse")["refuse"]
    execution = start(world, machine({"Try": task(name, Retry=[retry], End=True)}))
    assert wait_for_execution(world, execution)["status"] == "FAILED"
    redrive_execution(world, execution)
    assert wait_for_execution(world, execution)["error"] == "RuntimeError"
    found = list_event_types(world, execution)
    assert found.count("LambdaFunctionFailed") == 6  # three attempts in each run
    assert found.count("ExecutionFailed") == 2


def test_redrive_resets_the_execution_timeout(world: World, machine: Machines) -> None:
    execution = start(world, machine(LONG_WAIT_STATES, timeout=1))
    assert wait_for_execution(world, execution)["status"] == "TIMED_OUT"
    date = redrive_execution(world, execution)
    result = wait_for_execution(world, execution)
    assert (result["status"], result["redriveCount"]) == ("TIMED_OUT", 1)
    assert (result["stopDate"] - date).total_seconds() >= 0.99
    once = ["WaitStateEntered", "ExecutionTimedOut"]
    assert list_event_types(world, execution) == [
        "ExecutionStarted",
        *once,
        "ExecutionRedriven",
        *once,
    ]


def test_the_context_object_includes_the_redrive_count(
    world: World, machine: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    states = {
        "Rest": {"Type": "Wait", "SecondsPath": "$.seconds", "Next": "Count"},
        "Count": {
            "Type": "Pass",
            "Parameters": {"redrives.$": "$$.Execution.RedriveCount"},
            "End": True,
        },
    }
    arn = machine(states)
    assert json.loads(wait_for_execution(world, start(world, arn, {"seconds": 1}))["output"]) == {
        "redrives": 0
    }
    execution = start(world, arn, {"seconds": 6000})
    stop_execution(world, execution)
    monkeypatch.setattr(world, "speed", 6000)  # only now does the wait take a second
    redrive_execution(world, execution)
    assert json.loads(wait_for_execution(world, execution)["output"]) == {"redrives": 1}


def test_a_running_succeeded_or_missing_execution_cannot_be_redriven(
    world: World, machine: Machines
) -> None:
    running = start(world, machine(LONG_WAIT_STATES))
    succeeded = start(world, machine({"Done": {"Type": "Succeed"}}))
    wait_for_execution(world, succeeded)
    for status, execution in (("RUNNING", running), ("SUCCEEDED", succeeded)):
        assert describe_execution(world, execution)["status"] == status
        with pytest.raises(ClientError, match=f"Execution is {status}") as refused:
            redrive_execution(world, execution)
        assert refused.value.response["Error"]["Code"] == "ExecutionNotRedrivable"
        assert describe_execution(world, execution)["redriveCount"] == 0
    with pytest.raises(ClientError, match="ExecutionDoesNotExist"):
        redrive_execution(world, f"{succeeded}-not")
    stop_execution(world, running)


def test_only_one_of_two_concurrent_redrives_succeeds(world: World, machine: Machines) -> None:
    execution = start(world, machine(LONG_WAIT_STATES))
    stop_execution(world, execution)
    barrier, found = threading.Barrier(2), []

    def ask() -> None:
        barrier.wait(5)
        try:
            redrive_execution(world, execution)
            found.append("redriven")
        except ClientError as error:
            found.append(error.response["Error"]["Code"])

    threads = [threading.Thread(target=ask) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    assert sorted(found) == ["ExecutionNotRedrivable", "redriven"]
    assert describe_execution(world, execution)["redriveCount"] == 1
    stop_execution(world, execution)


def test_redrive_is_idempotent_for_the_same_client_token(world: World, machine: Machines) -> None:
    execution = start(world, machine(LONG_WAIT_STATES))
    stop_execution(world, execution)
    date = redrive_execution(world, execution, clientToken="once")
    assert redrive_execution(world, execution, clientToken="once") == date
    stop_execution(world, execution)
    assert redrive_execution(world, execution, clientToken="once") == date
    assert describe_execution(world, execution)["status"] == "ABORTED"
    redrive_execution(world, execution, clientToken="twice")
    assert describe_execution(world, execution)["redriveCount"] == 2
    stop_execution(world, execution)


def test_status_change_events_include_the_redrive_count_status_and_date(
    world: World, machine: Machines
) -> None:
    arn = machine(LONG_WAIT_STATES)
    sqs, events = world.client("sqs"), world.client("events")
    name = arn.rpartition(":")[2]
    queue = sqs.create_queue(QueueName=name)["QueueUrl"]
    pattern = {"source": ["aws.states"], "detail": {"stateMachineArn": [arn]}}
    events.put_rule(Name=name, EventPattern=json.dumps(pattern))
    queue_arn = arn.replace(":states:", ":sqs:").replace(":stateMachine:", ":")
    events.put_targets(Rule=name, Targets=[{"Id": "1", "Arn": queue_arn}])
    execution = start(world, arn)
    stop_execution(world, execution)
    redrive_execution(world, execution)
    stop_execution(world, execution)
    received = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10)["Messages"]
    details = [json.loads(message["Body"])["detail"] for message in received]
    assert [(each["status"], each["redriveCount"], each["redriveStatus"]) for each in details] == [
        ("RUNNING", 0, "NOT_REDRIVABLE"),
        ("ABORTED", 0, "REDRIVABLE"),
        ("RUNNING", 1, "NOT_REDRIVABLE"),
        ("ABORTED", 1, "REDRIVABLE"),
    ]
    assert details[1]["redriveDate"] is None
    assert details[1]["stopDate"] <= details[2]["redriveDate"] <= time.time() * 1000
    assert details[2]["stopDate"] is None
    messages = [
        event.text for event in world.events.all("execution") if event.data["machine"] == name
    ]
    assert f"{name} {execution.rpartition(':')[2]}: RUNNING (redriven, 1)" in messages


def test_redriving_a_parallel_state_is_refused_as_unsupported(
    world: World, machine: Machines
) -> None:
    branch = {"StartAt": "Rest", "States": LONG_WAIT_STATES}
    both = {"Type": "Parallel", "Branches": [branch, branch], "End": True}
    execution = start(world, machine({"Both": both}))
    until(lambda: list_event_types(world, execution).count("WaitStateEntered") == 2)
    stop_execution(world, execution)
    with pytest.raises(ClientError, match=r"StageDoesNotImplement.*Both"):
        redrive_execution(world, execution)
    assert describe_execution(world, execution)["status"] == "ABORTED"
