"""``allowDegraded`` deploys while old (blue) nodes are missing, hung or crashing.

In a three-node cluster, ``BLUE_2`` is the failed node and ``BLUE_1`` leads. With ``gone`` (the
default), its replacements can't start. ``world.old`` is the blue task set, and ``world.end`` is the
execution's final state and error. In a ``Stepped`` simulation, the cluster starts healthy and the
test invokes each function.
"""

import io
import json
from unittest import mock

import pytest

from quorumshift.config import OwnCheck
from quorumshift.domain.errors import ClusterUnsafe, DeploymentActive
from quorumshift.registry import server_kind
from tests.crash.aws import ALARM
from tests.crash.degraded import ALLOW_DEGRADED_REQUEST, CONDITIONS, DegradedWorld
from tests.crash.functions import handler
from tests.crash.machines import HANDOVER
from tests.crash.scripted import (
    BLUE_1,
    BLUE_2,
    BLUE_3,
    DEPLOYMENT,
    GREEN_1,
    IMAGE,
    Scripted,
    Stepped,
)
from tests.crash.world import FIRST

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
ALARMS = {"blue-hosts": "blue", "green-hosts": "green"}


def make_degraded_cluster(engine, condition="gone", size=3):
    """Return a cluster with no spare voter, whose deployment request sets ``allowDegraded``.

    ``condition`` is what's wrong with the failed blue nodes, such as "gone", "hung" or "crashing".
    """
    return DegradedWorld(size=size, engine=f"{engine}:{condition}", strict=True)


def run_with_invariants(world, before=lambda function: None):
    """Run under the crash matrix's invariant checks, calling ``before`` ahead of each function."""

    def intercept(function):
        before(function)
        return handler(function)

    with mock.patch("tests.crash.functions.handler", intercept):
        result = world.run()
    assert set(result.kinds) <= {"deployed"}, result.wrong


def find_green_voters(world):
    return world.voters & {
        node.address for node in world.service.tasks if node.set is not world.old
    }


def make_old_image_unpullable(world):
    world.old, start_task = world.service.primary, world.service._runs

    def start_unless_old(task):
        if task.set is world.old:
            world.service.end(task, "CannotPullContainerError")
        else:
            start_task(task)

    world.service._runs = start_unless_old


def lose_one_old_voter(world):
    world.lose(next(task.address for task in world.old.tasks if task.address in world.voters))


def relax_voter_invariant(world, *, minimum_voters):
    world.watcher.fewest_voters = lambda: minimum_voters


def add_group_alarms(world):
    """Give each target group an alarm that stops deployments."""
    world.aws.alarm_groups = ALARMS
    if world.settings.engine == "ecs":
        world.engine.configuration["alarms"]["alarmNames"] += ALARMS


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("condition", CONDITIONS)
def test_deploying_to_a_degraded_cluster_ends_with_every_voter_green_and_locked(
    engine, condition, size
):
    world = make_degraded_cluster(engine, condition, size)
    run_with_invariants(world)
    assert world.end == ("Deployed", "")
    assert len(find_green_voters(world) & world.locked) == size


@pytest.mark.parametrize("condition", ["gone", "hung"])
def test_a_normal_deployment_to_a_degraded_cluster_fails_and_suggests_allow_degraded(
    engine, condition
):
    world = make_degraded_cluster(engine, condition)
    world.request = {"image": IMAGE}
    run_with_invariants(world)
    assert world.end == ("Failed", "ClusterUnsafe")
    assert "--allow-degraded" in world.cause


@pytest.mark.parametrize("allow_degraded", [True, False])
def test_a_cluster_without_a_quorum_is_refused_without_suggesting_allow_degraded(
    engine, allow_degraded
):
    """One of the three voters is already hung when BLUE_3 stops responding."""
    world = make_degraded_cluster(engine, "hung")
    world.request["allowDegraded"] = allow_degraded
    world.make_unresponsive(BLUE_3)
    world.after_seconds(200, lambda: world.make_responsive(BLUE_3))
    world.run()
    assert world.end[0] == "Failed"
    assert not world.deployments
    assert "degraded" not in world.cause


def test_crashed_voters_are_replaced_during_a_long_traffic_shift(engine, monkeypatch):
    """The shift takes ten one-minute steps, and a blue voter crashes every 100 seconds."""
    for module in ("engine", "by_ecs"):
        monkeypatch.setattr(f"tests.crash.{module}.SHIFT", tuple(range(10, 101, 10)))
        monkeypatch.setattr(f"tests.crash.{module}.SHIFT_SECONDS", 60.0)
    monkeypatch.setattr(DegradedWorld, "crash_seconds", 100.0)
    monkeypatch.setattr(DegradedWorld, "survives_crash", lambda *_: True)
    world = make_degraded_cluster(engine, "crashing")
    run_with_invariants(world)
    assert world.end == ("Deployed", "")
    assert len(world.service.ended) >= 8  # stopped tasks: the crashes continued during the shift


def test_a_reconciliation_that_waits_for_an_old_task_does_not_block_the_fix(engine):
    world = make_degraded_cluster(engine, "crashing")
    world.hung = {"10.1.0.1"}  # the replacement runs, but never joins
    run_with_invariants(world)
    assert world.end == ("Deployed", "")


@pytest.mark.parametrize("green_voters_at_alarm", [0, 1, 2])
@pytest.mark.parametrize("condition", ["gone", "hung"])
def test_a_bad_version_rolls_back_promptly_to_the_degraded_cluster(
    engine, condition, green_voters_at_alarm
):
    world = make_degraded_cluster(engine, condition)
    add_group_alarms(world)

    def fire_on_green(function):
        if (
            function in ("BeforeAllowTraffic", "Observe")
            and len(find_green_voters(world)) == green_voters_at_alarm
        ):
            world.aws.alarms.add("green-hosts")
            world.service.touch()

    run_with_invariants(world, fire_on_green)
    assert world.end == ("RolledBack", "AlarmRang")
    assert "still degraded" in world.cause
    assert world.deploy_execution.data["outcome"]["cluster"]["evidence"]["healthy"] == [
        BLUE_1,
        BLUE_3,
    ]
    assert world.deploy_execution.stopped - world.began < 600


def test_a_green_node_that_never_joins_rolls_the_deployment_back(engine):
    world = make_degraded_cluster(engine)

    def hang_one(function):
        if function == "AfterInstall":
            world.hung = {world.deployment.green.tasks[-1].address}

    run_with_invariants(world, hang_one)
    assert world.end[0] == "RolledBack"


def test_the_handover_does_not_report_success_while_green_has_no_spare_voter(engine):
    """Success would let the engine stop blue. ``allowDegraded`` doesn't relax the rules for
    green."""
    world = Stepped(engine)
    with world.patched():
        world.configure(termination_wait_minutes=0)
        world.deploy_until_last_hook(**ALLOW_DEGRADED_REQUEST)
        world.invoke_hook()  # starts the handover
        handover = world.run_handover(until="AnswerSucceeded")
        follower = next(
            node for node in world.cluster.voters() if node.raft_id != world.cluster.leader
        )
        world.make_unresponsive(follower.address)
        answer = world.call("AnswerSucceeded", handover.data)
    assert not answer["answered"]
    assert "raft.tolerance is 1" in answer["reason"]  # the default


@pytest.mark.parametrize("serving", ["blue", "green"])
@pytest.mark.parametrize("flapping", ["blue", "green"])
def test_only_the_serving_target_groups_alarms_are_ignored(engine, serving, flapping):
    """The old version's alarms are expected to fire. The new version's must cause a rollback."""
    world = make_degraded_cluster(engine)
    add_group_alarms(world)
    world.old.group = serving
    weights = {"blue": 0, "green": 0, serving: 100}
    world.service.lead(weights, weights)
    for seconds in (25, 75):  # the alarm is OK when the deployment is requested
        world.after_seconds(seconds, lambda: world.aws.alarms.add(f"{flapping}-hosts"))
        world.after_seconds(seconds + 40, world.aws.alarms.clear)
    run_with_invariants(world)
    assert world.end == (("Deployed", "") if flapping == serving else ("RolledBack", "AlarmRang"))


def test_the_snapshot_and_the_migration_run_despite_an_old_alarm(engine):
    world = make_degraded_cluster(engine, "hung")
    add_group_alarms(world)
    world.aws.alarms.add("blue-hosts")
    step = OwnCheck("migrate", function="migrate", when="pre-deploy")
    world.configure(checks=(step,), snapshots="bucket")
    migrate = mock.Mock(return_value={"Payload": io.BytesIO(json.dumps({"ok": True}).encode())})
    world.answer("lambda.invoke", migrate)
    with (
        mock.patch("quorumshift.wiring.backups.BackupWiring.bucket") as bucket,
        mock.patch.object(type(server_kind(world.settings.dialect)), "snapshots") as source,
    ):
        bucket.save.side_effect = lambda _, pieces: ("s3://bucket/one.db", len([*pieces]))
        run_with_invariants(world)
    assert world.end == ("Deployed", "")
    source().snapshot.assert_called_once_with(BLUE_1, mock.ANY)
    migrate.assert_called_once()


def test_allow_degraded_applies_only_to_the_request_that_sets_it(engine):
    world = Stepped(engine)
    with world.patched():
        world.make_unresponsive(BLUE_2)
        world.validate_request(**ALLOW_DEGRADED_REQUEST)
        assert world.run_state("VerifyRaft")["decision"] == "proceed"
        del world.state["request"]["allowDegraded"]
        with pytest.raises(ClusterUnsafe):
            world.run_state("VerifyRaft")


@pytest.mark.parametrize("hook", ["BeforeInstall", "BeforeAllowTraffic"])
def test_a_hook_fails_without_a_quorum_even_with_allow_degraded(engine, hook):
    world = Stepped(engine)
    with world.patched():
        world.deploy(until_hook=hook, **ALLOW_DEGRADED_REQUEST)
        world.make_unresponsive(BLUE_2, BLUE_3)
        assert world.invoke_hook().upper() == "FAILED"


def test_the_watchdog_finishes_the_rollback_of_an_aborted_execution(engine):
    """The execution is aborted once a green node votes. Within ten minutes, only blue is left."""
    world = make_degraded_cluster(engine)

    def abort(_):
        if find_green_voters(world) and world.deploy_execution.status == "RUNNING":
            world.after_seconds(0, lambda: world.machines.stop(world.deploy_execution))

    run_with_invariants(world, abort)
    assert world.service.sets == [world.old]
    seconds_until_idle = world.watcher.rested - world.began
    assert seconds_until_idle < 600


def test_a_poll_does_not_remove_a_lost_voter_once_the_handover_has_started(engine):
    world = Stepped(engine)
    with world.patched():
        world.configure(termination_wait_minutes=0)
        world.deploy_until_last_hook(**ALLOW_DEGRADED_REQUEST)
        world.invoke_hook()  # starts the handover
        world.lose(BLUE_2)
        world.run_state("PollDeployment")
    assert BLUE_2 in world.voters


def test_a_rollback_caused_by_a_hung_old_node_suggests_allow_degraded(engine):
    world = Stepped(engine)
    with world.patched():
        world.deploy(until_hook="BeforeAllowTraffic")
        world.make_unresponsive(BLUE_2)
        world.run_state("PollDeployment")
        world.sleep(30)
        assert "--allow-degraded" in world.run_state("PollDeployment")["meaning"]["advice"]


@pytest.mark.parametrize("green_votes", [0, 1])
@pytest.mark.parametrize("allow_degraded", [True, False])
def test_only_a_fix_with_allow_degraded_replaces_a_rollback_that_is_stuck_on_a_lost_node(
    engine, green_votes, allow_degraded
):
    """The old image can't be pulled any more, so the rollback never gets its third node back."""
    world = Scripted(engine=engine)
    make_old_image_unpullable(world)
    with world.checking_invariants():
        world.begin("bad", {"image": IMAGE})
        world.run_for(seconds=30)
        world.run_until(lambda: len(find_green_voters(world)) >= green_votes, timeout=900)
        world.engine.stop(world.deployment)
        lose_one_old_voter(world)
        world.run_for(seconds=300)
        if allow_degraded:
            relax_voter_invariant(world, minimum_voters=2)  # only two old tasks are left
        world.begin("fix", {"image": IMAGE, "whenBusy": "replace", "allowDegraded": allow_degraded})
        world.run_for(seconds=900)
        status = world.execution("fix").status
    if allow_degraded:
        assert status == "SUCCEEDED"
        assert len(find_green_voters(world) & world.locked) == 3
    else:
        assert status == "RUNNING"


@pytest.mark.parametrize("state", ["RunPreDeploy", "CreateDeployment"])
def test_allow_degraded_does_not_interrupt_a_handover_back_to_blue(engine, state):
    world = Stepped(engine)
    with world.patched():
        world.deploy_until_last_hook()
        world.add_members(GREEN_1, votes=True)
        world.lock(GREEN_1)
        world.deployment.status = "Stopped"  # without a rollback
        world.deployment.replaced = True  # how the simulated ECS reports that
        world.machines.start(HANDOVER, f"{DEPLOYMENT}-blue-1", "{}")
        world.validate_request(**ALLOW_DEGRADED_REQUEST)
        world.state["execution"]["id"] += "-fix"
        world.run_state("RegisterTaskDefinition")
        world.run_state("VerifyRaft")
        with pytest.raises(DeploymentActive, match="still moving votes"):
            world.run_state(state)


@pytest.mark.parametrize("green_voters", [1, 3])
@pytest.mark.parametrize("second_old_task", ["survives", "stops", "is unhealthy"])
def test_an_alarm_rolls_back_only_if_the_old_tasks_can_take_the_votes(
    engine, green_voters, second_old_task
):
    world = make_degraded_cluster(engine)
    with world.checking_invariants():
        world.begin(FIRST, ALLOW_DEGRADED_REQUEST)
        world.run_until(lambda: len(find_green_voters(world)) == green_voters, timeout=900)
        if second_old_task == "stops":
            world.lose(BLUE_3)
        elif second_old_task == "is unhealthy":
            world.task(BLUE_3).healthy = False
        world.aws.alarms.add(ALARM)
        world.service.touch()
        world.run_until(lambda: world.deploy_execution.status != "RUNNING", timeout=400)
        ended = world.deploy_execution.ended
    assert ended is not None
    assert ended.at == ("RolledBack" if second_old_task == "survives" else "Deployed")


@pytest.mark.parametrize("has_group_alarms", [False, True])
def test_a_degraded_rollback_can_ignore_every_alarm(engine, has_group_alarms):
    world = make_degraded_cluster(engine)
    if has_group_alarms:
        add_group_alarms(world)
    world.aws.alarms.add(ALARM)
    world.request = {"taskDefinition": "sample:11", "ignoreAlarms": True, "allowDegraded": True}
    run_with_invariants(world)
    assert world.end == ("Deployed", "")
