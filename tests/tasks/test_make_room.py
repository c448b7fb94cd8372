"""The state ``MakeRoom``, poll by poll: what it stops, and when there is room."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.budgets import ROOM_SECONDS
from quorumshift.domain.errors import DeploymentActive
from quorumshift.domain.recovery.rollback import GRACE
from tests.crash.scripted import DENIED, DEPLOYMENT, DOWN
from tests.sample import EXECUTION

STOP = "codedeploy.stop_deployment"


def preempting(world, hook="AfterAllowTraffic"):
    """Another execution wants the place of a deployment that waits for this hook."""
    if hook:
        world.deploy(hook)
    request = {"whenBusy": "replace", "image": "v3", "initiator": "ada"}
    world.state = {"input": request, "execution": EXECUTION | {"id": "arn:two", "name": "two"}}
    world.enter("ValidateRequest")


def poll(world):
    found = world.enter("MakeRoom")
    return found["decision"], found["deployment"], found["stopped"]


def test_where_nothing_is_under_way_there_is_room(world):
    preempting(world, "")
    assert poll(world) == ("free", "", False)


@pytest.mark.parametrize("reply_is_lost", [False, True])
@pytest.mark.parametrize(("hook", "then"), [("AfterInstall", "wait"), ("BeforeInstall", "free")])
def test_it_stops_once_logs_why_and_follows_the_rollback(world, hook, then, reply_is_lost):
    preempting(world, hook)
    assert poll(world) == ("wait", DEPLOYMENT, True)
    if reply_is_lost:
        del world.state["room"]
    assert poll(world) == (then, DEPLOYMENT, True)
    world.sleep(10)
    assert poll(world) == ("free", DEPLOYMENT, True)
    (logged,) = world.evidence
    assert all(word in logged["reason"] for word in ("two", "ada", "v3"))
    assert len(world.asked("stop_deployment")) == 1


def no_rollback_begins(world):
    vars(world.engine)["_undo"] = lambda one: None


def test_a_rollback_that_has_not_begun_is_waited_for_while_green_runs(world):
    preempting(world)
    no_rollback_begins(world)
    world.stop()
    assert poll(world) == ("wait", DEPLOYMENT, False)
    world.service.drain(world.deployment.green)
    assert poll(world)[0] == "free"


def test_the_engine_has_its_time_to_roll_back_however_late_the_stop_was(world):
    preempting(world)
    no_rollback_begins(world)
    mend = world.answer(STOP, DOWN)
    for _ in range(GRACE // world.settings.poll_seconds):
        poll(world)
    mend()
    assert poll(world) == poll(world) == ("wait", DEPLOYMENT, True)


@pytest.mark.parametrize(
    "end", [{"status": "Succeeded"}, {"status": "Stopped", "undone_by": "d-2"}]
)
def test_what_will_not_be_rolled_back_any_more_is_not_in_the_way(world, end):
    preempting(world)
    vars(world.deployment).update(end)
    assert poll(world) == ("free", "", False)


def test_what_succeeds_in_the_moment_of_the_stop_was_not_stopped_and_its_handover_ends_first(world):
    preempting(world)
    world.hook()
    world.answer(STOP, lambda **_: world.succeed() or {"status": "Pending"})
    assert poll(world)[0] == poll(world)[0] == "wait"
    world.handovers["green"].status = "SUCCEEDED"
    assert poll(world) == ("free", DEPLOYMENT, False)


def test_the_reason_is_logged_once_while_the_stop_is_pending(world):
    preempting(world)
    world.answer(STOP, {"status": "Pending"})
    assert poll(world) == poll(world) == ("wait", DEPLOYMENT, True)
    assert len(world.evidence) == 1


def test_it_stops_even_if_the_reason_cannot_be_logged(world):
    preempting(world)
    world.answer("logs.put_log_events", DENIED)
    assert poll(world)[2] is world.deployment.stopped is True


def test_what_cannot_be_undone_any_more_goes_on_to_its_end(world):
    world.configure(irreversible=True)
    preempting(world)
    world.deployment.stages["AfterAllowTraffic"] = "Succeeded"
    assert poll(world) == ("wait", DEPLOYMENT, False)
    assert world.deployment.stopped is False
    world.succeed()
    assert poll(world) == ("free", DEPLOYMENT, False)


def test_an_outage_is_waited_for_and_named_after_an_hour(world):
    preempting(world)
    mend = world.answer("codedeploy.list_deployments", DOWN)
    assert poll(world) == ("wait", "", False)
    mend()
    world.answer(STOP, DOWN)
    for _ in range(ROOM_SECONDS // world.settings.poll_seconds - 1):
        assert poll(world)[0] == "wait"
    with pytest.raises(DeploymentActive, match="InternalError"):
        poll(world)
