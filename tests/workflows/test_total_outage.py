"""``allowDegraded`` starts another revision when no task has the cluster's data."""

import pytest

from quorumshift.config import OwnCheck
from tests.crash.aws import ALARM
from tests.crash.outages import SurvivingTask, TotalOutage
from tests.crash.scripted import (
    BLUE_1,
    DEPLOYMENT,
    GREEN,
    HANDOVER_TO_BLUE,
    HANDOVER_TO_GREEN,
    IMAGE,
    SERVER_ERROR,
)

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
RECOVER = "`quorumshift recover`"


def stop_after(world, hook):
    world.when(lambda: world.has_passed(hook), lambda: world.engine.stop(world.deployment))


def assert_reports_a_service_that_is_still_down(world):
    subject, text = world.last_message
    assert "still down" in subject
    for message in (text, world.cause):
        assert "--allow-degraded" in message
        assert RECOVER in message
        assert "All voters" not in message


@pytest.mark.parametrize("condition", ["missing", "crashing", "empty"])
def test_another_revision_starts_and_the_operator_is_told_to_recover(engine, condition):
    world = TotalOutage(engine, condition)
    world.run_to_end()
    assert world.end == ("Deployed", "")
    assert world.serving_image == IMAGE
    assert not world.handovers.keys() & {HANDOVER_TO_GREEN, HANDOVER_TO_BLUE}
    assert world.has_resumed_scaling
    subject, text = world.last_message
    assert subject == "sample: deployed, but the cluster has no data"
    assert RECOVER in text
    assert "All voters" not in text


@pytest.mark.parametrize("condition", ["missing", "crashing"])
def test_without_the_option_the_refusal_suggests_it(engine, condition):
    world = TotalOutage(engine, condition)
    world.request = {"image": IMAGE}
    world.run_to_end()
    assert world.end[0] == "Failed"
    assert not world.deployments
    assert "--allow-degraded" in world.cause


@pytest.mark.parametrize(
    ("reply", "is_healthy", "reason"),
    [
        pytest.param(True, True, "still has Raft data", id="it has data"),
        pytest.param(None, True, "did not report", id="it is healthy but silent"),
        pytest.param(None, False, "did not report", id="it is unhealthy and silent"),
    ],
)
def test_a_task_that_may_have_data_prevents_the_deployment(engine, reply, is_healthy, reason):
    world = SurvivingTask(engine)
    world.data[BLUE_1] = reply
    world.task(BLUE_1).healthy = is_healthy
    world.run_to_end()
    assert world.end == ("Failed", "ClusterUnsafe")
    assert not world.deployments
    assert f"{BLUE_1} {reason}" in world.cause


def test_a_service_without_a_recovery_port_starts_empty_only_if_no_task_runs(engine):
    for world, end in ((TotalOutage(engine), "Deployed"), (SurvivingTask(engine), "Failed")):
        world.has_recovery_port = False
        world.run_to_end()
        assert world.end[0] == end


def test_a_silent_task_that_starts_during_the_check_counts_once_it_is_healthy(engine):
    """The last original task stops after the replacements have passed their health checks."""
    world = SurvivingTask(engine, "empty")
    world.data = dict.fromkeys((BLUE_1, *GREEN))  # the replacements get these addresses
    world.after_seconds(30, lambda: world.lose(BLUE_1))
    world.run_to_end()
    assert world.end == ("Failed", "ClusterUnsafe")
    assert f"{GREEN[1]} " in world.cause.replace(",", " ")


def test_a_service_that_is_scaled_to_zero_is_refused(engine):
    world = TotalOutage(engine)
    world.service.scale(0)
    world.run_to_end()
    assert world.end == ("Failed", "ClusterUnsafe")
    assert not world.deployments


@pytest.mark.parametrize("reply", [True, None], ids=["data", "no reply"])
def test_an_old_task_that_may_have_gained_data_fails_the_hook_before_the_shift(engine, reply):
    world = TotalOutage(engine, "empty")
    world.when(
        lambda: world.has_passed("BeforeInstall"),
        lambda: world.data.update({world.old.tasks[0].address: reply}),
    )
    world.run_to_end()
    assert world.end == ("RolledBack", "CheckFailed")
    assert "BeforeAllowTraffic failed" in world.cause
    assert world.service.primary is world.old


def test_the_new_tasks_must_still_serve_the_test_listener(engine):
    world = TotalOutage(engine)
    lead = world.service.lead
    vars(world.service)["lead"] = lambda production, test=None: lead(production)
    world.run_to_end()
    assert world.end == ("RolledBack", "CheckFailed")
    assert "the test listener forwards to no healthy task" in world.cause


def test_the_new_tasks_must_still_run_the_requested_revision(engine):
    world = TotalOutage(engine)
    world.when(
        lambda: world.has_passed("AfterInstall"),
        lambda: setattr(world.deployment.green, "revision", world.old.revision),
    )
    world.run_to_end()
    assert world.end == ("RolledBack", "CheckFailed")
    assert "but revision 12 was requested" in world.cause


def test_the_first_hook_fails_if_a_task_has_gained_data_since_the_verification(engine):
    world = SurvivingTask(engine)
    world.when(lambda: world.deployments, lambda: world.data.update({BLUE_1: True}))
    world.run_to_end()
    assert world.end == ("RolledBack", "CheckFailed")
    assert f"BeforeInstall failed: {BLUE_1} still has Raft data" in world.cause


def test_a_cluster_that_appears_on_the_old_tasks_after_the_last_check_is_kept(engine):
    world = TotalOutage(engine, "empty")
    world.when(
        lambda: world.service.production["green"] == 100,
        lambda: world.restore_onto(world.old.tasks),
    )
    world.run_to_end()
    assert world.end == ("RolledBack", "ClusterInDanger")
    assert world.voters == {task.address for task in world.service.serving()}
    assert "still down" not in world.cause


def test_a_cluster_that_is_bootstrapped_on_the_new_tasks_makes_it_an_ordinary_success(engine):
    """This happens if the service's first revision never started."""
    world = TotalOutage(engine)
    world.when(
        lambda: (
            world.deployments
            and world.deployment.green
            and all(task.running for task in world.deployment.green.tasks)
        ),
        lambda: world.restore_onto(world.deployment.green.tasks),
    )
    world.run_to_end()
    assert world.last_message[0] == "sample: deployed"
    assert world.voters == world.locked


@pytest.mark.parametrize("hook", ["BeforeInstall", "AfterInstall", "BeforeAllowTraffic"])
@pytest.mark.parametrize("condition", ["missing", "crashing"])
def test_a_stop_ends_promptly_and_says_that_the_service_is_still_down(engine, condition, hook):
    world = TotalOutage(engine, condition)
    stop_after(world, hook)
    world.run_to_end()
    assert world.end == ("RolledBack", "StoppedByRequest")
    assert world.now - world.began < 240
    assert world.engine.running() is None
    assert world.has_resumed_scaling
    assert_reports_a_service_that_is_still_down(world)


def test_a_fix_that_cannot_start_either_is_rolled_back(engine):
    world = TotalOutage(engine)
    world.is_new_image_broken = True
    world.run_to_end()
    assert world.end == ("RolledBack", "TasksDoNotStart")
    assert_reports_a_service_that_is_still_down(world)


def test_a_second_fix_replaces_the_first(engine):
    world = TotalOutage(engine)
    request = {**world.request, "whenBusy": "replace"}
    world.when(lambda: world.has_passed("AfterInstall"), lambda: world.begin("second", request))
    world.watcher.at_rest = lambda: world.first.ended and world.execution("second").ended
    world.run()
    assert world.end == ("RolledBack", "StoppedForAnother")
    assert world.execution("second").ended.at == "Deployed"


def test_a_rollback_that_waits_for_the_old_revision_is_reported_within_minutes(engine):
    """AWS doesn't document whether a rollback ends while the old revision has no task."""
    world = TotalOutage(engine)
    vars(world.service)["drain"] = lambda task_set: None
    stop_after(world, "AfterInstall")
    world.run_to_end()
    assert world.end == ("Failed", "RollbackFailed")
    assert world.now - world.began < 900
    assert "still down" in world.cause
    assert "voting" not in world.cause
    assert "locked" not in world.cause


def test_an_aborted_execution_starts_no_reverse_handover(engine):
    world = TotalOutage(engine)
    world.when(lambda: world.has_passed("AfterInstall"), lambda: world.machines.stop(world.first))
    world.watcher.at_rest = lambda: world.now - world.began > 400
    world.run()
    assert world.deployment.status == "Stopped"
    assert world.engine.running() is None
    assert not world.handovers.keys() & {HANDOVER_TO_GREEN, HANDOVER_TO_BLUE}
    assert world.has_resumed_scaling


def test_alarms_checks_and_the_snapshot_do_not_apply_without_a_cluster(engine):
    world = TotalOutage(engine)
    check = OwnCheck("smoke", path="/orders")
    world.configure(checks=(check,), snapshots="bucket")
    world.aws.alarms.add(ALARM)
    world.answer("s3.create_multipart_upload", SERVER_ERROR)
    world.run_to_end()
    assert world.end == ("Deployed", "")
    assert "SaveSnapshot" in world.first.states


def test_an_approval_before_the_handover_is_requested_before_the_shift_instead(engine):
    world = TotalOutage(engine)
    world.request["approval"] = ["before-handover"]
    world.watcher.at_rest = lambda: world.now - world.began > 600
    world.run()
    assert any(f"{DEPLOYMENT} --at before-traffic" in text for text in world.messages)
    assert world.service.production["green"] == 0


def test_recover_points_to_the_option_and_then_waits_for_the_deployment(engine):
    world, reasons = TotalOutage(engine), []

    def plan():
        reasons.append(world.functions.call("Recover", {})["plan"]["reason"])

    world.hub.spawn(plan)
    world.when(lambda: world.has_passed("AfterInstall"), lambda: world.hub.spawn(plan))
    world.run_to_end()
    before, during = reasons
    assert "--allow-degraded" in before
    assert "would discard a recovered cluster" in during
