"""Tests that unmodified OpenTofu and its AWS provider can install the guard and deploy real
etcd."""

import json
import shutil
import subprocess
import sys
import zipfile
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from awsstage.ecr.images import registry
from guard_tests.deployment_tools.tofu import TOFU_BINARY, Tofu
from quorumshift.cli.main import main
from quorumshift_guard.infra.terraform import write_module
from quorumshift_rehearsal.deploying.execution import machine_arn
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.rolling.deploying import OUTSIDE, ExternalDeployment
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD, ROOT


@pytest.mark.slow
@pytest.mark.skipif(not TOFU_BINARY.exists(), reason="scripts/tofu.sh has not installed OpenTofu")
def test_opentofu_installs_the_guard_deploys_all_services_and_uninstalls_the_guard(tmp_path):
    """The ``check_`` functions below hold the assertions.

    The scenario runs in a subprocess, because a process can hold only one simulated AWS account.
    """
    command = [sys.executable, "-m", "guard_tests.deployment_tools.test_opentofu", tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


class OpenTofuRehearsal(Rehearsal):
    """A rehearsal with one service per node, which OpenTofu creates, guards and updates."""

    def __init__(self, folder):
        deployment_method = replace(
            OUTSIDE, begin=lambda now: OpenTofuDeployment(now, self._deploy_version_2)
        )
        shape = {"engine": "rolling", "shape": SERVICE_PER_NODE}
        super().__init__(
            # The arguments start with nodes, rate, writes, speed and fault.
            Options(3, 20, 50, 60, None, ETCD.configuration, deployment_method, **shape)
        )
        self.tofu = Tofu(folder, self.world.endpoint)
        self.module = folder / "quorumshift-guard"

    def install(self, services, image):
        folder = self.tofu.folder
        (folder / "libraries" / "python").mkdir(parents=True)
        self.synth = ["synth", "--config", str(self.options.write_effective_config(folder))]
        self.synth += ["--libraries", str(folder / "libraries")]
        assert main([*self.synth, "--format", "terraform", "--output", str(self.module)]) == 0
        shutil.copy(Path(__file__).with_name("nodes.tf"), folder)
        self._volume = services.create_volume()
        self.tofu.set(
            cluster=services.cluster,
            network=asdict(services.network),
            registries=services.create_registries(),
        )
        self.tofu.run("get")
        self._apply(image)

    def _deploy_version_2(self):
        self.deployed_from = self.world.events.now()
        self._apply(f"{registry()}/{self.configuration.names.repository}:{NEW_TAG}")

    def _apply(self, image):
        names, define = self.services.names, self.services.definition
        self.tofu.set(definitions={name: define(name, image, self._volume) for name in names})
        self.tofu.apply()

    def locks(self):
        """Map each running task's ARN to whether the task is locked."""
        return {task.arn: task.protected for task in self.ecs.tasks() if task.wanted}


class OpenTofuDeployment(ExternalDeployment):
    """A deployment that is started by calling ``update``."""

    def __init__(self, now, update):
        super().__init__(now)
        self.update = update


def check_deployment(team):
    """Check that OpenTofu updates all services at once, but only one node is down at a time."""
    result = team.run()
    assert (result.outcome, result.version_served, result.losses) == ("Deployed", "2", ()), result
    assert result.quorum.lost_seconds == 0, result
    assert result.writes.acknowledged > 100, result
    deployment_events = [
        event for event in team.world.events.all("deployment") if event.at > team.deployed_from
    ]
    assert [event.text.split()[-1] for event in deployment_events] == ["started"] * 3 + [
        "SUCCESSFUL"
    ] * 3, deployment_events
    down, down_counts = set(), []
    for event in team.world.events.all("task"):
        service, is_running = event.data.get("service"), event.data.get("status") == "RUNNING"
        if (
            event.at > team.deployed_from
            and "status" in event.data
            and is_running == (service in down)
        ):
            down ^= {service}
            down_counts.append(len(down))
    assert down_counts == [1, 0] * 3, f"so many nodes were down, one after the other: {down_counts}"
    team.tofu.assert_empty_plan()
    (stack,) = team.world.client("cloudformation").describe_stacks()["Stacks"]
    assert {tag["Key"] for tag in stack["Tags"]} == {"Environment", "service"}
    outputs = json.loads(team.tofu.run("output", "-json", "guard"))
    assert outputs.keys() == {
        "deploy_state_machine_arn",
        "topic_arn",
        "functions_security_group_id",
    }
    assert outputs["deploy_state_machine_arn"] == machine_arn(team.configuration.names.deploy)


def check_new_zip(team):
    """Simulate an upgrade by adding a file to the Lambda zip, and check that the locks survive."""
    assembly = team.tofu.folder / "cdk.out"
    assert main([*team.synth, "--output", str(assembly)]) == 0
    (code,) = assembly.glob("asset.*.zip")
    with zipfile.ZipFile(code, "a") as archive:
        archive.writestr("new", "")
    key = code.name.removeprefix("asset.")
    for file in assembly.glob("*.json"):
        file.write_text(file.read_text().replace(f'"{key}"', '"new.zip"'))
    write_module(assembly, team.module)
    locks = team.locks()
    team.tofu.apply()
    functions = team.world.client("lambda").list_functions()["Functions"]
    assert {function["CodeSize"] for function in functions} == {code.stat().st_size}
    assert team.locks() == locks


def check_removal(team):
    """Check that destroying the module unlocks every task and deletes the guard's resources."""
    locks = team.locks()
    assert list(locks.values()) == [True] * 3
    team.tofu.run("destroy", "-auto-approve", "-target=module.guard")
    assert team.locks() == dict.fromkeys(locks, False)
    assert team.world.client("lambda").list_functions()["Functions"] == []
    assert "-guard-" not in str(team.world.client("s3").list_buckets()["Buckets"])


if __name__ == "__main__":
    die_with_parent()
    with OpenTofuRehearsal(Path(sys.argv[1])) as rehearsal:
        rehearsal.world.events.listen(lambda event: print(f"{event.at:6.1f} {event.text}"))
        check_deployment(rehearsal)
        check_new_zip(rehearsal)
        check_removal(rehearsal)
