"""``install`` and ``uninstall`` manage a production etcd service in an empty account.

The operator runs the commands that the refusals print. The test runs this module as a program,
like ``test_acceptance.py``.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.service_lifecycle.terminal import Terminal

REFUSED, INTERRUPTED = 4, 130
INSTALL = "quorumshift install --yes"
UNINSTALL = "quorumshift uninstall --yes --delete-service orders"
READY = "the cluster has a quorum, and 3 of 3 voters are locked"


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_a_service_is_installed_removed_and_installed_again(tmp_path):
    """``test_deleted_resources.py`` removes and reinstalls a service with the ``ecs`` engine."""
    command = [sys.executable, "-m", __name__, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def remove_obstacles(terminal, command):
    for obstacle in terminal.run_for_json(command, REFUSED)["obstacles"]:
        assert obstacle["commands"], obstacle
        terminal.run("\n".join(obstacle["commands"]))


def interrupt(terminal, command, at):
    """Press Ctrl-C when the command prints this text."""
    with subprocess.Popen(
        command.split(),
        cwd=terminal.project,
        env=os.environ | terminal.variables,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        for line in process.stderr:
            print(line, end="", flush=True)
            if at in line:
                process.send_signal(signal.SIGINT)
    assert process.returncode == INTERRUPTED


def create(account, terminal):
    account.aws.builds.quota = 0
    assert "AWS CodeBuild, concurrently running builds" in terminal.run(INSTALL, REFUSED)
    assert not account.world.client("ecr").describe_repositories()["repositories"]
    assert not account.list_physical_ids()
    account.aws.builds.quota = 1

    interrupt(terminal, INSTALL, at="CodeBuild phase")
    interrupt(terminal, INSTALL, at="orders-service: CREATE_IN_PROGRESS")
    output = terminal.run(INSTALL)
    assert "about $250 a month" in output
    assert "ETCDCTL_ENDPOINTS=https://orders.orders.internal:23790" in output
    assert READY in output
    assert list(account.list_tasks().values()) == [True] * 3  # each task is protected


def switch_to_the_cdk_and_back(account, terminal):
    from awsstage.cloudformation.provision import bootstrap
    from awsstage.core.quotas import RAISED

    account.world.quotas = RAISED  # the CDK always reserves concurrency
    before = account.list_physical_ids(), account.list_tasks()
    bootstrap(account.world)
    terminal.update_stacks()
    assert (account.list_physical_ids(), account.list_tasks()) == before
    changes = terminal.run_for_json(INSTALL)["changes"]
    actions = {one["action"] for one in changes if one["type"] != "AWS::Lambda::LayerVersion"}
    assert actions == {"modify"}, changes
    assert (account.list_physical_ids(), account.list_tasks()) == before


def refuse_during_a_deployment(terminal):
    terminal.run("quorumshift deploy --yes --approval --no-wait --execution-name release-2")
    for command in (INSTALL, UNINSTALL):
        assert "Deployment release-2 is in progress" in terminal.run(command, REFUSED)
    terminal.run("quorumshift watch release-2 --wait-until approval")
    terminal.run("quorumshift approve")
    terminal.run("quorumshift watch release-2")


def remove(account, terminal):
    remove_obstacles(terminal, UNINSTALL)
    assert "--delete-service orders" in terminal.run("quorumshift uninstall --yes", REFUSED)
    with account.expect_no_notification():
        result = terminal.run_for_json(UNINSTALL)
    assert not account.list_tasks()
    assert not account.list_physical_ids()
    bucket, _, key = result["snapshot"].removeprefix("s3://").partition("/")
    assert account.world.client("s3").head_object(Bucket=bucket, Key=key)["ContentLength"] > 0
    assert f"{bucket} (AWS::S3::Bucket)" in result["kept"]


def main(folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    terminal.edit_configuration(
        SETTINGS | {"environment.name": "prod", "deployment.engine": "codedeploy"}
    )
    terminal.edit_configuration({"service.secrets.KEY": "key", "environment.tags.team": "shop"})
    with EmptyAccount(terminal) as account:
        create(account, terminal)
        switch_to_the_cdk_and_back(account, terminal)
        refuse_during_a_deployment(terminal)
        remove(account, terminal)
        remove_obstacles(terminal, INSTALL)
        assert not account.list_physical_ids()
        assert READY in terminal.run(INSTALL)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
