"""Tests that state machines that would fail on AWS also fail in the simulator."""

from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.testing.machines import Machines, run, task
from awsstage.testing.plugin import Functions

END = {"Type": "Succeed"}


def _build_choice_states(rule: dict[str, Any]) -> dict[str, Any]:
    choice = {"Type": "Choice", "Choices": [{**rule, "Next": "Yes"}], "Default": "No"}
    return {"Ask": choice, "Yes": END, "No": END}


def test_a_choice_on_a_missing_variable_fails_the_execution(
    world: World, machine: Machines
) -> None:
    result = run(
        world, machine(_build_choice_states({"Variable": "$.plan.goal", "StringEquals": "green"}))
    )
    assert (result["status"], result["error"]) == ("FAILED", "States.Runtime")
    assert "Invalid path '$.plan.goal'" in result["cause"]
    assert any("Invalid path '$.plan.goal'" in e.text for e in world.events.all("error"))


def test_a_choice_can_test_a_missing_variable_with_is_present(
    world: World, machine: Machines
) -> None:
    result = run(
        world, machine(_build_choice_states({"Variable": "$.plan.goal", "IsPresent": True}))
    )
    assert result["status"] == "SUCCEEDED"


@pytest.mark.parametrize(
    ("states", "says"),
    [
        ({"A": {"Type": "Pass", "Next": "B"}}, "A leads to 'B'"),
        (
            _build_choice_states({"Variable": "$", "IsNull": True}) | {"No": None},
            "Ask leads to 'No'",
        ),
        (
            {
                "A": {
                    "Type": "Task",
                    "Resource": "arn:aws:lambda:us-east-1:123456789012:function:a",
                    "Catch": [{"ErrorEquals": ["States.ALL"], "Next": "Lost"}],
                    "End": True,
                }
            },
            "A leads to 'Lost'",
        ),
    ],
)
def test_a_transition_to_an_undefined_state_is_refused(
    machine: Machines, states: dict[str, Any], says: str
) -> None:
    with pytest.raises(ClientError, match="MISSING_TRANSITION_TARGET") as refused:
        machine({name: state for name, state in states.items() if state})
    assert says in str(refused.value)


@pytest.mark.parametrize("how", ["Catch", "Retry"])
def test_states_all_does_not_match_a_states_runtime_error(
    world: World, machine: Machines, functions: Functions, how: str
) -> None:
    name = functions("def echo(event, context): return event", "echo")["echo"]
    rule = {"ErrorEquals": ["States.ALL"]}
    rules = {"Catch": [rule | {"Next": "Caught"}], "Retry": [rule | {"MaxAttempts": 1}]}
    look = task(name, Parameters={"plan.$": "$.plan"}, End=True, **{how: rules[how]})
    result = run(world, machine({"Look": look, "Caught": END}))
    assert (result["status"], result["error"]) == ("FAILED", "States.Runtime")
    assert any("States.ALL does not match it" in e.text for e in world.events.all("error"))


def test_the_operation_cache_only_ever_holds_motos_operation_model_class(world: World) -> None:
    """Another thread may read the cache between any two of its writes."""
    from moto.core.model import OperationModel, ServiceModel
    from moto.core.utils import get_service_model

    class Watched(dict[Any, Any]):
        def __setitem__(self, key: Any, value: Any) -> None:
            written.append(value)
            super().__setitem__(key, value)

    written: list[Any] = []
    known = get_service_model("lambda")
    model = ServiceModel(known._service_description, "lambda")
    model._instance_cache = Watched()
    assert model.operation_model("GetFunction").http_trait.method == "GET"
    assert {type(one) for one in written} == {OperationModel}
