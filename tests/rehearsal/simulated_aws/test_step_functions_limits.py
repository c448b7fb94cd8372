"""Tests that the simulated Step Functions enforces AWS's limits on history length and payload
size."""

from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.stepfunctions import history as step_functions_history
from awsstage.stepfunctions.sizes import MAX_PAYLOAD_BYTES, measure_json_bytes
from awsstage.testing.machines import (
    Machines,
    list_event_types,
    run,
    start,
    task,
    wait_for_execution,
)
from awsstage.testing.plugin import Functions
from tests.workflows.event_costs import START_AND_END_EVENTS, count_visit_events

SOURCE = """
class Transient(Exception): pass

def echo(event, context): return event
def refuse(event, context): raise Transient("nobody answers")
def much(event, context): return "x" * event["letters"]
"""
ENDLESS_LOOP = {
    "Again": {"Type": "Pass", "Next": "Rest"},
    "Rest": {"Type": "Wait", "Seconds": 0, "Next": "Again"},
}


def test_each_state_type_adds_the_predicted_number_of_history_events(
    world: World, machine: Machines, functions: Functions
) -> None:
    """The prediction is the sum for the visited states, plus the execution's start and end
    events."""
    names = functions(SOURCE, "echo", "refuse")
    retry = {"ErrorEquals": ["Transient"], "IntervalSeconds": 1, "MaxAttempts": 2}
    catch = {"ErrorEquals": ["States.ALL"], "ResultPath": "$.failure", "Next": "Pause"}
    states: dict[str, Any] = {
        "Begin": {"Type": "Pass", "Next": "Ask"},
        "Ask": task(names["echo"], Next="Try"),
        "Try": task(names["refuse"], Retry=[retry], Catch=[catch], Next="Pause"),
        "Pause": {"Type": "Wait", "Seconds": 0, "Next": "Which"},
        "Which": {
            "Type": "Choice",
            "Choices": [{"Variable": "$.failure", "IsPresent": True, "Next": "Lost"}],
            "Default": "Well",
        },
        "Lost": {"Type": "Fail", "Error": "Lost"},
        "Well": {"Type": "Succeed"},
    }
    execution = start(world, machine(states))
    assert wait_for_execution(world, execution)["error"] == "Lost"
    passed = {name: states[name] for name in states if name not in ("Well", "Try")}
    expected = sum(count_visit_events(state) for state in passed.values()) + count_visit_events(
        states["Try"], tries=3
    )
    assert len(list_event_types(world, execution)) == START_AND_END_EVENTS + expected
    well = start(world, machine({"Well": states["Well"]}))
    assert wait_for_execution(world, well)["status"] == "SUCCEEDED"
    assert len(list_event_types(world, well)) == START_AND_END_EVENTS + count_visit_events(
        states["Well"]
    )


def test_execution_fails_at_the_history_event_limit(
    world: World, machine: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(step_functions_history, "MAX_HISTORY_EVENTS", 60)
    execution = start(world, machine(ENDLESS_LOOP))
    result = wait_for_execution(world, execution)
    assert (result["status"], result["error"]) == ("FAILED", "States.Runtime")
    assert "reached the maximum number of history events (60)" in result["cause"]
    found = list_event_types(world, execution)
    assert (len(found), found[-1]) == (60, "ExecutionFailed")


# Each limit is reached at a different event of the loop.
@pytest.mark.parametrize("most", [10, 11, 12, 13])
def test_catch_cannot_handle_the_history_limit_error(
    world: World,
    machine: Machines,
    functions: Functions,
    monkeypatch: pytest.MonkeyPatch,
    most: int,
) -> None:
    monkeypatch.setattr(step_functions_history, "MAX_HISTORY_EVENTS", most)
    catch = {"ErrorEquals": ["States.ALL"], "ResultPath": "$.failure", "Next": "Again"}
    states = {
        "Ask": task(functions(SOURCE, "refuse")["refuse"], Catch=[catch], End=True),
        "Again": {"Type": "Pass", "Next": "Ask"},
    }
    execution = start(world, machine(states))
    assert wait_for_execution(world, execution)["error"] == "States.Runtime"
    assert len(list_event_types(world, execution)) == most


def test_state_output_may_reach_but_not_exceed_the_payload_limit(
    world: World, machine: Machines, functions: Functions
) -> None:
    name = functions(SOURCE, "much")["much"]
    arn = machine({"Ask": task(name, ResultPath="$.found", End=True)})
    # 100_000 has as many digits as the real count, so the output is exactly at the limit.
    letters = MAX_PAYLOAD_BYTES - measure_json_bytes({"letters": 100_000, "found": ""})
    assert run(world, arn, {"letters": letters})["status"] == "SUCCEEDED"
    result = run(world, arn, {"letters": letters + 1})
    assert (result["status"], result["error"]) == ("FAILED", "States.DataLimitExceeded")


def test_payload_size_is_measured_as_compact_utf_8_json() -> None:
    assert measure_json_bytes({"a": [1, 2]}) == len('{"a":[1,2]}')
    assert measure_json_bytes("ä") == 4  # two bytes and two quotes


def test_oversized_input_starts_no_execution(world: World, machine: Machines) -> None:
    arn = machine({"Nothing": {"Type": "Pass", "End": True}})
    with pytest.raises(ClientError, match=f"may have {MAX_PAYLOAD_BYTES}"):
        start(world, arn, {"description": "x" * MAX_PAYLOAD_BYTES})
    client = world.client("stepfunctions")
    assert client.list_executions(stateMachineArn=arn)["executions"] == []
