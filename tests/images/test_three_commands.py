"""``init``, ``install`` and ``git push`` lead from an empty account to a deployed commit.

Both images are really built, and the tasks run them. The test runs this module as a program,
because a process can hold only one simulated AWS.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.servers.examples.github import GitHub
from tests.servers.examples.programs import HASHICORP
from tests.service_lifecycle.terminal import Terminal

INIT = "quorumshift init --email on-call@example.com"
PUSH = "git add --all && git commit --quiet --message Release && git push origin HEAD HEAD:release"
SPEED = 8
"""Leaves a real build over seven minutes before its one-hour deadline."""


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("layout", ["two", "etcd"])
def test_three_commands_deploy_a_push(layout, tmp_path):
    """The repository has two Go servers in subfolders, or the etcd starter at its root."""
    root = Path(__file__).parents[2]
    subprocess.run([sys.executable, "-m", __name__, layout, tmp_path], cwd=root, check=True)


def copy_example(folder):
    shutil.copytree(HASHICORP, folder, dirs_exist_ok=True)
    (folder / "quorumshift.toml").unlink()


def list_voters(stage, name):
    """Return the image of each of the service's locked tasks."""
    tasks = [task for task in stage.ecs.tasks() if task.pid and task.protected]
    return [task.container["image"] for task in tasks if task.task_definition["family"] == name]


def expect_release(stage, builder, github, name):
    """Run the service's workflow, and check that the voters run the pushed commit's image."""
    job = github.run_push(stage.world, f"deploy-{name}.yml")
    assert job.outputs["ending"] == "deployed"
    digest = job.outputs["digest"]
    assert builder.read_digest(name, digest)
    assert [image.partition("@")[2] for image in list_voters(stage, name)] == [digest] * 3


def main(layout, folder):
    from tests.images.base_images import add_base_images
    from tests.images.real_builds import open_building_account  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    github = GitHub(terminal, folder / "github")
    services = {"orders": "."}
    if layout == "two":
        services = {"server": "billing/server", "orders-server": "orders/server"}
    with open_building_account(folder, github.remote, SPEED) as (stage, builder):
        terminal.variables |= stage.variables
        for number, path in enumerate(services.values()):
            project = terminal.project / path
            if layout != "etcd":
                copy_example(project)
                terminal.run(f"git add {path}")
            terminal.run(f"cd {path} && {INIT} --server {'etcd' if layout == 'etcd' else 'http'}")
            add_base_images(builder, project / "Dockerfile")
            if number:  # the simulated load balancers share one address
                terminal.file = project / "quorumshift.toml"
                ports = {"listener_port": 8180, "test_listener_port": 8190}
                terminal.edit_configuration({f"load_balancer.{k}": v for k, v in ports.items()})
                # The first service has three of the account's five Elastic IP addresses.
                terminal.edit_configuration({"environment.nat_gateways": 2})
            output = terminal.run(f"cd {path} && quorumshift install --yes")
            assert "3 of 3 voters are locked" in output
        terminal.run(PUSH)
        for name in services:
            expect_release(stage, builder, github, name)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
