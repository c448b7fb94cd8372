"""Pre-deploy steps that run as ECS tasks, through the rendered state machine and real handlers."""

import io
import math

import pytest

from quorumshift.config import OwnCheck
from quorumshift.domain.errors import DeploymentRefused
from tasks import run_pre_deploy
from tests.crash.faults import CALLS, read
from tests.crash.scripted import B3, DENIED, IMAGE
from tests.crash.step_tasks import StepTasks, exit_with
from tests.workflows.team import CANARY, FIX, ROLLBACK, Team

pytestmark = pytest.mark.extended

STOP_COMMAND = "aws ecs stop-task --region us-east-1 --cluster sample-cluster --task step1"


def make_command_step(name="migrate", seconds=600):
    return OwnCheck(name, command=("/app", name), seconds=seconds, when="pre-deploy")


def start_release(*steps, faults="", engine="codedeploy", **task):
    """Start a release with these steps. Return the team, and ECS's one-off tasks."""
    team = Team(read(faults), engine=engine, strict=True)
    team.configure(checks=steps or (make_command_step(),))
    team.start("release", {"image": IMAGE}, at_second=0)
    return team, StepTasks(team, **task)


def play_to_failure(team):
    """Check that the step fails and nothing is deployed, and return the cause."""
    assert team.play() == {"release": "PreDeployFailed"}
    assert team.engine.all == {}
    return team.execution("release").ended.cause


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_two_hour_migration_runs_the_new_image_before_the_deployment_exists(engine):
    """The step adds no revision to the service's family, which has only the old and the new one."""
    team, tasks = start_release(make_command_step(seconds=3 * 3600), engine=engine, seconds=7200)
    assert team.play(seconds=8400) == {"release": "Deployed"}
    (task,) = tasks.all
    (deployment,) = team.engine.all.values()
    assert task.stopped <= deployment.created
    (container,) = tasks.definitions[task.request["taskDefinition"]]["containerDefinitions"]
    assert container["image"] == IMAGE
    assert len(team.aws.source.revisions) == 2
    assert "task step1 exited with code 0" in team.messages[-1]


def test_functions_and_commands_run_once_each_in_the_configured_order():
    """``invoked`` records each function, and how many command tasks had finished before it."""
    first, last = (OwnCheck(name, function=name, when="pre-deploy") for name in ("first", "last"))
    team, tasks = start_release(first, make_command_step("schema"), make_command_step("data"), last)
    invoked = []

    def invoke(FunctionName, **_):
        invoked.append((FunctionName, sum(task.stopped <= team.hub.now for task in tasks.all)))
        return {"Payload": io.BytesIO(b'{"ok": true}')}

    team.answer("lambda.invoke", invoke)
    assert team.play() == {"release": "Deployed"}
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
    team, tasks = start_release(make_command_step(), make_command_step("seed"), ending=ending)
    assert f'pre-deploy step "migrate" {cause}' in play_to_failure(team)
    assert len(tasks.all) == 1


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        ({"tasks": [], "failures": [{"reason": "Capacity is unavailable"}]}, "Capacity is"),
        (DENIED, "AccessDenied"),
    ],
)
def test_a_rejected_run_task_deploys_nothing(response, cause):
    team, _ = start_release()
    team.answer("ecs.run_task", response)
    assert f"could not start: {cause}" in play_to_failure(team)


def test_a_timeout_stops_the_task_and_fails_even_if_it_then_exits_with_0():
    """The default timeout here is 600 seconds, and the task only exits when it's stopped."""
    team, tasks = start_release(seconds=math.inf)
    assert "was stopped: it timed out after 600 s" in play_to_failure(team)
    (task,) = tasks.all
    assert 600 <= task.stopping - task.started < 660


def test_an_ecs_outage_does_not_fail_a_running_migration():
    """The ECS API goes down after 40 seconds, for 400. The migration finishes in that time."""
    team, _ = start_release(faults="outage:ecs@40+400", seconds=200)
    assert team.play() == {"release": "Deployed"}


@pytest.mark.parametrize("faults", ["outage:ecs@40+1000", "outage:lambda@40+40"])
def test_an_execution_that_loses_track_of_its_task_says_how_to_stop_it(faults):
    """``outage:ecs@40+1000`` takes ECS down after 40 seconds, for 1,000. The task never exits."""
    team, _ = start_release(faults=faults, seconds=math.inf)
    team.play(seconds=1500)
    assert team.engine.all == {}
    assert "may still be running" in team.messages[-1]
    assert STOP_COMMAND in team.messages[-1]


def test_a_step_fails_if_ecs_never_shows_its_task():
    team, _ = start_release(hidden_seconds=math.inf)
    assert "has no result" in play_to_failure(team)


def test_a_run_task_retry_with_different_parameters_reuses_the_first_task():
    """Both requests have the same idempotency token, so ECS rejects the second."""
    team, tasks = start_release()
    run_task = team.aws.operations["ecs"]["run_task"]

    def run_after_an_earlier_attempt(**request):
        run_task(**request, platformVersion="1.3.0")
        return run_task(**request)

    team.answer("ecs.run_task", run_after_an_earlier_attempt)
    assert team.play() == {"release": "Deployed"}
    assert len(tasks.all) == 1


@pytest.mark.parametrize("fault", [kind for kind in CALLS if kind != "ignored"])
def test_no_fault_in_any_call_repeats_a_failing_migration_or_deploys_after_it(fault):
    """Inject the fault into each of ``RunCommandStep``'s AWS calls in turn."""
    undisturbed, _ = start_release(ending=exit_with(1))
    undisturbed.play()
    calls = [call for call in undisturbed.calls.made if call.by == "RunCommandStep"]
    assert "run_task" in {call.operation for call in calls}
    for call in calls:
        team, tasks = start_release(faults=f"{fault}@{call.number}", ending=exit_with(1))
        end = team.play()["release"]
        assert team.engine.all == {}, call
        assert len(tasks.all) <= 1, call
        if fault != "denied":
            assert end == "PreDeployFailed", call
            assert len(tasks.all) == 1, call


def test_replace_waits_for_the_task_and_the_replaced_release_runs_no_further_step():
    team, tasks = start_release(
        make_command_step(seconds=3600), make_command_step("seed"), seconds=3000
    )
    team.start("canary", CANARY, at_second=400)
    team.start("fix", {"image": FIX, "whenBusy": "replace"}, at_second=500)
    ends = team.play(seconds=4500)
    assert ends == {"release": "StoppedForAnother", "canary": "Skipped", "fix": "Deployed"}
    replaced, migrate, _seed = tasks.all
    assert replaced.stopped <= migrate.started
    assert "pre-deploy steps are not undone" in team.execution("release").ended.cause


def test_the_next_release_waits_for_an_aborted_executions_task_until_it_has_shut_down():
    team, tasks = start_release(seconds=math.inf, hidden_seconds=100)
    team.abort("release", at_second=20)
    team.start("fix", {"image": IMAGE}, at_second=25)
    team.hub.after(900, lambda: tasks.stop(tasks.all[0].arn))
    assert team.play(seconds=2000) == {"release": "ABORTED", "fix": "Deployed"}
    abandoned, migrate = tasks.all
    assert abandoned.stopped <= migrate.started
    assert len(tasks.definitions) == 1


def test_an_aborted_releases_running_migration_blocks_a_release_but_not_a_rollback():
    team, tasks = start_release(seconds=math.inf)
    team.abort("release", at_second=100)
    team.start("fix", {"image": FIX}, at_second=200)
    team.start("rollback", ROLLBACK, at_second=3000)
    ends = team.play(seconds=4000)
    assert ends == {"release": "ABORTED", "fix": "DeploymentActive", "rollback": "Deployed"}
    assert "Nothing was touched" not in team.messages[0]
    assert STOP_COMMAND in team.execution("fix").ended.cause
    assert len(tasks.all) == 1


def test_a_command_step_does_not_start_if_earlier_step_tasks_cannot_be_listed():
    """An earlier execution's migration could still be running."""
    team, tasks = start_release()
    list_tasks = team.aws.operations["ecs"]["list_tasks"]
    team.answer(
        "ecs.list_tasks", lambda **request: DENIED if "family" in request else list_tasks(**request)
    )
    assert team.play() == {"release": "ClientError"}
    assert tasks.all == []


def test_a_node_lost_during_a_migration_is_replaced_while_the_migration_still_runs():
    team, _ = start_release(make_command_step(seconds=3600), seconds=3000)
    team.hub.after(100, lambda: team.lose(B3))
    assert team.play(seconds=600) == {"release": "RUNNING"}
    assert team.voters == {task.address for task in team.service.tasks}
    assert len(team.voters) == 3


@pytest.mark.parametrize(
    "data",
    [{"claim": {"owns": True}}, {"commandStep": {"status": "pending"}}],
    ids=["validated before the update", "state machine of 0.6.0"],
)
def test_an_execution_from_before_a_stack_update_fails_instead_of_skipping_a_new_command(data):
    team, _ = start_release()
    with team.patched(), pytest.raises(DeploymentRefused, match="stack update"):
        run_pre_deploy.handler({"preDeploy": True, **data}, None)
