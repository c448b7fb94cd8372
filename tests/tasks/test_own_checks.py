"""Checks of a team's own: before users reach green, and at each step of the traffic."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from botocore.exceptions import ReadTimeoutError

import tasks.wiring
from quorumshift.domain.description.checks import OwnCheck
from quorumshift.domain.rollout.rollout import EndedBy, Progress, Traffic
from quorumshift.ports.traffic import StatusSeen
from quorumshift.wiring import Wiring
from tasks import notify_rolled_back, poll_deployment, stop_deployment, verify_rollback
from tasks.hooks import after_allow_test_traffic, before_allow_traffic
from tests.adapters.aws.api import Api, refusal
from tests.domain.rollout.test_hook_call import event
from tests.sample import SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.tasks.test_deploy_tasks import MARKED, started
from tests.usecases.service import DEPLOYMENT

CALL = {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"}
YES = {"ok": True, "reason": "40 orders placed"}
NO = {"ok": False, "reason": "3 of 40 payments failed"}
SMOKE = OwnCheck("smoke", function="orders-smoke:live", seconds=5)
CART = OwnCheck("cart", path="/cart", status=204)

Checks = Callable[..., Api]


@pytest.fixture
def checks(aws: MemoryAws, monkeypatch: pytest.MonkeyPatch) -> Checks:
    """Gives the service checks, and their function an answer."""
    aws.description = MARKED
    aws.green = "arn:aws:ecs:us-east-1:123456789012:task-definition/sample:12"

    def given(answer: Any, *described: OwnCheck) -> Api:
        environment = replace(SETTINGS, checks=described or (SMOKE,)).environment()
        monkeypatch.setenv("QUORUMSHIFT_CHECKS", environment["QUORUMSHIFT_CHECKS"])
        aws.apis["lambda"] = Api("lambda", invoke=lambda **_: said(answer))
        return aws.apis["lambda"]

    return given


def said(answer: Any) -> Any:
    """As Lambda returns it; a text is no JSON."""
    if isinstance(answer, Exception):
        return answer
    text = answer if isinstance(answer, str) else json.dumps(answer)
    failed = {"FunctionError": "Unhandled"} if "errorType" in text else {}
    return {"StatusCode": 200, "Payload": io.BytesIO(text.encode()), **failed}


def shift(aws: MemoryAws, green: float) -> None:
    """The traffic takes a step."""
    aws.service.rollout = replace(aws.service.rollout, traffic=Traffic(100 - green, green))


def polls(state: dict[str, Any]) -> dict[str, Any]:
    """One poll; what follows from it."""
    state["observation"] = json.loads(json.dumps(poll_deployment.handler(state, None)))
    return dict(state["observation"]["meaning"])


def events(function: Api) -> list[dict[str, Any]]:
    return [json.loads(call["Payload"]) for call in function.asked("invoke")]


def test_before_users_reach_green_every_check_must_say_yes(
    aws: MemoryAws, site: Site, checks: Checks
) -> None:
    function = checks(YES, SMOKE, CART)
    site.status_is = 204
    after_allow_test_traffic.handler(CALL, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    assert function.asked("invoke")[0]["FunctionName"] == "orders-smoke:live"
    assert events(function) == [
        {
            "service": "sample",
            "deployment": DEPLOYMENT,
            "stage": "test",
            "greenPercent": 0,
            "taskDefinition": "sample:12",
            "testUrl": "https://lb.example:9090",
        }
    ]
    assert site.asked[-1] == "https://lb.example:9090/cart"
    (line,) = map(json.loads, aws.evidence)
    assert line["reason"].endswith("Your own checks said yes: smoke, cart.")
    assert line["evidence"]["ownChecks"][0] == {"name": "smoke", **YES}


def test_the_first_no_ends_the_deployment_and_the_rest_is_not_asked(
    aws: MemoryAws, site: Site, checks: Checks
) -> None:
    function = checks(YES, CART, SMOKE)
    after_allow_test_traffic.handler(CALL, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert function.calls == []
    aws.service.rollout = replace(
        aws.service.rollout, progress=Progress.FAILED, ended_by=EndedBy.CHECK
    )
    meaning = polls(started())
    assert (meaning["decision"], meaning["error"]) == ("failed", "OwnCheckFailed")
    url = "https://lb.example:9090/cart"
    assert meaning["cause"] == f'your check "cart" said no: GET {url}: 200'


def test_while_codedeploy_moves_the_traffic_each_step_is_checked_once(
    aws: MemoryAws, checks: Checks
) -> None:
    function, state = checks(YES), started()
    for green in (0, 0, 10, 10, 20, 20, 100, 100):
        shift(aws, green)
        assert polls(state)["decision"] == "wait"
    asked = events(function)
    assert [(one["stage"], one["greenPercent"]) for one in asked] == [
        ("production", 10),
        ("production", 20),
    ]
    (check,) = state["observation"]["checks"]
    assert check["name"] == "AllowTraffic"
    assert check["reason"] == ("Your own checks said yes with 20 % of the traffic on green: smoke.")


def test_a_no_between_two_steps_rolls_back_at_once_and_everybody_reads_why(
    aws: MemoryAws, checks: Checks
) -> None:
    checks({"ok": False, "reason": "\x1b[2J3 of 40\n payments failed" + "!" * 1000})
    state = started()
    shift(aws, 10)
    meaning = polls(state)
    assert (meaning["decision"], meaning["error"]) == ("danger", "OwnCheckFailed")
    why = 'your check "smoke" said no with 10 % of the traffic on green: '
    assert meaning["cause"].startswith(why)
    state["stop"] = stop_deployment.handler(state, None)
    assert aws.service.rollout.progress is Progress.STOPPED
    state["outcome"] = verify_rollback.handler(state, None)
    assert state["outcome"]["error"] == "OwnCheckFailed"
    notify_rolled_back.handler(state, None)
    ((subject, message),) = aws.messages
    assert subject == "sample: rolled back (OwnCheckFailed)"
    assert f"{why}\\x1b[2J3 of 40 payments failed!" in message
    assert '  AllowTraffic          NO   your check "smoke" said no' in message
    assert "!" * 300 not in message


@pytest.mark.parametrize(
    ("answer", "seen"),
    [
        (refusal("ResourceNotFoundException"), "ResourceNotFoundException was said"),
        (ReadTimeoutError(endpoint_url="https://lambda"), "Read timeout"),
        ({"errorType": "KeyError", "errorMessage": "'cart'"}, "failed: KeyError: 'cart'"),
        ("not JSON", "its answer is not JSON: "),
        (None, 'no "ok" that is true or false: null'),
        ({"ok": "yes"}, 'no "ok" that is true or false: {"ok": "yes"}'),
    ],
)
def test_no_answer_is_tried_again_and_then_it_is_a_no(
    aws: MemoryAws, checks: Checks, answer: Any, seen: str
) -> None:
    function = checks(answer)
    shift(aws, 10)
    meaning = polls(started())
    assert meaning["error"] == "OwnCheckFailed"
    assert "no answer within 5 s, which counts as no: " in meaning["cause"]
    assert seen in meaning["cause"]
    assert len(function.calls) == 5


def test_an_answer_that_comes_later_counts(aws: MemoryAws, checks: Checks) -> None:
    function = checks(YES)
    answers = [refusal("TooManyRequestsException"), said(YES)]
    function.answers["invoke"] = lambda **_: answers.pop(0)
    shift(aws, 10)
    assert polls(started())["decision"] == "wait"
    assert answers == []


def test_a_yes_that_comes_too_late_is_a_no(aws: MemoryAws, checks: Checks) -> None:
    def slow(**_: Any) -> Any:
        aws.service.clock.sleep(6)
        return said(YES)

    checks(YES).answers["invoke"] = slow
    shift(aws, 10)
    assert "yes, but not within 5 s" in polls(started())["cause"]


def test_a_no_that_comes_after_the_last_way_back_changes_nothing(
    aws: MemoryAws, checks: Checks
) -> None:
    """The deployment succeeded while the check still thought."""

    def slow(**_: Any) -> Any:
        aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
        return said(NO)

    checks(NO).answers["invoke"] = slow
    shift(aws, 90)
    assert polls(started())["decision"] == "succeeded"


def test_a_rollback_past_the_alarms_asks_no_check(
    aws: MemoryAws, site: Site, checks: Checks
) -> None:
    """What rings may be what the check needs, too."""
    function = checks(NO)
    told = aws.apis["codedeploy"].answers["get_deployment"]

    def unwatched(**which: Any) -> Any:
        found = told(**which)["deploymentInfo"]
        return {"deploymentInfo": {**found, "overrideAlarmConfiguration": {"enabled": False}}}

    aws.apis["codedeploy"].answers["get_deployment"] = unwatched
    after_allow_test_traffic.handler(CALL, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    shift(aws, 10)
    assert polls(started())["decision"] == "wait"
    assert function.calls == []


def test_evidence_that_cannot_be_written_or_read_yet_is_not_lost(
    aws: MemoryAws, checks: Checks, capsys: pytest.CaptureFixture[str]
) -> None:
    function, state = checks(YES), started()
    aws.apis["logs"].answers["put_log_events"] = refusal("ServiceUnavailableException", status=503)
    shift(aws, 10)
    for _ in range(3):
        assert polls(state)["decision"] == "wait"
    assert len(function.calls) == 1
    assert "the evidence was not logged: " in capsys.readouterr().out
    assert state["observation"]["checks"][0]["name"] == "AllowTraffic"


def test_ecs_asks_the_hook_before_each_further_step_and_the_poll_asks_nobody(
    aws: MemoryAws, checks: Checks
) -> None:
    function = checks(YES)

    def ask(green: int) -> str:
        shift(aws, green)
        asked = event("PRE_PRODUCTION_TRAFFIC_SHIFT", green)
        arn = f"arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/{DEPLOYMENT}"
        return str(before_allow_traffic.handler({**asked, "resourceArn": arn}, None)["hookStatus"])

    assert [ask(green) for green in (0, 10)] == ["SUCCEEDED", "SUCCEEDED"]
    assert [one["greenPercent"] for one in events(function)] == [10]
    function.answers["invoke"] = lambda **_: said(NO)
    assert ask(20) == "FAILED"
    (answer,) = tasks.wiring.evidence().read(DEPLOYMENT)
    assert answer.reason.endswith("with 20 % of the traffic on green: 3 of 40 payments failed")
    by_ecs = Wiring(replace(SETTINGS, checks=(SMOKE,), engine="ecs"), aws.client)
    assert by_ecs.checks.own is not None
    assert by_ecs.watch.own is None


def test_no_check_is_asked_about_green_that_does_not_answer(
    aws: MemoryAws, site: Site, checks: Checks
) -> None:
    function, site.broken = checks(YES), "/health"
    after_allow_test_traffic.handler(CALL, None)
    assert (aws.answers, function.calls) == ([("hook-1", "Failed")], [])


def test_a_check_may_use_all_of_its_time(aws: MemoryAws, site: Site, checks: Checks) -> None:
    def slow(url: str, seconds: float) -> StatusSeen:
        aws.service.clock.sleep(seconds)
        return StatusSeen(204, url)

    checks(YES, CART)
    site.status = slow
    after_allow_test_traffic.handler(CALL, None)
    assert aws.answers == [("hook-1", "Succeeded")]
