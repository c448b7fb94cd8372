"""Tests building a commit of the etcd starter, and deploying the resulting image.

The test runs this module as a program, because a process can hold only one simulated AWS.
"""

import subprocess
import sys
from pathlib import Path

import pytest

STARTER_USER = 65532


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("engine", ["codedeploy", "rolling"])
def test_a_broken_commit_deploys_nothing_and_its_fix_is_deployed(engine, tmp_path):
    root = Path(__file__).parents[2]
    subprocess.run([sys.executable, "-m", __name__, engine, tmp_path], cwd=root, check=True)


def deploy(service, commit, exit_code=0):
    command = f"quorumshift deploy --source example-org/orders@{commit} --yes"
    return service.terminal.run(command, exit_code)


def deploy_a_broken_dockerfile(service):
    tasks, revisions = service.list_tasks(), service.list_revisions()
    service.terminal.run("echo 'RUN no-such-compiler' >>Dockerfile")
    commit = service.commit()

    output = deploy(service, commit, exit_code=4)

    assert "no-such-compiler: not found" in output
    assert service.builder.read_digest("orders", commit) is None
    assert service.list_revisions() == revisions
    assert service.list_tasks() == tasks


def deploy_the_starter(service):
    service.terminal.run("sed -i /no-such-compiler/d Dockerfile")
    commit = service.commit()

    assert "Deployed" in deploy(service, commit)

    digest = service.builder.read_digest("orders", commit)
    voters = [task for task in service.list_tasks() if task.protected]
    assert len(voters) == 3
    for task in voters:
        assert task.container["image"].endswith(f".amazonaws.com/orders@{digest}")
        assert task.container["healthCheck"]["command"] == ["CMD", "quorumshift-launcher", "health"]
        assert task.describe()["healthStatus"] == "HEALTHY"
        assert list_etcd_users(task.pid) == [STARTER_USER]
    assert service.observer.snapshot().quorum_lost_seconds == 0
    load = service.load.finish()
    assert load.acknowledged > 0
    assert load.lost == 0


def list_etcd_users(ancestor):
    """Return the user ID of each etcd process that descends from this process."""
    command = ["ps", "--ppid", str(ancestor), "-o", "pid=,uid=,comm="]
    users = []
    for line in subprocess.run(command, capture_output=True, text=True).stdout.splitlines():
        pid, user, name = line.split(maxsplit=2)
        users += [int(user)] if name == "etcd" else list_etcd_users(pid)
    return users


if __name__ == "__main__":
    from tests.images.builder import start_builder
    from tests.images.containers import run_built_images
    from tests.images.service import BuildingService  # slow to import, so not during collection

    folder = Path(sys.argv[2])
    with (
        start_builder(folder / "builder") as builder,
        run_built_images(builder),
        BuildingService(sys.argv[1], folder, builder) as building,
    ):
        building.bring_up()
        deploy_a_broken_dockerfile(building)
        deploy_the_starter(building)
