"""Tests custom checks, which run before production traffic reaches green and at each traffic step.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``).
"""

import json
from dataclasses import replace

import pytest
from botocore.exceptions import ReadTimeoutError

from quorumshift.config.checks import OwnCheck
from quorumshift.ports.traffic import StatusProbeResult
from tests.adapters.aws.api import make_client_error
from tests.crash.scripted import DEPLOYMENT, SERVER_ERROR, run_deployment
from tests.sample import SETTINGS
from tests.tasks.stubs import build_invoke_response, shift_traffic

PASS = {"ok": True, "reason": "40 orders placed"}
FAIL = {"ok": False, "reason": "3 of 40 payments failed"}
FUNCTION_CHECK = OwnCheck("smoke", function="orders-smoke:live", seconds=5)
HTTP_CHECK = OwnCheck("cart", path="/cart")
TEST_TRAFFIC_HOOK = "AfterAllowTestTraffic"


def deploy_with_checks(world, response, *checks, hook="BeforeAllowTraffic"):
    """Deploy up to ``hook``, with custom checks whose Lambda function returns ``response``."""
    world.configure(checks=checks or (FUNCTION_CHECK,))
    world.answer(
        "lambda.invoke",
        lambda **_: build_invoke_response(response() if callable(response) else response),
    )
    world.deploy(until_hook=hook)


def shift_and_poll(world, green_percent=10):
    """Shift traffic, and return the next poll's verdict: ``wait`` continues, and ``danger`` rolls
    back."""
    shift_traffic(world, green_percent)
    return world.run_state("PollDeployment")["meaning"]


def list_check_events(world):
    return [json.loads(call["Payload"]) for call in world.list_calls("invoke")]


def test_the_test_traffic_hook_runs_every_custom_check_and_logs_the_result(world, probe):
    deploy_with_checks(world, PASS, FUNCTION_CHECK, HTTP_CHECK, hook=TEST_TRAFFIC_HOOK)
    assert world.invoke_hook() == "Succeeded"
    assert probe.requests[-1] == f"{SETTINGS.test_url}/cart"
    assert world.list_calls("invoke")[0]["FunctionName"] == "orders-smoke:live"
    assert list_check_events(world) == [
        {
            "service": "sample",
            "deployment": DEPLOYMENT,
            "stage": "test",
            "greenPercent": 0,
            "taskDefinition": "sample:12",  # the new revision
            "testUrl": SETTINGS.test_url,
        }
    ]
    assert world.evidence[0]["evidence"]["ownChecks"][0] == {"name": "smoke", **PASS}


def test_the_first_failed_check_fails_the_deployment_and_skips_the_remaining_checks(world, probe):
    """The HTTP check expects status 204, but gets 200."""
    deploy_with_checks(
        world, PASS, replace(HTTP_CHECK, status=204), FUNCTION_CHECK, hook=TEST_TRAFFIC_HOOK
    )
    assert world.invoke_hook() == "Failed"
    assert list_check_events(world) == []
    verdict = world.run_state("PollDeployment")["meaning"]
    assert verdict["decision"] == "failed"
    assert verdict["error"] == "OwnCheckFailed"
    assert "/cart: 200" in verdict["cause"]


def test_custom_checks_do_not_run_if_green_fails_its_health_check(world, probe):
    deploy_with_checks(world, PASS, hook=TEST_TRAFFIC_HOOK)
    probe.failing_url = "/health"
    assert world.invoke_hook() == "Failed"
    assert list_check_events(world) == []


def test_a_check_that_takes_exactly_its_timeout_passes(world, probe):
    deploy_with_checks(world, PASS, HTTP_CHECK, hook=TEST_TRAFFIC_HOOK)

    def respond_at_timeout(url, seconds):
        world.sleep(seconds)
        return StatusProbeResult(200, url)

    probe.status = respond_at_timeout
    assert world.invoke_hook() == "Succeeded"


@pytest.mark.parametrize("logs_are_down", [False, True])
def test_while_codedeploy_shifts_the_traffic_each_step_is_checked_once(world, logs_are_down):
    """Polls don't run the checks at 0% or 100%."""
    deploy_with_checks(world, PASS)
    if logs_are_down:
        world.answer("logs.put_log_events", SERVER_ERROR)
    assert {
        shift_and_poll(world, green_percent)["decision"]
        for green_percent in (0, 0, 10, 10, 20, 20, 100)
    } == {"wait"}
    checked_steps = [(entry["stage"], entry["greenPercent"]) for entry in list_check_events(world)]
    assert checked_steps == [("production", 10), ("production", 20)]
    # The steps' results are reported under the name of CodeDeploy's traffic stage.
    assert [entry["name"] for entry in world.state["observation"]["checks"]] == ["AllowTraffic"]


def test_a_failed_check_during_the_shift_rolls_back_with_an_escaped_and_shortened_reason(world):
    deploy_with_checks(
        world, {"ok": False, "reason": "\x1b[2J3 of 40\n payments failed" + "!" * 1000}
    )
    verdict = shift_and_poll(world)
    assert verdict["decision"] == "danger"
    assert verdict["error"] == "OwnCheckFailed"
    world.run_state("StopDeployment")
    world.sleep(10)
    assert world.run_state("VerifyRollback")["error"] == "OwnCheckFailed"
    world.run_state("NotifyRolledBack")
    (message,) = world.messages
    assert "\\x1b[2J3 of 40 payments failed!" in message
    assert "!" * 300 not in message


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (make_client_error("ResourceNotFoundException"), "ResourceNotFoundException"),
        (ReadTimeoutError(endpoint_url="https://lambda"), "Read timeout"),
        ({"errorType": "KeyError", "errorMessage": "'cart'"}, "KeyError: 'cart'"),
        ("not JSON", "JSON"),
        (None, "null"),
        ({"ok": "yes"}, '{"ok": "yes"}'),
    ],
)
def test_a_check_without_a_valid_response_fails_after_five_attempts(world, response, cause):
    deploy_with_checks(world, response)
    verdict = shift_and_poll(world)
    assert verdict["error"] == "OwnCheckFailed"
    assert len(list_check_events(world)) == 5
    assert cause in verdict["cause"]


def test_a_throttled_check_passes_if_its_retry_passes(world):
    """The responses are used from last to first. ``wait`` means that the deployment continues."""
    responses = [PASS, make_client_error("TooManyRequestsException")]
    deploy_with_checks(world, responses.pop)
    assert shift_and_poll(world)["decision"] == "wait"
    assert responses == []


def test_a_check_that_passes_after_its_timeout_counts_as_failed(world):
    """The check takes 6 seconds, and its timeout is 5."""

    def pass_slowly():
        world.sleep(6)
        return PASS

    deploy_with_checks(world, pass_slowly)
    assert shift_and_poll(world)["error"] == "OwnCheckFailed"


def test_a_check_that_fails_after_the_deployment_has_succeeded_is_ignored(world):
    def fail_after_success():
        world.mark_deployment_succeeded()
        return FAIL

    deploy_with_checks(world, fail_after_success)
    assert shift_and_poll(world, green_percent=90)["decision"] == "succeeded"


def test_a_rollback_that_ignores_alarms_also_skips_the_custom_checks(world):
    """Whatever triggered the alarms could make the checks fail too."""
    deploy_with_checks(world, FAIL, hook=TEST_TRAFFIC_HOOK)
    world.ignore_all_alarms()
    assert world.invoke_hook() == "Succeeded"
    assert shift_and_poll(world)["decision"] == "wait"
    assert list_check_events(world) == []


@pytest.mark.parametrize(
    ("response_at_half", "end"),
    [
        pytest.param(PASS, ("Deployed", ""), id="passes at 50%"),
        pytest.param(FAIL, ("RolledBack", "OwnCheckFailed"), id="fails at 50%"),
    ],
)
def test_with_ecs_checks_run_once_per_traffic_step_and_a_failure_rolls_back(response_at_half, end):
    checked_percents = []

    def invoke(Payload, **_):
        checked_percents.append(json.loads(Payload)["greenPercent"])
        return build_invoke_response(response_at_half if checked_percents[-1] == 50 else PASS)

    world = run_deployment(
        before=lambda world, *_: world.answer("lambda.invoke", invoke),
        engine="ecs",
        checks=(FUNCTION_CHECK,),
    )
    assert world.end == end
    assert checked_percents == [0, 10, 50]  # test traffic, then the simulated steps below 100%
