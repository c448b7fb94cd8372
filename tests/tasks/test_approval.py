"""Tests that a deployment that needs approval waits in a lifecycle hook until an operator decides.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). An empty status means that the
hook hasn't reported to CodeDeploy yet.

``submit_decision`` returns the approval point and the decision that counts. ``world.evidence`` is
the evidence log.
"""

import pytest

from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import build_parser, main
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, build_approval_decision
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.messages.notice import build_handover_approval_notice
from quorumshift.wiring.deployment import DeploymentWiring
from quorumshift_rehearsal.samples import ETCD
from tasks import wiring as functions
from tasks.wiring import wiring
from tests.crash.scripted import ACCESS_DENIED, DEPLOYMENT, HANDOVER_TO_GREEN, IMAGE
from tests.sample import ACCOUNT, SETTINGS
from tests.tasks.conftest import BOTH_ENGINES, ECS_ENGINE

TEST_TRAFFIC_HOOK, LAST_HOOK = "AfterAllowTestTraffic", "AfterAllowTraffic"


def deploy_until_approval(world, hook):
    """Deploy up to ``hook``, and invoke it twice, as Lambda and ECS may do."""
    world.deploy(until_hook=hook, image=IMAGE, approval=[TRAFFIC.name, HANDOVER.name])
    assert {invoke_hook_after_bake(world) for _ in range(2)} <= {"", "IN_PROGRESS"}


def invoke_hook_after_bake(world):
    return world.invoke_hook(
        hookDetails={**world.event.get("hookDetails", {}), "waited": 300}
    ).upper()


def submit_decision(*pause, approved, who="ada", **options):
    approver = wiring().job(DeploymentWiring).approver
    return approver.decide(DEPLOYMENT, *pause, approved=approved, who=who, **options)


@BOTH_ENGINES
@pytest.mark.parametrize(("approved", "hook_status"), [(True, "SUCCEEDED"), (False, "FAILED")])
def test_approving_or_rejecting_the_traffic_shift_completes_the_hook_and_is_logged(
    world, approved, hook_status
):
    """CodeDeploy gets the status at once, and ECS gets it when it next invokes the hook."""
    deploy_until_approval(world, TEST_TRAFFIC_HOOK)
    (message,) = world.messages
    assert SETTINGS.test_url in message
    assert "#dashboards/dashboard/shop" in message  # the dashboard in `SETTINGS`
    submit_decision(approved=approved, comment="checked the dashboard")
    assert (
        world.reported_status.upper()
        if "DeploymentId" in world.event
        else invoke_hook_after_bake(world)
    ) == hook_status
    logged, *_ = (entry for entry in world.evidence if entry["name"] == "Approval")
    assert "ada" in logged["reason"]
    assert "checked the dashboard" in logged["reason"]


@pytest.mark.parametrize(
    ("approved", "hook_status", "handovers"),
    [(True, "", [HANDOVER_TO_GREEN]), (False, "Failed", [])],
)
def test_approving_the_handover_starts_it_and_rejecting_it_fails_the_hook(
    world, approved, hook_status, handovers
):
    """An approval must leave the hook open, or CodeDeploy would stop blue while it still votes."""
    deploy_until_approval(world, LAST_HOOK)
    assert world.handovers == {}
    assert (
        wiring().job(DeploymentWiring).approver.find_pending_pause(DEPLOYMENT) == "before-handover"
    )
    submit_decision(approved=approved)
    assert world.reported_status == hook_status
    assert [*world.handovers] == handovers
    assert world.invoke_hook() == hook_status  # a repeated invocation changes nothing
    assert [*world.handovers] == handovers
    assert wiring().job(DeploymentWiring).approver.find_pending_pause(DEPLOYMENT) == ""
    assert len(world.messages) == 1


@ECS_ENGINE
@pytest.mark.parametrize(
    ("approved", "hook_status", "handovers"),
    [(True, "IN_PROGRESS", [HANDOVER_TO_GREEN]), (False, "FAILED", [])],
)
def test_with_ecs_approval_is_requested_after_the_bake_and_applied_by_the_next_hook_call(
    world, approved, hook_status, handovers
):
    world.deploy(until_hook=LAST_HOOK, image=IMAGE, approval=[HANDOVER.name])
    assert world.invoke_hook() == "IN_PROGRESS"
    assert world.messages == []
    assert {invoke_hook_after_bake(world) for _ in range(2)} == {"IN_PROGRESS"}
    submit_decision(approved=approved)
    assert world.handovers == {}
    assert len(world.messages) == 1
    assert invoke_hook_after_bake(world) == hook_status
    assert [*world.handovers] == handovers


def test_no_approval_is_requested_for_a_version_that_fails_its_health_check(world, probe):
    world.deploy(until_hook=TEST_TRAFFIC_HOOK, image=IMAGE, approval=[TRAFFIC.name])
    probe.failing_url = "/health"
    assert world.invoke_hook() == "Failed"
    assert world.messages == []
    with pytest.raises(InvalidRequest):
        submit_decision(approved=True)


def test_a_decision_that_did_not_reach_codedeploy_can_be_resent_but_not_reversed(world):
    """Ada approves first, so her decision is the one that counts when Bob retries."""
    deploy_until_approval(world, TEST_TRAFFIC_HOOK)
    restore = world.answer("codedeploy.put_lifecycle_event_hook_execution_status", ACCESS_DENIED)
    with pytest.raises(Exception, match="AccessDenied"):
        submit_decision(approved=True)
    restore()
    with pytest.raises(InvalidRequest, match="ada"):
        submit_decision(approved=False, who="bob")
    assert "ada" in submit_decision(approved=True, who="bob")[1].reason
    assert world.reported_status == "Succeeded"


@pytest.mark.parametrize("first_approved", [True, False])
@pytest.mark.parametrize(("hook", "pause"), [(TEST_TRAFFIC_HOOK, TRAFFIC), (LAST_HOOK, HANDOVER)])
def test_an_opposite_decision_is_rejected_even_if_the_first_is_not_readable_yet(
    world, hook, pause, first_approved
):
    deploy_until_approval(world, hook)
    world.delay_logs(seconds=5)
    functions.evidence().write(
        DEPLOYMENT, build_approval_decision(pause, approved=first_approved, who="ada")
    )
    with pytest.raises(InvalidRequest, match="ada"):
        submit_decision(approved=not first_approved, who="bob")
    assert world.reported_status == ""
    assert world.handovers == {}


def test_a_decision_takes_effect_only_once_it_can_be_read_back_from_the_log(world):
    """Ada's command gives up after 60 seconds. Bob's retry finds her decision and delivers it."""
    deploy_until_approval(world, TEST_TRAFFIC_HOOK)
    world.delay_logs(seconds=90)
    began = world.now
    with pytest.raises(Transient):
        submit_decision(approved=False)
    assert world.now - began == pytest.approx(60)
    assert world.reported_status == ""
    assert "ada" in submit_decision(approved=False, who="bob")[1].reason
    assert world.reported_status == "Failed"


def test_approving_the_traffic_shift_does_not_approve_the_handover(world):
    deploy_until_approval(world, TEST_TRAFFIC_HOOK)
    with pytest.raises(InvalidRequest):
        submit_decision(HANDOVER, approved=True)
    submit_decision(approved=True)
    world.advance_to_hook(LAST_HOOK)
    world.invoke_hook()
    submit_decision(TRAFFIC, approved=True, who="bob")  # Bob responds late to the first request
    assert world.handovers == {}
    assert submit_decision(approved=True, who="bob")[0] == HANDOVER
    assert [*world.handovers] == [HANDOVER_TO_GREEN]


def test_after_fifteen_minutes_the_handover_can_be_rejected_but_not_approved(world):
    """This is true even though no poll has noticed the timeout yet."""
    deploy_until_approval(world, LAST_HOOK)
    world.sleep(15 * 60 + 1)
    with pytest.raises(InvalidRequest, match="15 minutes"):
        submit_decision(approved=True)
    submit_decision(approved=False)
    assert world.reported_status == "Failed"
    assert world.handovers == {}


def test_the_approve_command_in_the_notification_starts_the_same_handover_as_the_hook(
    world, monkeypatch
):
    """The CLI has to derive the state machine's ARN, which the hook gets from its environment."""
    monkeypatch.setattr(Account, "client", lambda _, name, *more: functions.client(name))
    monkeypatch.setattr(
        Account,
        "arn",
        lambda _, service, resource: f"arn:aws:{service}:us-east-1:{ACCOUNT}:{resource}",
    )
    deploy_until_approval(world, LAST_HOOK)
    options = ["--config", str(ETCD.configuration), "--region", "us-east-1"]
    assert main([*extract_command(world.messages[0], "approve"), *options]) == 0
    world.invoke_hook()
    by_the_command, by_the_hook = world.list_calls("start_execution")
    assert by_the_command == by_the_hook


def extract_command(message, verb):
    (line,) = (text.strip() for text in message.splitlines() if f"quorumshift {verb}" in text)
    return line.partition("  ")[0].split()[1:]


@pytest.mark.parametrize("deployment", ["NCWGC2ZR-taawPAY", "-CWGC2ZR_taawPAY"])
@pytest.mark.parametrize("verb", ["approve", "reject"])
def test_the_commands_in_the_notification_parse_even_if_the_id_starts_with_a_hyphen(
    verb, deployment
):
    """ECS deployment IDs are random. An irreversible (``final``) deployment gets different text."""
    message = build_handover_approval_notice("shop", deployment, "", final=False).message
    options = build_parser(verb).parse_args(extract_command(message, verb))
    assert options.deployment == deployment
    assert options.at == HANDOVER.name
    assert message != build_handover_approval_notice("shop", deployment, "", final=True).message
