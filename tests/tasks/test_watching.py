"""One poll of a deployment or its rollback: what it observes, counts, and keeps locked."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.budgets import MOST_EARLY, woken_after
from quorumshift.domain.errors import ChangeRefused, RollbackFailed, Transient
from quorumshift.domain.handover.locks import RENEWED_TIMES
from tests.crash.aws import ALARM
from tests.crash.engine import Deployment
from tests.crash.scripted import B1, B2, G1, deployed
from tests.sample import SETTINGS

WHOLE = SETTINGS.policy.lock_minutes
GET = "codedeploy.get_deployment"


def poll(world, **state):
    world.state |= state
    return world.enter("PollDeployment")


def test_a_poll_observes_alarms_lost_tasks_checks_and_the_cluster(world):
    world.deploy("BeforeInstall")
    world.hook()
    world.reach("AfterInstall")
    world.lose(G1)
    describe = world.aws.operations["ecs"]["describe_tasks"]
    crashed = {"stopCode": "EssentialContainerExited"}
    world.answer(
        "ecs.describe_tasks",
        lambda **its: {"tasks": [one | crashed for one in describe(**its)["tasks"]]},
    )
    seen = poll(world)
    assert [one["name"] for one in seen["alarms"]] == [ALARM]
    assert [one["name"] for one in seen["checks"]] == ["BeforeInstall"]
    assert len(seen["failures"]) == 1
    assert seen["verdict"]["decision"] == "proceed"


def test_without_an_answer_of_aws_only_the_time_moves_on(world):
    world.deploy("AfterInstall")
    last = poll(world)
    mend = world.answer(GET, Transient("down"))
    world.sleep(1)
    assert poll(world) == last | {"at": last["at"] + 1, "waited": 60, "unseen": "down"}
    mend()
    assert poll(world)["unseen"] == ""


@pytest.mark.parametrize(
    ("woken", "waited", "early"),
    [
        (woken_after(7.4), 7, 1),
        (woken_after(-2), 0, 1),
        (woken_after(31), 30, 0),
        ({"Error": "States.Timeout", "Cause": None}, 30, 0),
    ],
)
def test_a_wait_counts_as_long_as_it_lasted(world, woken, waited, early):
    world.deploy()
    seen = poll(world, woken=woken)
    assert seen["waited"] == waited
    assert seen["early"] == early


def test_a_flood_of_events_reaches_the_deadline(world):
    world.configure(deadline_minutes=10)
    world.deploy()
    for _ in range(MOST_EARLY + 20):
        seen = poll(world, woken=woken_after(0))
    assert seen["waited"] == 600
    assert seen["meaning"]["error"] == "DeadlinePassed"


@pytest.mark.parametrize(("late", "error"), [(4.5, "CheckFailed"), (6, "RolloutFailed")])
def test_a_poll_waits_a_little_for_the_reason_of_a_failed_hook(late, error):
    """CloudWatch Logs shows a line some seconds after it took it."""

    def before(world, function, times):
        if function == "BeforeInstall":
            put = world.aws.operations["logs"]["put_log_events"]
            world.answer(
                "logs.put_log_events", lambda **its: world.hub.after(late, lambda: put(**its)) or {}
            )
            mend = world.answer("ecs.get_task_protection", lambda **_: mend() or ValueError("no"))

    assert deployed("events@0", before).first.data["observation"]["meaning"]["error"] == error


@pytest.mark.parametrize(
    ("hook", "last_stage", "status", "locks"),
    [
        ("BeforeInstall", "Pending", "InProgress", 0),
        ("AfterInstall", "Pending", "InProgress", 2),
        ("AfterAllowTraffic", "InProgress", "InProgress", 0),  # they are the handover's
        ("AfterAllowTraffic", "Succeeded", "InProgress", 2),
        ("AfterInstall", "Pending", "Stopped", 0),
    ],
)
def test_a_quorum_is_kept_locked_before_and_after_the_handover(
    world, hook, last_stage, status, locks
):
    world.deploy(hook)
    world.deployment.stages["AfterAllowTraffic"], world.deployment.status = last_stage, status
    poll(world)
    assert len(world.locked) == locks


@pytest.mark.parametrize(("early", "minutes"), [(0, WHOLE), (1, WHOLE - 5)])
def test_locks_are_renewed_three_times_in_their_life(world, early, minutes):
    world.configure(deadline_minutes=1440)
    world.deploy("AfterInstall")
    seen = poll(world)
    world.state["observation"] = seen | {"renewed": seen["waited"]}
    world.lock(B1, B2, minutes=WHOLE - 5)
    world.state["timing"]["pollSeconds"] = WHOLE * 60 // RENEWED_TIMES - early
    poll(world)
    assert world.minutes_locked(B1) == minutes


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_locks_that_cannot_be_made_are_logged_and_stop_nothing(world, capsys, error):
    world.deploy("AfterInstall")
    world.answer("ecs.update_task_protection", error("not now"))
    assert poll(world)["meaning"]["decision"] == "wait"
    assert "not now" in capsys.readouterr().out


@pytest.mark.parametrize("observed", [True, False])
def test_a_rollback_that_does_not_end_is_waited_for_until_the_deadline(world, observed):
    world.configure(deadline_minutes=2)
    world.deploy()
    world.stop()
    if not observed:
        world.answer(GET, Transient("down"))
    assert [world.enter("PollRollback")["waited"] for _ in range(4)] == [0, 30, 60, 90]
    with pytest.raises(RollbackFailed, match="UNDO" if observed else "down"):
        world.enter("PollRollback")


@pytest.mark.parametrize(("superseded", "handovers"), [(False, ["blue-1"]), (True, [])])
def test_green_votes_go_back_unless_they_belong_to_another_deployment(world, superseded, handovers):
    world.deploy()
    world.admit(G1)
    world.lock(G1)
    world.stop()
    if superseded:
        world.engine.all["d-9"] = Deployment("d-9", "by hand", "", world.hub.now + 1, "InProgress")
    for _ in range(2):
        world.enter("PollRollback")
    assert [*world.handovers] == handovers
