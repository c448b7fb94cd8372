"""Tests unusual paths through the ``handover`` state machine. ``tests/crash`` covers the usual
ones.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). ``ended.at`` is an execution's
final state. The ``AnswerSucceeded`` state reports success to the engine, and
``world.reported_status`` is empty until CodeDeploy has received a status.

``Conclude`` is the state that reports a failure and updates the locks. ``execution.given`` is an
execution's input, and ``world.evidence`` is the evidence log.
"""

import json
from unittest.mock import Mock

import pytest

from benchmarks.handover import executions
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.deployment.progress import WAS_STOPPED
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from tasks.wiring import evidence
from tests.crash.scripted import (
    ACCESS_DENIED,
    AFTER_BAKE,
    BLUE,
    BLUE_1,
    BLUE_2,
    DEPLOYMENT,
    GREEN,
    HANDOVER_TO_GREEN,
    SERVER_ERROR,
)
from tests.tasks.conftest import BOTH_ENGINES, ECS_ENGINE

FUNCTION_ERROR = {"Error": "MissingResource", "Cause": json.dumps({"errorMessage": "no service"})}


def start_handover(world, **overrides):
    """Let the last hook start a handover. Apply ``overrides`` to its input, and return the
    input."""
    world.deploy_until_last_hook()
    world.invoke_hook(**AFTER_BAKE)
    execution = world.handovers[HANDOVER_TO_GREEN]
    execution.given = json.dumps(json.loads(execution.given) | overrides)
    return json.loads(execution.given)


@pytest.mark.parametrize("outside_handover", [True, False])
def test_the_cli_parses_the_result_of_observe_and_ignores_unknown_fields(world, outside_handover):
    """``busy`` reports the active deployment, unless the caller is that deployment's handover."""
    handover_input = start_handover(world)
    result = world.call("Observe", {} if outside_handover else handover_input)
    cluster_state = parse_cluster_state(result | {"ofANewerFunction": [1]})
    assert to_json(cluster_state) == result
    assert cluster_state.busy == (DEPLOYMENT if outside_handover else "")


@pytest.mark.parametrize(
    "handover_input",
    [HandoverInput("d-1", "h-1", Colour.GREEN), HandoverInput(goal=Colour.BLUE), HandoverInput()],
)
def test_the_handover_input_survives_a_json_round_trip_and_ignores_unknown_fields(handover_input):
    assert (
        HandoverInput.read(json.loads(handover_input.text()) | {"ofANewerWriter": 1})
        == handover_input
    )


@pytest.mark.parametrize("goal", ["red", 1, ["green"], None])
def test_an_invalid_goal_fails_the_handover_and_reports_the_failure_to_codedeploy(world, goal):
    start_handover(world, goal=goal)
    assert world.run_handover().ended.error == "ValueError"
    assert world.reported_status == "Failed"


def test_the_benchmarks_inputs_move_the_votes_to_green_and_back_within_one_deployment(world):
    """Each handover is interrupted before it would complete the hook and end the deployment."""
    start_handover(world)
    for goal, voters, stop_before in (
        (Colour.GREEN, GREEN, "AnswerSucceeded"),
        (Colour.BLUE, BLUE, "Conclude"),
    ):
        world.handovers[HANDOVER_TO_GREEN].given = executions.build_handover_input(
            DEPLOYMENT, goal
        ).text()
        assert world.run_handover(until=stop_before).data["plan"]["decision"] == "done"
        assert world.voters == {*voters}


def test_a_successful_handover_moves_the_votes_to_green_and_reports_success_to_codedeploy(world):
    start_handover(world)
    assert world.run_handover().ended.at == "HandedOver"
    assert world.reported_status == "Succeeded"
    (logged,) = world.evidence
    assert logged["name"] == "AfterAllowTraffic"
    assert logged["passed"] is True
    assert logged["evidence"]["voters"] == [*GREEN]


@BOTH_ENGINES
@pytest.mark.parametrize("green_voters", [(), GREEN], ids=["blue-votes", "three-and-three"])
def test_success_is_not_reported_while_the_quorum_still_depends_on_blue(world, green_voters):
    """Reporting success would let the engine stop the blue tasks, even if green's node 4 leads."""
    handover_input = start_handover(world)
    world.add_members(*green_voters, votes=True)
    if green_voters:
        world.raft.transfer("4", BLUE)
    assert not world.call("AnswerSucceeded", handover_input)["answered"]
    assert world.reported_status == ""
    assert world.evidence == []


def test_stopping_the_deployment_just_before_success_is_reported_returns_the_votes_to_blue(world):
    start_handover(world)
    state = world.run_handover(until="AnswerSucceeded").data
    world.stop_deployment()
    assert not world.call("AnswerSucceeded", state)["answered"]
    assert world.run_handover().ended.error == "HandedBack"
    assert world.voters == {*BLUE}
    assert world.evidence[0]["consequence"], "the stop is the cause, not this failure"
    assert world.locked == {*BLUE}, "the deploy execution may no longer be there to lock them"


@ECS_ENGINE
@pytest.mark.parametrize("stopped", [False, True])
def test_success_is_not_reported_if_the_deployment_is_stopped_during_a_slow_log_write(
    world, stopped
):
    """The write takes 15 seconds and the stop comes after 10, so the handler has to check again."""
    start_handover(world)
    state = world.run_handover(until="AnswerSucceeded").data

    def fail_slowly(**_):
        world.sleep(15)
        return SERVER_ERROR

    world.answer("logs.put_log_events", fail_slowly)
    if stopped:
        world.after_seconds(10, lambda: world.engine.stop(world.deployment))
    assert world.call("AnswerSucceeded", state)["answered"] is not stopped


@ECS_ENGINE
def test_a_handover_that_fails_after_logging_success_is_read_back_as_failed(world):
    """ECS only learns the result when the handover ends, so it never saw the success."""
    start_handover(world)
    state = world.run_handover(until="AnswerSucceeded").data
    world.call("AnswerSucceeded", state)
    world.call("Conclude", state | {"failure": FUNCTION_ERROR})
    assert [result.passed for result in evidence().read(DEPLOYMENT)] == [False]


@ECS_ENGINE
def test_with_ecs_a_requested_handover_to_blue_succeeds_without_logging_a_failure(world):
    start_handover(world, goal="blue")
    assert world.run_handover().status == "SUCCEEDED"
    assert world.evidence == []


def test_a_handover_to_blue_fails_the_hook_and_keeps_a_blue_quorum_locked(world):
    """CodeDeploy's rollback only starts now. The ``deploy`` execution updates the locks
    afterwards."""
    start_handover(world, goal="blue")
    world.run_handover()
    assert world.reported_status == "Failed"
    assert world.locked == {BLUE_1, BLUE_2}  # two of three, including the leader


def test_a_handover_back_to_blue_waits_until_the_deployment_has_stopped(world):
    """The stop comes after 30 seconds. No hook is waiting, so CodeDeploy gets no status."""
    start_handover(world, goal="blue", lifecycleEventHookExecutionId="")
    world.after_seconds(30, lambda: world.engine.stop(world.deployment))
    began = world.now
    assert world.run_handover().ended.at == "VotesInPlace"
    assert world.locked == {*BLUE}
    assert world.now >= began + 30
    assert world.reported_status == ""
    assert world.evidence == []


@pytest.mark.parametrize("goal", ["green", "blue"])
def test_a_handover_changes_nothing_once_its_deployment_has_succeeded(world, goal):
    """CodeDeploy has stopped blue, so nobody could take the votes back."""
    start_handover(world, goal=goal)
    world.mark_deployment_succeeded()
    assert world.run_handover().ended.at == "Overtaken"
    assert world.voters == {*BLUE}
    assert world.locked == set()
    assert world.reported_status == ""


def test_a_membership_change_that_raft_keeps_rejecting_fails_the_hook_with_rafts_reason(world):
    start_handover(world)
    world.raft.admit = Mock(side_effect=Transient("too young"))
    assert world.run_handover().ended.at == "NotHandedOver"
    assert world.reported_status == "Failed"
    assert world.voters == {*BLUE}
    assert "too young" in world.evidence[0]["reason"]


def test_act_refuses_a_step_after_a_stop_and_plan_remembers_refusals_but_not_crashes(world):
    start_handover(world)
    state = world.run_handover(until="Act").data
    world.stop_deployment()
    act_result = world.call("Act", state)
    assert DEPLOYMENT in act_result["refused"]
    assert world.locked == set()
    (remembered,) = world.call("Plan", state | {"act": act_result})["memory"]["refusals"]
    assert remembered["why"] == act_result["refused"]
    assert world.call("Plan", state | {"act": FUNCTION_ERROR}) == world.call("Plan", state)


@pytest.mark.parametrize(
    ("rollback_reason", "failure", "error", "handed_back", "consequence"),
    [
        pytest.param("late", None, "HandedBack", True, False, id="late"),
        pytest.param(f"{WAS_STOPPED}; late", None, "HandedBack", True, True, id="stopped first"),
        pytest.param(f"late; {WAS_STOPPED}", None, "HandedBack", True, False, id="stopped later"),
        pytest.param(
            "late", FUNCTION_ERROR, "MissingResource", False, False, id="crashed"
        ),  # the votes may have moved since
    ],
)
def test_conclude_reports_the_first_cause_of_a_failed_handover(
    world, rollback_reason, failure, error, handed_back, consequence
):
    """The failure is logged as a mere ``consequence`` only if the deployment was stopped first."""
    start_handover(world, goal="blue")
    state = world.run_handover(until="Conclude").data | ({"failure": failure} if failure else {})
    state["plan"]["turned"] = rollback_reason  # why the handover reversed
    result = world.call("Conclude", state)
    assert result["error"] == error
    assert result["handedBack"] == handed_back
    assert world.reported_status == "Failed"
    assert ("no service" if failure else rollback_reason) in result["cause"]
    assert world.evidence[0]["consequence"] is consequence


def block_rollback(world):
    """Stop the deployment after the handover, while blue has two tasks for three votes."""
    start_handover(world)
    world.run_handover(until="AnswerSucceeded")
    world.service.primary.wanted = 2
    world.stop_deployment()


@BOTH_ENGINES
@pytest.mark.parametrize("sns_fails_once", [False, True])
def test_the_first_alert_of_a_stuck_rollback_pages(world, monkeypatch, sns_fails_once):
    monkeypatch.setattr("quorumshift.domain.handover.iteration.LONGEST_SECONDS", 60)
    block_rollback(world)
    if sns_fails_once:
        world.fail_once("sns.publish", ACCESS_DENIED)
    world.run_handover()
    assert world.aws.attributes == [
        {"event": "waits", "severity": "critical", "state": "open", "guard": "sample"}
    ]


def test_a_blocked_handover_back_to_blue_notifies_once_and_keeps_the_green_voters_locked(world):
    block_rollback(world)
    ended = world.run_handover().ended
    assert ended.error == "HandoverBlocked"
    assert ended.state["plan"]["decision"] == "blocked"
    assert ended.state["plan"]["reason"] in ended.cause
    assert WAS_STOPPED in ended.cause
    (message,) = world.messages
    assert "quorumshift plan" in message
    assert world.voters & {*GREEN} <= world.locked
