"""Tests how the results of custom checks (``[[checks]]``) are evaluated, and when the checks
run."""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.checks import (
    BETWEEN_STEPS,
    MAX_REASON_LENGTH,
    Answer,
    add_check_results,
    are_checks_due,
    build_check_event,
    evaluate_http_status,
    finalize_answer,
    is_custom_check_failure,
    parse_function_response,
)
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, HookResult, Traffic

DEPLOYMENT_AT_10_PERCENT = Deployment(
    "d-1", DeploymentStatus.RUNNING, traffic=Traffic(90, 10), revision=7
)
BASE_RESULT = HookResult(BETWEEN_STEPS, True, "", {"kept": 1})


@pytest.mark.parametrize(
    ("status", "wanted", "ok"),
    [
        (0, 0, None),
        (0, 500, None),
        (199, 0, False),
        (200, 0, True),
        (299, 0, True),
        (300, 0, False),
        (200, 204, False),
        (404, 404, True),
    ],
)
def test_http_check_passes_on_the_expected_status_or_on_any_2xx_by_default(
    status: int, wanted: int, ok: bool | None
) -> None:
    """A ``status`` of 0 means no response, which leaves the check undecided. A ``wanted`` of 0
    means that no status is configured."""
    assert evaluate_http_status(status, wanted, "seen") == Answer(ok, "seen")


def test_check_reason_is_collapsed_to_one_line_and_truncated() -> None:
    assert (
        parse_function_response('{"ok": false, "reason": "a\\n\\nCommands:"}').reason
        == "a Commands:"
    )
    fits = "x" * MAX_REASON_LENGTH
    assert parse_function_response(f'{{"ok": true, "reason": "{fits}"}}').reason == fits
    cut = parse_function_response(f'{{"ok": true, "reason": "{fits}x"}}').reason
    assert cut == fits[:-1] + "…"


def test_a_late_or_missing_answer_is_finalized_as_a_failure_with_a_reason() -> None:
    assert finalize_answer(Answer(True, "40 orders"), 5, late=False) == Answer(True, "40 orders")
    assert finalize_answer(Answer(True), 5, late=False) == Answer(True)
    assert finalize_answer(Answer(False), 5, late=True) == Answer(False, "no reason was returned")
    assert finalize_answer(Answer(True), 5, late=True) == Answer(
        False, "the check returned ok only after its 5 s timeout"
    )
    silent = finalize_answer(Answer(None, "a timeout"), 5, late=True)
    assert silent == Answer(False, "no valid response within 5 s (a timeout)")


def test_a_hook_failure_is_attributed_to_custom_checks_only_if_a_check_failed() -> None:
    yes, no = Answer(True, "fine"), Answer(False, "slow")
    passed = add_check_results(BASE_RESULT, {"a": yes, "b": yes}, 10)
    refused = add_check_results(BASE_RESULT, {"a": yes, "b": no}, 10)
    assert passed.reason == "Your checks passed with 10% of traffic on green: a, b."
    assert refused.reason == 'your check "b" failed with 10% of traffic on green: slow'
    assert (passed.passed, refused.passed) == (True, False)
    assert passed.evidence["kept"] == refused.evidence["kept"] == 1
    assert not is_custom_check_failure(passed)
    assert is_custom_check_failure(refused)
    assert not is_custom_check_failure(replace(BASE_RESULT, passed=False))
    assert not is_custom_check_failure(replace(passed, passed=False))


def test_check_event_has_defaults_when_the_revision_and_traffic_are_unknown() -> None:
    told = build_check_event(
        "orders",
        "shop",
        "https://green",
        replace(DEPLOYMENT_AT_10_PERCENT, revision=None, traffic=None),
    )
    assert told["taskDefinition"] is None
    assert (told["stage"], told["greenPercent"]) == ("test", 0)


def test_custom_checks_are_due_once_at_each_traffic_step_except_the_last() -> None:
    def at(green: float) -> Deployment:
        return replace(DEPLOYMENT_AT_10_PERCENT, traffic=Traffic(100 - green, green))

    assert [are_checks_due(at(green), ()) for green in (0, 1, 99, 100)] == [
        False,
        True,
        True,
        False,
    ]
    assert not are_checks_due(replace(DEPLOYMENT_AT_10_PERCENT, traffic=None), ())
    assert not are_checks_due(
        replace(DEPLOYMENT_AT_10_PERCENT, progress=DeploymentStatus.STOPPED), ()
    )
    assert not are_checks_due(replace(DEPLOYMENT_AT_10_PERCENT, ignores_alarms=True), ())
    other = HookResult("BeforeAllowTraffic", False, "no")
    asked = add_check_results(BASE_RESULT, {"a": Answer(True)}, 10)
    assert not are_checks_due(DEPLOYMENT_AT_10_PERCENT, (other, asked))
    assert are_checks_due(at(20), (other, asked))
    assert not are_checks_due(at(20), (add_check_results(BASE_RESULT, {"a": Answer(False)}, 10),))


def test_reason_is_optional_in_a_check_functions_response() -> None:
    assert parse_function_response('{"ok": true}') == Answer(True, "")


@pytest.mark.parametrize("passed", [True, False])
def test_a_logged_check_result_is_recognized_and_the_checks_do_not_run_again(passed: bool) -> None:
    evidence = {"greenPercent": 10, "ownChecks": [{"name": "a", "ok": False}]}
    logged = HookResult("AllowTraffic", passed, "", evidence)
    assert is_custom_check_failure(logged) is not passed
    assert not are_checks_due(DEPLOYMENT_AT_10_PERCENT, (logged,))
