"""Tests the message that ends an execution: its error, cause and advice.

In the sample state, deployment d-1 replaces sample:11 with sample:12 (see samples.py), and d-9 is
someone else's deployment. ``touched`` means that the execution changed the service, and the
``room`` key describes the preemption of an earlier deployment.

The sample request has the description "new menu", and was started by "run 7".
``FAILED_HOOK_RESULT`` is AfterInstall failing with "RuntimeError: boom". The ``verification``,
``saved`` and ``stop`` keys exist once the health check, the snapshot and a stop have run.
``DeploymentObservation(1.0, 15, 3600, …)`` is a poll after 15 s of a 3600 s deadline.
"""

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
from tests.domain.messages.samples import (
    ARN,
    FAILED_HOOK_RESULT,
    MESSAGE_BUILDER,
    REQUEST,
    build_deploy_state,
    build_failed_poll,
    read,
)


def may_deployment_appear(data: dict[str, Any]) -> bool:
    return may_still_be_created(read(data))


def test_a_success_has_neither_error_nor_cause() -> None:
    serving = {"serving": "sample:12 is serving all traffic (3 healthy targets)", "checks": []}
    outcome = MESSAGE_BUILDER.deployed(build_deploy_state(outcome=serving))
    assert (outcome.error, outcome.cause) == ("", "")
    assert outcome.subject == "sample: deployed"
    for part in ("sample:12 is serving all traffic", "new menu", "run 7", "sample:11", "d-1"):
        assert part in outcome.message


def test_a_replaced_deployment_is_not_called_rolled_back() -> None:
    rollout = Deployment("d-1", DeploymentStatus.STOPPED, replaced_by="d-9")
    fresh = DeploymentObservation(1.0, 15, 3600, rollout)
    seen = build_deploy_state(observation=dict(to_json(add_assessment(fresh, None, Policy()))))
    outcome = MESSAGE_BUILDER.rolled_back(seen, Policy(), "d-9")
    assert (outcome.error, outcome.subject) == (
        "ReplacedByAnother",
        "sample: replaced (ReplacedByAnother)",
    )
    assert "Deployment d-9 has taken over" in outcome.cause
    assert "was rolled back" not in outcome.cause
    before = MESSAGE_BUILDER.rolling_back(seen, Policy())
    assert before.subject == "sample: replaced (ReplacedByAnother)"
    # As an ordinary rollback's would.
    assert "Traffic and any transferred votes return" not in before.message


def test_a_hook_result_logged_after_the_last_poll_still_explains_the_rollback() -> None:
    late = build_deploy_state(observation=build_failed_poll(()))
    assert MESSAGE_BUILDER.rolled_back(late, Policy()).error == "RolloutFailed"
    outcome = MESSAGE_BUILDER.rolled_back(
        read({**late.data, "outcome": {"checks": to_json([FAILED_HOOK_RESULT])}}), Policy()
    )
    assert "AfterInstall failed: RuntimeError: boom" in outcome.cause


def test_rollback_message_reports_unmeasured_traffic_as_not_verified() -> None:
    outcome = MESSAGE_BUILDER.rolled_back(
        build_deploy_state(observation=build_failed_poll((FAILED_HOOK_RESULT,))), Policy()
    )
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
def test_deployment_may_still_appear_only_if_the_create_call_got_no_response(
    error: str, unanswered: bool
) -> None:
    caught = {"failure": {"Error": error, "Cause": "late"}}
    assert may_deployment_appear({**caught, "verification": {}}) is unanswered
    assert not may_deployment_appear(caught), "nothing was verified, so none was created"
    assert not may_deployment_appear({**caught, "verification": {}, "deployment": {"id": "d-1"}})
    assert not may_deployment_appear({"verification": {}})


def test_success_message_includes_the_reason_for_a_stop_that_came_too_late() -> None:
    seen = build_failed_poll(())
    cause = seen["meaning"]["cause"].rstrip(". ")
    outcome = MESSAGE_BUILDER.deployed(build_deploy_state(stop={}, observation=seen))
    assert (
        f"A stop was requested ({cause}), but the deployment had already succeeded"
        in outcome.message
    )
    caught = {"Error": "X", "Cause": json.dumps({"errorMessage": "no service."})}
    outcome = MESSAGE_BUILDER.deployed(
        build_deploy_state(stop={}, observation=seen, failure=caught)
    )
    assert "A stop was requested (no service), but" in outcome.message
    assert "(the cause is unknown)" in MESSAGE_BUILDER.deployed(build_deploy_state(stop={})).message
    assert (
        "stop was requested"
        not in MESSAGE_BUILDER.deployed(build_deploy_state(observation=seen)).message
    )


def test_message_makes_no_claim_about_traffic_after_another_deployment_takes_over() -> None:
    serving = {"serving": "sample:12 is serving all traffic (3 healthy targets)"}
    good = MESSAGE_BUILDER.deployed(build_deploy_state(outcome=serving), "d-9")
    assert "sample:12 was deployed. Deployment d-9 has taken over" in good.message
    bad = MESSAGE_BUILDER.rolled_back(
        build_deploy_state(observation=build_failed_poll((FAILED_HOOK_RESULT,))), Policy(), "d-9"
    )
    assert "The deployment was rolled back. Deployment d-9 has taken over" in bad.cause
    for outcome in (good, bad):
        assert "is serving all traffic" not in outcome.message
        assert "so traffic, voters, locks and scaling were not checked" in outcome.message


def test_failure_message_includes_earlier_failures_and_suitable_commands() -> None:
    caught = {"Error": "ClusterUnsafe", "Cause": json.dumps({"errorMessage": "b2 is down."})}
    seen = build_failed_poll((FAILED_HOOK_RESULT,))
    outcome = MESSAGE_BUILDER.failed(
        build_deploy_state(failure=caught, observation=seen), "It stands", touched=True
    )
    assert "b2 is down. Before that, AfterInstall failed" in outcome.cause
    for words in ("quorumshift status", "quorumshift stop", "quorumshift plan"):
        assert words in outcome.message
    untouched = MESSAGE_BUILDER.failed(
        build_deploy_state(failure=caught), "Nothing was touched", touched=False
    )
    assert "quorumshift verify" in untouched.message
    assert "quorumshift plan" not in untouched.message
    assert "Before that" not in untouched.cause


def test_rollback_before_the_first_poll_has_an_unknown_error() -> None:
    outcome = MESSAGE_BUILDER.rolled_back(build_deploy_state(), Policy())
    assert outcome.error == "Unknown"
    assert "never polled" in outcome.cause


def test_failure_cause_is_truncated_to_4000_characters() -> None:
    caught = {"Error": "X", "Cause": "w" * 9000}
    assert len(MESSAGE_BUILDER.failed(read({"failure": caught}), "", touched=False).cause) <= 4000


def test_messages_for_an_irreversible_deployment_warn_and_suggest_no_rollback() -> None:
    one_way = build_deploy_state(request={**REQUEST, "irreversible": True})
    said = MESSAGE_BUILDER.deployed(one_way).message
    assert "It cannot be rolled back: sample:11 may be unable to read the data." in said
    assert "quorumshift rollback" not in said
    assert "After that, it cannot be rolled back." in MESSAGE_BUILDER.started(one_way).message
    assert "quorumshift rollback" not in MESSAGE_BUILDER.deployed(build_deploy_state()).message


def test_no_deployment_can_appear_before_the_snapshot_is_saved() -> None:
    saving = {"failure": {"Error": "Transient"}, "verification": {}, "snapshot": True}
    assert not may_deployment_appear(saving)
    assert may_deployment_appear({**saving, "saved": {}})


@pytest.mark.parametrize(
    ("asked", "hints"),
    [
        ({"taskDefinition": "previous"}, True),
        ({"taskDefinition": f"{ARN}11"}, True),
        ({"taskDefinition": "current"}, False),
        ({"taskDefinition": f"{ARN}11", "whenBusy": "skip"}, False),
    ],
)
def test_no_snapshot_flag_is_suggested_only_when_a_rollbacks_snapshot_fails(
    asked: dict[str, str], hints: bool
) -> None:
    """Scheduled deployments use ``current``, and ``whenBusy: skip`` can't be combined with skipping
    the snapshot."""
    request = {"deploymentConfig": "any", **asked}
    saving = build_deploy_state(
        failure={"Error": "SnapshotFailed"}, verification={}, snapshot=True, request=request
    )
    said = MESSAGE_BUILDER.failed(saving, "Nothing was touched", touched=False).message
    assert ("--no-snapshot" in said) is hints
    for other in (replace(saving, verification=None), read({**saving.data, "saved": {}})):
        assert (
            "--no-snapshot" not in MESSAGE_BUILDER.failed(other, "As it was", touched=False).message
        )


@pytest.mark.parametrize(
    ("error", "is_saving", "names_key"),
    [("Sandbox.Timedout", True, True), ("Sandbox.Timedout", False, False), ("Other", True, False)],
)
def test_snapshot_memory_is_suggested_only_when_lambda_times_out_saving_a_snapshot(
    error: str, is_saving: bool, names_key: bool
) -> None:
    state = build_deploy_state(failure={"Error": error}, verification={}, snapshot=is_saving)
    message = MESSAGE_BUILDER.failed(state, "Nothing was touched", touched=False).message
    assert ("functions.snapshot_memory" in message) is names_key


@pytest.mark.parametrize("is_saving", [True, False])
def test_aws_is_not_blamed_for_a_snapshot_that_a_node_may_have_failed(is_saving: bool) -> None:
    state = build_deploy_state(failure={"Error": "Transient"}, verification={}, snapshot=is_saving)
    message = MESSAGE_BUILDER.failed(state, "Nothing was touched", touched=False).message
    assert ("quorumshift snapshot --save" in message) is is_saving
    assert ("when AWS has recovered" in message) is not is_saving


@pytest.mark.parametrize("replaced_by", [None, "d-9"])
def test_next_steps_are_suggested_only_once_the_rollback_has_finished(
    replaced_by: str | None,
) -> None:
    rollout = Deployment("d-1", DeploymentStatus.STOPPED, replaced_by=replaced_by)
    seen = build_deploy_state(observation=to_json(DeploymentObservation(1.0, 15, 3600, rollout)))
    assert "Next:" not in MESSAGE_BUILDER.rolling_back(seen, Policy()).message
    assert "Next:" in MESSAGE_BUILDER.rolled_back(seen, Policy()).message


def test_rollback_error_comes_from_the_polls_stored_assessment_if_present() -> None:
    late = DeploymentObservation(1.0, 3600, 3600, Deployment("d-1", DeploymentStatus.RUNNING))
    rang = replace(late, assessment=DeploymentAssessment(DeploymentDecision.DANGER, "AlarmRang"))
    for seen, error in ((late, "DeadlinePassed"), (rang, "AlarmRang")):
        assert (
            MESSAGE_BUILDER.rolled_back(
                build_deploy_state(observation=to_json(seen)), Policy()
            ).error
            == error
        )


@pytest.mark.parametrize(
    ("error", "room", "advice"),
    [
        ("Runtime.ExitError", "", "Check the Lambda function's logs"),
        ("Sandbox.Timedout", "", "Check the Lambda function's logs"),
        ("States.Timeout", "", "Check the Lambda function's logs"),
        # Preemption had already finished.
        ("DeploymentActive", "free", "That deployment started after"),
        ("DeploymentActive", "wait", ""),  # it was still waiting
    ],
)
def test_lambda_errors_and_a_competing_deployment_get_default_advice(
    error: str, room: str, advice: str
) -> None:
    known = {"failure": {"Error": error}, "room": {"decision": room}}
    said = MESSAGE_BUILDER.failed(read(known), "", touched=False).failure.advice
    assert said.startswith(advice) if advice else not said


@pytest.mark.parametrize(
    ("known", "but"),
    [
        ({"room": {}}, ""),  # there was nothing to preempt
        (
            {"room": {"deployment": "d-0", "stopped": True}},
            ", except that deployment d-0 was preempted and is rolling back",
        ),
        ({}, ", except that a running deployment may have been preempted"),  # no result was stored
    ],
)
def test_failure_before_any_change_mentions_the_preempted_deployment(
    known: dict[str, Any], but: str
) -> None:
    """``whenBusy: replace`` asks to preempt a running deployment."""
    replacing = build_deploy_state(**known, request={**REQUEST, "whenBusy": "replace"})
    for touched, more in ((False, but), (True, "")):
        assert (
            MESSAGE_BUILDER.failed(replacing, "Blue serves", touched).failure.state
            == f"Blue serves{more}"
        )


@pytest.mark.parametrize("junk", [None, 7, "text", [], {"id": 7, "checks": [7], "Error": []}])
def test_a_failure_is_reported_whatever_another_release_stored(junk: Any) -> None:
    data = dict.fromkeys((*map(key_of, fields(DeployState)), "request", "tomorrow"), junk)
    outcome = MESSAGE_BUILDER.failed(read(data | {"failure": {"Error": "X"}}), "Blue serves", True)
    assert outcome.subject == "sample: failed (X)"
