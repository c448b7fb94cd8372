"""What counts as an answer of a team's own check, and when they are asked."""

from __future__ import annotations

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

ROLLOUT = Deployment("d-1", DeploymentStatus.RUNNING, traffic=Traffic(90, 10), revision=7)
SO_FAR = HookResult(BETWEEN_STEPS, True, "", {"kept": 1})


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
def test_a_path_must_answer_as_it_is_wanted(status: int, wanted: int, ok: bool | None) -> None:
    assert evaluate_http_status(status, wanted, "seen") == Answer(ok, "seen")


def test_a_reason_is_one_line_that_is_not_too_long() -> None:
    assert (
        parse_function_response('{"ok": false, "reason": "a\\n\\nCommands:"}').reason
        == "a Commands:"
    )
    fits = "x" * MAX_REASON_LENGTH
    assert parse_function_response(f'{{"ok": true, "reason": "{fits}"}}').reason == fits
    cut = parse_function_response(f'{{"ok": true, "reason": "{fits}x"}}').reason
    assert cut == fits[:-1] + "…"


def test_what_counts_is_yes_or_no() -> None:
    assert finalize_answer(Answer(True, "40 orders"), 5, late=False) == Answer(True, "40 orders")
    assert finalize_answer(Answer(True), 5, late=False) == Answer(True)
    assert finalize_answer(Answer(False), 5, late=True) == Answer(False, "no reason was returned")
    assert finalize_answer(Answer(True), 5, late=True) == Answer(
        False, "the check returned ok only after its 5 s timeout"
    )
    silent = finalize_answer(Answer(None, "a timeout"), 5, late=True)
    assert silent == Answer(False, "no valid response within 5 s (a timeout)")


def test_only_a_no_of_the_teams_checks_is_theirs() -> None:
    yes, no = Answer(True, "fine"), Answer(False, "slow")
    passed = add_check_results(SO_FAR, {"a": yes, "b": yes}, 10)
    refused = add_check_results(SO_FAR, {"a": yes, "b": no}, 10)
    assert passed.reason == "Your checks passed with 10% of traffic on green: a, b."
    assert refused.reason == 'your check "b" failed with 10% of traffic on green: slow'
    assert (passed.passed, refused.passed) == (True, False)
    assert passed.evidence["kept"] == refused.evidence["kept"] == 1
    assert not is_custom_check_failure(passed)
    assert is_custom_check_failure(refused)
    assert not is_custom_check_failure(replace(SO_FAR, passed=False))
    assert not is_custom_check_failure(replace(passed, passed=False))


def test_somebody_elses_deployment_has_no_revision_that_we_know() -> None:
    told = build_check_event(
        "orders", "shop", "https://green", replace(ROLLOUT, revision=None, traffic=None)
    )
    assert told["taskDefinition"] is None
    assert (told["stage"], told["greenPercent"]) == ("test", 0)


def test_custom_checks_are_due_once_at_each_traffic_step_except_the_last() -> None:
    def at(green: float) -> Deployment:
        return replace(ROLLOUT, traffic=Traffic(100 - green, green))

    assert [are_checks_due(at(green), ()) for green in (0, 1, 99, 100)] == [
        False,
        True,
        True,
        False,
    ]
    assert not are_checks_due(replace(ROLLOUT, traffic=None), ())
    assert not are_checks_due(replace(ROLLOUT, progress=DeploymentStatus.STOPPED), ())
    assert not are_checks_due(replace(ROLLOUT, ignores_alarms=True), ())
    other = HookResult("BeforeAllowTraffic", False, "no")
    asked = add_check_results(SO_FAR, {"a": Answer(True)}, 10)
    assert not are_checks_due(ROLLOUT, (other, asked))
    assert are_checks_due(at(20), (other, asked))
    assert not are_checks_due(at(20), (add_check_results(SO_FAR, {"a": Answer(False)}, 10),))


def test_an_answer_needs_no_reason() -> None:
    assert parse_function_response('{"ok": true}') == Answer(True, "")


@pytest.mark.parametrize("passed", [True, False])
def test_what_was_logged_between_two_steps_is_read(passed: bool) -> None:
    evidence = {"greenPercent": 10, "ownChecks": [{"name": "a", "ok": False}]}
    logged = HookResult("AllowTraffic", passed, "", evidence)
    assert is_custom_check_failure(logged) is not passed
    assert not are_checks_due(ROLLOUT, (logged,))
