"""The states of ``handover`` where whole runs seldom come. The matrix has the usual paths."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest

from benchmarks.handover import executions
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.progress import WAS_STOPPED
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import HandoverInput
from tasks.wiring import evidence
from tests.crash.scripted import B1, B2, BLUE, DEPLOYMENT, DOWN, GREEN
from tests.tasks.conftest import BY_ECS, ENGINES

DIED = {"Error": "MissingResource", "Cause": json.dumps({"errorMessage": "no service"})}


def started(world, **changed):
    """The input of the handover that the last hook starts."""
    world.deploy()
    world.hook(hookDetails={"waited": 300})
    one = world.handovers["green"]
    one.given = json.dumps(json.loads(one.given) | changed)
    return json.loads(one.given)


@pytest.mark.parametrize("between", [True, False])
def test_the_commands_read_what_observe_returns(world, between):
    asked = started(world)
    result = world.call("Observe", {} if between else asked)
    look = parse_cluster_state(result | {"ofANewerFunction": [1]})
    assert to_json(look) == result
    assert look.busy == (DEPLOYMENT if between else "")


@pytest.mark.parametrize(
    "asked",
    [HandoverInput("d-1", "h-1", Colour.GREEN), HandoverInput(goal=Colour.BLUE), HandoverInput()],
)
def test_the_input_survives_json(asked):
    assert HandoverInput.read(json.loads(asked.text()) | {"ofANewerWriter": 1}) == asked


@pytest.mark.parametrize("goal", ["red", 1, ["green"], None])
def test_an_unknown_goal_is_refused_and_codedeploy_still_gets_an_answer(world, goal):
    started(world, goal=goal)
    assert world.hand_over().ended.error == "ValueError"
    assert world.heard == "Failed"


def test_the_votes_go_there_and_back_as_the_benchmark_asks(world):
    """Its deployment runs all the time."""
    started(world)
    for goal, voters, end in (
        (Colour.GREEN, GREEN, "AnswerSucceeded"),
        (Colour.BLUE, BLUE, "Conclude"),
    ):
        world.handovers["green"].given = executions.asked(DEPLOYMENT, goal).text()
        assert world.hand_over(until=end).data["plan"]["decision"] == "done"
        assert world.voters == {*voters}


def test_green_gets_the_votes_and_codedeploy_its_answer(world):
    started(world)
    assert world.hand_over().ended.at == "HandedOver"
    assert world.heard == "Succeeded"
    (logged,) = world.evidence
    assert logged["name"] == "AfterAllowTraffic"
    assert logged["passed"] is True
    assert logged["evidence"]["voters"] == [*GREEN]


@ENGINES
@pytest.mark.parametrize("joined", [(), GREEN], ids=["blue-votes", "three-and-three"])
def test_blue_may_not_end_while_the_quorum_needs_it(world, joined):
    asked = started(world)
    world.admit(*joined, votes=True)
    if joined:
        world.raft.transfer("4", BLUE)
    assert not world.call("AnswerSucceeded", asked)["answered"]
    assert world.heard == ""
    assert world.evidence == []


def test_a_stop_after_the_last_step_brings_the_votes_back(world):
    started(world)
    state = world.hand_over(until="AnswerSucceeded").data
    world.stop()
    assert not world.call("AnswerSucceeded", state)["answered"]
    assert world.hand_over().ended.error == "HandedBack"
    assert world.voters == {*BLUE}
    assert world.evidence[0]["consequence"], "the stop is the cause, not this failure"
    assert world.locked == {*BLUE}, "who followed the deployment may be gone"


@BY_ECS
@pytest.mark.parametrize("stopped", [False, True])
def test_after_a_slow_call_it_observes_again(world, stopped):
    """ECS hears the answer only when the handover has ended, which is after the log."""
    started(world)
    state = world.hand_over(until="AnswerSucceeded").data
    world.answer("logs.put_log_events", lambda **_: world.sleep(15) or DOWN)
    if stopped:
        world.hub.after(10, lambda: world.engine.stop(world.deployment))
    assert world.call("AnswerSucceeded", state)["answered"] is not stopped


@BY_ECS
def test_a_pass_that_ecs_never_heard_does_not_hide_the_failure(world):
    started(world)
    state = world.hand_over(until="AnswerSucceeded").data
    world.call("AnswerSucceeded", state)
    world.call("Conclude", state | {"failure": DIED})
    assert [one.passed for one in evidence().read(DEPLOYMENT)] == [False]


@BY_ECS
def test_votes_that_go_to_blue_before_ecs_goes_on_fail_nothing(world):
    started(world, goal="blue")
    assert world.hand_over().status == "SUCCEEDED"
    assert world.evidence == []


def test_locks_stay_while_codedeploy_waits_for_the_failure(world):
    """CodeDeploy only rolls back now. The execution of ``deploy`` sees to the locks afterwards."""
    started(world, goal="blue")
    world.hand_over()
    assert world.heard == "Failed"
    assert world.locked == {B1, B2}


def test_a_reverse_handover_waits_until_the_deployment_has_stopped(world):
    started(world, goal="blue", lifecycleEventHookExecutionId="")
    world.hub.after(30, lambda: world.engine.stop(world.deployment))
    began = world.hub.now
    assert world.hand_over().ended.at == "VotesInPlace"
    assert world.locked == {*BLUE}
    assert world.hub.now >= began + 30
    assert world.heard == ""
    assert world.evidence == []


@pytest.mark.parametrize("goal", ["green", "blue"])
def test_a_handover_changes_nothing_once_its_deployment_has_succeeded(world, goal):
    """CodeDeploy has stopped blue, so nobody could take the votes back."""
    started(world, goal=goal)
    world.succeed()
    assert world.hand_over().ended.at == "Overtaken"
    assert world.voters == {*BLUE}
    assert world.locked == set()
    assert world.heard == ""


def test_a_step_that_raft_refuses_is_returned_and_not_raised(world):
    started(world)
    world.raft.admit = Mock(side_effect=Transient("too young"))
    assert world.hand_over().ended.at == "NotHandedOver"
    assert world.heard == "Failed"
    assert world.voters == {*BLUE}
    assert "too young" in world.evidence[0]["reason"]


def test_a_step_is_refused_if_the_deployment_has_changed_and_only_a_refusal_is_remembered(world):
    started(world)
    state = world.hand_over(until="Act").data
    world.stop()
    act = world.call("Act", state)
    assert DEPLOYMENT in act["refused"]
    assert world.locked == set()
    (remembered,) = world.call("Plan", state | {"act": act})["memory"]["refusals"]
    assert remembered["why"] == act["refused"]
    assert world.call("Plan", state | {"act": DIED}) == world.call("Plan", state)


@pytest.mark.parametrize(
    ("turned", "failure", "error", "handed_back", "consequence"),
    [
        ("late", None, "HandedBack", True, False),
        (f"{WAS_STOPPED}; late", None, "HandedBack", True, True),
        (f"late; {WAS_STOPPED}", None, "HandedBack", True, False),
        ("late", DIED, "MissingResource", False, False),  # the votes may have moved since
    ],
)
def test_the_conclusion_gives_the_first_cause(
    world, turned, failure, error, handed_back, consequence
):
    started(world, goal="blue")
    state = world.hand_over(until="Conclude").data | ({"failure": failure} if failure else {})
    state["plan"]["turned"] = turned
    found = world.call("Conclude", state)
    assert found["error"] == error
    assert found["handedBack"] == handed_back
    assert world.heard == "Failed"
    assert ("no service" if failure else turned) in found["cause"]
    assert world.evidence[0]["consequence"] is consequence


def test_a_blocked_reverse_handover_is_reported_once_and_keeps_its_locks(world):
    """One blue task is gone for good."""
    started(world)
    world.hand_over(until="AnswerSucceeded")
    world.service.primary.wanted = 2
    world.stop()
    ended = world.hand_over().ended
    assert ended.error == "HandoverBlocked"
    assert ended.state["plan"]["decision"] == "blocked"
    assert ended.state["plan"]["reason"] in ended.cause
    assert WAS_STOPPED in ended.cause
    (message,) = world.messages
    assert "quorumshift plan" in message
    assert world.voters & {*GREEN} <= world.locked
