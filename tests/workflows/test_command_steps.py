"""Tests pre-deploy steps that run as ECS tasks, with the real state machine and handlers.

``run_executions`` returns each execution's error or final state. Here, a *release* is a deployment
of a new image.

``whenBusy: replace`` takes over from the active execution. ``SCHEDULED_CANARY`` is a scheduled
redeployment, which is skipped if the service is busy. The first step's task is ``step1``, and ECS
doesn't show a task during its first ``hidden_seconds``.
"""

import io
import math

import pytest

from quorumshift.config import OwnCheck
from quorumshift.domain.errors import DeploymentRefused
from tasks import run_pre_deploy
from tests.crash.faults import CALLS, read
from tests.crash.scripted import ACCESS_DENIED, BLUE_3, IMAGE, outage
from tests.crash.step_tasks import StepTasks, exit_with
from tests.workflows.overlapping_releases import (
    FIX_IMAGE,
    ROLLBACK,
    SCHEDULED_CANARY,
    OverlappingReleases,
)

pytestmark = pytest.mark.extended

STOP_COMMAND = "aws ecs stop-task --region us-east-1 --cluster sample-cluster --task step1"


def make_command_step(name="migrate", timeout=600):
    return OwnCheck(name, command=("/app", name), seconds=timeout, when="pre-deploy")


def start_release_with_steps(*steps, faults="", engine="codedeploy", task_seconds=60, **task):
    """Start a release with these steps, or one migration. Return the simulation and its one-off ECS
    tasks, of which the first runs for ``task_seconds``."""
    world = OverlappingReleases(read(faults), engine=engine, strict=True)
    world.configure(checks=steps or (make_command_step(),))
    world.start("release", {"image": IMAGE}, at_second=0)
    return world, StepTasks(world, seconds=task_seconds, **task)


def run_until_step_fails(world):
    """Check that the step fails and nothing is deployed, and return the cause."""
    assert world.run_executions() == {"release": "PreDeployFailed"}
    assert world.deployments == {}
    return world.execution("release").ended.cause


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_two_hour_migration_runs_the_new_image_before_the_deployment_exists(engine):
    """The step adds no revision to the service's family, which has only the old and the new one."""
    world, tasks = start_release_with_steps(
        make_command_step(timeout=3 * 3600), engine=engine, task_seconds=7200
    )
    assert world.run_executions(for_seconds=8400) == {"release": "Deployed"}
    (task,) = tasks.all
    (deployment,) = world.deployments.values()
    assert task.stopped <= deployment.created
    (container,) = tasks.definitions[task.request["taskDefinition"]]["containerDefinitions"]
    assert container["image"] == IMAGE
    assert len(world.aws.source.revisions) == 2
    assert "task step1 exited with code 0" in world.messages[-1]


def test_functions_and_commands_run_once_each_in_the_configured_order():
    """``invoked`` records each function, and how many command tasks had finished before it."""
    first, last = (OwnCheck(name, function=name, when="pre-deploy") for name in ("first", "last"))
    world, tasks = start_release_with_steps(
        first, make_command_step("schema"), make_command_step("data"), last
    )
    invoked = []

    def invoke(FunctionName, **_):
        invoked.append((FunctionName, sum(task.stopped <= world.now for task in tasks.all)))
        return {"Payload": io.BytesIO(b'{"ok": true}')}

    world.answer("lambda.invoke", invoke)
    assert world.run_executions() == {"release": "Deployed"}
    assert invoked == [("first", 0), ("last", 2)]
    schema, data = tasks.all
    assert schema.stopped <= data.started


@pytest.mark.parametrize(
    ("ending", "cause"),
    [
        (exit_with(3), "exited with code 3"),
        (exit_with(None, "TaskFailedToStart", "CannotPull"), "could not start: CannotPull"),
        (exit_with(0, "UserInitiated", "by an operator"), "was stopped: by an operator"),
        (exit_with(None, reason="host was lost"), "was stopped: host was lost"),
    ],
)
def test_a_failed_task_deploys_nothing_and_skips_the_later_steps(ending, cause):
    world, tasks = start_release_with_steps(
        make_command_step(), make_command_step("seed"), ending=ending
    )
    assert f'pre-deploy step "migrate" {cause}' in run_until_step_fails(world)
    assert len(tasks.all) == 1


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        ({"tasks": [], "failures": [{"reason": "Capacity is unavailable"}]}, "Capacity is"),
        (ACCESS_DENIED, "AccessDenied"),
    ],
)
def test_a_rejected_run_task_deploys_nothing(response, cause):
    world, _ = start_release_with_steps()
    world.answer("ecs.run_task", response)
    assert f"could not start: {cause}" in run_until_step_fails(world)


def test_a_timeout_stops_the_task_and_fails_even_if_it_then_exits_with_0():
    """The default timeout here is 600 seconds, and the task only exits when it's stopped."""
    world, tasks = start_release_with_steps(task_seconds=math.inf)
    assert "was stopped: it timed out after 600 s" in run_until_step_fails(world)
    (task,) = tasks.all
    assert 600 <= task.stopping - task.started < 660


def test_an_ecs_outage_does_not_fail_a_running_migration():
    """The migration's task finishes while the ECS API is down."""
    world, _ = start_release_with_steps(
        faults=outage("ecs", at_second=40, duration=400), task_seconds=200
    )
    assert world.run_executions() == {"release": "Deployed"}


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param(outage("ecs", at_second=40, duration=1000), id="ECS is down"),
        pytest.param(outage("lambda", at_second=40, duration=40), id="Lambda is down"),
    ],
)
def test_notification_has_the_stop_task_command_if_an_outage_hides_a_running_step(faults):
    """The task never exits."""
    world, _ = start_release_with_steps(faults=faults, task_seconds=math.inf)
    world.run_executions(for_seconds=1500)
    assert world.deployments == {}
    assert "may still be running" in world.messages[-1]
    assert STOP_COMMAND in world.messages[-1]


def test_a_step_fails_if_ecs_never_shows_its_task():
    world, _ = start_release_with_steps(hidden_seconds=math.inf)
    assert "has no result" in run_until_step_fails(world)


def test_a_run_task_retry_with_different_parameters_reuses_the_first_task():
    """Both requests have the same idempotency token, so ECS rejects the second."""
    world, tasks = start_release_with_steps()
    run_task = world.aws.operations["ecs"]["run_task"]

    def run_after_an_earlier_attempt(**request):
        run_task(**request, platformVersion="1.3.0")
        return run_task(**request)

    world.answer("ecs.run_task", run_after_an_earlier_attempt)
    assert world.run_executions() == {"release": "Deployed"}
    assert len(tasks.all) == 1


# `CALLS` has the faults of a single call, such as a lost response. "ignored" only affects Raft.
@pytest.mark.parametrize("fault", [kind for kind in CALLS if kind != "ignored"])
def test_no_fault_in_any_call_repeats_a_failing_migration_or_deploys_after_it(fault):
    """Inject the fault into each of ``RunCommandStep``'s AWS calls in turn."""
    undisturbed, _ = start_release_with_steps(ending=exit_with(1))
    undisturbed.run_executions()
    calls = [call for call in undisturbed.calls.made if call.by == "RunCommandStep"]
    assert "run_task" in {call.operation for call in calls}
    for call in calls:
        world, tasks = start_release_with_steps(
            faults=f"{fault}@{call.number}", ending=exit_with(1)
        )
        end = world.run_executions()["release"]
        assert world.deployments == {}, call
        assert len(tasks.all) <= 1, call
        if fault != "denied":
            assert end == "PreDeployFailed", call
            assert len(tasks.all) == 1, call


def test_replace_waits_for_the_task_and_the_replaced_release_runs_no_further_step():
    world, tasks = start_release_with_steps(
        make_command_step(timeout=3600), make_command_step("seed"), task_seconds=3000
    )
    world.start("canary", SCHEDULED_CANARY, at_second=400)
    world.start("fix", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=500)
    ends = world.run_executions(for_seconds=4500)
    assert ends == {"release": "StoppedForAnother", "canary": "Skipped", "fix": "Deployed"}
    replaced, migrate, _seed = tasks.all
    assert replaced.stopped <= migrate.started
    assert "pre-deploy steps are not undone" in world.execution("release").ended.cause


def test_the_next_release_waits_for_an_aborted_executions_task_until_it_has_shut_down():
    world, tasks = start_release_with_steps(task_seconds=math.inf, hidden_seconds=100)
    world.abort("release", at_second=20)
    world.start("fix", {"image": IMAGE}, at_second=25)
    world.after_seconds(900, lambda: tasks.stop(tasks.all[0].arn))
    assert world.run_executions(for_seconds=2000) == {"release": "ABORTED", "fix": "Deployed"}
    abandoned, migrate = tasks.all
    assert abandoned.stopped <= migrate.started
    assert len(tasks.definitions) == 1  # both steps used the same task definition


def test_an_aborted_releases_running_migration_blocks_a_release_but_not_a_rollback():
    world, tasks = start_release_with_steps(task_seconds=math.inf)
    world.abort("release", at_second=100)
    world.start("fix", {"image": FIX_IMAGE}, at_second=200)
    world.start("rollback", ROLLBACK, at_second=3000)
    ends = world.run_executions(for_seconds=4000)
    assert ends == {"release": "ABORTED", "fix": "DeploymentActive", "rollback": "Deployed"}
    # An abort before the deployment normally says this, but here the migration is still running.
    assert "Nothing was touched" not in world.messages[0]
    assert STOP_COMMAND in world.execution("fix").ended.cause
    assert len(tasks.all) == 1


def test_a_command_step_does_not_start_if_earlier_step_tasks_cannot_be_listed():
    """An earlier execution's migration could still be running."""
    world, tasks = start_release_with_steps()
    list_tasks = world.aws.operations["ecs"]["list_tasks"]
    world.answer(
        "ecs.list_tasks",
        lambda **request: ACCESS_DENIED if "family" in request else list_tasks(**request),
    )
    assert world.run_executions() == {"release": "ClientError"}
    assert tasks.all == []


def test_a_node_lost_during_a_migration_is_replaced_while_the_migration_still_runs():
    world, _ = start_release_with_steps(make_command_step(timeout=3600), task_seconds=3000)
    world.after_seconds(100, lambda: world.lose(BLUE_3))
    assert world.run_executions(for_seconds=600) == {"release": "RUNNING"}
    assert world.voters == {task.address for task in world.service.tasks}
    assert len(world.voters) == 3


def test_an_execution_from_before_a_stack_update_fails_instead_of_skipping_a_new_command():
    world, _ = start_release_with_steps()
    with world.patched(), pytest.raises(DeploymentRefused, match="stack update"):
        run_pre_deploy.handler({"preDeploy": True, "claim": {"owns": True}}, None)
