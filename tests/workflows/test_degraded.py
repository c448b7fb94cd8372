"""``allowDegraded``: deploying while old nodes are missing, hung or crashing."""

from __future__ import annotations

import io
import json
from unittest import mock

import pytest

from quorumshift.config import OwnCheck
from quorumshift.domain.errors import ClusterUnsafe, DeploymentActive
from quorumshift.registry import server_kind
from tests.crash.degraded import CONDITIONS, FIX, DegradedWorld
from tests.crash.functions import handler
from tests.crash.machines import HANDOVER
from tests.crash.scripted import B1, B2, B3, DEPLOYMENT, G1, IMAGE, Scripted, Stepped

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
ALARMS = {"blue-hosts": "blue", "green-hosts": "green"}


def degraded(engine, condition="gone", size=3):
    return DegradedWorld(size=size, engine=f"{engine}:{condition}", strict=True)


def run(world, before=lambda function: None):
    """Run under the crash matrix's invariant checks, calling ``before`` ahead of each function."""

    def intercept(function):
        before(function)
        return handler(function)

    with mock.patch("tests.crash.functions.handler", intercept):
        ran = world.run()
    assert set(ran.kinds) <= {"deployed"}, ran.wrong


def green_voters(world):
    return world.voters & {one.address for one in world.service.tasks if one.set is not world.old}


def add_group_alarms(world):
    """Give each target group an alarm that stops deployments."""
    world.aws.alarm_groups = ALARMS
    if world.settings.engine == "ecs":
        world.engine.configuration["alarms"]["alarmNames"] += ALARMS


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("condition", CONDITIONS)
def test_the_fix_ends_with_every_voter_green_and_locked(engine, condition, size):
    world = degraded(engine, condition, size)
    run(world)
    assert world.end == ("Deployed", "")
    assert len(green_voters(world) & world.locked) == size


@pytest.mark.parametrize("condition", ["gone", "hung"])
def test_the_default_refusal_names_the_override(engine, condition):
    world = degraded(engine, condition)
    world.request = {"image": IMAGE}
    run(world)
    assert world.end == ("Failed", "ClusterUnsafe")
    assert "--allow-degraded" in world.cause


@pytest.mark.parametrize("override", [True, False])
def test_a_cluster_without_a_quorum_is_refused_without_naming_the_override(engine, override):
    world = degraded(engine, "hung")
    world.request["allowDegraded"] = override
    world.silence(B3)
    world.hub.after(200, lambda: world.silence(B3, up=True))
    world.run()
    assert world.end[0] == "Failed"
    assert not world.engine.all
    assert "degraded" not in world.cause


def test_crashed_voters_are_replaced_during_a_long_traffic_shift(engine, monkeypatch):
    for module in ("engine", "by_ecs"):
        monkeypatch.setattr(f"tests.crash.{module}.SHIFT", tuple(range(10, 101, 10)))
        monkeypatch.setattr(f"tests.crash.{module}.SHIFT_SECONDS", 60.0)
    monkeypatch.setattr(DegradedWorld, "crash_seconds", 100.0)
    monkeypatch.setattr(DegradedWorld, "survives_crash", lambda *_: True)
    world = degraded(engine, "crashing")
    run(world)
    assert world.end == ("Deployed", "")
    assert len(world.service.ended) >= 8


def test_a_reconciliation_that_waits_for_an_old_task_does_not_block_the_fix(engine):
    world = degraded(engine, "crashing")
    world.hung = {"10.1.0.1"}  # the replacement runs, but never joins
    run(world)
    assert world.end == ("Deployed", "")


@pytest.mark.parametrize("votes", [0, 1, 2])
@pytest.mark.parametrize("condition", ["gone", "hung"])
def test_a_bad_version_rolls_back_promptly_to_the_degraded_cluster(engine, condition, votes):
    world = degraded(engine, condition)
    add_group_alarms(world)

    def fire_on_green(function):
        if function in ("BeforeAllowTraffic", "Observe") and len(green_voters(world)) == votes:
            world.aws.alarms.add("green-hosts")
            world.service.touch()

    run(world, fire_on_green)
    assert world.end == ("RolledBack", "AlarmRang")
    assert "still degraded" in world.cause
    assert world.first.data["outcome"]["cluster"]["evidence"]["healthy"] == [B1, B3]
    assert world.first.stopped - world.began < 600


def test_a_green_node_that_never_joins_rolls_the_deployment_back(engine):
    world = degraded(engine)

    def hang_one(function):
        if function == "AfterInstall":
            world.hung = {world.deployment.green.tasks[-1].address}

    run(world, hang_one)
    assert world.end[0] == "RolledBack"


def test_blue_may_not_stop_while_green_has_no_spare_voter(engine):
    world = Stepped(engine)
    with world.patched():
        world.configure(termination_wait_minutes=0)
        world.deploy(**FIX)
        world.hook()
        handover = world.hand_over(until="AnswerSucceeded")
        follower = next(
            one for one in world.cluster.voters() if one.raft_id != world.cluster.leader
        )
        world.silence(follower.address)
        answer = world.call("AnswerSucceeded", handover.data)
    assert not answer["answered"]
    assert "raft.tolerance is 1" in answer["reason"]


@pytest.mark.parametrize("serving", ["blue", "green"])
@pytest.mark.parametrize("flapping", ["blue", "green"])
def test_only_the_serving_target_groups_alarms_are_ignored(engine, serving, flapping):
    world = degraded(engine)
    add_group_alarms(world)
    world.old.group = serving
    weights = {"blue": 0, "green": 0, serving: 100}
    world.service.lead(weights, weights)
    for at in (25, 75):  # the alarm is OK when the deployment is requested
        world.hub.after(at, lambda: world.aws.alarms.add(f"{flapping}-hosts"))
        world.hub.after(at + 40, world.aws.alarms.clear)
    run(world)
    assert world.end == (("Deployed", "") if flapping == serving else ("RolledBack", "AlarmRang"))


def test_the_snapshot_and_the_migration_run_despite_an_old_alarm(engine):
    world = degraded(engine, "hung")
    add_group_alarms(world)
    world.aws.alarms.add("blue-hosts")
    step = OwnCheck("migrate", function="migrate", when="pre-deploy")
    world.configure(checks=(step,), snapshots="bucket")
    migrate = mock.Mock(return_value={"Payload": io.BytesIO(json.dumps({"ok": True}).encode())})
    world.answer("lambda.invoke", migrate)
    with (
        mock.patch("quorumshift.wiring.Wiring._saved") as bucket,
        mock.patch.object(type(server_kind(world.settings.dialect)), "snapshots") as source,
    ):
        bucket.save.return_value = ("s3://bucket/one.db", 1)
        run(world)
    assert world.end == ("Deployed", "")
    source().snapshot.assert_called_once_with(B1, mock.ANY)
    migrate.assert_called_once()


def test_the_next_request_does_not_inherit_the_override(engine):
    world = Stepped(engine)
    with world.patched():
        world.silence(B2)
        world.validate(**FIX)
        assert world.enter("VerifyRaft")["decision"] == "proceed"
        del world.state["request"]["allowDegraded"]
        with pytest.raises(ClusterUnsafe):
            world.enter("VerifyRaft")


@pytest.mark.parametrize("hook", ["BeforeInstall", "BeforeAllowTraffic"])
def test_a_hook_fails_without_a_quorum_despite_the_override(engine, hook):
    world = Stepped(engine)
    with world.patched():
        world.deploy(hook, **FIX)
        world.silence(B2, B3)
        assert world.hook().upper() == "FAILED"


def test_the_watchdog_finishes_the_rollback_of_an_aborted_execution(engine):
    world = degraded(engine)

    def abort(_):
        if green_voters(world) and world.first.status == "RUNNING":
            world.hub.after(0, lambda: world.machines.stop(world.first))

    run(world, abort)
    assert world.service.sets == [world.old]
    assert world.watcher.rested - world.began < 600


def test_the_poll_leaves_the_votes_to_a_handover_that_has_started(engine):
    world = Stepped(engine)
    with world.patched():
        world.configure(termination_wait_minutes=0)
        world.deploy(**FIX)
        world.hook()
        world.lose(B2)
        world.enter("PollDeployment")
    assert B2 in world.voters


def test_a_rollback_caused_by_a_hung_old_node_names_the_override(engine):
    world = Stepped(engine)
    with world.patched():
        world.deploy("BeforeAllowTraffic")
        world.silence(B2)
        world.enter("PollDeployment")
        world.sleep(30)
        assert "--allow-degraded" in world.enter("PollDeployment")["meaning"]["advice"]


@pytest.mark.parametrize("green_votes", [0, 1])
@pytest.mark.parametrize("override", [True, False])
def test_a_fix_with_the_override_ends_a_rollback_that_waits_for_a_lost_old_node(
    engine, green_votes, override
):
    world = Scripted(engine=engine)
    world.old, start_task = world.service.primary, world.service._runs

    def start_unless_old(task):
        if task.set is world.old:
            world.service.end(task, "CannotPullContainerError")
        else:
            start_task(task)

    world.service._runs = start_unless_old
    with world._wired():
        world.begin("bad", {"image": IMAGE})
        world.hub.run(lambda: False, 30)
        world.hub.run(lambda: len(green_voters(world)) >= green_votes, 900)
        world.engine.stop(world.deployment)
        world.lose(next(one.address for one in world.old.tasks if one.address in world.voters))
        world.hub.run(lambda: False, 300)
        if override:
            world.watcher.fewest_voters = lambda: 2  # only two old tasks are left
        world.begin("fix", {"image": IMAGE, "whenBusy": "replace", "allowDegraded": override})
        world.hub.run(lambda: False, 900)
        status = world.machines.all["deploy/fix"].status
        world.hub.close()
    assert world.watcher.wrong == {}
    if override:
        assert status == "SUCCEEDED"
        assert len(green_voters(world) & world.locked) == 3
    else:
        assert status == "RUNNING"


@pytest.mark.parametrize("state", ["RunPreDeploy", "CreateDeployment"])
def test_the_override_does_not_interrupt_votes_that_are_moving_back(engine, state):
    world = Stepped(engine)
    with world.patched():
        world.deploy()
        world.admit(G1, votes=True)
        world.lock(G1)
        world.deployment.status = "Stopped"  # without a rollback
        world.deployment.replaced = True  # how the simulated ECS reports that
        world.machines.start(HANDOVER, f"{DEPLOYMENT}-blue-1", "{}")
        world.validate(**FIX)
        world.state["execution"]["id"] += "-fix"
        world.enter("RegisterTaskDefinition")
        world.enter("VerifyRaft")
        with pytest.raises(DeploymentActive, match="still moving votes"):
            world.enter(state)
