"""Checks of a team's own: before users reach green, and at each step of the traffic."""

from __future__ import annotations

import io
import json
from dataclasses import replace

import pytest
from botocore.exceptions import ReadTimeoutError

from quorumshift.config.checks import OwnCheck
from quorumshift.ports.traffic import StatusSeen
from tests.adapters.aws.api import refusal
from tests.crash.scripted import DEPLOYMENT, DOWN, deployed
from tests.sample import SETTINGS

YES = {"ok": True, "reason": "40 orders placed"}
NO = {"ok": False, "reason": "3 of 40 payments failed"}
SMOKE = OwnCheck("smoke", function="orders-smoke:live", seconds=5)
CART = OwnCheck("cart", path="/cart")
TRIAL = "AfterAllowTestTraffic"


def payload(answer):
    """As Lambda returns it; a text is no JSON."""
    if isinstance(answer, Exception):
        return answer
    text = answer if isinstance(answer, str) else json.dumps(answer)
    failed = {"FunctionError": "Unhandled"} if "errorType" in text else {}
    return {"StatusCode": 200, "Payload": io.BytesIO(text.encode()), **failed}


def checked(world, answer, *checks, hook="BeforeAllowTraffic"):
    """A deployment of a service with checks, whose function has this answer."""
    world.configure(checks=checks or (SMOKE,))
    world.answer("lambda.invoke", lambda **_: payload(answer() if callable(answer) else answer))
    world.deploy(hook)


def shift(world, green):
    """The traffic takes a step, and CodeDeploy shows it."""
    world.service.lead({"blue": 100 - green, "green": green})
    sets = [
        {"taskSetLabel": group.title(), "trafficWeight": weight}
        for group, weight in world.service.production.items()
    ]
    target = world.aws._target(DEPLOYMENT)
    target["deploymentTarget"]["ecsTarget"]["taskSetsInfo"] = sets
    world.answer("codedeploy.get_deployment_target", target)


def poll(world, green=10):
    shift(world, green)
    return world.enter("PollDeployment")["meaning"]


def events(world):
    return [json.loads(call["Payload"]) for call in world.asked("invoke")]


def test_before_users_reach_green_every_check_must_pass(world, site):
    checked(world, YES, SMOKE, CART, hook=TRIAL)
    assert world.hook() == "Succeeded"
    assert site.asked[-1] == f"{SETTINGS.test_url}/cart"
    assert world.asked("invoke")[0]["FunctionName"] == "orders-smoke:live"
    assert events(world) == [
        {
            "service": "sample",
            "deployment": DEPLOYMENT,
            "stage": "test",
            "greenPercent": 0,
            "taskDefinition": "sample:12",
            "testUrl": SETTINGS.test_url,
        }
    ]
    assert world.evidence[0]["evidence"]["ownChecks"][0] == {"name": "smoke", **YES}


def test_the_first_failure_ends_the_deployment_and_the_rest_is_not_asked(world, site):
    checked(world, YES, replace(CART, status=204), SMOKE, hook=TRIAL)
    assert world.hook() == "Failed"
    assert events(world) == []
    meaning = world.enter("PollDeployment")["meaning"]
    assert meaning["decision"] == "failed"
    assert meaning["error"] == "OwnCheckFailed"
    assert "/cart: 200" in meaning["cause"]


def test_no_check_is_asked_about_green_that_does_not_answer(world, site):
    checked(world, YES, hook=TRIAL)
    site.broken = "/health"
    assert world.hook() == "Failed"
    assert events(world) == []


def test_a_check_may_use_all_of_its_time(world, site):
    checked(world, YES, CART, hook=TRIAL)
    site.status = lambda url, seconds: world.sleep(seconds) or StatusSeen(200, url)
    assert world.hook() == "Succeeded"


@pytest.mark.parametrize("logs_are_down", [False, True])
def test_while_codedeploy_shifts_the_traffic_each_step_is_checked_once(world, logs_are_down):
    checked(world, YES)
    if logs_are_down:
        world.answer("logs.put_log_events", DOWN)
    assert {poll(world, green)["decision"] for green in (0, 0, 10, 10, 20, 20, 100)} == {"wait"}
    asked = [(one["stage"], one["greenPercent"]) for one in events(world)]
    assert asked == [("production", 10), ("production", 20)]
    assert [one["name"] for one in world.state["observation"]["checks"]] == ["AllowTraffic"]


def test_a_failure_between_two_steps_rolls_back_and_its_reason_stays_text(world):
    checked(world, {"ok": False, "reason": "\x1b[2J3 of 40\n payments failed" + "!" * 1000})
    meaning = poll(world)
    assert meaning["decision"] == "danger"
    assert meaning["error"] == "OwnCheckFailed"
    world.enter("StopDeployment")
    world.sleep(10)
    assert world.enter("VerifyRollback")["error"] == "OwnCheckFailed"
    world.enter("NotifyRolledBack")
    (message,) = world.messages
    assert "\\x1b[2J3 of 40 payments failed!" in message
    assert "!" * 300 not in message


@pytest.mark.parametrize(
    ("answer", "seen"),
    [
        (refusal("ResourceNotFoundException"), "ResourceNotFoundException"),
        (ReadTimeoutError(endpoint_url="https://lambda"), "Read timeout"),
        ({"errorType": "KeyError", "errorMessage": "'cart'"}, "KeyError: 'cart'"),
        ("not JSON", "JSON"),
        (None, "null"),
        ({"ok": "yes"}, '{"ok": "yes"}'),
    ],
)
def test_no_answer_is_retried_and_then_fails(world, answer, seen):
    checked(world, answer)
    meaning = poll(world)
    assert meaning["error"] == "OwnCheckFailed"
    assert len(events(world)) == 5
    assert seen in meaning["cause"]


def test_the_answer_to_a_retry_counts(world):
    answers = [YES, refusal("TooManyRequestsException")]
    checked(world, answers.pop)
    assert poll(world)["decision"] == "wait"
    assert answers == []


def test_a_pass_that_comes_too_late_fails(world):
    checked(world, lambda: world.sleep(6) or YES)
    assert poll(world)["error"] == "OwnCheckFailed"


def test_a_failure_that_comes_after_the_success_changes_nothing(world):
    checked(world, lambda: world.succeed() or NO)
    assert poll(world, 90)["decision"] == "succeeded"


def test_a_rollback_past_the_alarms_asks_no_check(world):
    """What fires may be what the check needs, too."""
    checked(world, NO, hook=TRIAL)
    world.deployment.ignores_alarms = True
    assert world.hook() == "Succeeded"
    assert poll(world)["decision"] == "wait"
    assert events(world) == []


@pytest.mark.parametrize(
    ("last", "end"), [(YES, ("Deployed", "")), (NO, ("RolledBack", "OwnCheckFailed"))]
)
def test_ecs_has_the_hook_check_before_each_further_step_and_no_poll_does(last, end):
    asked = []

    def invoke(Payload, **_):
        asked.append(json.loads(Payload)["greenPercent"])
        return payload(last if asked[-1] == 50 else YES)

    world = deployed(
        "", lambda w, *_: w.answer("lambda.invoke", invoke), engine="ecs", checks=(SMOKE,)
    )
    assert world.end == end
    assert asked == [0, 10, 50]
