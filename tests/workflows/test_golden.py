"""The generated state machine definitions (golden files) are current, valid and handle every
error."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
from moto.stepfunctions.parser.asl.parse.asl_parser import AmazonStateLanguageParser
from statelint.config import Config
from statelint.linter import Linter

from quorumshift.cli.main import main
from quorumshift.domain.request.request import KEYS, parse_request
from tests.workflows.event_costs import list_next_states
from tests.workflows.interpreter import get_state_type
from workflows.rendered import GOLDEN, NAMES, machine

ROOT = Path(__file__).parents[2]
INACTIVE_ERRORS = {
    "Lambda.CodeArtifactUserPendingException",
    "Lambda.ResourceNotReadyException",
    "Lambda.ENINotReadyException",
}
TRANSIENT_ERRORS = {
    "Lambda.ClientExecutionTimeoutException",
    "Lambda.ServiceException",
    "Lambda.AWSLambdaException",
    "Lambda.SdkClientException",
    "Lambda.TooManyRequestsException",
    *INACTIVE_ERRORS,
    "Transient",
}
CRASH_ERRORS = {"Lambda.Unknown", "Runtime.ExitError", "Sandbox.Timedout", "States.Timeout"}
LOOPS = {
    "PollDeployment": "CountFailedPoll",
    "PollRollback": "CountFailedRollbackPoll",
    "Act": "Settle",
}
"""States without retries, and where they go after a transient error."""
MUST_SUCCEED = ("VerifyOutcome", "StopDeployment", "VerifyRollback")
"""The states of deploy that must succeed once a deployment exists."""


def load_states(name: str) -> dict[str, dict[str, Any]]:
    return dict(machine(name)["States"])


ALL_STATES = [
    (machine_name, name, state)
    for machine_name in NAMES
    for name, state in load_states(machine_name).items()
]
IDS = [f"{machine_name}-{name}" for machine_name, name, _ in ALL_STATES]
every_state = pytest.mark.parametrize(("machine_name", "name", "state"), ALL_STATES, ids=IDS)


@pytest.mark.parametrize("name", NAMES)
def test_the_committed_definition_matches_the_one_generated_from_python(name: str) -> None:
    from workflows.__main__ import MACHINES, render  # the SDK takes seconds to import

    assert tuple(MACHINES) == NAMES
    text = (GOLDEN / f"{name}.asl.json").read_text(encoding="utf-8")
    assert text == render(MACHINES[name]()), "run `make golden`"


def test_the_check_option_fails_for_missing_or_outdated_golden_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from workflows.__main__ import main

    monkeypatch.setattr("workflows.__main__.GOLDEN", tmp_path / "golden")
    assert main(["--check"]) == 1
    assert "deploy.asl.json, handover.asl.json. Run `make golden`" in capsys.readouterr().err
    assert main([]) == 0  # writes the files
    assert main(["--check"]) == 0
    (tmp_path / "golden" / "deploy.asl.json").write_text("{}")
    assert main(["--check"]) == 1


def find_reachable(name: str, start: str = "", without: tuple[str, ...] = ()) -> set[str]:
    """The states on the paths from ``start`` that avoid ``without``."""
    all_states, reached, todo = load_states(name), set(), [start or machine(name)["StartAt"]]
    while todo:
        current = todo.pop()
        if current not in reached and current not in without:
            reached.add(current)
            todo += list_next_states(all_states[current])
    return reached


@pytest.mark.parametrize("name", NAMES)
def test_every_state_is_reachable_and_every_transition_has_a_target(name: str) -> None:
    assert find_reachable(name) == set(load_states(name))


@pytest.mark.parametrize(
    ("start", "required", "goals"),
    [
        pytest.param("", ("VerifyRaft",), {"CreateDeployment"}, id="check before deploying"),
        pytest.param("", ("VerifyRollback",), {"RolledBack"}, id="check after a rollback"),
        pytest.param(
            "WaitForDeployment",
            ("StopDeployment", "VerifyOutcome"),
            {"Deployed", "RolledBack", "Failed"},
            id="stop or verify before ending",
        ),
    ],
)
def test_no_path_skips_a_cluster_check_or_leaves_a_deployment_running(start, required, goals):
    """The goals are reachable, but only through a required state. An empty start means the
    first."""
    assert goals <= find_reachable("deploy", start) - find_reachable("deploy", start, required)


@pytest.mark.parametrize("error", sorted(INACTIVE_ERRORS))
def test_states_retry_an_inactive_lambda_function_for_over_four_minutes(error: str) -> None:
    """A function that is idle for 14 days needs time to reactivate (Lambda Developer Guide, "Lambda
    function states"). Some polls are exempt to save history events, and two notifications so that
    they don't delay the deployment."""
    exempt = {"PollOtherSteps", "PollCommandStep", "MakeRoom", "PollBuild"}
    exempt |= {"NotifyStarted", "NotifyRollingBack"}
    for name, state in (load_states("deploy") | load_states("handover")).items():
        if get_state_type(state) != "Task" or name in exempt:
            continue
        if "Retry" not in state:  # its loop tries again
            assert error in state["Catch"][0]["ErrorEquals"], name
            continue
        retry = next(rule for rule in state["Retry"] if error in rule["ErrorEquals"])
        pauses = (min(2**tried, retry["MaxDelaySeconds"]) for tried in range(retry["MaxAttempts"]))
        assert sum(pauses) / 2 > 240, name  # jitter halves them


@pytest.mark.parametrize("name", NAMES)
def test_every_state_can_still_reach_an_end(name: str) -> None:
    all_states = load_states(name)
    can_end = {key for key, state in all_states.items() if state["Type"] in ("Succeed", "Fail")}
    while True:
        predecessors = {
            key for key, state in all_states.items() if set(list_next_states(state)) & can_end
        } - can_end
        if not predecessors:
            break
        can_end |= predecessors
    assert can_end == set(all_states)


@every_state
def test_every_task_retries_transient_errors_and_catches_the_rest(
    machine_name: str, name: str, state: dict[str, Any]
) -> None:
    if get_state_type(state) != "Task":
        return
    *specific_catches, catch_all = state["Catch"]
    assert catch_all["ErrorEquals"] == ["States.ALL"]
    assert catch_all["ResultPath"].startswith("$.")
    assert 0 < state["TimeoutSeconds"] <= 900  # Lambda's limit
    if name in LOOPS:
        assert "Retry" not in state
        assert [(set(rule["ErrorEquals"]), rule["Next"]) for rule in specific_catches] == [
            (TRANSIENT_ERRORS | CRASH_ERRORS, LOOPS[name])
        ]
        return
    busy_catches = (
        [("DeploymentActive", "SkipOrFail")]
        if name in ("ClaimService", "VerifyRaft", "RunPreDeploy", "CreateDeployment")
        else []
    )
    assert [(rule["ErrorEquals"][0], rule["Next"]) for rule in specific_catches] == busy_catches
    if name == "RunPreDeploy":  # after any other error, a migration may already have run
        retried = {error for rule in state["Retry"] for error in rule["ErrorEquals"]}
        assert retried == {*INACTIVE_ERRORS, "Lambda.TooManyRequestsException", "Transient"}
        return
    # These states' loops poll again anyway.
    if name in ("PollOtherSteps", "PollBuild", "PollCommandStep", "MakeRoom"):
        (retry,) = state["Retry"]
        assert set(retry["ErrorEquals"]) == TRANSIENT_ERRORS | CRASH_ERRORS
        return
    transient_retry, crash_retry, *other_retries = (
        rule for rule in state["Retry"] if set(rule["ErrorEquals"]) != INACTIVE_ERRORS
    )
    unsettled_errors = [["ClusterUnsettled"]] if name in ("VerifyOutcome", "VerifyRollback") else []
    assert [rule["ErrorEquals"] for rule in other_retries] == unsettled_errors
    assert set(transient_retry["ErrorEquals"]) == TRANSIENT_ERRORS
    assert set(crash_retry["ErrorEquals"]) == CRASH_ERRORS
    assert crash_retry["MaxAttempts"] < transient_retry["MaxAttempts"]
    for retry in (transient_retry, crash_retry, *other_retries):
        assert retry["MaxDelaySeconds"] == (60 if name in MUST_SUCCEED else 20)
        assert retry["JitterStrategy"] == "FULL"


def sum_retry_seconds(state: dict[str, Any]) -> float:
    """Return how long a state retries transient errors. Jitter halves each pause on average."""
    retry = state["Retry"][0]
    longest = float(retry["MaxDelaySeconds"])
    return sum(min(2.0**number, longest) / 2 for number in range(retry["MaxAttempts"]))


@pytest.mark.parametrize("name", ["Observe", "Plan", "AnswerSucceeded", "Conclude"])
def test_the_retries_of_a_handover_last_as_long_as_its_timeout(name: str) -> None:
    handover = machine("handover")
    assert sum_retry_seconds(handover["States"][name]) > handover["TimeoutSeconds"] * 0.95


@pytest.mark.parametrize("name", MUST_SUCCEED)
def test_states_that_must_succeed_retry_for_over_55_minutes(name: str) -> None:
    assert sum_retry_seconds(load_states("deploy")[name]) > 3300


@every_state
def test_every_choice_has_a_default_and_every_wait_reads_its_duration_from_the_input(
    machine_name: str, name: str, state: dict[str, Any]
) -> None:
    if state["Type"] == "Choice":
        assert "Default" in state
    if state["Type"] == "Wait":
        assert state["SecondsPath"].startswith("$.")


@pytest.mark.parametrize("name", ["deploy", "guard"])
def test_the_comment_has_valid_examples_and_points_to_every_request_key(name, capsys) -> None:
    comment = machine(name)["Comment"]
    assert len(comment.split()) < 80
    examples = [json.loads(text) for text in re.findall(r"\{[^{}]*\}", comment)]
    assert len(examples) == 3
    for example in examples:
        assert parse_request(example, "Default")
    assert main(re.search(r"`quorumshift (manual \S+)`", comment)[1].split()) == 0
    section = capsys.readouterr().out
    for key in KEYS:
        assert re.search(rf"\b{key}\b", section), key


def test_each_deploy_state_catches_errors_into_cleanup_and_notification_errors_are_skipped() -> (
    None
):
    on_error = {
        name: state["Catch"][-1]["Next"]
        for name, state in load_states("deploy").items()
        if "Catch" in state
    }
    before_creation = (
        "ValidateRequest",
        "StartBuild",
        "PollBuild",
        "RegisterTaskDefinition",
        "VerifyRaft",
    )
    assert {on_error[name] for name in before_creation} == {"NotifyFailed"}
    assert on_error["CreateDeployment"] == "NotifyFailed"  # which stops what may have been created
    assert on_error["PollDeployment"] == "StopDeployment"
    after_creation = ("VerifyOutcome", "StopDeployment", "PollRollback", "VerifyRollback")
    assert {on_error[name] for name in after_creation} == {"NotifyFailed"}
    assert on_error["NotifyStarted"] == "WaitForDeployment"
    assert on_error["NotifyRollingBack"] == "PollRollback"
    assert on_error["NotifySucceeded"] == "Deployed"
    assert on_error["NotifyRolledBack"] == "RolledBack"
    assert on_error["NotifyFailed"] == "FailedUnheard"


@pytest.mark.parametrize("name", ["NotifyStarted", "NotifyRollingBack"])
def test_a_failing_notification_delays_a_deployment_by_at_most_a_minute(name: str) -> None:
    state = load_states("deploy")[name]
    retries = [rule["MaxAttempts"] for rule in state["Retry"]]
    waits = sum(2**attempt for max_attempts in retries for attempt in range(max_attempts))
    assert state["TimeoutSeconds"] * (1 + sum(retries)) + waits <= 60
    assert state["Next"] in ("WaitForDeployment", "PollRollback")
    assert state["Next"] == state["Catch"][0]["Next"]


def test_a_handover_concludes_after_any_error_and_ends_within_codedeploys_one_hour_limit() -> None:
    """``Conclude`` is the state that reports a failure to CodeDeploy."""
    handover = machine("handover")
    assert handover["TimeoutSeconds"] < 3600
    for name, state in handover["States"].items():
        if state["Type"] == "Task" and name != "Conclude":
            assert state["Catch"][-1]["Next"] == "Conclude"


@pytest.mark.parametrize("name", [*NAMES, "guard", pytest.param("repair", marks=pytest.mark.guard)])
def test_statelint_and_motos_parser_accept_each_definition(name: str) -> None:
    """The last assertion breaks a transition, to show that the linter can fail."""

    def lint(text: str) -> str:
        return "\n".join(map(str, Linter.validate(text, Config(None, False, False))))

    arn = "arn:aws:lambda:us-east-1:123456789012:function:sample"
    text = re.sub(r"\$\{\w+\}", arn, json.dumps(machine(name)))
    AmazonStateLanguageParser.parse(text)  # raises if the definition is invalid
    assert lint(text) == ""
    assert "Nowhere" in lint(text.replace('"Next": "', '"Next": "Nowhere', 1))


# A Fail state's error and cause must be set on every path that leads to it. Otherwise,
# Step Functions ends the execution with `States.Runtime`, and our explanation is lost.


Edge = tuple[str, frozenset[str]]
"""The next state, and the top-level keys of its input."""


def get_top_level_key(path: str) -> frozenset[str]:
    """Return ``{"failure"}`` for ``$.failure.Error``, and an empty set for ``$``."""
    return frozenset(path.removeprefix("$.").split(".")[:1]) - {"$"}


def list_edges(state: dict[str, Any], keys: frozenset[str]) -> list[Edge]:
    """The next states, and the data that each of them has."""
    if state["Type"] == "Choice":
        chosen = [(rule["Next"], keys | get_key_checked_by(rule)) for rule in state["Choices"]]
        return [*chosen, *([(state["Default"], keys)] if "Default" in state else [])]
    caught = [
        (rule["Next"], keys | get_top_level_key(rule["ResultPath"]))
        for rule in state.get("Catch", ())
    ]
    if "Next" not in state:
        return caught
    if "ResultPath" not in state and state["Type"] == "Pass":
        after = frozenset(key.removesuffix(".$") for key in state["Parameters"])
    else:
        after = keys | get_top_level_key(state.get("ResultPath", "$"))
    return [*caught, (state["Next"], after)]


def get_key_checked_by(rule: dict[str, Any]) -> frozenset[str]:
    return get_top_level_key(rule["Variable"]) if rule.get("IsPresent") else frozenset()


def find_guaranteed_keys(definition: dict[str, Any]) -> dict[str, frozenset[str]]:
    """Return, for each state, the input keys that are set on every path to it."""
    states, guaranteed = definition["States"], {definition["StartAt"]: frozenset[str]()}
    todo = [definition["StartAt"]]
    while todo:
        current = todo.pop()
        for next_name, keys in list_edges(states[current], guaranteed[current]):
            common = guaranteed[next_name] & keys if next_name in guaranteed else keys
            if guaranteed.get(next_name) != common:
                guaranteed[next_name] = common
                todo.append(next_name)
    return guaranteed


@pytest.mark.parametrize("name", NAMES)
def test_every_fail_state_has_its_error_and_cause_set_on_every_path(name: str) -> None:
    definition = machine(name)
    keys = find_guaranteed_keys(definition)
    missing = {
        (state, path)
        for state, fields in definition["States"].items()
        if fields["Type"] == "Fail"
        for path in (fields["ErrorPath"], fields["CausePath"])
        if not get_top_level_key(path) <= keys[state]
    }
    assert missing == set()


def test_a_key_set_on_only_one_of_two_paths_is_not_guaranteed() -> None:
    """This tests the helper: the quick path reaches ``End`` without setting ``$.failure``."""
    fail = {"Type": "Fail", "ErrorPath": "$.failure.Error", "CausePath": "$.failure.Cause"}
    quick = {"Variable": "$.quick", "IsPresent": True, "Next": "End"}
    task = {"Type": "Task", "ResultPath": "$.failure", "Next": "End"}
    choice = {"Type": "Choice", "Choices": [quick], "Default": "Slow"}
    definition = {"StartAt": "Ways", "States": {"Ways": choice, "Slow": task, "End": fail}}
    assert find_guaranteed_keys(definition)["End"] == frozenset()
