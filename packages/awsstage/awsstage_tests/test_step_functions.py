"""Tests that simulated Step Functions follows the Amazon States Language and the AWS API.

One simulated minute takes one real second.
"""

import json
import threading
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.stepfunctions.in_process_history import InProcessStepFunctions
from awsstage.testing.machines import (
    Machines,
    list_event_types,
    run,
    start,
    task,
    wait_for_execution,
)
from awsstage.testing.plugin import Functions
from awsstage.testing.service import until

SOURCE = """
import os, time

class Refused(Exception): pass
class Transient(Exception): pass

attempts = 0

def echo(event, context): return event
def refuse(event, context): raise Refused("2 of 3 voters are healthy")
def slow(event, context):
    open(os.environ["HOLD"], "w").close()
    while os.path.exists(os.environ["HOLD"]): time.sleep(0.01)
    return "slow"
def third(event, context):
    global attempts
    attempts += 1
    if attempts % 3: raise Transient(f"attempt {attempts}")
    return attempts
"""


def test_wait_states_run_in_simulated_time(world: World, machine: Machines) -> None:
    states = {
        "Fixed": {"Type": "Wait", "Seconds": 15, "Next": "FromState"},
        "FromState": {"Type": "Wait", "SecondsPath": "$.timing.pollSeconds", "End": True},
    }
    result = run(world, machine(states), {"timing": {"pollSeconds": 15}})
    took = (result["stopDate"] - result["startDate"]).total_seconds()
    assert result["status"] == "SUCCEEDED"
    assert 0.5 <= took < 15  # 30 simulated seconds are 0.5 real seconds


def test_retries_back_off_in_simulated_time_up_to_the_maximum_delay(
    world: World, machine: Machines, functions: Functions
) -> None:
    name = functions(SOURCE, "third")["third"]
    retry = {
        "ErrorEquals": ["Transient"],
        "IntervalSeconds": 6,
        "BackoffRate": 100.0,
        "MaxDelaySeconds": 30,
        "MaxAttempts": 5,
    }
    result = run(world, machine({"Try": task(name, Retry=[retry], End=True)}))
    took = (result["stopDate"] - result["startDate"]).total_seconds()
    assert result["output"] == "3"
    assert 0.6 <= took < 10  # 6 + 30 simulated seconds, not 6 + 600


def test_a_task_fails_once_its_retries_are_exhausted(
    world: World, machine: Machines, functions: Functions
) -> None:
    retry = {
        "ErrorEquals": ["Refused"],
        "IntervalSeconds": 1,
        "MaxAttempts": 2,
        "MaxDelaySeconds": 2,
        "JitterStrategy": "FULL",
    }
    name = functions(SOURCE, "refuse")["refuse"]
    execution = start(world, machine({"Try": task(name, Retry=[retry], End=True)}))
    assert wait_for_execution(world, execution)["error"] == "Refused"
    assert list_event_types(world, execution).count("LambdaFunctionFailed") == 3


def test_catch_preserves_the_input_and_fail_reports_the_caught_error_and_cause(
    world: World, machine: Machines, functions: Functions
) -> None:
    catch = {"ErrorEquals": ["Refused"], "ResultPath": "$.failure", "Next": "Ask"}
    states = {
        "Try": task(functions(SOURCE, "refuse")["refuse"], Catch=[catch], End=True),
        "Ask": {
            "Type": "Choice",
            "Choices": [{"Variable": "$.request.image", "IsPresent": True, "Next": "RolledBack"}],
            "Default": "Lost",
        },
        "RolledBack": {
            "Type": "Fail",
            "ErrorPath": "$.failure.Error",
            "CausePath": "$.failure.Cause",
        },
        "Lost": {"Type": "Fail", "Error": "Lost"},
    }
    result = run(world, machine(states), {"request": {"image": "v2"}})
    assert (result["status"], result["error"]) == ("FAILED", "Refused")
    cause = json.loads(result["cause"])
    assert cause["errorMessage"] == "2 of 3 voters are healthy"
    assert cause["errorType"] == "Refused"


def test_the_context_object_has_the_execution_id_name_and_start_time(
    world: World, machine: Machines, functions: Functions
) -> None:
    parameters = {
        "input.$": "$",
        "id.$": "$$.Execution.Id",
        "name.$": "$$.Execution.Name",
        "startTime.$": "$$.Execution.StartTime",
    }
    name = functions(SOURCE, "echo")["echo"]
    states = {"Keep": task(name, Parameters=parameters, ResultPath="$.kept", End=True)}
    execution = start(world, machine(states), {"a": 1}, name="release-7")
    result = json.loads(wait_for_execution(world, execution)["output"])
    assert result["a"] == 1
    kept = result["kept"]
    assert kept.pop("startTime").endswith("Z")
    assert kept == {"input": {"a": 1}, "id": execution, "name": "release-7"}


def test_unnamed_executions_get_distinct_arns(world: World, machine: Machines) -> None:
    arn = machine({"Nothing": {"Type": "Pass", "End": True}})
    assert len({start(world, arn), start(world, arn), start(world, arn)}) == 3


def test_an_execution_name_is_idempotent_only_while_running_with_the_same_input(
    world: World, machine: Machines
) -> None:
    arn = machine({"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}})
    first = start(world, arn, {"a": 1}, name="once")
    assert start(world, arn, {"a": 1}, name="once") == first
    with pytest.raises(ClientError, match="ExecutionAlreadyExists"):
        start(world, arn, {"a": 2}, name="once")
    world.client("stepfunctions").stop_execution(executionArn=first)
    with pytest.raises(ClientError, match="ExecutionAlreadyExists"):
        start(world, arn, {"a": 1}, name="once")


def test_concurrent_starts_with_the_same_name_create_a_single_execution(
    world: World, machine: Machines
) -> None:
    arn = machine({"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}})
    threads = [threading.Thread(target=start, args=(world, arn, {}), kwargs={"name": "once"})]
    threads += [threading.Thread(target=start, args=(world, arn, {}), kwargs={"name": "once"})]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    listed = world.client("stepfunctions").list_executions(stateMachineArn=arn)["executions"]
    assert len(listed) == 1
    world.client("stepfunctions").stop_execution(executionArn=listed[0]["executionArn"])


def test_executions_are_listed_by_when_they_stopped_or_were_redriven(
    world: World, machine: Machines
) -> None:
    arn = machine({"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}})
    client = world.client("stepfunctions")

    def list_names(**filters: str) -> list[str]:
        pages = client.get_paginator("list_executions").paginate(
            stateMachineArn=arn, PaginationConfig={"PageSize": 2}, **filters
        )
        return [execution["name"] for page in pages for execution in page["executions"]]

    first, second, third = (start(world, arn, {}, name=name) for name in "abc")
    assert list_names() == ["c", "b", "a"]
    for execution in (second, third, first):
        client.stop_execution(executionArn=execution)
    assert list_names() == ["a", "c", "b"]
    client.redrive_execution(executionArn=second)
    assert list_names() == ["b", "a", "c"]
    assert list_names(statusFilter="ABORTED") == ["a", "c"]
    client.stop_execution(executionArn=second)


def test_stop_execution_aborts_a_wait_and_records_the_error_and_cause(
    world: World, machine: Machines
) -> None:
    arn = machine({"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}})
    execution = start(world, arn)
    client = world.client("stepfunctions")
    client.stop_execution(executionArn=execution, error="ByHand", cause="wrong image")
    result = client.describe_execution(executionArn=execution)
    assert result["status"] == "ABORTED"
    assert (result["error"], result["cause"]) == ("ByHand", "wrong image")
    assert isinstance(result["stopDate"], datetime)


@pytest.mark.slow
def test_a_stopped_execution_stays_aborted_when_its_function_returns(
    world: World, machine: Machines, functions: Functions, tmp_path: Path
) -> None:
    hold = tmp_path / "hold"  # the function makes it, and runs until it is gone
    name = functions(SOURCE, "slow", HOLD=str(hold))["slow"]
    states = {
        "Slow": task(name, Next="After"),
        "After": {"Type": "Pass", "End": True},
    }
    execution = start(world, machine(states))
    until(hold.exists)
    client = world.client("stepfunctions")
    client.stop_execution(executionArn=execution)
    assert client.describe_execution(executionArn=execution)["status"] == "ABORTED"
    hold.unlink()
    until(lambda: any(event.data.get("function") == name for event in world.events.all("lambda")))
    until(lambda: list_event_types(world, execution)[-1] == "ExecutionAborted")
    assert "PassStateEntered" not in list_event_types(world, execution)
    assert client.describe_execution(executionArn=execution)["status"] == "ABORTED"


def test_an_execution_times_out_after_the_state_machine_timeout(
    world: World, machine: Machines
) -> None:
    arn = machine({"Rest": {"Type": "Wait", "Seconds": 6000, "End": True}}, timeout=1)
    result = run(world, arn)
    assert result["status"] == "TIMED_OUT"
    assert (result["stopDate"] - result["startDate"]).total_seconds() >= 1


def test_a_task_state_timeout_can_be_caught_as_states_timeout(
    world: World, machine: Machines, functions: Functions
) -> None:
    name = functions("import time\ndef hang(event, context): time.sleep(3)\n", "hang")["hang"]
    catch = {"ErrorEquals": ["States.Timeout"], "ResultPath": "$.failure", "Next": "Late"}
    states = {
        "Slow": task(name, TimeoutSeconds=1, Catch=[catch], End=True),
        "Late": {"Type": "Fail", "Error": "Late"},
    }
    assert run(world, machine(states))["error"] == "Late"


def test_a_missing_function_fails_the_execution_with_resource_not_found(
    world: World, machine: Machines
) -> None:
    result = run(world, machine({"Try": task("no-such-function", End=True)}))
    assert result["error"] == "Lambda.ResourceNotFoundException"


def test_execution_history_can_be_paginated_in_reverse_order(
    world: World, machine: Machines
) -> None:
    execution = start(world, machine({"Nothing": {"Type": "Pass", "End": True}}))
    wait_for_execution(world, execution)
    client = world.client("stepfunctions")
    forward = list_event_types(world, execution)
    assert forward[0] == "ExecutionStarted"
    assert forward[-1] == "ExecutionSucceeded"
    pages = client.get_paginator("get_execution_history").paginate(
        executionArn=execution, reverseOrder=True, PaginationConfig={"PageSize": 3}
    )
    sizes, backwards = [], []
    for page in pages:
        sizes.append(len(page["events"]))
        backwards += [event["type"] for event in page["events"]]
    assert sizes == [3, 1]  # the execution and its one state each have a start and an end event
    assert backwards == forward[::-1]


def test_the_in_process_client_returns_the_same_responses_as_the_http_client(
    world: World, machine: Machines
) -> None:
    arn = machine({"Only": {"Type": "Pass", "End": True}})
    execution = start(world, arn, name="near")
    wait_for_execution(world, execution)
    in_process, over_http = InProcessStepFunctions(), world.client("stepfunctions")

    def read_execution(client: Any) -> tuple[dict[str, Any], list[float]]:
        """Return the responses and, separately, their times, which HTTP cuts to milliseconds."""
        found = client.get_execution_history(
            executionArn=execution, reverseOrder=True, maxResults=3
        ) | client.describe_execution(executionArn=execution)
        found.pop("ResponseMetadata", None)
        found["events"] = [dict(event) for event in found["events"]]
        times = [found.pop("startDate"), found.pop("stopDate")]
        times += [event.pop("timestamp") for event in found["events"]]
        return found, [datetime.fromisoformat(str(time)).timestamp() for time in times]

    (here, at), (there, when) = read_execution(in_process), read_execution(over_http)
    assert here == there
    assert at == pytest.approx(when, abs=0.002)
    for client in (in_process, over_http):
        with pytest.raises(ClientError) as refused:
            client.get_execution_history(executionArn=f"{execution}-not")
        assert refused.value.response["Error"]["Code"] == "ExecutionDoesNotExist"


def test_execution_and_state_changes_appear_in_the_simulator_event_log(
    world: World, machine: Machines
) -> None:
    arn = machine({"First": {"Type": "Pass", "Next": "Last"}, "Last": {"Type": "Succeed"}})
    execution = start(world, arn, name="seen")
    wait_for_execution(world, execution)
    name = arn.rpartition(":")[2]
    events = [event for event in world.events.all() if event.data.get("machine") == name]
    assert [event.text for event in events] == [
        f"{name} seen: RUNNING",
        "First entered",
        "First left",
        "Last entered",
        "Last left",
        f"{name} seen: SUCCEEDED",
    ]
    assert events[1].kind == "state"
    assert events[1].data == {
        "machine": name,
        "execution": "seen",
        "state": "First",
        "verb": "entered",
    }
