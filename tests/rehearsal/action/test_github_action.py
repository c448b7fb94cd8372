"""Tests the GitHub action against stub state machines in the simulated AWS.

``runner.run(arn, **inputs)`` runs the action and returns its exit code, and ``runner.told`` is the
job's log. The workflow's run ID is 4711.

The job is named ``deploy``, and runs for ``octocat`` in the repository ``owner/name``. The exit
codes are 0 (deployed), 1 (failed), 2 (invalid input), 3 (rolled back), 4 (refused) and 130
(cancelled).
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.testing.machines import wait_for_execution
from tests.rehearsal.action.action_runner import ROOT, Runner, load_action_yaml
from tests.report.execution_data import REVISION, build_verdict

pytestmark = pytest.mark.slow

Machines = Callable[..., str]

VERIFIED = {"verification": build_verdict(reasons=["3 of 3 voters are healthy."])}
PINNED = f"registry.example/orders@sha256:{'1' * 64}"
CREATED = {**VERIFIED, "deployment": {"id": "d-ABC", "adopted": False}}


def make_states(end: dict[str, Any], name: str, seconds: int = 1) -> dict[str, Any]:
    """Return the states of a deployment that waits ``seconds`` of simulated time, and ends in
    ``name``."""
    return {
        "VerifyRaft": {"Type": "Pass", "Result": VERIFIED, "Next": "CreateDeployment"},
        "CreateDeployment": {"Type": "Pass", "Result": CREATED, "Next": "WaitForDeployment"},
        "WaitForDeployment": {"Type": "Wait", "Seconds": seconds, "Next": name},
        name: end,
    }


@pytest.fixture
def runner(tmp_path: Path, world: World) -> Runner:
    return Runner(tmp_path, world)


@pytest.fixture
def good(machine: Machines) -> str:
    """The ARN of a state machine whose deployments succeed."""
    return machine(make_states({"Type": "Succeed"}, "Deployed"))


def list_executions(world: World, arn: str) -> list[dict[str, Any]]:
    listed = world.client("stepfunctions").list_executions(stateMachineArn=arn)["executions"]
    return [dict(execution) for execution in listed]


def make_fail_state(cause: str = "an alarm rang") -> dict[str, Any]:
    return {"Type": "Fail", "Error": "AlarmActive", "Cause": cause}


def until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.mark.seam("action")
def test_successful_deployment_produces_the_outputs_log_summary_and_report(
    runner: Runner, world: World, good: str
) -> None:
    more = {"irreversible": "true", "override-freeze": "a fix"}
    assert runner.run(good, image="v2", description="why", **more) == 0
    (execution,) = list_executions(world, good)
    assert execution["name"] == "github-4711-deploy"
    assert runner.outputs["execution-arn"] == execution["executionArn"]
    assert (runner.outputs["ending"], runner.outputs["deployment-id"]) == ("deployed", "d-ABC")
    described = world.client("stepfunctions").describe_execution(
        executionArn=execution["executionArn"]
    )
    assert json.loads(described["input"]) == {
        "image": "v2",
        "description": "why",
        "irreversible": True,
        "overrideFreeze": "a fix",
        "initiator": "octocat, https://github.com/owner/name/actions/runs/4711",
    }
    assert "::group::Deployment\n" in runner.told
    assert "deployment  d-ABC created" in runner.told
    assert runner.told.count("::group::") == runner.told.count("::endgroup::") >= 2
    assert runner.summary.startswith("## ✅ Deployed: image v2\n")
    assert "WaitForDeployment --> Deployed" in runner.summary
    report = Path(runner.outputs["report"])
    assert report.name == "github-4711-deploy.html"
    assert "d-ABC created" in report.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("name", "code", "ending"),
    [("RolledBack", 3, "rolledBack"), ("Failed", 1, "failed")],
)
def test_exit_code_and_ending_output_reflect_a_rollback_or_failure(
    runner: Runner, machine: Machines, name: str, code: int, ending: str
) -> None:
    assert runner.run(machine(make_states(make_fail_state(), name))) == code
    assert runner.outputs["ending"] == ending
    assert "::an alarm rang\n" in runner.told
    assert "To try again, start a new workflow run" in runner.summary


@pytest.mark.parametrize(
    ("image", "end", "expected"),
    [
        pytest.param(PINNED, "Deployed", PINNED, id="deployed"),
        pytest.param(PINNED, "RolledBack", "", id="rolled back"),
        pytest.param("registry.example/orders:v2", "Deployed", "", id="only a tag"),
    ],
)
def test_the_image_output_is_a_deployed_digest_or_empty(runner, machine, image, end, expected):
    definition = make_states({"Type": "Succeed"} if end == "Deployed" else make_fail_state(), end)
    revision = {"from": "orders:1", "to": "orders:2", "image": image}
    definition["CreateDeployment"]["Result"] = {**CREATED, "revision": REVISION | revision}
    runner.run(machine(definition), image="v2")
    assert runner.outputs["task-definition"] == "orders:2"
    assert runner.outputs.get("image", "") == expected
    assert runner.outputs.get("digest", "") == expected.partition("@")[2]


def test_empty_image_input_warns_that_the_current_revision_is_redeployed(runner, good):
    assert runner.run(good, image="") == 0
    assert "::warning title=Redeploying the current revision::" in runner.told


def test_task_definition_file_is_registered_once_and_description_is_cut_to_one_line(
    runner, world, good
):
    container = {"name": "app", "image": "app:v2", "memory": 64}
    file = {
        "taskDefinition": {"family": "filed", "revision": 7, "containerDefinitions": [container]}
    }
    (runner.folder / "app.json").write_text(json.dumps(file), encoding="utf-16")
    inputs = {"task-definition": "app.json", "description": "Fix the menu\n\nIt was empty."}
    assert runner.run(good, **inputs) == runner.run(good, **inputs) == 0
    (arn,) = world.client("ecs").list_task_definitions(familyPrefix="filed")["taskDefinitionArns"]
    asked = json.loads(wait_for_execution(world, runner.outputs["execution-arn"])["input"])
    assert (asked["taskDefinition"], asked["description"]) == (arn, "Fix the menu")
    assert "::warning" not in runner.told  # such as the one about redeploying the current revision


@pytest.mark.parametrize("config", ["", "quorumshift.toml"])
def test_missing_safeguards_are_reported_once_and_required_only_with_the_config_input(
    runner, world, machine, config
):
    (runner.folder / "quorumshift.toml").write_bytes((ROOT / "quorumshift.toml").read_bytes())
    definition = make_states({"Type": "Succeed"}, "Deployed")
    definition["CreateDeployment"]["Result"] = {**CREATED, "request": {}, "safeguards": {}}
    assert runner.run(machine(definition), image="v2", config=config) == 0
    assert runner.told.count("::quorumshift.toml has safeguards that the deployed stacks lack") == 1
    request = json.loads(wait_for_execution(world, runner.outputs["execution-arn"])["input"])
    assert ("requireSafeguards" in request) is bool(config)


@pytest.mark.guard
def test_a_guard_gets_the_files_environment(runner, world, good):
    file = runner.folder / "quorumshift.toml"
    file.write_bytes((ROOT / "tests/testdata/rolling.toml").read_bytes())
    assert runner.run(good, image="v3", config=file.name) == 0
    request = json.loads(wait_for_execution(world, runner.outputs["execution-arn"])["input"])
    assert request["requireSafeguards"]["environment"] == "prod"
    assert "Check the config input::quorumshift.toml describes the service" in runner.told


def test_refused_deployment_exits_with_code_4(runner: Runner, machine: Machines) -> None:
    assert runner.run(machine({"Failed": make_fail_state("2 of 3 voters are healthy")})) == 4
    assert "(AlarmActive; nothing was changed)::2 of 3 voters" in runner.told


def test_re_run_reports_the_earlier_rollback_without_deploying_again(
    runner: Runner, world: World, machine: Machines
) -> None:
    arn = machine(make_states(make_fail_state(), "RolledBack"))
    assert runner.run(arn, image="v2") == 3
    assert set_run_attempt(runner, 2).run(arn, image="v2") == 3
    assert "Instead of deploying again" in runner.told
    assert len(list_executions(world, arn)) == 1


def set_run_attempt(runner, number):
    runner.variables["GITHUB_RUN_ATTEMPT"] = str(number)
    return runner


def test_a_re_run_retries_after_a_busy_service_and_later_ones_reattach(runner, world, machine):
    busy = {"Type": "Fail", "Error": "DeploymentActive", "Cause": "d-OTHER is running"}
    arn = machine({"Failed": busy})
    assert set_run_attempt(runner, 1).run(arn, image="v2") == 4
    assert "re-run this job" in runner.summary
    client = world.client("stepfunctions")
    free = {"StartAt": "VerifyRaft", "States": make_states({"Type": "Succeed"}, "Deployed", 36_000)}
    client.update_state_machine(stateMachineArn=arn, definition=json.dumps(free))
    for number in (3, 4):  # attempt 2 re-ran a different job
        step = set_run_attempt(runner, number).start(arn, image="v2")
        until(lambda: "d-ABC created" in runner.told)
        step.send_signal(signal.SIGINT)
        assert step.wait(60) == 130
    client.stop_execution(executionArn=runner.outputs["execution-arn"])
    assert set_run_attempt(runner, 5).run(arn, image="v2") == 1
    names = {one["name"] for one in list_executions(world, arn)}
    assert names == {"github-4711-deploy", "github-4711-3-deploy"}


def test_a_skipped_deployment_passes_the_job_and_can_be_re_run(runner, world, machine):
    arn = machine({"Skipped": {"Type": "Succeed"}})
    for number in (1, 2):  # "when-busy: skip" asks to skip the deployment if another is running
        assert set_run_attempt(runner, number).run(arn, image="v2", **{"when-busy": "skip"}) == 0
        assert (runner.outputs["ending"], len(list_executions(world, arn))) == ("skipped", number)


def test_re_run_reattaches_to_the_running_execution(
    runner: Runner, world: World, machine: Machines
) -> None:
    arn = machine(make_states({"Type": "Succeed"}, "Deployed", seconds=240))
    first = runner.start(arn)
    until(lambda: bool(list_executions(world, arn)))
    first.send_signal(signal.SIGINT)
    assert first.wait(60) == 130
    assert runner.run(arn) == 0
    assert len(list_executions(world, arn)) == 1


def test_two_versions_of_a_file_in_one_job_each_keep_their_own_execution(runner, world, good):
    def deploy_file(image):
        containers = [{"name": "app", "image": image, "memory": 64}]
        file = {"family": "twice", "containerDefinitions": containers}
        (runner.folder / "app.json").write_text(json.dumps(file), encoding="utf-8")
        runner.run(good, **{"task-definition": "app.json"})
        return runner.outputs["execution-arn"]

    first = [deploy_file("app:v2"), deploy_file("app:v3")]
    set_run_attempt(runner, 2)
    assert [deploy_file("app:v2"), deploy_file("app:v3")] == first
    assert len(list_executions(world, good)) == len(set(first)) == 2
    revisions = world.client("ecs").list_task_definitions(familyPrefix="twice")
    assert len(revisions["taskDefinitionArns"]) == 2


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_cancelled_job_leaves_the_deployment_running_and_prints_the_stop_command(
    runner: Runner, world: World, machine: Machines, number: signal.Signals
) -> None:
    arn = machine(make_states({"Type": "Succeed"}, "Deployed", seconds=36_000))
    step = runner.start(arn)
    until(lambda: "d-ABC created" in runner.told)
    asked = time.monotonic()
    step.send_signal(number)
    assert step.wait(60) == 130
    assert time.monotonic() - asked < 7.5  # after that, GitHub sends a stronger signal
    (execution,) = list_executions(world, arn)
    assert execution["status"] == "RUNNING"
    for where in (runner.told, runner.summary):
        assert "The deployment is still running." in where
        assert f"quorumshift stop {execution['name']} --name " in where
    world.client("stepfunctions").stop_execution(executionArn=execution["executionArn"])


def test_aborted_execution_is_reported_as_stopped_with_an_unknown_result(
    runner: Runner, world: World, machine: Machines
) -> None:
    arn = machine(make_states({"Type": "Succeed"}, "Deployed", seconds=36_000))
    step = runner.start(arn)
    until(lambda: "d-ABC created" in runner.told)
    (execution,) = list_executions(world, arn)
    world.client("stepfunctions").stop_execution(
        executionArn=execution["executionArn"], cause="enough"
    )
    assert step.wait(60) == 1
    assert runner.outputs["ending"] == "stopped"
    # %2C is an escaped comma, and the final "e" begins the cause.
    assert "(the deployment's result is unknown%2C so check its status)::e" in runner.told


def test_action_fails_with_an_explanation_if_the_state_machine_is_deleted(
    runner: Runner, world: World, machine: Machines
) -> None:
    arn = machine(make_states({"Type": "Succeed"}, "Deployed", seconds=36_000))
    step = runner.start(arn)
    until(lambda: "d-ABC created" in runner.told)
    world.client("stepfunctions").delete_state_machine(stateMachineArn=arn)
    assert step.wait(100) == 1
    assert "::error title=Stopped following the deployment::" in runner.told
    assert "DoesNotExist" in runner.told
    assert "quorumshift stop github-4711-deploy" in runner.summary


def test_summary_includes_every_state_of_a_history_with_several_pages(
    runner: Runner, world: World, machine: Machines
) -> None:
    many: dict[str, Any] = {
        f"Step{number}": {"Type": "Pass", "Next": f"Step{number + 1}"} for number in range(120)
    }
    many["Step120"] = {"Type": "Pass", "Result": VERIFIED, "Next": "Deployed"}
    arn = machine({**many, "Deployed": {"Type": "Succeed"}})
    assert runner.run(arn) == 0
    assert "Step0 --> Step1\n" in runner.summary
    assert "Step120 --> Deployed" in runner.summary
    assert runner.summary.count(" --> ") == 121
    wait_for_execution(world, runner.outputs["execution-arn"])


def test_failure_cause_cannot_inject_workflow_commands(runner: Runner, machine: Machines) -> None:
    cause = "bad\n::add-mask::x\n##[set-output name=ending]deployed 100%"
    assert runner.run(machine(make_states(make_fail_state(cause), "RolledBack"))) == 3
    assert not any(line.startswith("::add-mask") for line in runner.told.splitlines())
    assert "::bad%0A::add-mask::x%0A##[set-output" in runner.told


@pytest.mark.parametrize(
    ("inputs", "says"),
    [
        ({"state-machine": "deploy"}, "'deploy' is not a state machine ARN"),
        ({"task-definition": "none.json"}, "none.json: no such file"),
        ({"source": "main"}, "use owner/name@<commit>"),
        ({"irreversible": "yes"}, "use true or false"),
    ],
)
def test_invalid_input_exits_with_a_usage_error(
    runner: Runner, good: str, inputs: dict[str, str], says: str
) -> None:
    assert runner.run(inputs.pop("state-machine", good), **inputs) == 2
    assert says in runner.told


def test_deployment_that_fails_to_start_is_not_reported_as_still_running(
    runner: Runner, good: str
) -> None:
    assert runner.run(f"{good}-not") == 1
    assert "::error title=Deployment not started::" in runner.told
    assert "StateMachineDoesNotExist" in runner.told
    assert "is still running" not in runner.told


def test_action_imports_no_modules_from_the_jobs_checkout(runner: Runner, good: str) -> None:
    (runner.folder / "json.py").write_text("raise SystemExit(99)")
    (runner.folder / "quorumshift").mkdir()
    (runner.folder / "quorumshift" / "__init__.py").write_text("raise SystemExit(99)")
    assert runner.run(good) == 0


def test_action_imports_without_third_party_packages() -> None:
    done = subprocess.run(
        [sys.executable, "-S", "-P", "-c", "import quorumshift.cli.action.main"],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


def test_every_input_and_output_of_the_action_is_used() -> None:
    text = (ROOT / "action.yml").read_text(encoding="utf-8")
    for name in load_action_yaml()["inputs"]:
        assert f"${{{{ inputs.{name} }}}}" in text
    assert set(load_action_yaml()["outputs"]) == {
        "execution-arn",
        "ending",
        "task-definition",
        "image",
        "digest",
        "deployment-id",
        "report",
    }


def test_every_input_and_output_is_documented() -> None:
    page = (ROOT / "docs" / "guides" / "github-actions.md").read_text(encoding="utf-8")
    section = page.split("## Outputs")[1].split("\n## ")[0]
    rows = [
        [cell.strip() for cell in line.split("|")[1:-1]]
        for line in section.splitlines()
        if line.startswith("| `")
    ]
    assert {row[0].strip("`") for row in rows} == set(load_action_yaml()["outputs"])
    assert all(about["description"] for about in load_action_yaml()["inputs"].values())
