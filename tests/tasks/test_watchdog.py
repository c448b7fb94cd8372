"""Tests the watchdog, which cleans up after aborted, timed-out or crashed executions and hooks.

``tests/crash`` aborts both executions at every second. These tests cover what it doesn't check.
``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``).

``HAD_DEPLOYMENT`` is whether the watchdog found a deployment to clean up, and ``fate`` is what it
did about a handover. ``world.reported_status`` is the hook status that CodeDeploy has received, if
any.
"""

import json

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import LONGEST_SECONDS
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS
from tasks.wiring import evidence
from tests.crash.scripted import (
    ACCESS_DENIED,
    AFTER_BAKE,
    BLUE,
    BLUE_1,
    DEPLOYMENT,
    GREEN_1,
    HAD_DEPLOYMENT,
    HANDOVER_TO_BLUE,
    HANDOVER_TO_GREEN,
    SERVER_ERROR,
)
from tests.crash.world import status_changed
from tests.sample import ACCOUNT, EXECUTION
from tests.tasks.conftest import ECS_ENGINE


def end_and_run_watchdog(world, execution, status, **detail):
    """End the execution, send EventBridge's event to the watchdog, and return its result."""
    world.machines.stop(execution, status)
    event = status_changed(execution)
    return world.call("Watchdog", event | {"detail": event["detail"] | detail})


@pytest.mark.parametrize("status", ["ABORTED", "TIMED_OUT", "FAILED"])
def test_the_watchdog_stops_a_dead_executions_deployment_and_starts_a_handover_to_blue(
    world, status
):
    world.deploy_until_last_hook()
    assert end_and_run_watchdog(world, world.deploy_execution, status)[HAD_DEPLOYMENT]
    assert world.deployment.stopped is True
    assert [*world.handovers] == [HANDOVER_TO_BLUE]
    (message,) = world.messages
    assert DEPLOYMENT in message


def test_the_watchdog_does_nothing_if_the_execution_has_finished_its_own_rollback(world):
    world.deploy_until_last_hook()
    world.stop_deployment()
    world.sleep(10)
    world.run_state("PollDeployment")
    world.run_state("VerifyRollback")
    assert not end_and_run_watchdog(world, world.deploy_execution, "FAILED")[HAD_DEPLOYMENT]
    assert world.handovers == {}
    assert world.messages == []


@pytest.mark.parametrize(
    ("members", "locked", "handovers"),
    [
        pytest.param((), {*BLUE}, [], id="green never joined"),
        pytest.param((GREEN_1,), {GREEN_1}, [HANDOVER_TO_BLUE], id="green has joined"),
    ],
)
def test_after_a_stop_the_watchdog_unlocks_a_green_task_unless_it_is_still_a_member(
    world, members, locked, handovers
):
    """The deployment ended while no function could run, so GREEN_1 still has its lock."""
    world.deploy_until_last_hook()
    world.add_members(*members)
    world.lock(GREEN_1)
    world.deployment.status = "Stopped"
    end_and_run_watchdog(world, world.deploy_execution, "FAILED")
    assert world.locked == locked
    assert [*world.handovers] == handovers
    assert len(world.messages) == 1


@pytest.mark.parametrize("seconds_left", [0, 20])
def test_the_watchdog_waits_for_an_in_flight_deployment_and_does_nothing_if_none_appears(
    world, seconds_left
):
    """A deployment can still appear up to ``IN_FLIGHT_SECONDS`` after its execution was aborted."""
    world.validate_request()
    world.lock(BLUE_1)
    wait_ends_at = world.now + seconds_left
    aborted_at_ms = (wait_ends_at - IN_FLIGHT_SECONDS) * 1000
    result = end_and_run_watchdog(world, world.deploy_execution, "ABORTED", stopDate=aborted_at_ms)
    assert world.now == pytest.approx(wait_ends_at, abs=0.5)
    assert result[HAD_DEPLOYMENT] is False
    assert world.locked == {BLUE_1}
    assert world.handovers == {}


def test_the_watchdog_does_not_roll_back_a_deployment_that_has_succeeded(world):
    world.deploy_until_last_hook()
    world.mark_deployment_succeeded()
    end_and_run_watchdog(world, world.deploy_execution, "ABORTED")
    assert world.list_calls("stop_deployment") == []
    assert world.handovers == {}


def test_the_watchdog_starts_no_handover_if_it_cannot_stop_the_deployment(world):
    world.deploy_until_last_hook()
    world.answer("codedeploy.stop_deployment", ACCESS_DENIED)
    end_and_run_watchdog(world, world.deploy_execution, "ABORTED")
    assert world.handovers == {}


def test_the_watchdog_starts_a_handover_to_blue_even_if_rereading_the_deployment_fails(world):
    world.deploy_until_last_hook()
    world.add_members(GREEN_1)
    world.stop_deployment()
    stopped_deployment = world.aws.operations["codedeploy"]["get_deployment"](DEPLOYMENT)
    replies = iter([stopped_deployment, Transient("down")])
    world.answer("codedeploy.get_deployment", lambda **_: next(replies, stopped_deployment))
    assert "down" in end_and_run_watchdog(world, world.deploy_execution, "ABORTED")["cause"]
    assert [*world.handovers] == [HANDOVER_TO_BLUE]


@ECS_ENGINE
@pytest.mark.parametrize(
    ("execution_input", "is_valid"),
    [
        pytest.param(
            '{"image": "v9", "initiator": "ada", "deploymentConfig": "linear:7%/2m"}',
            True,
            id="valid",
        ),
        pytest.param('{"imgae": "v9", "initiator": "ada"}', False, id="misspelled key"),
        pytest.param("", False, id="empty"),
        pytest.param(None, False, id="missing"),
    ],
)
def test_the_notification_has_the_image_and_initiator_only_if_the_input_is_valid(
    world, execution_input, is_valid
):
    world.validate_request()
    end_and_run_watchdog(world, world.deploy_execution, "ABORTED", input=execution_input)
    (message,) = world.messages
    assert ("v9" in message) == is_valid
    assert (" ada" in message) == is_valid
    assert EXECUTION["id"] in message


def test_a_redriven_execution_adopts_its_stopped_deployment_instead_of_creating_another(world):
    world.deploy_until_last_hook()
    end_and_run_watchdog(world, world.deploy_execution, "ABORTED")
    assert world.run_state("CreateDeployment")["adopted"] is True
    assert world.list_calls("create_deployment") == []
    assert world.run_state("PollDeployment")["meaning"]["decision"] == "failed"


def start_handover(world, **overrides):
    world.deploy_until_last_hook()
    world.invoke_hook(**AFTER_BAKE)
    execution = world.handovers[HANDOVER_TO_GREEN]
    execution.given = json.dumps(json.loads(execution.given) | overrides)
    return execution


@pytest.mark.parametrize(
    ("status", "age_seconds", "detail", "fate"),
    [
        pytest.param("ABORTED", LONGEST_SECONDS, {}, "resume", id="aborted"),
        pytest.param("ABORTED", LONGEST_SECONDS + 1, {}, "answer", id="too old to resume"),
        pytest.param("ABORTED", 0, {"redriveCount": 1}, "answer", id="already resumed"),
        pytest.param("TIMED_OUT", 0, {}, "answer", id="timed out"),
        pytest.param("FAILED", 0, {}, "answer", id="failed"),
        pytest.param("FAILED", 0, {"input": None}, "nothing", id="no input to identify the hook"),
    ],
)
def test_the_watchdog_resumes_a_recently_aborted_handover_once_and_otherwise_fails_the_hook(
    world, status, age_seconds, detail, fate
):
    """The fate ``answer`` means reporting a failure to CodeDeploy. The redrive count comes from the
    event, because DescribeExecution may be out of date."""
    execution = start_handover(world)
    world.sleep(1)
    began = (world.now - age_seconds) * 1000
    assert end_and_run_watchdog(world, execution, status, startDate=began, **detail)["fate"] == fate
    resumes = 1 if fate == "resume" else 0
    assert execution.redrives == resumes
    assert len(world.messages) == resumes
    assert world.reported_status == ("Failed" if fate == "answer" else "")


@pytest.mark.parametrize("call", ["codedeploy.get_deployment", "stepfunctions.redrive_execution"])
def test_the_watchdog_fails_the_hook_if_it_cannot_resume_the_handover(world, call):
    execution = start_handover(world)
    world.answer(call, ACCESS_DENIED)
    end_and_run_watchdog(world, execution, "ABORTED")
    assert execution.redrives == 0
    assert world.reported_status == "Failed"


@pytest.mark.parametrize("status", ["ABORTED", "FAILED"])
def test_the_watchdog_ignores_a_handover_that_has_already_completed_its_hook(world, status):
    execution = start_handover(world)
    world.deployment.stages["AfterAllowTraffic"] = "Succeeded"
    end_and_run_watchdog(world, execution, status)
    assert execution.redrives == 0
    assert world.reported_status == ""
    assert world.evidence == []


def test_an_aborted_handover_to_blue_is_resumed_once_and_logs_no_hook_failure(world):
    execution = start_handover(world, goal="blue", lifecycleEventHookExecutionId="")  # no hook
    world.stop_deployment()
    restore = world.answer("stepfunctions.redrive_execution", SERVER_ERROR)
    with pytest.raises(Transient):  # so Lambda tries again
        end_and_run_watchdog(world, execution, "ABORTED")
    restore()
    assert [end_and_run_watchdog(world, execution, "ABORTED")["fate"] for _ in range(2)] == [
        "resume",
        "nothing",
    ]
    assert execution.redrives == 1
    assert world.evidence == []


@pytest.mark.parametrize(
    ("status", "error", "cause", "expected_text"),
    [
        ("FAILED", "HandedBack", "g2 is gone", "g2 is gone"),
        ("FAILED", "Transient", '{"errorMessage": "no reply"}', "Transient: no reply"),
        ("FAILED", None, None, "Unknown"),
        ("TIMED_OUT", None, None, "TIMED_OUT"),
    ],
)
def test_the_watchdog_logs_the_executions_error_if_the_handover_logged_no_reason(
    world, status, error, cause, expected_text
):
    end_and_run_watchdog(world, start_handover(world), status, error=error, cause=cause)
    (logged,) = world.evidence
    assert logged["name"] == "AfterAllowTraffic"
    assert logged["passed"] is False
    assert expected_text in logged["reason"]


@ECS_ENGINE
@pytest.mark.parametrize("logged_success_first", [False, True])
def test_the_watchdog_does_not_overwrite_the_reason_that_a_failed_handover_logged(
    world, logged_success_first
):
    """ECS learns of a failure only after the handover's end."""
    execution = start_handover(world)
    state = world.run_handover(until="AnswerSucceeded").data
    if logged_success_first:
        world.call("AnswerSucceeded", state)
    world.call("Conclude", state | {"failure": {"Error": "Died", "Cause": "its own reason"}})
    end_and_run_watchdog(world, execution, "FAILED")
    (result,) = evidence().read(DEPLOYMENT)
    assert "its own reason" in result.reason


@ECS_ENGINE
@pytest.mark.parametrize("status", ["FAILED", "TIMED_OUT", "ABORTED"])
def test_with_ecs_the_watchdog_ignores_a_failed_handover_to_blue_that_the_hook_will_retry(
    world, status
):
    """Logging a failure would get the deployment stopped."""
    execution = start_handover(world, goal="blue")
    execution.name = f"{DEPLOYMENT}-blue"
    assert end_and_run_watchdog(world, execution, status)["fate"] == "nothing"
    assert world.evidence == []


@pytest.mark.parametrize(
    ("context", "payload", "expected_text", "error"),
    [
        pytest.param(
            {},
            {"errorType": "MemoryError", "errorMessage": "full"},
            "MemoryError: full",
            "CheckFailed",
            id="out of memory",
        ),
        pytest.param(
            {"condition": "EventAgeExceeded"},
            {},
            "EventAgeExceeded",
            "CheckFailed",
            id="event expired",
        ),
        pytest.param({}, None, "Unknown", "CheckFailed", id="no details"),
        pytest.param(
            {"approximateInvokeCount": 3},
            {"errorType": "Transient"},
            "3 attempts",
            "CheckNotMade",
            id="outage with an attempt count",
        ),
        pytest.param({}, {"errorType": "Transient"}, "AWS", "CheckNotMade", id="outage"),
    ],
)
def test_the_watchdog_fails_a_hook_whose_function_crashed_and_reports_why(
    world, context, payload, expected_text, error
):
    """Lambda sends the watchdog a record of each asynchronous invocation that it gives up on."""
    world.deploy(until_hook="AfterInstall")
    function = f"arn:aws:lambda:us-east-1:{ACCOUNT}:function:sample-after-install:$LATEST"
    record = {"requestContext": {"functionArn": function, **context}, "requestPayload": world.event}
    world.call("Watchdog", record | ({} if payload is None else {"responsePayload": payload}))
    assert world.reported_status == "Failed"
    assert world.evidence[0]["name"] == "AfterInstall"
    verdict = world.run_state("PollDeployment")["meaning"]
    assert verdict["error"] == error
    assert expected_text in verdict["cause"]
