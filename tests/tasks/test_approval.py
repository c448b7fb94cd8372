"""A deployment that the operator must approve waits in its hook, with both engines."""

from __future__ import annotations

import pytest

from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import main, parser
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, answered
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.messages.notice import handover_approval_wanted
from quorumshift_rehearsal.samples import ETCD
from tasks import wiring as functions
from tasks.wiring import wiring
from tests.crash.scripted import DENIED, DEPLOYMENT, IMAGE
from tests.sample import ACCOUNT, SETTINGS
from tests.tasks.conftest import BY_ECS, ENGINES

FIRST, LAST = "AfterAllowTestTraffic", "AfterAllowTraffic"


def waiting(world, hook):
    """The hook was invoked twice, as Lambda and ECS may do."""
    world.deploy(hook, image=IMAGE, approval=[TRAFFIC.name, HANDOVER.name])
    assert {again(world) for _ in range(2)} <= {"", "IN_PROGRESS"}


def again(world):
    return world.hook(hookDetails={**world.event.get("hookDetails", {}), "waited": 300}).upper()


def decide(approved, who="ada", *pause, **more):
    return wiring().approver.decide(DEPLOYMENT, *pause, approved=approved, who=who, **more)


@ENGINES
@pytest.mark.parametrize(("approved", "answer"), [(True, "SUCCEEDED"), (False, "FAILED")])
def test_the_engine_hears_the_operators_answer_to_the_traffic(world, approved, answer):
    waiting(world, FIRST)
    (message,) = world.messages
    assert SETTINGS.test_url in message
    assert "#dashboards/dashboard/shop" in message
    decide(approved, comment="so it is")
    assert (world.heard.upper() if "DeploymentId" in world.event else again(world)) == answer
    logged, *_ = (one for one in world.evidence if one["name"] == "Approval")
    assert "ada" in logged["reason"]
    assert "so it is" in logged["reason"]


@pytest.mark.parametrize(("approved", "then"), [(True, ("", ["green"])), (False, ("Failed", []))])
def test_the_operator_starts_the_handover_and_never_lets_blue_end(world, approved, then):
    waiting(world, LAST)
    assert world.handovers == {}
    assert wiring().approver.waits(DEPLOYMENT) == "before-handover"
    decide(approved)
    assert (world.heard, [*world.handovers]) == then == (world.hook(), [*world.handovers])
    assert wiring().approver.waits(DEPLOYMENT) == ""
    assert len(world.messages) == 1


@BY_ECS
@pytest.mark.parametrize(
    ("approved", "then"), [(True, ("IN_PROGRESS", ["green"])), (False, ("FAILED", []))]
)
def test_with_ecs_the_operator_is_asked_after_the_bake_and_the_hook_goes_on(world, approved, then):
    world.deploy(LAST, image=IMAGE, approval=[HANDOVER.name])
    assert world.hook() == "IN_PROGRESS"
    assert world.messages == []
    assert {again(world) for _ in range(2)} == {"IN_PROGRESS"}
    decide(approved)
    assert world.handovers == {}
    assert len(world.messages) == 1
    assert (again(world), [*world.handovers]) == then


def test_nobody_is_asked_about_a_version_that_does_not_answer(world, site):
    world.deploy(FIRST, image=IMAGE, approval=[TRAFFIC.name])
    site.broken = "/health"
    assert world.hook() == "Failed"
    assert world.messages == []
    with pytest.raises(InvalidRequest):
        decide(True)


def test_an_answer_that_did_not_arrive_is_given_again_but_never_reversed(world):
    waiting(world, FIRST)
    mend = world.answer("codedeploy.put_lifecycle_event_hook_execution_status", DENIED)
    with pytest.raises(Exception, match="AccessDenied"):
        decide(True)
    mend()
    with pytest.raises(InvalidRequest, match="ada"):
        decide(False, "bob")
    assert "ada" in decide(True, "bob")[1].reason
    assert world.heard == "Succeeded"


def lagging(world, seconds):
    """From now on a line of the evidence can be read only so long after it was written."""
    put = world.aws.operations["logs"]["put_log_events"]
    world.answer(
        "logs.put_log_events", lambda **its: world.hub.after(seconds, lambda: put(**its)) or {}
    )


@pytest.mark.parametrize("first", [True, False])
@pytest.mark.parametrize(("hook", "pause"), [(FIRST, TRAFFIC), (LAST, HANDOVER)])
def test_of_two_answers_within_seconds_the_second_does_nothing(world, hook, pause, first):
    waiting(world, hook)
    lagging(world, 5)
    functions.evidence().write(DEPLOYMENT, answered(pause, approved=first, who="ada"))
    with pytest.raises(InvalidRequest, match="ada"):
        decide(not first, "bob")
    assert world.heard == ""
    assert world.handovers == {}


def test_an_answer_that_cannot_be_read_back_does_not_count_yet(world):
    waiting(world, FIRST)
    lagging(world, 90)
    began = world.hub.now
    with pytest.raises(Transient):
        decide(False)
    assert world.hub.now - began == pytest.approx(60)
    assert world.heard == ""
    assert "ada" in decide(False, "bob")[1].reason
    assert world.heard == "Failed"


def test_an_approval_of_the_traffic_is_none_of_the_handover(world):
    waiting(world, FIRST)
    with pytest.raises(InvalidRequest):
        decide(True, "ada", HANDOVER)
    decide(True)
    world.reach(LAST)
    world.hook()
    decide(True, "bob", TRAFFIC)  # who read the message late
    assert world.handovers == {}
    assert decide(True, "bob")[0] == HANDOVER
    assert [*world.handovers] == ["green"]


def test_a_late_approval_starts_no_handover_even_if_no_poll_has_stopped_the_deployment(world):
    waiting(world, LAST)
    world.sleep(15 * 60 + 1)
    with pytest.raises(InvalidRequest, match="15 minutes"):
        decide(True)
    decide(False)
    assert world.heard == "Failed"
    assert world.handovers == {}


def test_the_command_in_the_message_starts_what_the_hook_would_have_started(world, monkeypatch):
    """The command has no function's environment that names the state machine."""
    monkeypatch.setattr(Account, "client", lambda _, name: functions.client(name))
    monkeypatch.setattr(
        Account, "arn", lambda _, of, what: f"arn:aws:{of}:us-east-1:{ACCOUNT}:{what}"
    )
    waiting(world, LAST)
    options = ["--config", str(ETCD.configuration), "--region", "us-east-1"]
    assert main([*command(world.messages[0], "approve"), *options]) == 0
    world.hook()
    by_the_command, by_the_hook = world.asked("start_execution")
    assert by_the_command == by_the_hook


def command(message, verb):
    (line,) = (one.strip() for one in message.splitlines() if f"quorumshift {verb}" in one)
    return line.partition("  ")[0].split()[1:]


@pytest.mark.parametrize("deployment", ["NCWGC2ZR-taawPAY", "-CWGC2ZR_taawPAY"])
@pytest.mark.parametrize("verb", ["approve", "reject"])
def test_the_commands_of_the_message_work_with_any_id(verb, deployment):
    """ECS's ids are random, and have hyphens."""
    message = handover_approval_wanted("shop", deployment, "", final=False).message
    options = parser(verb).parse_args(command(message, verb))
    assert options.deployment == deployment
    assert options.at == HANDOVER.name
    assert message != handover_approval_wanted("shop", deployment, "", final=True).message
