"""The hooks answer ECS by what they return, in every case."""

from __future__ import annotations

import json
from typing import Any

import pytest

import tasks.wiring
from quorumshift.domain.rollout.service_stages import stage_of_hook
from quorumshift.function_specs import SPECS_BY_ECS
from quorumshift.names import snake
from tasks.hooks import (
    after_allow_test_traffic,
    after_allow_traffic,
    after_install,
    before_allow_traffic,
    before_install,
)
from tests.adapters.aws.api import refusal
from tests.domain.rollout.test_hook_call import event
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT

HANDLERS = {
    "PRE_SCALE_UP": before_install,
    "POST_SCALE_UP": after_install,
    "POST_TEST_TRAFFIC_SHIFT": after_allow_test_traffic,
    "PRE_PRODUCTION_TRAFFIC_SHIFT": before_allow_traffic,
    "POST_PRODUCTION_TRAFFIC_SHIFT": after_allow_traffic,
}
EACH = pytest.mark.parametrize("stage", HANDLERS)
IN_PROGRESS = "IN_PROGRESS"
TOLD = {"quorumshift": "why [quorumshift 0123456789ab r2]", "at": 5.0}


def ask(stage: str, green: int | None = None, **more: Any) -> str:
    """What the hook of a stage says."""
    arn = f"arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/{DEPLOYMENT}"
    asked = {**event(stage, green, **more), "resourceArn": arn}
    answer = HANDLERS.get(stage, after_allow_traffic).handler(asked, None)
    assert answer.get("callBackDelay", 30) > 0
    return str(answer["hookStatus"])


def test_a_check_is_returned_and_its_evidence_logged(aws: MemoryAws) -> None:
    assert ask("PRE_SCALE_UP") == "SUCCEEDED"
    (line,) = aws.evidence
    assert json.loads(line)["name"] == "BeforeInstall"
    assert len(aws.service.locked) == 2
    aws.service.kill("b3")
    assert ask("PRE_SCALE_UP") == "FAILED"
    assert aws.answers == []  # nobody has to call anybody


def test_a_no_before_a_later_step_of_the_traffic_counts(aws: MemoryAws) -> None:
    """ECS asks before each step, and people read why it went no further."""
    assert ask("PRE_PRODUCTION_TRAFFIC_SHIFT") == "SUCCEEDED"
    aws.service.kill("b3")
    assert ask("PRE_PRODUCTION_TRAFFIC_SHIFT", 10) == "FAILED"
    (answer,) = tasks.wiring.evidence().read(DEPLOYMENT)
    assert not answer.passed
    assert "b3" in answer.reason


def test_what_the_deployment_is_for_is_kept_with_the_evidence(aws: MemoryAws) -> None:
    """ECS may not show it again."""
    assert ask("PRE_SCALE_UP", hookDetails={**TOLD, "theirs": 1}) == "SUCCEEDED"
    assert json.loads(aws.evidence[0])["evidence"]["asked"] == TOLD


def test_it_is_kept_if_the_check_raises(aws: MemoryAws) -> None:
    """Else nobody would know whose deployment ECS rolls back."""
    aws.apis["ecs"].answers["describe_services"] = RuntimeError("boom")
    assert ask("PRE_SCALE_UP", hookDetails=TOLD) == "FAILED"
    assert json.loads(aws.evidence[0])["evidence"]["asked"] == TOLD


def test_a_deployment_does_not_go_on_until_it_is_kept(aws: MemoryAws) -> None:
    """It says where a person must approve, and whether the deployment can be undone."""
    aws.apis["logs"].answers["put_log_events"] = refusal("InternalError", status=500)
    assert ask("PRE_SCALE_UP", hookDetails=TOLD) == IN_PROGRESS
    assert ask("PRE_SCALE_UP") == "SUCCEEDED"
    aws.service.kill("b3")
    assert ask("PRE_SCALE_UP", hookDetails=TOLD) == "FAILED"


def test_the_last_hook_waits_for_the_handover(aws: MemoryAws) -> None:
    last = "POST_PRODUCTION_TRAFFIC_SHIFT"
    watched: dict[str, Any] = {"hookDetails": {"waited": 300}}
    assert ask(last) == IN_PROGRESS
    assert aws.executions == {}
    assert ask(last, **watched) == IN_PROGRESS
    assert ask(last, **watched) == IN_PROGRESS
    assert aws.executions == {f"{DEPLOYMENT}-green": "RUNNING"}
    aws.executions[f"{DEPLOYMENT}-green"] = "SUCCEEDED"
    assert ask(last, **watched) == "SUCCEEDED"
    aws.executions[f"{DEPLOYMENT}-green"] = "FAILED"
    assert ask(last, **watched) == "FAILED"


@EACH
def test_without_an_answer_of_aws_ecs_asks_again(aws: MemoryAws, stage: str) -> None:
    aws.apis["codedeploy"].answers["get_deployment"] = refusal("InternalError", status=500)
    assert ask(stage) == IN_PROGRESS
    assert aws.evidence == []


@EACH
def test_a_deployment_that_aws_does_not_show_yet_is_no_reason_to_say_no(
    aws: MemoryAws, stage: str
) -> None:
    """ECS asks about it, so it exists."""
    unknown = refusal("DeploymentDoesNotExistException")
    aws.apis["codedeploy"].answers["get_deployment"] = unknown
    assert ask(stage) == IN_PROGRESS


@EACH
def test_every_error_is_a_no_with_its_reason(aws: MemoryAws, stage: str) -> None:
    aws.apis["codedeploy"].answers["get_deployment"] = RuntimeError("boom")
    assert ask(stage) == "FAILED"
    (said,) = map(json.loads, aws.evidence)  # ECS keeps no reason
    assert stage_of_hook(said["name"]) == stage
    assert (said["passed"], said["reason"]) == (False, "RuntimeError: boom")


@EACH
def test_without_settings_the_answer_is_no(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch, stage: str
) -> None:
    monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
    assert ask(stage) == "FAILED"


@pytest.mark.parametrize("broken", ["settings", "raft"])
@pytest.mark.parametrize("stage", ["TEST_TRAFFIC_SHIFT", "RECONCILE_SERVICE"])
def test_whoever_waits_for_the_votes_never_hears_no(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch, stage: str, broken: str
) -> None:
    """In a rollback, and when another deployment takes the place of one, a no would let tasks end
    that vote."""
    if broken == "settings":
        monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
    else:
        aws.apis["ecs"].answers["describe_services"] = RuntimeError("boom")
    assert ask(stage, 0) == IN_PROGRESS


def test_the_last_hook_may_make_every_call_that_moves_votes(aws: MemoryAws) -> None:
    """Somebody has stopped the handover, and then the deployment: the way back resumes it."""
    aws.service.raft.admit("g1", ["b1"])
    aws.executions[f"{DEPLOYMENT}-green"] = "ABORTED"
    assert ask("TEST_TRAFFIC_SHIFT", 0) == IN_PROGRESS
    assert aws.redriven == [f"{DEPLOYMENT}-green"]
    (spec,) = (one for one in SPECS_BY_ECS if one.name == "AfterAllowTraffic")
    calls = {operation for operation, _ in aws.apis["stepfunctions"].calls}
    assert calls <= {snake(action.partition(":")[2]) for action in spec.actions}
