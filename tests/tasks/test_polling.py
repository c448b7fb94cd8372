"""Tests what one poll of a deployment or its rollback observes, counts and keeps locked.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). A poll's ``meaning`` is its
verdict on the deployment.
"""

import pytest

from quorumshift.domain.deployment.budgets import MAX_EARLY_POLLS, build_wait_result
from quorumshift.domain.errors import ChangeRefused, RollbackFailed, Transient
from quorumshift.domain.handover.locks import RENEWALS_PER_LOCK
from tests.crash.aws import ALARM
from tests.crash.engine import Deployment
from tests.crash.scripted import BLUE_1, BLUE_2, GREEN_1, HANDOVER_TO_BLUE, run_deployment
from tests.sample import SETTINGS

FULL_LOCK_MINUTES = SETTINGS.policy.lock_minutes
GET_DEPLOYMENT = "codedeploy.get_deployment"


def poll_deployment(world, **state):
    world.state |= state
    return world.run_state("PollDeployment")


def test_a_poll_observes_alarms_lost_tasks_checks_and_the_cluster(world):
    world.deploy(until_hook="BeforeInstall")
    world.invoke_hook()
    world.advance_to_hook("AfterInstall")
    world.lose(GREEN_1)
    describe = world.aws.operations["ecs"]["describe_tasks"]
    crashed = {"stopCode": "EssentialContainerExited"}
    world.answer(
        "ecs.describe_tasks",
        lambda **request: {"tasks": [item | crashed for item in describe(**request)["tasks"]]},
    )
    observation = poll_deployment(world)
    assert [item["name"] for item in observation["alarms"]] == [ALARM]
    assert [item["name"] for item in observation["checks"]] == ["BeforeInstall"]
    assert len(observation["failures"]) == 1
    assert observation["verdict"]["decision"] == "proceed"  # the cluster is healthy


def test_a_failed_poll_keeps_the_last_observation_and_records_the_time_and_error(world):
    """``unseen`` holds the error, and ``waited`` is two 30-second poll intervals."""
    world.deploy(until_hook="AfterInstall")
    previous = poll_deployment(world)
    restore = world.answer(GET_DEPLOYMENT, Transient("down"))
    world.sleep(1)
    assert poll_deployment(world) == previous | {
        "at": previous["at"] + 1,
        "waited": 60,
        "unseen": "down",
    }
    restore()
    assert poll_deployment(world)["unseen"] == ""


@pytest.mark.parametrize(
    ("woken", "waited", "early"),
    [
        pytest.param(build_wait_result(7.4), 7, 1, id="early event"),
        pytest.param(build_wait_result(-2), 0, 1, id="clock skew"),
        pytest.param(build_wait_result(31), 30, 0, id="late event"),
        pytest.param({"Error": "States.Timeout", "Cause": None}, 30, 0, id="no event"),
    ],
)
def test_a_wait_that_an_event_ends_early_counts_only_the_time_that_it_lasted(
    world, woken, waited, early
):
    """The poll interval is 30 seconds. ``early`` counts the waits that were cut short."""
    world.deploy_until_last_hook()
    observation = poll_deployment(world, woken=woken)
    assert observation["waited"] == waited
    assert observation["early"] == early


def test_a_flood_of_wake_up_events_cannot_postpone_the_deadline_forever(world):
    """After ``MAX_EARLY_POLLS`` shortened waits, each counts as 30 seconds, so 20 more make 10
    minutes."""
    world.configure(deadline_minutes=10)
    world.deploy_until_last_hook()
    for _ in range(MAX_EARLY_POLLS + 20):
        observation = poll_deployment(world, woken=build_wait_result(0))
    assert observation["waited"] == 600
    assert observation["meaning"]["error"] == "DeadlinePassed"


@pytest.mark.parametrize(("log_delay", "error"), [(4.5, "CheckFailed"), (6, "RolloutFailed")])
def test_a_poll_waits_about_five_seconds_for_a_failed_hooks_reason_to_appear_in_the_log(
    log_delay, error
):
    """After that, it reports a generic error. With ``events@0``, the failure triggers a poll at
    once."""

    def fail_first_hook(world, function, times):
        if function == "BeforeInstall":
            world.delay_logs(seconds=log_delay)
            world.fail_once("ecs.get_task_protection", ValueError("no"))

    world = run_deployment("events@0", fail_first_hook)
    assert world.deploy_execution.data["observation"]["meaning"]["error"] == error


@pytest.mark.parametrize(
    ("hook", "last_hook_status", "status", "locks"),
    [
        pytest.param("BeforeInstall", "Pending", "InProgress", 0, id="before green starts"),
        pytest.param("AfterInstall", "Pending", "InProgress", 2, id="before the handover"),
        pytest.param("AfterAllowTraffic", "InProgress", "InProgress", 0, id="during the handover"),
        pytest.param("AfterAllowTraffic", "Succeeded", "InProgress", 2, id="after the handover"),
        pytest.param("AfterInstall", "Pending", "Stopped", 0, id="stopped"),
    ],
)
def test_a_poll_locks_a_quorum_while_green_exists_except_during_the_handover(
    world, hook, last_hook_status, status, locks
):
    """A quorum is two of the three voters. The handover manages its own locks."""
    world.deploy(until_hook=hook)
    world.deployment.stages["AfterAllowTraffic"], world.deployment.status = last_hook_status, status
    poll_deployment(world)
    assert len(world.locked) == locks


@pytest.mark.parametrize(
    ("seconds_early", "minutes_left"),
    [
        pytest.param(0, FULL_LOCK_MINUTES, id="due"),
        pytest.param(1, FULL_LOCK_MINUTES - 5, id="one second too early"),
    ],
)
def test_a_poll_renews_the_locks_once_a_third_of_their_duration_has_passed(
    world, seconds_early, minutes_left
):
    world.configure(deadline_minutes=1440)
    world.deploy(until_hook="AfterInstall")
    observation = poll_deployment(world)
    world.state["observation"] = observation | {"renewed": observation["waited"]}
    world.lock(BLUE_1, BLUE_2, minutes=FULL_LOCK_MINUTES - 5)
    world.state["timing"]["pollSeconds"] = (
        FULL_LOCK_MINUTES * 60 // RENEWALS_PER_LOCK - seconds_early
    )
    poll_deployment(world)
    assert world.minutes_locked(BLUE_1) == minutes_left


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_a_locking_failure_is_logged_and_the_deployment_continues(world, capsys, error):
    world.deploy(until_hook="AfterInstall")
    world.answer("ecs.update_task_protection", error("not now"))
    assert poll_deployment(world)["meaning"]["decision"] == "wait"
    assert "not now" in capsys.readouterr().out


@pytest.mark.parametrize("is_readable", [True, False])
def test_a_rollback_that_never_finishes_fails_at_the_deadline(world, is_readable):
    """The error has the rollback's ID (which contains UNDO), or the reason why it couldn't be
    read."""
    world.configure(deadline_minutes=2)
    world.deploy_until_last_hook()
    world.stop_deployment()
    if not is_readable:
        world.answer(GET_DEPLOYMENT, Transient("down"))
    # Polls are 30 seconds apart, so the fifth reaches the deadline.
    assert [world.run_state("PollRollback")["waited"] for _ in range(4)] == [0, 30, 60, 90]
    with pytest.raises(RollbackFailed, match="UNDO" if is_readable else "down"):
        world.run_state("PollRollback")


@pytest.mark.parametrize(("superseded", "handovers"), [(False, [HANDOVER_TO_BLUE]), (True, [])])
def test_a_rollback_starts_one_handover_to_blue_unless_a_newer_deployment_is_running(
    world, superseded, handovers
):
    world.deploy_until_last_hook()
    world.add_members(GREEN_1)
    world.lock(GREEN_1)
    world.stop_deployment()
    if superseded:
        world.deployments["d-9"] = Deployment("d-9", "by hand", "", world.now + 1, "InProgress")
    for _ in range(2):
        world.run_state("PollRollback")
    assert [*world.handovers] == handovers
