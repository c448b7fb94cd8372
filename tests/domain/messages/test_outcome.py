"""The messages at the end of an execution: what happened, what was seen, what to do."""

from __future__ import annotations

import json
from dataclasses import fields, replace
from typing import Any

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    DeploymentObservation,
    add_assessment,
)
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.outcome import (
    may_still_be_created,
)
from quorumshift.domain.serialization import key_of, to_json
from tests.domain.messages.samples import ARN, REQUEST, SAID_NO, SAYS, observed, read, state


def may_still_come(data: dict[str, Any]) -> bool:
    return may_still_be_created(read(data))


def test_a_success_has_neither_error_nor_cause() -> None:
    serving = {"serving": "sample:12 is serving all traffic (3 healthy targets)", "checks": []}
    outcome = SAYS.deployed(state(outcome=serving))
    assert (outcome.error, outcome.cause) == ("", "")
    assert outcome.subject == "sample: deployed"
    for part in ("sample:12 is serving all traffic", "new menu", "run 7", "sample:11", "d-1"):
        assert part in outcome.message


def test_a_replaced_deployment_is_not_called_rolled_back() -> None:
    rollout = Deployment("d-1", DeploymentStatus.STOPPED, replaced_by="d-9")
    fresh = DeploymentObservation(1.0, 15, 3600, rollout)
    seen = state(observation=dict(to_json(add_assessment(fresh, None, Policy()))))
    outcome = SAYS.rolled_back(seen, Policy(), "d-9")
    assert (outcome.error, outcome.subject) == (
        "ReplacedByAnother",
        "sample: replaced (ReplacedByAnother)",
    )
    assert "Deployment d-9 has taken over" in outcome.cause
    assert "was rolled back" not in outcome.cause
    before = SAYS.rolling_back(seen, Policy())
    assert before.subject == "sample: replaced (ReplacedByAnother)"
    assert "Traffic and any transferred votes return" not in before.message


def test_evidence_that_came_late_still_explains_the_rollback() -> None:
    late = state(observation=observed(()))
    assert SAYS.rolled_back(late, Policy()).error == "RolloutFailed"
    outcome = SAYS.rolled_back(
        read({**late.data, "outcome": {"checks": to_json([SAID_NO])}}), Policy()
    )
    assert "AfterInstall failed: RuntimeError: boom" in outcome.cause


def test_without_a_measurement_no_message_says_which_revision_serves() -> None:
    outcome = SAYS.rolled_back(state(observation=observed((SAID_NO,))), Policy())
    assert "Traffic should be going to sample:11, but this was not verified" in outcome.cause


@pytest.mark.parametrize(
    ("caught", "says"),
    [
        ({"Error": "X", "Cause": "no JSON"}, "no JSON"),
        ({"Error": "X", "Cause": '{"errorMessage": "b1 is down"}'}, "b1 is down"),
        ({"Error": "X", "Cause": '["a list"]'}, '["a list"]'),
        ({"Error": "X", "Cause": '{"errorMessage": ""}'}, '{"errorMessage": ""}'),
        ({"Error": "X", "Cause": ""}, "the cause is unknown"),
        ({"Error": "X"}, "the cause is unknown"),
        ({"Error": "States.HeartbeatTimeout"}, "a Lambda function timed out"),
        ({"Error": "States.Timeout", "Cause": "told"}, "told"),
    ],
)
def test_every_form_of_a_caught_error_is_read(caught: dict[str, str], says: str) -> None:
    found = read({"failure": caught}).failure
    assert (found.name, found.message) == (caught["Error"], says)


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
    outcome = SAYS.deployed(state(stop={}, observation=seen))
    assert (
        f"A stop was requested ({cause}), but the deployment had already succeeded"
        in outcome.message
    )
    caught = {"Error": "X", "Cause": json.dumps({"errorMessage": "no service."})}
    outcome = SAYS.deployed(state(stop={}, observation=seen, failure=caught))
    assert "A stop was requested (no service), but" in outcome.message
    assert "(the cause is unknown)" in SAYS.deployed(state(stop={})).message
    assert "stop was requested" not in SAYS.deployed(state(observation=seen)).message


def test_nothing_is_claimed_about_what_belongs_to_another_deployment() -> None:
    serving = {"serving": "sample:12 is serving all traffic (3 healthy targets)"}
    good = SAYS.deployed(state(outcome=serving), "d-9")
    assert "sample:12 was deployed. Deployment d-9 has taken over" in good.message
    bad = SAYS.rolled_back(state(observation=observed((SAID_NO,))), Policy(), "d-9")
    assert "The deployment was rolled back. Deployment d-9 has taken over" in bad.cause
    for outcome in (good, bad):
        assert "is serving all traffic" not in outcome.message
        assert "so traffic, voters, locks and scaling were not checked" in outcome.message


def test_a_failure_tells_what_was_seen_before_it_and_what_can_be_done() -> None:
    caught = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "b2 is down."})}
    seen = observed((SAID_NO,))
    outcome = SAYS.failed(state(failure=caught, observation=seen), "It stands", touched=True)
    assert "b2 is down. Before that, AfterInstall failed" in outcome.cause
    for words in ("quorumshift status", "quorumshift stop", "quorumshift plan"):
        assert words in outcome.message
    untouched = SAYS.failed(state(failure=caught), "Nothing was touched", touched=False)
    assert "quorumshift verify" in untouched.message
    assert "quorumshift plan" not in untouched.message
    assert "Before that" not in untouched.cause


def test_a_rollback_without_any_look_says_so() -> None:
    outcome = SAYS.rolled_back(state(), Policy())
    assert outcome.error == "Unknown"
    assert "never polled" in outcome.cause


def test_a_cause_is_no_longer_than_an_execution_can_end_with() -> None:
    caught = {"Error": "X", "Cause": "w" * 9000}
    assert len(SAYS.failed(read({"failure": caught}), "", touched=False).cause) <= 4000


def test_after_a_deployment_that_cannot_be_undone_nobody_is_told_to_go_back() -> None:
    one_way = state(request={**REQUEST, "irreversible": True})
    said = SAYS.deployed(one_way).message
    assert "It cannot be rolled back: sample:11 may be unable to read the data." in said
    assert "quorumshift rollback" not in said
    assert "After that, it cannot be rolled back." in SAYS.started(one_way).message
    assert "quorumshift rollback" not in SAYS.deployed(state()).message


def test_no_deployment_can_come_before_its_snapshot_is_saved() -> None:
    saving = {"failure": {"Error": "Transient"}, "verification": {}, "snapshot": True}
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
    request = {"deploymentConfig": "any", **asked}
    saving = state(
        failure={"Error": "SnapshotFailed"}, verification={}, snapshot=True, request=request
    )
    said = SAYS.failed(saving, "Nothing was touched", touched=False).message
    assert ("--no-snapshot" in said) is hints
    for other in (replace(saving, verification=None), read({**saving.data, "saved": {}})):
        assert "--no-snapshot" not in SAYS.failed(other, "As it was", touched=False).message


@pytest.mark.parametrize("replaced_by", [None, "d-9"])
def test_advice_waits_for_the_end_of_the_rollback(replaced_by: str | None) -> None:
    rollout = Deployment("d-1", DeploymentStatus.STOPPED, replaced_by=replaced_by)
    seen = state(observation=to_json(DeploymentObservation(1.0, 15, 3600, rollout)))
    assert "Next:" not in SAYS.rolling_back(seen, Policy()).message
    assert "Next:" in SAYS.rolled_back(seen, Policy()).message


def test_what_made_a_poll_stop_the_rollout_stays_the_reason() -> None:
    late = DeploymentObservation(1.0, 3600, 3600, Deployment("d-1", DeploymentStatus.RUNNING))
    rang = replace(late, assessment=DeploymentAssessment(DeploymentDecision.DANGER, "AlarmRang"))
    for seen, error in ((late, "DeadlinePassed"), (rang, "AlarmRang")):
        assert SAYS.rolled_back(state(observation=to_json(seen)), Policy()).error == error


@pytest.mark.parametrize(
    ("error", "room", "advice"),
    [
        ("Runtime.ExitError", "", "Check the Lambda function's logs"),
        ("Sandbox.Timedout", "", "Check the Lambda function's logs"),
        ("States.Timeout", "", "Check the Lambda function's logs"),
        ("DeploymentActive", "free", "That deployment started after"),
        ("DeploymentActive", "wait", ""),
    ],
)
def test_an_error_without_advice_of_its_own_gets_some(error: str, room: str, advice: str) -> None:
    known = {"failure": {"Error": error}, "room": {"decision": room}}
    said = SAYS.failed(read(known), "", touched=False).failure.advice
    assert said.startswith(advice) if advice else not said


@pytest.mark.parametrize(
    ("known", "but"),
    [
        ({"room": {}}, ""),
        (
            {"room": {"deployment": "d-0", "stopped": True}},
            ", except that deployment d-0 was preempted and is rolling back",
        ),
        ({}, ", except that a running deployment may have been preempted"),
    ],
)
def test_who_deployed_nothing_is_told_what_was_stopped_for_it(
    known: dict[str, Any], but: str
) -> None:
    replacing = state(**known, request={**REQUEST, "whenBusy": "replace"})
    for touched, more in ((False, but), (True, "")):
        assert SAYS.failed(replacing, "Blue serves", touched).failure.state == f"Blue serves{more}"


@pytest.mark.parametrize("junk", [None, 7, "text", [], {"id": 7, "checks": [7], "Error": []}])
def test_a_failure_is_reported_whatever_another_release_stored(junk: Any) -> None:
    data = dict.fromkeys((*map(key_of, fields(DeployState)), "request", "tomorrow"), junk)
    outcome = SAYS.failed(read(data | {"failure": {"Error": "X"}}), "Blue serves", True)
    assert outcome.subject == "sample: failed (X)"
