"""A deployment that a person must approve waits in its hook, whoever deploys the service."""

from __future__ import annotations

import json

import pytest

from quorumshift.domain.errors import InvalidRequest
from quorumshift.usecases.checks.approving import Approving
from tasks.hooks import after_allow_test_traffic
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.tasks.test_hooks import EVENT
from tests.tasks.test_service_hooks import IN_PROGRESS, ask
from tests.usecases.service import DEPLOYMENT

STAGE = "POST_TEST_TRAFFIC_SHIFT"


@pytest.fixture
def approving(aws: MemoryAws, site: Site) -> Approving:
    """What the command and the hook share, of a deployment that must be approved."""
    aws.description = "new menu [quorumshift 0123456789ab r12 approval]"
    return wiring().approving


def reasons(aws: MemoryAws) -> dict[str, str]:
    return {said["name"]: said["reason"] for said in map(json.loads, aws.evidence)}


@pytest.mark.parametrize(("approved", "answer"), [(True, "Succeeded"), (False, "Failed")])
def test_codedeploy_is_answered_by_the_person(
    aws: MemoryAws, approving: Approving, approved: bool, answer: str
) -> None:
    for _ in range(2):  # Lambda may call a hook again
        assert not after_allow_test_traffic.handler(EVENT, None)["answered"]
    assert aws.answers == []
    ((subject, message),) = aws.messages
    assert subject == "sample: waits for your approval"
    assert f"quorumshift approve {DEPLOYMENT}" in message
    assert "answers at https://lb.example:9090" in message
    approving.decide(DEPLOYMENT, approved=approved, who="ada", comment="so it is")
    assert aws.answers == [("hook-1", answer)]
    how = "approved" if approved else "rejected"
    assert reasons(aws)["Approval"] == f"{how} by ada: so it is"


@pytest.mark.parametrize(("approved", "answer"), [(True, "SUCCEEDED"), (False, "FAILED")])
def test_ecs_asks_again_until_a_person_has_answered(
    aws: MemoryAws, approving: Approving, approved: bool, answer: str
) -> None:
    assert [ask(STAGE), ask(STAGE, hookDetails={"quorumshift": aws.description, "at": 5.0})] == [
        IN_PROGRESS,
        IN_PROGRESS,
    ]
    assert len(aws.messages) == 1
    approving.decide(DEPLOYMENT, approved=approved, who="ada")
    assert ask(STAGE) == answer


def test_nobody_is_asked_about_a_version_that_does_not_answer(
    aws: MemoryAws, approving: Approving, site: Site
) -> None:
    site.broken = "/health"
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert aws.messages == []
    with pytest.raises(InvalidRequest, match="does not wait for an approval"):
        approving.decide(DEPLOYMENT, approved=True, who="ada")


def test_an_answer_that_did_not_arrive_is_given_again_but_never_turned(
    aws: MemoryAws, approving: Approving
) -> None:
    after_allow_test_traffic.handler(EVENT, None)
    api = aws.apis["codedeploy"].answers
    answers = api["put_lifecycle_event_hook_execution_status"]
    api["put_lifecycle_event_hook_execution_status"] = refusal("AccessDeniedException")
    with pytest.raises(Exception, match="AccessDenied"):
        approving.decide(DEPLOYMENT, approved=True, who="ada")
    api["put_lifecycle_event_hook_execution_status"] = answers
    with pytest.raises(InvalidRequest, match=r"has its answer \(approved by ada\); to end it"):
        approving.decide(DEPLOYMENT, approved=False, who="bob")
    assert approving.decide(DEPLOYMENT, approved=True, who="bob").reason == "approved by ada"
    assert aws.answers == [("hook-1", "Succeeded")]
