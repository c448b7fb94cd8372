"""Tests the manual's pipeline commands for each deployment tool against a real etcd cluster.

Each tool deploys a good version, a bad version and a fix. To run the scenario by hand:

python -m guard_tests.deployment_tools.test_pipelines FOLDER [opentofu aws-cli ecs-deploy action]
"""

import json
import os
import shutil
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.ecr.images import registry
from awsstage.stage import Stage
from guard_tests.deployment_tools.progress import SPEED, print_event
from guard_tests.deployment_tools.team import TIMEOUT_SECONDS, Team
from guard_tests.deployment_tools.tofu import TOFU_BINARY
from quorumshift_rehearsal.deploying.execution import machine_arn
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.samples import ROOT
from tests.cli.action.push_inputs import compute_push_inputs
from tests.docs.blocks import iter_code_blocks
from tests.rehearsal.action.action_runner import Runner

COMMANDS_BY_HEADING = {
    block.heading: block.text
    for block in iter_code_blocks()
    if block.page == "docs/guard/pipelines.md"
}
WAIT = "quorumshift wait -- "


@pytest.mark.slow
@pytest.mark.timeout(2400)
@pytest.mark.skipif(
    not (TOFU_BINARY.exists() and shutil.which("ecs")),
    reason="scripts/servers.sh has not installed opentofu and ecs-deploy",
)
def test_each_pipeline_passes_for_a_good_version_and_fails_for_a_bad_version(tmp_path):
    """The scenario runs in a subprocess, because a process can hold only one simulated AWS
    account."""
    command = [sys.executable, "-m", "guard_tests.deployment_tools.test_pipelines", tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


class PipelineTeam(Team):
    """The README's three services, with ``wait_for_steady_state``, and without load."""

    server = "etcd"
    services = ("node-1", "node-2", "node-3")
    edits = (("[raft]\n", "[raft]\nstabilisation_seconds = 2\n"),)

    def create(self):
        module = Path(__file__).with_name("nodes.tf").read_text().partition('module "guard"')[0]
        (self.folder / "nodes.tf").write_text(module)
        self._volume = self.names.create_volume()
        registries = self.names.create_registries()
        self.tofu.set(cluster="main", network=asdict(self.network), registries=registries)
        for name in self.services:
            self.world.client("logs").create_log_group(logGroupName=f"/ecs/main/{name}")
        self.push("v1")
        self.tofu.apply()
        self.draft(bake_seconds=3)
        installed = self.run("install", "--yes", "--libraries", "libraries")
        assert "A deployment takes about 7 minutes" in installed, installed

    def push(self, tag):
        """Push a version, and write it into each tool's files. A ``bad`` image exits at once."""
        if tag.endswith("bad"):
            pushed = images.push_command(self.world, self.server, tag, tag, ("sh", "-c", "exit 2"))
        else:
            pushed = images.push_stock_etcd(self.world, self.server, tag, tag)
        self.digests[tag] = pushed.partition("@")[2]
        image = f"{registry()}/{self.server}:{tag}"
        definitions = {
            name: self.names.definition(name, image, self._volume) for name in self.services
        }
        self.tofu.set(definitions=definitions)
        for name, definition in definitions.items():
            (self.folder / f"{name}.json").write_text(json.dumps(definition))

    def deploy(self, lines, tag):
        """Deploy a new version with the shell commands ``lines``. Return the exit code and
        output."""
        self.push(tag)
        path = os.pathsep.join(map(str, (Path(sys.executable).parent, TOFU_BINARY.parent)))
        variables = self.stage.variables | self.tofu.environment
        if "tofu" not in lines:  # only its provider needs the stage as a proxy
            del variables["HTTP_PROXY"], variables["HTTPS_PROXY"]
        result = subprocess.run(
            ["sh", "-c", lines.replace("--tag v2", f"--tag {tag}")],
            cwd=self.folder,
            env=variables | {"PATH": f"{path}{os.pathsep}{os.environ['PATH']}"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        print(f"{result.stdout}\n{tag}: exit code {result.returncode}", flush=True)
        return result.returncode, " ".join(result.stdout.split())

    def deploy_good(self, lines, tag):
        assert (self.deploy(lines, tag)[0], self.versions()) == (0, {tag})

    def deploy_bad(self, lines, tag):
        """Check that a bad version is rolled back, and return the pipeline's output.

        A slow shell loop may update its last service after the rollback. That update is then held.
        """
        before = self.versions()
        code, output = self.deploy(lines, tag)
        assert code == 3  # rolled back
        assert "Rolled back" in output
        assert self.versions() == before
        return output

    def step(self, **inputs):
        """Run quorumshift's GitHub action, and return its exit code and its runner."""
        runner = Runner(self.folder, self.world, every_seconds=10)
        code = runner.start(machine_arn(self.configuration.names.deploy), **inputs).wait(
            TIMEOUT_SECONDS
        )
        print(runner.told, flush=True)
        return code, runner


def opentofu(team):
    lines = COMMANDS_BY_HEADING["OpenTofu and Terraform"]
    team.deploy_good(lines, "tofu-good")
    assert "tofu exited with code 1" in team.deploy_bad(lines, "tofu-bad")
    team.deploy_good(lines, "tofu-fix")


def aws_cli(team):
    lines = COMMANDS_BY_HEADING["AWS CLI"]
    team.deploy_good(lines, "cli-good")
    team.deploy_bad(lines, "cli-bad")
    team.deploy_good(lines, "cli-fix")


def ecs_deploy(team):
    """Also check that, without the manual's options, ecs-deploy gives up on a good version."""
    lines = COMMANDS_BY_HEADING["ecs-deploy"]
    team.deploy_good(lines, "ecs-good")
    team.deploy_bad(lines, "ecs-bad")
    team.deploy_good(lines, "ecs-fix")
    code, output = team.deploy(f"{WAIT}ecs deploy main node-1 --tag v2", "ecs-plain")
    assert (code, team.versions()) == (1, {"ecs-fix", "ecs-plain"})
    assert "ecs exited with code 1, but the deployment that it started succeeded." in output


def action(team):
    """Wait for a bad version with the GitHub action, and then deploy a fix with more memory.

    The fix uses the example workflow's inputs.
    """
    assert team.step(wait="before")[0] == 0
    assert team.deploy(COMMANDS_BY_HEADING["AWS CLI"].removeprefix(WAIT), "step-bad")[0] == 0
    code, runner = team.step(wait="after", outcome="success")
    assert (code, runner.outputs["ending"]) == (3, "rolledBack")
    assert team.step(wait="before")[0] == 0  # the loop may have caused a second execution

    team.push("stale")
    edited = json.loads((team.folder / "node-1.json").read_text()) | {"memory": "2048"}
    (team.folder / "task-definition.json").write_text(json.dumps(edited))
    team.push("0a1b2c3")  # the file still names the previous image
    code, runner = team.step(**compute_push_inputs(team.folder, "0a1b2c3"))
    assert code == 0
    assert team.versions() == {"0a1b2c3"}
    assert "still differ" not in runner.told  # the warning that the nodes' settings differ
    for task in team.tasks():
        (container,) = task.task_definition["containerDefinitions"]
        assert {"name": "ETCD_NAME", "value": task.service} in container["environment"]
        assert task.task_definition["memory"] == "2048"

    team.run("deploy", "--dry-run", "--image", "0a1b2c3")  # what a push without that file asks for


STEPS = {step.__name__.replace("_", "-"): step for step in (opentofu, aws_cli, ecs_deploy, action)}


def run_scenario(folder, steps):
    for name in ("stage", "team"):
        (folder / name).mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        stage.ecs.stage_variables = False
        stage.listen(print_event)
        team = PipelineTeam(stage, folder / "team")
        team.create()
        for step in steps:
            stage.world.events.say("stage", step)
            STEPS[step](team)
        assert team.run("verify").startswith("Healthy")
        assert stage.events("error") == []


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    run_scenario(Path(sys.argv[1]), sys.argv[2:] or STEPS)
