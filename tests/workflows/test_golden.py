"""The golden files match the Python code, and every state has a way out."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from moto.stepfunctions.parser.asl.parse.asl_parser import AmazonStateLanguageParser
from statelint.config import Config
from statelint.linter import Linter

from quorumshift.domain.request.request import KEYS, parse_request
from quorumshift.domain.rules import Phase
from tests.workflows.event_costs import following
from tests.workflows.interpreter import type_of
from workflows.rendered import GOLDEN, NAMES, machine

ROOT = Path(__file__).parents[2]
INACTIVE = {
    "Lambda.CodeArtifactUserPendingException",
    "Lambda.ResourceNotReadyException",
    "Lambda.ENINotReadyException",
}
PASSING = {
    "Lambda.ClientExecutionTimeoutException",
    "Lambda.ServiceException",
    "Lambda.AWSLambdaException",
    "Lambda.SdkClientException",
    "Lambda.TooManyRequestsException",
    *INACTIVE,
    "Transient",
}
DIED = {"Lambda.Unknown", "Runtime.ExitError", "Sandbox.Timedout", "States.Timeout"}
LOOPS = {
    "PollDeployment": "CountFailedPoll",
    "PollRollback": "CountFailedRollbackPoll",
    "Act": "Settle",
}
"""States without retries, and where they go after a transient error."""
LASTING = ("VerifyOutcome", "StopDeployment", "VerifyRollback")
"""The states of deploy that must succeed once a deployment exists."""


def states(name: str) -> dict[str, dict[str, Any]]:
    return dict(machine(name)["States"])


EVERY = [(of, name, one) for of in NAMES for name, one in states(of).items()]
IDS = [f"{of}-{name}" for of, name, _ in EVERY]
every_state = pytest.mark.parametrize(("of", "name", "state"), EVERY, ids=IDS)


@pytest.mark.parametrize("name", NAMES)
def test_the_golden_file_is_what_the_python_says(name: str) -> None:
    from workflows.__main__ import MACHINES, render  # the SDK takes seconds to import

    assert tuple(MACHINES) == NAMES
    text = (GOLDEN / f"{name}.asl.json").read_text(encoding="utf-8")
    assert text == render(MACHINES[name]()), "run `make golden`"


def test_check_reports_a_difference_and_does_not_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from workflows.__main__ import main

    monkeypatch.setattr("workflows.__main__.GOLDEN", tmp_path / "golden")
    assert main(["--check"]) == 1
    assert "deploy.asl.json, handover.asl.json. Run `make golden`" in capsys.readouterr().err
    assert main([]) == 0
    assert main(["--check"]) == 0
    (tmp_path / "golden" / "deploy.asl.json").write_text("{}")
    assert main(["--check"]) == 1


def reachable(name: str, start: str = "", without: tuple[str, ...] = ()) -> set[str]:
    """The states on the paths from ``start`` that avoid ``without``."""
    known, reached, todo = states(name), set(), [start or machine(name)["StartAt"]]
    while todo:
        here = todo.pop()
        if here not in reached and here not in without:
            reached.add(here)
            todo += following(known[here])
    return reached


@pytest.mark.parametrize("name", NAMES)
def test_every_state_is_reached_and_leads_to_one_that_exists(name: str) -> None:
    assert reachable(name) == set(states(name))


@pytest.mark.parametrize(
    ("start", "through", "goals"),
    [
        ("", ("VerifyRaft",), {"CreateDeployment"}),
        ("", ("VerifyRollback",), {"RolledBack"}),
        (
            "WaitForDeployment",
            ("StopDeployment", "VerifyOutcome"),
            {"Deployed", "RolledBack", "Failed"},
        ),
    ],
)
def test_no_path_avoids_a_check_of_the_cluster_or_leaves_a_deployment_running(
    start, through, goals
):
    assert goals <= reachable("deploy", start) - reachable("deploy", start, through)


@pytest.mark.parametrize("error", sorted(INACTIVE))
def test_an_inactive_function_is_waited_for_some_minutes(error: str) -> None:
    """Lambda refuses to run a function that nobody has called for 14 days, until its code and its
    network are back (Lambda Developer Guide, "Lambda function states"). The history has no room for
    such tries in two loops, and a deployment would wait for two messages."""
    few = {"PollOtherSteps", "PollCommandStep", "MakeRoom", "PollBuild"}
    few |= {"NotifyStarted", "NotifyRollingBack"}
    for name, state in (states("deploy") | states("handover")).items():
        if type_of(state) != "Task" or name in few:
            continue
        if "Retry" not in state:  # its loop goes on
            assert error in state["Catch"][0]["ErrorEquals"], name
            continue
        retry = next(one for one in state["Retry"] if error in one["ErrorEquals"])
        pauses = (min(2**tried, retry["MaxDelaySeconds"]) for tried in range(retry["MaxAttempts"]))
        assert sum(pauses) / 2 > 240, name  # jitter halves them


@pytest.mark.parametrize("name", NAMES)
def test_every_state_can_still_reach_an_end(name: str) -> None:
    known = states(name)
    ending = {key for key, one in known.items() if one["Type"] in ("Succeed", "Fail")}
    while True:
        more = {key for key, one in known.items() if set(following(one)) & ending} - ending
        if not more:
            break
        ending |= more
    assert ending == set(known)


@every_state
def test_every_task_retries_transient_errors_and_catches_the_rest(
    of: str, name: str, state: dict[str, Any]
) -> None:
    if type_of(state) != "Task":
        return
    *passes, catch = state["Catch"]
    assert catch["ErrorEquals"] == ["States.ALL"]
    assert catch["ResultPath"].startswith("$.")
    assert 0 < state["TimeoutSeconds"] <= 900
    if name in LOOPS:
        assert "Retry" not in state
        assert [(set(one["ErrorEquals"]), one["Next"]) for one in passes] == [
            (PASSING | DIED, LOOPS[name])
        ]
        return
    busy = (
        [("DeploymentActive", "SkipOrFail")]
        if name in ("ClaimService", "VerifyRaft", "RunPreDeploy", "CreateDeployment")
        else []
    )
    assert [(one["ErrorEquals"][0], one["Next"]) for one in passes] == busy
    if name == "RunPreDeploy":  # after any other error, a migration may already have run
        retried = {error for one in state["Retry"] for error in one["ErrorEquals"]}
        assert retried == {*INACTIVE, "Lambda.TooManyRequestsException", "Transient"}
        return
    # These states' loops poll again anyway.
    if name in ("PollOtherSteps", "PollBuild", "PollCommandStep", "MakeRoom"):
        (retry,) = state["Retry"]
        assert set(retry["ErrorEquals"]) == PASSING | DIED
        return
    passing, died, *more = (one for one in state["Retry"] if set(one["ErrorEquals"]) != INACTIVE)
    settles = [["ClusterUnsettled"]] if name in ("VerifyOutcome", "VerifyRollback") else []
    assert [one["ErrorEquals"] for one in more] == settles
    assert set(passing["ErrorEquals"]) == PASSING
    assert set(died["ErrorEquals"]) == DIED
    assert died["MaxAttempts"] < passing["MaxAttempts"]
    for retry in (passing, died, *more):
        assert retry["MaxDelaySeconds"] == (60 if name in LASTING else 20)
        assert retry["JitterStrategy"] == "FULL"


def waited_for(state: dict[str, Any]) -> float:
    """Seconds that a state is tried again for while what it needs does not answer at once: half of
    each pause, as jitter makes of it."""
    retry = state["Retry"][0]
    longest = float(retry["MaxDelaySeconds"])
    return sum(min(2.0**number, longest) / 2 for number in range(retry["MaxAttempts"]))


@pytest.mark.parametrize("name", ["Observe", "Plan", "AnswerSucceeded", "Conclude"])
def test_the_retries_of_a_handover_last_as_long_as_its_timeout(name: str) -> None:
    handover = machine("handover")
    assert waited_for(handover["States"][name]) > handover["TimeoutSeconds"] * 0.95


@pytest.mark.parametrize("name", LASTING)
def test_states_that_must_succeed_are_tried_for_most_of_an_hour(name: str) -> None:
    assert waited_for(states("deploy")[name]) > 3300


@every_state
def test_every_choice_has_a_default_and_every_wait_is_computed(
    of: str, name: str, state: dict[str, Any]
) -> None:
    if state["Type"] == "Choice":
        assert "Default" in state
    if state["Type"] == "Wait":
        assert state["SecondsPath"].startswith("$.")


def test_the_comment_explains_every_key_and_its_examples_are_valid() -> None:
    comment = machine("deploy")["Comment"]
    for key in KEYS:
        assert re.search(rf"\b{key}\b", comment), key
    examples = [json.loads(each) for each in re.findall(r"\{[^{}]*\}", comment)]
    assert len(examples) == 3
    for example in examples:
        given = {"source": example} if "repository" in example else example
        assert parse_request(given, "Default")


def test_every_failure_leads_to_the_right_state() -> None:
    leads = {
        name: one["Catch"][-1]["Next"] for name, one in states("deploy").items() if "Catch" in one
    }
    before = ("ValidateRequest", "StartBuild", "PollBuild", "RegisterTaskDefinition", "VerifyRaft")
    assert {leads[name] for name in before} == {"NotifyFailed"}
    assert leads["CreateDeployment"] == "NotifyFailed"  # which stops what may have been created
    assert leads["PollDeployment"] == "StopDeployment"
    after = ("VerifyOutcome", "StopDeployment", "PollRollback", "VerifyRollback")
    assert {leads[name] for name in after} == {"NotifyFailed"}
    assert leads["NotifyStarted"] == "WaitForDeployment"
    assert leads["NotifyRollingBack"] == "PollRollback"
    assert leads["NotifySucceeded"] == "Deployed"
    assert leads["NotifyRolledBack"] == "RolledBack"
    assert leads["NotifyFailed"] == "FailedUnheard"


@pytest.mark.parametrize("name", ["NotifyStarted", "NotifyRollingBack"])
def test_a_message_delays_a_deployment_by_at_most_a_minute(name: str) -> None:
    state = states("deploy")[name]
    retries = [each["MaxAttempts"] for each in state["Retry"]]
    waits = sum(2**n for most in retries for n in range(most))
    assert state["TimeoutSeconds"] * (1 + sum(retries)) + waits <= 60
    assert state["Next"] in ("WaitForDeployment", "PollRollback")
    assert state["Next"] == state["Catch"][0]["Next"]


def test_a_handover_always_answers_before_codedeploy_stops_waiting() -> None:
    handover = machine("handover")
    assert handover["TimeoutSeconds"] < 3600
    for name, state in handover["States"].items():
        if state["Type"] == "Task" and name != "Conclude":
            assert state["Catch"][-1]["Next"] == "Conclude"


def test_each_phase_of_a_rolling_deployment_shows_as_a_state() -> None:
    from workflows.__main__ import VARIANTS

    assert {name: machine(name) for name in VARIANTS} == {
        name: make() for name, make in VARIANTS.items()
    }, "run `make golden`"
    rolling = states("guard")
    snapshot, *phases = rolling["WhichPhase"]["Choices"]
    assert rolling[snapshot["Next"]]["Resource"] == "${SaveSnapshot}"
    chosen = {one["StringEquals"]: one["Next"] for one in phases}
    assert chosen.keys() < {*Phase}
    assert {rolling[name]["Resource"] for name in chosen.values()} == {"${PollDeployment}"}
    named = {name[0].lower() + name[1:] for name in rolling}
    assert {*Phase} - named == {Phase.PREPARING, Phase.REPLACING, Phase.ENDED}


@pytest.mark.parametrize("name", [*NAMES, "guard", "repair"])
def test_statelint_and_an_interpreter_of_states_language_accept_it(name: str) -> None:
    def findings(text: str) -> str:
        return "\n".join(map(str, Linter.validate(text, Config(None, False, False))))

    arn = "arn:aws:lambda:us-east-1:123456789012:function:sample"
    text = re.sub(r"\$\{\w+\}", arn, json.dumps(machine(name)))
    AmazonStateLanguageParser.parse(text)
    assert findings(text) == ""
    assert "Nowhere" in findings(text.replace('"Next": "', '"Next": "Nowhere', 1))


# What an end says of its error is there on every way to it. Step Functions ends an execution with
# `States.Runtime`, and without a word of ours, where a path of a Fail state leads to nothing.


Edge = tuple[str, frozenset[str]]
"""The state that follows, and what is there at its beginning."""


def first(path: str) -> frozenset[str]:
    """``$.failure.Error`` → ``failure``; all of the data: nothing."""
    return frozenset(path.removeprefix("$.").split(".")[:1]) - {"$"}


def edges(state: dict[str, Any], there: frozenset[str]) -> list[Edge]:
    """The next states, and the data that each of them has."""
    if state["Type"] == "Choice":
        chosen = [(rule["Next"], there | present(rule)) for rule in state["Choices"]]
        return [*chosen, *([(state["Default"], there)] if "Default" in state else [])]
    caught = [(each["Next"], there | first(each["ResultPath"])) for each in state.get("Catch", ())]
    if "Next" not in state:
        return caught
    if "ResultPath" not in state and state["Type"] == "Pass":
        after = frozenset(key.removesuffix(".$") for key in state["Parameters"])
    else:
        after = there | first(state.get("ResultPath", "$"))
    return [*caught, (state["Next"], after)]


def present(rule: dict[str, Any]) -> frozenset[str]:
    return first(rule["Variable"]) if rule.get("IsPresent") else frozenset()


def always_there(definition: dict[str, Any]) -> dict[str, frozenset[str]]:
    """State → the keys of its data that are there on every way to it."""
    states, found = definition["States"], {definition["StartAt"]: frozenset[str]()}
    todo = [definition["StartAt"]]
    while todo:
        here = todo.pop()
        for after, there in edges(states[here], found[here]):
            known = found[after] & there if after in found else there
            if found.get(after) != known:
                found[after] = known
                todo.append(after)
    return found


@pytest.mark.parametrize("name", NAMES)
def test_every_fail_state_has_an_error_and_a_cause(name: str) -> None:
    definition = machine(name)
    there = always_there(definition)
    lacking = {
        (state, path)
        for state, what in definition["States"].items()
        if what["Type"] == "Fail"
        for path in (what["ErrorPath"], what["CausePath"])
        if not first(path) <= there[state]
    }
    assert lacking == set()


def test_a_missing_error_on_one_way_is_found() -> None:
    """Two ways to an end, and the quick one sets nothing."""
    fail = {"Type": "Fail", "ErrorPath": "$.failure.Error", "CausePath": "$.failure.Cause"}
    quick = {"Variable": "$.quick", "IsPresent": True, "Next": "End"}
    task = {"Type": "Task", "ResultPath": "$.failure", "Next": "End"}
    ways = {"Type": "Choice", "Choices": [quick], "Default": "Slow"}
    machine_ = {"StartAt": "Ways", "States": {"Ways": ways, "Slow": task, "End": fail}}
    assert always_there(machine_)["End"] == frozenset()
