"""The watchdog cleans up after executions and hooks that were ended from outside."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.domain.handover.turns import LONGEST_SECONDS
from quorumshift.domain.rollout.answers import UNSENT
from quorumshift.domain.rollout.appspec import HANDOVER_STAGE
from quorumshift.domain.rollout.marks import build_mark
from quorumshift.domain.rollout.rollout import (
    WAS_STOPPED,
    EndedBy,
    HookResult,
    Progress,
    RolloutStage,
    StageStatus,
)
from quorumshift.usecases.arriving import IN_FLIGHT_SECONDS
from quorumshift.usecases.votes_first import RETURNED
from tasks import conclude, create_deployment, poll_deployment, validate_request, watchdog
from tasks.wiring import evidence, wiring
from tests.adapters.aws.api import Api, build_environment, refusal
from tests.sample import DEFINITION, EXECUTION, SETTINGS
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT

ASKED = {"deploymentId": DEPLOYMENT, "lifecycleEventHookExecutionId": "hook-1", "goal": "green"}


def changed(machine: str, status: str, **more: Any) -> dict[str, Any]:
    return {
        "detail-type": "Step Functions Execution Status Change",
        "detail": {
            "executionArn": EXECUTION["id"],
            "stateMachineArn": machine,
            "status": status,
            "startDate": 1795341600000,
            "input": "{}",
            **more,
        },
    }


def create(aws: MemoryAws) -> None:
    state = validate_request.handler({"input": {}, "execution": EXECUTION}, None)
    create_deployment.handler(
        {**state, "revision": {"from": f"{DEFINITION}11", "to": f"{DEFINITION}12"}}, None
    )


@pytest.mark.parametrize("status", ["ABORTED", "TIMED_OUT", "FAILED"])
def test_the_deployment_of_a_dead_execution_is_stopped_and_its_votes_called_home(
    aws: MemoryAws, status: str
) -> None:
    create(aws)
    aws.apis["codedeploy"].calls.clear()
    done = watchdog.handler(changed(SETTINGS.deploy, status), None)
    asked = aws.apis["codedeploy"].asked("list_deployments")
    (since,) = (one["createTimeRange"]["start"] for one in asked if "createTimeRange" in one)
    assert since.startswith("2026-11-22T")
    assert done["touched"]
    assert "is being stopped and rolled back" in done["cause"]
    assert aws.service.deeds == ["stop"]
    assert list(aws.executions) == [f"{DEPLOYMENT}-blue-1"]
    subject, text = aws.messages[0]
    assert subject == ("sample: cleaned up" if status == "FAILED" else f"sample: failed ({status})")
    assert "is being stopped and rolled back" in text


def test_an_execution_that_failed_by_itself_is_left_alone(aws: MemoryAws) -> None:
    create(aws)
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.STOPPED)
    done = watchdog.handler(changed(SETTINGS.deploy, "FAILED"), None)
    assert done == {"touched": False, "cause": "it has ended by itself and cleaned up"}
    assert (aws.service.deeds, aws.executions, aws.messages) == ([], {}, [])


def test_after_a_failure_without_cleanup_the_locks_are_removed(aws: MemoryAws) -> None:
    """As when no function could run: the rollout has ended, the locks are still there."""
    create(aws)
    aws.service.lock(["arn:g1"], 120)
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.STOPPED)
    watchdog.handler(changed(SETTINGS.deploy, "FAILED"), None)
    assert aws.service.locked == aws.service.voters()
    assert aws.executions == {}
    assert "could not clean up" in aws.messages[0][1]


def test_locks_stay_until_the_votes_are_back(aws: MemoryAws) -> None:
    create(aws)
    aws.service.raft.admit("g1", ["b1"])
    aws.service.lock(["arn:b1", "arn:g1"], 120)
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.FAILED)
    watchdog.handler(changed(SETTINGS.deploy, "FAILED"), None)
    assert aws.service.locked == {"b1", "g1"}
    assert list(aws.executions) == [f"{DEPLOYMENT}-blue-1"]
    assert "so the locks are kept" in aws.messages[0][1]


def test_without_a_deployment_locks_and_scaling_are_left_alone(
    aws: MemoryAws,
) -> None:
    aws.service.lock(["arn:b1"], 120)
    aws.scaling.suspended = {"DynamicScalingInSuspended"}
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    assert aws.service.locked == {"b1"}
    assert aws.scaling.suspended == {"DynamicScalingInSuspended"}
    assert aws.executions == {}
    assert "Nothing was touched" in aws.messages[0][1]


def test_a_deployment_that_appears_after_the_stop_is_stopped_too(
    aws: MemoryAws,
) -> None:
    """The function of CreateDeployment was running, and still runs to its end."""
    create(aws)
    aws.listed_later(40)
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    assert aws.service.deeds == ["stop"]
    assert list(aws.executions) == [f"{DEPLOYMENT}-blue-1"]
    assert "is being stopped and rolled back" in aws.messages[0][1]
    assert "Nothing was touched" not in aws.messages[0][1]


@pytest.mark.parametrize("left", [0, 20])
def test_the_watchdog_waits_only_while_a_deployment_may_still_appear(
    aws: MemoryAws, left: int
) -> None:
    now = aws.service.cluster.now = 100_000
    ended = (now + left - IN_FLIGHT_SECONDS) * 1000
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED", stopDate=ended), None)
    assert aws.service.clock.now() == pytest.approx(now + left, abs=0.5)
    assert "Nothing was touched" in aws.messages[0][1]


def test_a_deployment_that_succeeded_meanwhile_is_not_rolled_back(aws: MemoryAws) -> None:
    create(aws)
    aws.service.lock(["arn:b1"], 120)
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    assert (aws.service.deeds, aws.executions) == ([], {})
    assert aws.service.locked == aws.service.voters()
    assert "has succeeded, so nothing is undone" in aws.messages[0][1]
    assert "sample:12 serves all traffic: 3 healthy targets" in aws.messages[0][1]


def test_the_build_of_an_execution_that_was_stopped_is_stopped(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_PROJECT", "sample-build")
    mark = {"name": "EXECUTION_MARK", "value": build_mark(EXECUTION["id"])}
    build = {
        "id": "b:1",
        "buildStatus": "IN_PROGRESS",
        "environment": build_environment([mark]),
    }
    aws.apis["codebuild"] = Api(
        "codebuild",
        list_builds_for_project={"ids": ["b:1"]},
        batch_get_builds={"builds": [build]},
        stop_build={},
    )
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    assert aws.apis["codebuild"].asked("stop_build") == [{"id": "b:1"}]
    assert "Build b:1 still ran and was stopped. Nothing was touched" in aws.messages[0][1]


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ('{"image": "v9", "initiator": "ada"}', True),
        ('{"imgae": "v9", "initiator": "ada"}', False),
        ("", False),
        (None, False),
    ],
)
def test_the_message_says_who_asked_for_what_if_that_is_known(
    aws: MemoryAws, given: str | None, says: bool
) -> None:
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED", input=given), None)
    text = aws.messages[0][1]
    assert ("asked for:   image v9\nasked by:    ada" in text) is says
    assert "the execution was stopped from outside and could not clean up" in text
    assert "quorumshift verify" in text


def ended(aws: MemoryAws, status: str, goal: str = "green", **more: Any) -> dict[str, Any]:
    """The event of an execution that was started and has ended."""
    name = f"{DEPLOYMENT}-green" if goal == "green" else f"{DEPLOYMENT}-blue-1"
    aws.executions[name] = status
    asked = {**ASKED, "goal": goal}
    if goal == "blue":
        asked["lifecycleEventHookExecutionId"] = ""
    arn = f"{SETTINGS.handover.replace(':stateMachine:', ':execution:')}:{name}"
    more = {"executionArn": arn, "input": json.dumps(asked), **more}
    return changed(SETTINGS.handover, status, **more)


def test_a_handover_that_was_stopped_is_resumed_and_people_are_told(aws: MemoryAws) -> None:
    event = ended(aws, "ABORTED")
    watchdog.handler(event, None)
    assert aws.redriven == [f"{DEPLOYMENT}-green"]
    assert (aws.answers, aws.evidence) == ([], [])
    ((subject, text),) = aws.messages
    assert subject == "sample: handover resumed"
    assert f"stop deployment {DEPLOYMENT}" in text


def test_codedeploy_is_answered_if_the_handover_is_stopped_again(aws: MemoryAws) -> None:
    watchdog.handler(ended(aws, "ABORTED"), None)
    watchdog.handler(ended(aws, "ABORTED", redriveCount=1), None)
    assert aws.redriven == [f"{DEPLOYMENT}-green"]
    assert aws.answers == [("hook-1", "Failed")]
    assert "ABORTED" in json.loads(aws.evidence[0])["reason"]


def test_codedeploy_is_answered_if_it_is_too_late_to_resume(aws: MemoryAws) -> None:
    aws.service.cluster.now = 100_000
    began = aws.service.clock.now() - LONGEST_SECONDS - 1
    watchdog.handler(ended(aws, "ABORTED", startDate=began * 1000), None)
    assert (aws.redriven, aws.answers) == ([], [("hook-1", "Failed")])


@pytest.mark.parametrize("status", ["TIMED_OUT", "FAILED"])
def test_codedeploy_is_answered_after_a_failed_handover(aws: MemoryAws, status: str) -> None:
    watchdog.handler(ended(aws, status), None)
    assert (aws.redriven, aws.answers) == ([], [("hook-1", "Failed")])


@pytest.mark.parametrize("api", ["codedeploy", "stepfunctions"])
def test_codedeploy_is_answered_if_the_handover_cannot_be_resumed(aws: MemoryAws, api: str) -> None:
    for operation in ("get_deployment", "redrive_execution"):
        if operation in aws.apis[api].answers:
            aws.apis[api].answers[operation] = refusal("AccessDeniedException")
    watchdog.handler(ended(aws, "ABORTED"), None)
    assert (aws.redriven, aws.answers) == ([], [("hook-1", "Failed")])


def test_a_handover_that_has_answered_is_left_alone(aws: MemoryAws) -> None:
    stage = RolloutStage(HANDOVER_STAGE, StageStatus.DONE)
    aws.service.rollout = replace(aws.service.rollout, stages=(stage,))
    for status in ("ABORTED", "FAILED"):
        watchdog.handler(ended(aws, status), None)
    assert (aws.redriven, aws.answers, aws.evidence) == ([], [], [])


def test_a_handover_to_blue_that_was_stopped_is_resumed(aws: MemoryAws) -> None:
    aws.service.stop(DEPLOYMENT)
    watchdog.handler(ended(aws, "ABORTED", "blue"), None)
    assert aws.redriven == [f"{DEPLOYMENT}-blue-1"]
    watchdog.handler(ended(aws, "ABORTED", "blue", redriveCount=1), None)
    assert aws.redriven == [f"{DEPLOYMENT}-blue-1"]
    assert aws.answers == []


def test_a_handover_without_a_hook_call_needs_no_answer(aws: MemoryAws) -> None:
    watchdog.handler(ended(aws, "FAILED", "blue"), None)
    assert (aws.redriven, aws.answers) == ([], [])


def test_a_deploy_that_was_stopped_and_is_redriven_by_a_person_starts_nothing_new(
    aws: MemoryAws,
) -> None:
    create(aws)
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    state = validate_request.handler({"input": {}, "execution": EXECUTION}, None)
    state["revision"] = {"from": f"{DEFINITION}11", "to": f"{DEFINITION}12"}
    state["deployment"] = create_deployment.handler(state, None)
    assert state["deployment"]["adopted"]
    assert len(aws.apis["codedeploy"].asked("create_deployment")) == 1
    seen = poll_deployment.handler(state, None)
    assert seen["meaning"]["decision"] == "failed", "and it is followed through its rollback"


def test_the_watchdog_answers_for_a_hook_that_has_died(aws: MemoryAws) -> None:
    function = "arn:aws:lambda:us-east-1:123456789012:function:sample-after-install:$LATEST"
    record = {
        "version": "1.0",
        "requestContext": {"functionArn": function, "condition": "RetriesExhausted"},
        "requestPayload": {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"},
        "responsePayload": {"errorType": "MemoryError", "errorMessage": "too much"},
    }
    watchdog.handler(record, None)
    assert aws.answers == [("hook-1", "Failed")]
    left = json.loads(aws.evidence[0])
    assert left["name"] == "AfterInstall"
    assert left["reason"] == "sample-after-install ended without an answer: MemoryError: too much"


def test_if_aws_did_not_answer_a_hook_the_reason_says_so(aws: MemoryAws) -> None:
    create(aws)
    function = "arn:aws:lambda:us-east-1:123456789012:function:sample-after-install"
    record = {
        "requestContext": {
            "functionArn": f"{function}:$LATEST",
            "condition": "RetriesExhausted",
            "approximateInvokeCount": 3,
        },
        "requestPayload": {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"},
        "responsePayload": {"errorType": "Transient", "errorMessage": "no reply to list_tasks"},
    }
    watchdog.handler(record, None)
    assert aws.answers == [("hook-1", "Failed")]
    aws.service.rollout = replace(
        aws.service.rollout, progress=Progress.FAILED, ended_by=EndedBy.CHECK
    )
    state = validate_request.handler({"input": {}, "execution": EXECUTION}, None)
    seen = poll_deployment.handler({**state, "deployment": {"id": DEPLOYMENT}}, None)["meaning"]
    assert seen["error"] == "CheckNotMade"
    assert "AfterInstall could not check anything: AWS did not answer in 3 tries" in seen["cause"]
    assert "nothing is wrong with green" in seen["advice"]
    assert "Mend" not in seen["advice"]


@pytest.mark.parametrize(
    ("context", "payload", "reason"),
    [
        ({"condition": "EventAgeExceeded"}, {}, "ended without an answer: EventAgeExceeded"),
        ({}, None, "ended without an answer: Unknown"),
        ({"condition": "RetriesExhausted"}, {"errorMessage": "gone"}, "RetriesExhausted: gone"),
        ({}, {"errorType": "Transient"}, "AWS did not answer in all tries of 12 minutes each"),
    ],
)
def test_the_answer_for_a_dead_hook_needs_little_information(
    aws: MemoryAws, context: dict[str, Any], payload: dict[str, Any] | None, reason: str
) -> None:
    function = "arn:aws:lambda:us-east-1:123456789012:function:sample-before-install"
    record: dict[str, Any] = {
        "requestContext": {"functionArn": function, **context},
        "requestPayload": {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"},
    }
    if payload is not None:
        record["responsePayload"] = payload
    done = watchdog.handler(record, None)
    assert aws.answers == [("hook-1", "Failed")]
    left = json.loads(aws.evidence[0])
    assert (left["name"], left["passed"]) == ("BeforeInstall", False)
    assert left["reason"].endswith(reason)
    assert left["unmade"] == ((payload or {}).get("errorType") == "Transient")
    assert done == {"answered": DEPLOYMENT, "reason": left["reason"]}


@pytest.fixture
def by_ecs() -> dict[str, str]:
    """The input of a handover that ECS waits for. ECS learns of a no only after its end."""
    return {**ASKED, "lifecycleEventHookExecutionId": RETURNED}


@pytest.mark.parametrize("turned", ["g2 is gone", WAS_STOPPED])
@pytest.mark.parametrize("said_yes", [False, True])
def test_people_read_the_reason_that_the_handover_itself_gave(
    aws: MemoryAws, by_ecs: dict[str, str], turned: str, said_yes: bool
) -> None:
    if said_yes:
        evidence().write(DEPLOYMENT, HookResult(HANDOVER_STAGE, True, "", {UNSENT: True}))
    conclude.handler({**by_ecs, "plan": {"decision": "done", "turned": turned}}, None)
    watchdog.handler(ended(aws, "FAILED", input=json.dumps(by_ecs)), None)
    (read,) = evidence().read(DEPLOYMENT)
    assert read.reason == f"{turned} (the votes are with blue)"
    assert read.consequence is (turned == WAS_STOPPED)


@pytest.mark.parametrize(
    ("status", "error", "cause", "reason"),
    [
        ("FAILED", "HandedBack", "g2 is gone", "failed: HandedBack: g2 is gone"),
        ("FAILED", "Transient", '{"errorMessage": "no reply"}', "failed: Transient: no reply"),
        ("FAILED", None, None, "failed: Unknown: no reason is known"),
        ("TIMED_OUT", None, None, "was ended from outside (TIMED_OUT)"),
    ],
)
def test_if_the_handover_logged_no_reason_people_read_how_it_ended(
    aws: MemoryAws, status: str, error: str | None, cause: str | None, reason: str
) -> None:
    done = watchdog.handler(ended(aws, status, error=error, cause=cause), None)
    assert done == {"answered": DEPLOYMENT, "fate": "answer", "reason": f"the handover {reason}"}
    assert evidence().read(DEPLOYMENT) == (HookResult(HANDOVER_STAGE, False, done["reason"]),)


@pytest.mark.parametrize("status", ["FAILED", "TIMED_OUT", "ABORTED"])
def test_a_try_to_bring_the_votes_to_blue_before_ecs_goes_on_refuses_nothing(
    aws: MemoryAws, by_ecs: dict[str, str], status: str
) -> None:
    """The hook starts the next try. A no in the log would have the deployment stopped."""
    asked, arn = json.dumps({**by_ecs, "goal": "blue"}), f"arn:{DEPLOYMENT}-blue"
    done = watchdog.handler(changed(SETTINGS.handover, status, input=asked, executionArn=arn), None)
    assert (done, aws.evidence) == ({"answered": None, "fate": "nothing"}, [])


def test_the_event_is_believed_that_a_handover_was_resumed_before(aws: MemoryAws) -> None:
    """DescribeExecution may be out of date."""
    watchdog.handler(ended(aws, "ABORTED", redriveCount=1), None)
    assert (aws.redriven, aws.answers) == ([], [("hook-1", "Failed")])


def test_a_handover_is_resumed_up_to_its_last_second(aws: MemoryAws) -> None:
    aws.service.cluster.now = 100_000 + LONGEST_SECONDS
    assert watchdog.handler(ended(aws, "ABORTED", startDate=100_000_000), None)["fate"] == "resume"


def test_an_event_without_the_input_answers_nobody(aws: MemoryAws) -> None:
    assert watchdog.handler(ended(aws, "FAILED", input=None), None)["fate"] == "nothing"


def test_if_nobody_waits_for_an_answer_a_failed_resume_is_left_to_the_next_try(
    aws: MemoryAws,
) -> None:
    aws.apis["stepfunctions"].answers["redrive_execution"] = Transient("down")
    with pytest.raises(Transient):
        watchdog.handler(ended(aws, "ABORTED", "blue"), None)


def test_the_votes_stay_with_a_deployment_that_could_not_be_stopped(aws: MemoryAws) -> None:
    create(aws)
    aws.apis["codedeploy"].answers["stop_deployment"] = refusal("AccessDeniedException")
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    assert aws.executions == {}


def test_the_votes_of_what_was_seen_to_have_ended_go_back_though_a_later_look_fails(
    aws: MemoryAws,
) -> None:
    create(aws)
    aws.service.raft.admit("g1", ["b1"])
    aws.service.stop(DEPLOYMENT)
    api = aws.apis["codedeploy"].answers
    told = api["get_deployment"]()
    replies = iter([told, Transient("down")])
    api["get_deployment"] = lambda **_: next(replies, told)
    assert "Transient: down" in watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)["cause"]
    assert list(aws.executions) == [f"{DEPLOYMENT}-blue-1"]


def test_the_message_names_the_execution_and_a_request_that_only_ecs_takes(aws: MemoryAws) -> None:
    w = wiring()
    assert w.deployments.active() is None  # AWS in memory only has CodeDeploy's
    w.settings = replace(SETTINGS, engine="ecs")
    given = json.dumps({"image": "v9", "deploymentConfig": "linear:7%/2m"})
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED", input=given), None)
    ((_, text),) = aws.messages
    assert "asked for:   image v9" in text
    assert EXECUTION["id"] in text
