"""Tests the JSON input of a handover execution. Its ``goal`` is the colour that should vote."""

import json
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.steps import HandoverInput


@pytest.mark.parametrize(
    "asked",
    [
        HandoverInput("d-1", "hook-1", Colour.GREEN),
        HandoverInput("d-1", goal=Colour.BLUE),
        HandoverInput(goal=Colour.BLUE),
        HandoverInput(hook="hook-1"),
        HandoverInput(),
    ],
)
def test_handover_input_round_trips_through_json(asked: HandoverInput) -> None:
    assert HandoverInput.read(json.loads(asked.text())) == asked


def test_empty_keys_are_left_out() -> None:
    assert json.loads(HandoverInput("d-1", "hook-1", Colour.GREEN).text()) == {
        "deploymentId": "d-1",
        "lifecycleEventHookExecutionId": "hook-1",
        "goal": "green",
    }
    assert json.loads(HandoverInput().text()) == {}


@pytest.mark.parametrize("goal", [None, "", "none", "Blue", 7, ["blue"], {"goal": "blue"}])
def test_invalid_goal_is_parsed_as_missing_and_raises_only_when_used(goal: Any) -> None:
    read = HandoverInput.read({"deploymentId": None, "goal": goal})
    assert read == HandoverInput()
    with pytest.raises(ValueError, match="has no goal; specify green or blue"):
        _ = read.colour


def test_colour_property_returns_the_goal() -> None:
    assert HandoverInput(goal=Colour.BLUE).colour is Colour.BLUE
