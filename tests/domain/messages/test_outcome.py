"""The messages at the end of an execution: what happened, what was seen, what to do."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    DeploymentObservation,
    interpret,
)
from quorumshift.domain.deployment.progress import Deployment, EndedBy, HookResult, Progress
from quorumshift.domain.messages.notice import started
from quorumshift.domain.messages.outcome import (
    deployed,
    failed,
    may_still_come,
    read_failure,
    rolled_back,
    rolling_back,
)

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:"
SAID_NO = HookResult("AfterInstall", False, "RuntimeError: boom")


def state(**more: Any) -> dict[str, Any]:
    return {
        "request": {
            "deploymentConfig": "CodeDeployDefault.ECSAllAtOnce",
            "image": "v12",
            "description": "new menu",
            "initiator": "run 7",
        },
        "execution": {"id": "arn:execution"},
        "revision": {"from": f"{ARN}11", "to": f"{ARN}12", "image": "sample@sha256:1"},
        "deployment": {"id": "d-1"},
        **more,
    }


def observed(checks: tuple[HookResult, ...]) -> dict[str, Any]:
    rollout = Deployment("d-1", Progress.FAILED, ended_by=EndedBy.CHECK, message="hook failed")
    fresh = DeploymentObservation(1.0, 15, 3600, rollout, checks=checks)
    return dict(to_json(interpret(fresh, None, Policy())))


def test_the_message_of_a_lambda_error_is_read() -> None:
    caught = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "1 of 3 is down"})}
    assert read_failure(caught).message == "1 of 3 is down"
    assert read_failure({"Error": "States.Timeout"}).message == "a function did not answer in time"
    assert read_failure({}).error == "Unknown"


def test_a_success_has_neither_error_nor_cause() -> None:
    serving = {"serving": "sample:12 serves all traffic: 3 healthy targets", "checks": []}
    outcome = deployed("sample", state(outcome=serving))
    assert (outcome.error, outcome.cause) == ("", "")
    assert outcome.subject == "sample: deployed"
    for part in ("sample:12 serves all traffic", "new menu", "run 7", "sample:11", "d-1"):
        assert part in outcome.message


def test_a_rollback_names_the_hook_its_error_and_what_to_do() -> None:
    serving = {"serving": "sample:11 serves all traffic: 3 healthy targets"}
    seen = state(observation=observed((SAID_NO,)), outcome=serving)
    outcome = rolled_back("sample", seen, (), Policy())
    assert outcome.error == "CheckFailed"
    assert "AfterInstall said no: RuntimeError: boom" in outcome.cause
    assert "sample:11 serves all traffic: 3 healthy targets. Its tasks hold" in outcome.cause
    assert "Next: Fix what AfterInstall found" in outcome.cause
    assert "AfterInstall          NO   RuntimeError: boom" in outcome.message


def test_a_replaced_deployment_is_not_called_rolled_back() -> None:
    rollout = Deployment("d-1", Progress.STOPPED, replaced_by="d-9")
    fresh = DeploymentObservation(1.0, 15, 3600, rollout)
    seen = state(observation=dict(to_json(interpret(fresh, None, Policy()))))
    outcome = rolled_back("sample", seen, (), Policy(), "d-9")
    assert (outcome.error, outcome.subject) == (
        "ReplacedByAnother",
        "sample: replaced (ReplacedByAnother)",
    )
    assert "Deployment d-9 has started since" in outcome.cause
    assert "was rolled back" not in outcome.cause
    before = rolling_back("sample", seen, Policy())
    assert before.subject == "sample: replaced (ReplacedByAnother)"
    assert "gets the traffic back" not in before.message


def test_evidence_that_came_late_still_explains_the_rollback() -> None:
    late = state(observation=observed(()))
    assert rolled_back("sample", late, (), Policy()).error == "RolloutFailed"
    outcome = rolled_back("sample", late, (SAID_NO,), Policy())
    assert "AfterInstall said no: RuntimeError: boom" in outcome.cause


def test_an_error_of_the_poll_is_the_cause() -> None:
    caught = {"Error": "MissingResource", "Cause": json.dumps({"errorMessage": "no service"})}
    outcome = rolled_back("sample", state(failure=caught), (), Policy())
    assert outcome.error == "MissingResource"
    assert "no service" in outcome.cause


def test_a_failure_says_how_things_stand() -> None:
    caught = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "b2 is down."})}
    outcome = failed("sample", {"failure": caught}, "Nothing was touched", touched=False)
    assert outcome.error == "ClusterUnsafe"
    assert outcome.cause == "b2 is down. Nothing was touched."


def test_without_a_measurement_no_message_says_which_revision_serves() -> None:
    outcome = rolled_back("sample", state(observation=observed((SAID_NO,))), (), Policy())
    assert "The traffic should go to sample:11, which was not measured" in outcome.cause


@pytest.mark.parametrize(
    ("caught", "says"),
    [
        ({"Error": "X", "Cause": "no JSON"}, "no JSON"),
        ({"Error": "X", "Cause": '["a list"]'}, '["a list"]'),
        ({"Error": "X", "Cause": '{"errorMessage": ""}'}, '{"errorMessage": ""}'),
        ({"Error": "X", "Cause": ""}, "no reason is known"),
        ({"Error": "X"}, "no reason is known"),
        ({"Error": "States.HeartbeatTimeout"}, "a function did not answer in time"),
        ({"Error": "States.Timeout", "Cause": "told"}, "told"),
    ],
)
def test_every_form_of_a_caught_error_is_read(caught: dict[str, str], says: str) -> None:
    found = read_failure(caught)
    assert (found.error, found.message) == (caught["Error"], says)


@pytest.mark.parametrize(
    ("error", "unanswered"),
    [
        ("Transient", True),
        ("Lambda.Unknown", True),
        ("Runtime.ExitError", True),
        ("Sandbox.Timedout", True),
        ("States.Timeout", True),
        ("DeploymentRefused", False),
        ("NotTransient", False),
        ("", False),
    ],
)
def test_a_deployment_may_still_come_when_nobody_answered_its_creation(
    error: str, unanswered: bool
) -> None:
    caught = {"failure": {"Error": error, "Cause": "late"}}
    assert may_still_come({**caught, "verification": {}}) is unanswered
    assert not may_still_come(caught), "nothing was verified, so none was created"
    assert not may_still_come({**caught, "verification": {}, "deployment": {"id": "d-1"}})
    assert not may_still_come({"verification": {}})


def test_a_success_after_a_stop_says_why_it_was_stopped() -> None:
    seen = observed(())
    cause = seen["meaning"]["cause"].rstrip(". ")
    outcome = deployed("sample", state(stop={}, observation=seen))
    assert f"It should have been stopped ({cause}), but had succeeded by then" in outcome.message
    caught = {"Error": "X", "Cause": json.dumps({"errorMessage": "no service."})}
    outcome = deployed("sample", state(stop={}, observation=seen, failure=caught))
    assert "It should have been stopped (no service), but" in outcome.message
    assert "(no reason is known)" in deployed("sample", state(stop={})).message
    assert "have been stopped" not in deployed("sample", state(observation=seen)).message


def test_nothing_is_claimed_about_what_belongs_to_another_deployment() -> None:
    serving = {"serving": "sample:12 serves all traffic: 3 healthy targets"}
    good = deployed("sample", state(outcome=serving), "d-9")
    assert "sample:12 was deployed. Deployment d-9 has started since" in good.message
    bad = rolled_back("sample", state(observation=observed((SAID_NO,))), (), Policy(), "d-9")
    assert "It was rolled back. Deployment d-9 has started since" in bad.cause
    for outcome in (good, bad):
        assert "serves all traffic" not in outcome.message
        assert "votes, locks and scaling belong to it" in outcome.message


def test_a_failure_tells_what_was_seen_before_it_and_what_can_be_done() -> None:
    caught = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "b2 is down."})}
    seen = observed((SAID_NO,))
    outcome = failed("sample", state(failure=caught, observation=seen), "It stands", touched=True)
    assert "b2 is down. Before that: AfterInstall said no" in outcome.cause
    for words in ("quorumshift status", "quorumshift stop", "quorumshift plan"):
        assert words in outcome.message
    untouched = failed("sample", state(failure=caught), "Nothing was touched", touched=False)
    assert "quorumshift verify" in untouched.message
    assert "quorumshift plan" not in untouched.message
    assert "Before that" not in untouched.cause


def test_a_rollback_without_any_look_says_so() -> None:
    outcome = rolled_back("sample", state(), (), Policy())
    assert outcome.error == "Unknown"
    assert "nobody has looked at the deployment" in outcome.cause


def test_a_cause_is_no_longer_than_an_execution_can_end_with() -> None:
    caught = {"Error": "X", "Cause": "w" * 9000}
    assert len(failed("sample", {"failure": caught}, "", touched=False).cause) <= 4000


def test_after_a_deployment_that_cannot_be_undone_nobody_is_told_to_go_back() -> None:
    one_way = state()
    one_way["request"]["irreversible"] = True
    said = deployed("sample", one_way).message
    assert "It cannot be undone: sample:11 may not be able to read the data." in said
    assert "quorumshift rollback" not in said
    assert "After that it cannot be undone." in started("sample", one_way).message
    assert "quorumshift rollback" in deployed("sample", state()).message


def test_no_deployment_can_come_before_its_snapshot_is_saved() -> None:
    saving = {"failure": {"Error": "Transient"}, "verification": {}, "snapshot": {}}
    assert not may_still_come(saving)
    assert may_still_come({**saving, "saved": {}})


@pytest.mark.parametrize(
    ("asked", "hints"),
    [
        ({"taskDefinition": "previous"}, True),
        ({"taskDefinition": f"{ARN}11"}, True),
        ({"taskDefinition": "current"}, False),
        ({"taskDefinition": f"{ARN}11", "whenBusy": "skip"}, False),
    ],
)
def test_the_way_past_a_snapshot_is_named_only_where_it_can_be_meant(
    asked: dict[str, str], hints: bool
) -> None:
    """The schedule deploys ``current``, and a request with ``skip`` may not leave it out."""
    saving = state(failure={"Error": "SnapshotFailed"}, verification={}, snapshot=True)
    saving["request"] = {"deploymentConfig": "CodeDeployDefault.ECSAllAtOnce", **asked}
    said = failed("sample", saving, "Nothing was touched", touched=False).message
    assert ("--no-snapshot" in said) is hints
    unverified = {key: value for key, value in saving.items() if key != "verification"}
    for other in (unverified, {**saving, "saved": {}}):
        assert "--no-snapshot" not in failed("sample", other, "As it was", touched=False).message


def test_a_success_says_what_serves_and_where_the_votes_are() -> None:
    said = deployed("sample", state(outcome={"serving": "sample:12 serves"}))
    assert said.message.split("\n\n")[2] == "sample:12 serves. The votes are with its tasks."


@pytest.mark.parametrize("replaced_by", [None, "d-9"])
def test_advice_waits_for_the_end_of_the_rollback(replaced_by: str | None) -> None:
    rollout = Deployment("d-1", Progress.STOPPED, replaced_by=replaced_by)
    seen = {"observation": to_json(DeploymentObservation(1.0, 15, 3600, rollout))}
    assert "Next:" not in rolling_back("sample", seen, Policy()).message
    assert "Next:" in rolled_back("sample", seen, (), Policy()).message


def test_what_made_a_poll_stop_the_rollout_stays_the_reason() -> None:
    late = DeploymentObservation(1.0, 3600, 3600, Deployment("d-1", Progress.RUNNING))
    rang = replace(late, meaning=DeploymentAssessment(DeploymentDecision.DANGER, "AlarmRang"))
    for seen, error in ((late, "DeadlinePassed"), (rang, "AlarmRang")):
        assert rolled_back("sample", state(observation=to_json(seen)), (), Policy()).error == error


@pytest.mark.parametrize(
    ("error", "room", "advice"),
    [
        ("BuildFailed", "free", "Read that log, fix the build"),
        ("ClientError", "", "`quorumshift doctor` says"),
        ("Transient", "", "Deploy again when AWS answers"),
        ("Lambda.ServiceException", "", "Deploy again when AWS answers"),
        ("Runtime.ExitError", "", "Read the log of the function"),
        ("Sandbox.Timedout", "", "Read the log of the function"),
        ("States.Timeout", "", "Read the log of the function"),
        ("DeploymentActive", "free", "It began while this execution was waiting"),
        ("DeploymentActive", "wait", ""),
    ],
)
def test_an_error_without_advice_of_its_own_gets_some(error: str, room: str, advice: str) -> None:
    known = {"failure": {"Error": error}, "room": {"decision": room}}
    said = failed("sample", known, "", touched=False).cause.partition("Next: ")[2]
    assert said.startswith(advice) if advice else not said


@pytest.mark.parametrize(
    ("known", "but"),
    [
        ({"room": {}}, ""),
        (
            {"room": {"deployment": "d-0", "stopped": True}},
            "; but deployment d-0 was stopped to make room, and is rolled back",
        ),
        ({}, "; but a deployment that was under way may have been stopped to make room"),
    ],
)
def test_who_deployed_nothing_is_told_what_was_stopped_for_it(
    known: dict[str, Any], but: str
) -> None:
    replacing = state(**known)
    replacing["request"]["whenBusy"] = "replace"
    for touched, more in ((False, but), (True, "")):
        cause = failed("sample", replacing, "Blue serves", touched).cause
        assert cause == f"no reason is known. Blue serves{more}."


def test_after_tasks_have_stopped_the_first_command_shows_what_they_wrote() -> None:
    seen = {**observed(()), "failures": [{"task": "arn:t/7", "reason": "exited"}]}
    known = state(observation=seen, execution={"id": "arn:one", "name": "one"})
    said = rolled_back("sample", known, (), Policy())
    assert "Commands:\n  quorumshift report one " in said.message
