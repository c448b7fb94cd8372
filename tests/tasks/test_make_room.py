"""Tests ``MakeRoom``, which stops the active deployment for a ``whenBusy: replace`` request.

The state is polled until the service is free. ``world`` simulates AWS and a cluster with three blue
voters, ``world.answer`` stubs an AWS call, and ``world.messages`` lists the notifications (see
``conftest.py``).
"""

from typing import NamedTuple

import pytest

from quorumshift.domain.deployment.budgets import PREEMPTION_TIMEOUT_SECONDS
from quorumshift.domain.deployment.rollback import ROLLBACK_START_SECONDS
from quorumshift.domain.errors import DeploymentActive
from tests.crash.scripted import ACCESS_DENIED, DEPLOYMENT, HANDOVER_TO_GREEN, SERVER_ERROR
from tests.sample import EXECUTION

STOP_DEPLOYMENT = "codedeploy.stop_deployment"


class PollResult(NamedTuple):
    decision: str
    deployment: str
    stopped_by_us: bool


def deploy_and_request_replacement(world, hook="AfterAllowTraffic"):
    world.deploy(until_hook=hook)
    request_replacement(world)


def request_replacement(world):
    """Start execution "two", in which Ada asks to replace any active deployment with v3."""
    request = {"whenBusy": "replace", "image": "v3", "initiator": "ada"}
    world.state = {"input": request, "execution": EXECUTION | {"id": "arn:two", "name": "two"}}
    world.run_state("ValidateRequest")


def poll_replacement(world):
    result = world.run_state("MakeRoom")
    return PollResult(result["decision"], result["deployment"], result["stopped"])


def test_the_service_is_free_at_once_if_no_deployment_is_active(world):
    request_replacement(world)
    assert poll_replacement(world) == PollResult("free", deployment="", stopped_by_us=False)


@pytest.mark.parametrize("reply_is_lost", [False, True])
@pytest.mark.parametrize(
    ("hook", "second_decision"),
    [
        pytest.param("AfterInstall", "wait", id="green is running"),
        pytest.param("BeforeInstall", "free", id="nothing to roll back"),
    ],
)
def test_the_active_deployment_is_stopped_once_and_its_rollback_is_awaited(
    world, hook, second_decision, reply_is_lost
):
    """The logged reason has the new execution's name, initiator and image."""
    deploy_and_request_replacement(world, hook)
    assert poll_replacement(world) == PollResult("wait", DEPLOYMENT, stopped_by_us=True)
    if reply_is_lost:
        del world.state["room"]  # the first poll's result
    assert poll_replacement(world) == PollResult(second_decision, DEPLOYMENT, stopped_by_us=True)
    world.sleep(10)  # the rollback finishes
    assert poll_replacement(world) == PollResult("free", DEPLOYMENT, stopped_by_us=True)
    (logged,) = world.evidence
    assert all(word in logged["reason"] for word in ("two", "ada", "v3"))
    assert len(world.list_calls("stop_deployment")) == 1


def prevent_rollback(world):
    vars(world.engine)["_undo"] = lambda deployment: None


def test_a_stopped_deployment_without_a_rollback_blocks_the_service_until_green_is_gone(world):
    deploy_and_request_replacement(world)
    prevent_rollback(world)
    world.stop_deployment()
    assert poll_replacement(world) == PollResult("wait", DEPLOYMENT, stopped_by_us=False)
    world.service.drain(world.deployment.green)
    assert poll_replacement(world).decision == "free"


def test_the_grace_period_for_a_rollback_starts_only_when_the_stop_succeeds(world):
    deploy_and_request_replacement(world)
    prevent_rollback(world)
    restore = world.answer(STOP_DEPLOYMENT, SERVER_ERROR)
    for _ in range(ROLLBACK_START_SECONDS // world.settings.poll_seconds):
        poll_replacement(world)
    restore()
    for _ in range(2):
        assert poll_replacement(world) == PollResult("wait", DEPLOYMENT, stopped_by_us=True)


@pytest.mark.parametrize(
    "final_state",
    [{"status": "Succeeded"}, {"status": "Stopped", "undone_by": "d-2"}],
    ids=["succeeded", "already rolled back"],
)
def test_a_finished_deployment_does_not_block_its_replacement(world, final_state):
    deploy_and_request_replacement(world)
    vars(world.deployment).update(final_state)
    assert poll_replacement(world) == PollResult("free", deployment="", stopped_by_us=False)


def test_a_deployment_that_succeeds_during_the_stop_blocks_until_its_handover_ends(world):
    deploy_and_request_replacement(world)
    world.invoke_hook()  # starts the handover to green

    def succeed_instead_of_stopping(**_):
        world.mark_deployment_succeeded()
        return {"status": "Pending"}

    world.answer(STOP_DEPLOYMENT, succeed_instead_of_stopping)
    assert poll_replacement(world).decision == "wait"  # requests the stop
    assert poll_replacement(world).decision == "wait"  # finds the handover still running
    world.handovers[HANDOVER_TO_GREEN].status = "SUCCEEDED"
    assert poll_replacement(world) == PollResult("free", DEPLOYMENT, stopped_by_us=False)


def test_the_reason_is_logged_once_while_the_stop_is_pending(world):
    deploy_and_request_replacement(world)
    world.answer(STOP_DEPLOYMENT, {"status": "Pending"})
    for _ in range(2):
        assert poll_replacement(world) == PollResult("wait", DEPLOYMENT, stopped_by_us=True)
    assert len(world.evidence) == 1


def test_the_active_deployment_is_stopped_even_if_the_reason_cannot_be_logged(world):
    deploy_and_request_replacement(world)
    world.answer("logs.put_log_events", ACCESS_DENIED)
    assert poll_replacement(world).stopped_by_us is True
    assert world.deployment.stopped is True


def test_an_irreversible_deployment_is_allowed_to_finish_after_its_handover(world):
    world.configure(irreversible=True)
    deploy_and_request_replacement(world)
    world.deployment.stages["AfterAllowTraffic"] = "Succeeded"
    assert poll_replacement(world) == PollResult("wait", DEPLOYMENT, stopped_by_us=False)
    assert world.deployment.stopped is False
    world.mark_deployment_succeeded()
    assert poll_replacement(world) == PollResult("free", DEPLOYMENT, stopped_by_us=False)


def test_make_room_waits_through_a_codedeploy_outage_and_fails_with_its_error_after_an_hour(world):
    deploy_and_request_replacement(world)
    restore = world.answer("codedeploy.list_deployments", SERVER_ERROR)
    assert poll_replacement(world) == PollResult("wait", deployment="", stopped_by_us=False)
    restore()
    world.answer(STOP_DEPLOYMENT, SERVER_ERROR)
    for _ in range(PREEMPTION_TIMEOUT_SECONDS // world.settings.poll_seconds - 1):
        assert poll_replacement(world).decision == "wait"
    with pytest.raises(DeploymentActive, match="InternalError"):  # the code of `SERVER_ERROR`
        poll_replacement(world)
