"""The watchdog cleans up after executions and hooks that were ended from outside.

The matrix stops both executions at every second; here is what it does not tell apart.
"""

from __future__ import annotations

import json

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import LONGEST_SECONDS
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS
from tasks.wiring import evidence
from tests.crash.scripted import B1, BLUE, DENIED, DEPLOYMENT, DOWN, G1
from tests.crash.world import status_changed
from tests.sample import ACCOUNT, EXECUTION
from tests.tasks.conftest import BY_ECS


def ended(world, one, status, **detail):
    """The execution ends, and the watchdog gets EventBridge's event."""
    world.machines.stop(one, status)
    event = status_changed(one)
    return world.call("Watchdog", event | {"detail": event["detail"] | detail})


@pytest.mark.parametrize("status", ["ABORTED", "TIMED_OUT", "FAILED"])
def test_the_deployment_of_a_dead_execution_is_stopped_and_its_votes_go_back(world, status):
    world.deploy()
    assert ended(world, world.first, status)["touched"]
    assert world.deployment.stopped is True
    assert [*world.handovers] == ["blue-1"]
    (message,) = world.messages
    assert DEPLOYMENT in message


def test_an_execution_that_has_cleaned_up_is_left_alone(world):
    world.deploy()
    world.stop()
    world.sleep(10)
    world.enter("PollDeployment")
    world.enter("VerifyRollback")
    assert not ended(world, world.first, "FAILED")["touched"]
    assert world.handovers == {}
    assert world.messages == []


@pytest.mark.parametrize(
    ("members", "locked", "handovers"), [((), {*BLUE}, []), ((G1,), {G1}, ["blue-1"])]
)
def test_green_stays_locked_only_until_the_votes_are_back(world, members, locked, handovers):
    """No function could run: the deployment has ended, and its locks are still there."""
    world.deploy()
    world.admit(*members)
    world.lock(G1)
    world.deployment.status = "Stopped"
    ended(world, world.first, "FAILED")
    assert world.locked == locked
    assert [*world.handovers] == handovers
    assert len(world.messages) == 1


@pytest.mark.parametrize("left", [0, 20])
def test_without_a_deployment_it_waits_while_one_may_appear_and_touches_nothing(world, left):
    world.validate()
    world.lock(B1)
    now = world.hub.now
    found = ended(world, world.first, "ABORTED", stopDate=(now + left - IN_FLIGHT_SECONDS) * 1000)
    assert world.hub.now == pytest.approx(now + left, abs=0.5)
    assert found["touched"] is False
    assert world.locked == {B1}
    assert world.handovers == {}


def test_a_deployment_that_succeeded_meanwhile_is_not_rolled_back(world):
    world.deploy()
    world.succeed()
    ended(world, world.first, "ABORTED")
    assert world.asked("stop_deployment") == []
    assert world.handovers == {}


def test_the_votes_stay_with_a_deployment_that_could_not_be_stopped(world):
    world.deploy()
    world.answer("codedeploy.stop_deployment", DENIED)
    ended(world, world.first, "ABORTED")
    assert world.handovers == {}


def test_the_votes_of_an_ended_deployment_go_back_though_a_later_call_fails(world):
    world.deploy()
    world.admit(G1)
    world.stop()
    known = world.aws.operations["codedeploy"]["get_deployment"](DEPLOYMENT)
    replies = iter([known, Transient("down")])
    world.answer("codedeploy.get_deployment", lambda **_: next(replies, known))
    assert "down" in ended(world, world.first, "ABORTED")["cause"]
    assert [*world.handovers] == ["blue-1"]


@BY_ECS
@pytest.mark.parametrize(
    ("given", "known"),
    [
        ('{"image": "v9", "initiator": "ada", "deploymentConfig": "linear:7%/2m"}', True),
        ('{"imgae": "v9", "initiator": "ada"}', False),
        ("", False),
        (None, False),
    ],
)
def test_the_message_says_who_asked_for_what_if_that_is_known(world, given, known):
    world.validate()
    ended(world, world.first, "ABORTED", input=given)
    (message,) = world.messages
    assert ("v9" in message) == known
    assert (" ada" in message) == known
    assert EXECUTION["id"] in message


def test_a_stopped_execution_that_is_redriven_starts_nothing_new(world):
    world.deploy()
    ended(world, world.first, "ABORTED")
    assert world.enter("CreateDeployment")["adopted"] is True
    assert world.asked("create_deployment") == []
    assert world.enter("PollDeployment")["meaning"]["decision"] == "failed"


def handover(world, **changed):
    world.deploy()
    world.hook(hookDetails={"waited": 300})
    one = world.handovers["green"]
    one.given = json.dumps(json.loads(one.given) | changed)
    return one


@pytest.mark.parametrize(
    ("status", "age", "detail", "fate"),
    [
        ("ABORTED", LONGEST_SECONDS, {}, "resume"),
        ("ABORTED", LONGEST_SECONDS + 1, {}, "answer"),
        ("ABORTED", 0, {"redriveCount": 1}, "answer"),  # DescribeExecution may be out of date
        ("TIMED_OUT", 0, {}, "answer"),
        ("FAILED", 0, {}, "answer"),
        ("FAILED", 0, {"input": None}, "nothing"),
    ],
)
def test_a_dead_handover_is_resumed_once_or_answered_for(world, status, age, detail, fate):
    one = handover(world)
    world.sleep(1)
    began = (world.hub.now - age) * 1000
    assert ended(world, one, status, startDate=began, **detail)["fate"] == fate
    assert (one.redrives, len(world.messages)) == ((1, 1) if fate == "resume" else (0, 0))
    assert world.heard == ("Failed" if fate == "answer" else "")


@pytest.mark.parametrize("call", ["codedeploy.get_deployment", "stepfunctions.redrive_execution"])
def test_codedeploy_is_answered_if_the_handover_cannot_be_resumed(world, call):
    one = handover(world)
    world.answer(call, DENIED)
    ended(world, one, "ABORTED")
    assert one.redrives == 0
    assert world.heard == "Failed"


@pytest.mark.parametrize("status", ["ABORTED", "FAILED"])
def test_a_handover_that_has_answered_is_left_alone(world, status):
    one = handover(world)
    world.deployment.stages["AfterAllowTraffic"] = "Succeeded"
    ended(world, one, status)
    assert one.redrives == 0
    assert world.heard == ""
    assert world.evidence == []


def test_a_reverse_handover_is_resumed_once_and_nobody_is_answered(world):
    one = handover(world, goal="blue", lifecycleEventHookExecutionId="")
    world.stop()
    mend = world.answer("stepfunctions.redrive_execution", DOWN)
    with pytest.raises(Transient):  # so Lambda tries again
        ended(world, one, "ABORTED")
    mend()
    assert [ended(world, one, "ABORTED")["fate"] for _ in range(2)] == ["resume", "nothing"]
    assert one.redrives == 1
    assert world.evidence == []


@pytest.mark.parametrize(
    ("status", "error", "cause", "named"),
    [
        ("FAILED", "HandedBack", "g2 is gone", "g2 is gone"),
        ("FAILED", "Transient", '{"errorMessage": "no reply"}', "Transient: no reply"),
        ("FAILED", None, None, "Unknown"),
        ("TIMED_OUT", None, None, "TIMED_OUT"),
    ],
)
def test_if_the_handover_logged_no_reason_its_end_is_the_reason(world, status, error, cause, named):
    ended(world, handover(world), status, error=error, cause=cause)
    (logged,) = world.evidence
    assert logged["name"] == "AfterAllowTraffic"
    assert logged["passed"] is False
    assert named in logged["reason"]


@BY_ECS
@pytest.mark.parametrize("passed", [False, True])
def test_the_reason_that_the_handover_gave_is_kept(world, passed):
    """ECS learns of a failure only after the handover's end."""
    one = handover(world)
    state = world.hand_over(until="AnswerSucceeded").data
    if passed:
        world.call("AnswerSucceeded", state)
    world.call("Conclude", state | {"failure": {"Error": "Died", "Cause": "its own reason"}})
    ended(world, one, "FAILED")
    (read,) = evidence().read(DEPLOYMENT)
    assert "its own reason" in read.reason


@BY_ECS
@pytest.mark.parametrize("status", ["FAILED", "TIMED_OUT", "ABORTED"])
def test_a_try_to_bring_the_votes_to_blue_before_ecs_goes_on_fails_nothing(world, status):
    """The hook starts the next try. A failure in the log would have the deployment stopped."""
    one = handover(world, goal="blue")
    one.name = f"{DEPLOYMENT}-blue"
    assert ended(world, one, status)["fate"] == "nothing"
    assert world.evidence == []


@pytest.mark.parametrize(
    ("context", "payload", "named", "error"),
    [
        (
            {},
            {"errorType": "MemoryError", "errorMessage": "full"},
            "MemoryError: full",
            "CheckFailed",
        ),
        ({"condition": "EventAgeExceeded"}, {}, "EventAgeExceeded", "CheckFailed"),
        ({}, None, "Unknown", "CheckFailed"),
        ({"approximateInvokeCount": 3}, {"errorType": "Transient"}, "3 attempts", "CheckNotMade"),
        ({}, {"errorType": "Transient"}, "AWS", "CheckNotMade"),
    ],
)
def test_it_answers_for_a_hook_that_has_died(world, context, payload, named, error):
    world.deploy("AfterInstall")
    function = f"arn:aws:lambda:us-east-1:{ACCOUNT}:function:sample-after-install:$LATEST"
    record = {"requestContext": {"functionArn": function, **context}, "requestPayload": world.event}
    world.call("Watchdog", record | ({} if payload is None else {"responsePayload": payload}))
    assert world.heard == "Failed"
    assert world.evidence[0]["name"] == "AfterInstall"
    meaning = world.enter("PollDeployment")["meaning"]
    assert meaning["error"] == error
    assert named in meaning["cause"]
