"""Tests that a blue/green service redeploys its revision before AWS retires its tasks.

``ended.at`` is an execution's final state, and ``given`` is its input. ``watcher.wrong`` holds the
invariant violations.
"""

import json
from dataclasses import replace

import pytest

from quorumshift.config import OwnCheck
from quorumshift_rehearsal import CODEDEPLOY, ECS
from tests.crash.aws import ALARM, when
from tests.crash.external_faults import retirement
from tests.crash.machines import DEPLOY
from tests.crash.scripted import ACCESS_DENIED, Scripted
from tests.crash.world import BEGAN
from tests.sample import SETTINGS

pytestmark = pytest.mark.extended

DAY = 86_400


def run_retirement_notice(engine, days, prepare=lambda world: None, **settings):
    """Announce that AWS retires the tasks in ``days`` days, and simulate the next hour. The
    periodic reconciler first runs at second 600. Return the simulation and the original tasks."""
    world = Scripted(engine=engine)
    world.settings = replace(world.settings, **settings)
    prepare(world)
    original_tasks = list(world.service.tasks)
    with world._wired():
        notice = retirement([f"{SETTINGS.cluster}|{SETTINGS.service}"], BEGAN + days * DAY)
        describe = world.aws._task
        world.aws._task = lambda task: {**describe(task), "createdAt": _get_creation_time(task)}
        world.hub.after(1, lambda: world.functions.send("Reconcile", notice))
        world.hub.after(600, world._keep)
        world.hub.run(lambda: False, 3600)
        world.hub.close()
    return world, original_tasks


def _get_creation_time(task):
    """Return a task's ``createdAt``, making the original tasks a day older than the notice."""
    return when(task.set.made if task.set.made > BEGAN else BEGAN - DAY)


def list_deploy_executions(world):
    return [execution for execution in world.machines.all.values() if execution.machine == DEPLOY]


@pytest.mark.parametrize("engine", [CODEDEPLOY, ECS])
def test_a_retirement_starts_one_deployment(engine):
    world, original_tasks = run_retirement_notice(engine, 7)
    (execution,) = list_deploy_executions(world)
    assert (execution.name[:4], execution.ended.at, json.loads(execution.given)["initiator"]) == (
        "due-",
        "Deployed",
        "AWS",
    )
    assert not {*original_tasks} & {*world.service.tasks}
    assert world.watcher.wrong == {}


@pytest.mark.parametrize(("days", "count"), [(7, 0), (1, 1)])
def test_service_that_needs_approval_is_redeployed_only_when_retirement_is_near(days, count):
    world, _ = run_retirement_notice(CODEDEPLOY, days, approve=("before-traffic",))
    assert [execution.ended.at for execution in list_deploy_executions(world)] == [
        "Deployed"
    ] * count
    assert any("AWS is retiring" in text for _, _, text in world.aws.messages)


@pytest.mark.parametrize("engine", [CODEDEPLOY, ECS])
def test_a_failing_migration_does_not_block_a_retirement(engine):
    migration = OwnCheck("migrate", function="migrate", when="pre-deploy")
    world, _ = run_retirement_notice(
        engine, 1, lambda world: world.answer("lambda.invoke", ACCESS_DENIED), checks=(migration,)
    )
    assert [execution.ended.at for execution in list_deploy_executions(world)] == ["Deployed"]


@pytest.mark.parametrize("engine", [CODEDEPLOY, ECS])
@pytest.mark.parametrize(("fires_at", "result"), [(0, "Deployed"), (620, "RolledBack")])
def test_only_a_new_alarm_rolls_back_a_retirement(engine, fires_at, result):
    """The alarm starts firing either before the redeployment (second 0) or during it (620)."""

    def fire(world):
        world.hub.after(fires_at, lambda: world.aws.alarms.add(ALARM))

    world, _ = run_retirement_notice(engine, 7, fire)
    assert [execution.ended.at for execution in list_deploy_executions(world)] == [result]
