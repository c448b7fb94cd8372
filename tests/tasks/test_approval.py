"""A deployment that a person must approve waits in its hook, whoever deploys the service."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import main, parser
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.messages.notice import handover_approval_wanted
from quorumshift.domain.rollout.approval import (
    HANDOVER,
    TRAFFIC,
    Pause,
    answered,
)
from quorumshift.usecases.checks.approving import Approving
from quorumshift_rehearsal.samples import ETCD
from tasks.hooks import after_allow_test_traffic, after_allow_traffic
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.sample import ACCOUNT
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.tasks.test_hooks import EVENT
from tests.tasks.test_service_hooks import IN_PROGRESS, ask
from tests.usecases.service import DEPLOYMENT

LINK = (
    "Console: https://us-east-1.console.aws.amazon.com/cloudwatch/home?region=us-east-1"
    "#dashboards/dashboard/shop\n"
)
STAGE = "POST_TEST_TRAFFIC_SHIFT"


@pytest.fixture
def approving(aws: MemoryAws, site: Site) -> Approving:
    """What the command and the hook share, of a deployment that must be approved."""
    aws.description = "new menu [quorumshift 0123456789ab r12 approval handover-approval]"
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
    assert message.endswith(LINK)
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
    assert reasons(aws)["Approval"].endswith("ed by ada"), "without a comment"


def test_nobody_is_asked_about_a_version_that_does_not_answer(
    aws: MemoryAws, approving: Approving, site: Site
) -> None:
    site.broken = "/health"
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert aws.messages == []
    with pytest.raises(InvalidRequest, match="does not wait for an approval; "):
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
    assert approving.decide(DEPLOYMENT, approved=True, who="bob")[1].reason == "approved by ada"
    assert aws.answers == [("hook-1", "Succeeded")]


LAST = {**EVENT, "LifecycleEventHookExecutionId": "hook-2"}
STARTED = {f"{DEPLOYMENT}-green": "RUNNING"}


@pytest.mark.parametrize("approved", [True, False])
def test_a_person_starts_the_handover_and_never_tells_codedeploy_that_blue_may_end(
    aws: MemoryAws, approving: Approving, approved: bool
) -> None:
    for _ in range(2):
        assert not after_allow_traffic.handler(LAST, None)["answered"]
    assert (aws.executions, approving.waits(DEPLOYMENT)) == ({}, "before-handover")
    ((_, message),) = aws.messages
    assert f"quorumshift approve {DEPLOYMENT} --at before-handover" in message
    assert message.endswith(LINK)
    approving.decide(DEPLOYMENT, approved=approved, who="ada")
    then = (STARTED, []) if approved else ({}, [("hook-2", "Failed")])
    assert (aws.executions, aws.answers) == then
    after_allow_traffic.handler(LAST, None)
    assert (aws.executions, aws.answers) == then
    assert approving.waits(DEPLOYMENT) == ""
    assert reasons(aws)["HandoverApproval"].endswith("ed by ada")


@pytest.mark.parametrize("approved", [True, False])
def test_with_ecs_a_person_is_asked_once_green_was_watched_and_the_hook_starts_the_handover(
    aws: MemoryAws, approving: Approving, approved: bool
) -> None:
    last, watched = "POST_PRODUCTION_TRAFFIC_SHIFT", {"waited": 300}
    assert (ask(last), aws.messages) == (IN_PROGRESS, [])
    assert {ask(last, hookDetails=watched) for _ in range(2)} == {IN_PROGRESS}
    approving.decide(DEPLOYMENT, approved=approved, who="ada")
    assert (aws.executions, len(aws.messages)) == ({}, 1)
    (asked,) = (one for one in map(json.loads, aws.evidence) if one["name"] == "BeforeHandover")
    assert asked["evidence"][HANDOVER.asks] == "", "no call of CodeDeploy waits"
    then = (IN_PROGRESS, STARTED) if approved else ("FAILED", {})
    assert (ask(last, hookDetails=watched), aws.executions) == then


def lagging(aws: MemoryAws, seconds: float) -> None:
    """From now on a line of the evidence can be read only so long after it was written."""
    clock, old = aws.service.clock, list(aws.evidence)
    new: list[tuple[float, str]] = []

    def write(logEvents: list[dict[str, Any]], **_: Any) -> dict[str, Any]:
        new.extend((clock.now() + seconds, event["message"]) for event in logEvents)
        return {}

    def read(nextToken: str = "", **_: Any) -> dict[str, Any]:
        lines = [] if nextToken else old + [line for at, line in new if at <= clock.now()]
        return {"events": [{"message": line} for line in lines], "nextForwardToken": "end"}

    aws.apis["logs"].answers.update(put_log_events=write, get_log_events=read)


@pytest.mark.parametrize("first", [True, False])
@pytest.mark.parametrize("pause", [TRAFFIC, HANDOVER])
def test_of_two_answers_within_seconds_the_second_is_refused_and_does_nothing(
    aws: MemoryAws, approving: Approving, pause: Pause, first: bool
) -> None:
    hook = after_allow_test_traffic if pause is TRAFFIC else after_allow_traffic
    hook.handler(EVENT, None)
    lagging(aws, 5)
    approving.evidence.write(DEPLOYMENT, answered(pause, approved=first, who="ada"))
    with pytest.raises(InvalidRequest, match=r"has its answer \(\w+ by ada\)"):
        approving.decide(DEPLOYMENT, approved=not first, who="bob")
    assert (aws.answers, aws.executions) == ([], {})


def test_an_answer_that_cannot_be_read_back_is_not_said_to_count(
    aws: MemoryAws, approving: Approving
) -> None:
    after_allow_test_traffic.handler(EVENT, None)
    lagging(aws, 90)
    began = approving.clock.now()
    with pytest.raises(Transient, match="not known whether it counts"):
        approving.decide(DEPLOYMENT, approved=False, who="ada")
    assert approving.clock.now() - began == pytest.approx(60)
    assert aws.answers == []
    assert approving.decide(DEPLOYMENT, approved=False, who="bob")[1].reason == "rejected by ada"
    assert aws.answers == [("hook-1", "Failed")]


def test_a_yes_to_the_traffic_is_no_yes_to_the_handover(
    aws: MemoryAws, approving: Approving
) -> None:
    after_allow_test_traffic.handler(EVENT, None)
    with pytest.raises(InvalidRequest, match="not wait for an approval before the votes move"):
        approving.decide(DEPLOYMENT, HANDOVER, approved=True, who="ada")
    approving.decide(DEPLOYMENT, approved=True, who="ada")
    after_allow_traffic.handler(LAST, None)
    approving.decide(DEPLOYMENT, TRAFFIC, approved=True, who="bob")  # who read the message late
    assert aws.executions == {}
    assert approving.decide(DEPLOYMENT, approved=True, who="bob")[0] is HANDOVER
    assert aws.executions == STARTED


def test_a_late_yes_starts_no_handover_even_if_no_poll_has_stopped_the_deployment(
    aws: MemoryAws, approving: Approving
) -> None:
    after_allow_traffic.handler(LAST, None)
    aws.service.clock.sleep(15 * 60)
    with pytest.raises(InvalidRequest, match="more than 15 minutes ago"):
        approving.decide(DEPLOYMENT, approved=True, who="ada")
    approving.decide(DEPLOYMENT, approved=False, who="ada")
    assert (aws.executions, aws.answers) == ({}, [("hook-2", "Failed")])


def test_the_command_starts_what_the_hook_would_have_started(
    aws: MemoryAws, approving: Approving, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has no function's environment that names the state machine."""
    answer = {"executionArn": "arn", "startDate": 0}
    started: list[dict[str, Any]] = []
    aws.apis["stepfunctions"].answers["start_execution"] = lambda **its: (
        started.append(its) or answer
    )
    aws.apis["codedeploy"].answers["list_deployments"] = {"deployments": [DEPLOYMENT]}
    monkeypatch.setattr(Account, "client", lambda _, name: aws.apis[name])
    monkeypatch.setattr(
        Account, "arn", lambda _, of, what: f"arn:aws:{of}:us-east-1:{ACCOUNT}:{what}"
    )
    after_allow_traffic.handler(LAST, None)
    assert main(["approve", "--config", str(ETCD.configuration), "--region", "us-east-1"]) == 0
    after_allow_traffic.handler(LAST, None)
    by_the_command, by_the_hook = started
    assert by_the_command == by_the_hook


@pytest.mark.parametrize(("final", "end"), [(False, "rolled back.\n"), (True, "be undone.\n")])
def test_who_approves_the_handover_reads_whether_it_is_final(final: bool, end: str) -> None:
    assert end in handover_approval_wanted("shop", DEPLOYMENT, "", final=final).message


@pytest.mark.parametrize("deployment", ["d-0123456789", "NCWGC2ZR-taawPAY", "-CWGC2ZR_taawPAY"])
@pytest.mark.parametrize("verb", ["approve", "reject"])
def test_the_commands_of_the_message_work_with_any_id(verb: str, deployment: str) -> None:
    """ECS's ids are random, and have hyphens."""
    lines = handover_approval_wanted("shop", deployment, "", final=False).message.splitlines()
    (line,) = (one.strip() for one in lines if f"quorumshift {verb}" in one)
    options = parser(verb).parse_args(line.partition("  ")[0].split()[1:])
    assert (options.deployment, options.at) == (deployment, HANDOVER.name)
