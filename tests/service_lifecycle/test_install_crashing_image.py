"""An operator whose first image crashes cancels the installation, and later corrects the image.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.service_lifecycle.terminal import Terminal

BROKEN, REFUSED = 1, 4
INSTALL = "quorumshift install --yes"


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", ["codedeploy", "ecs", "rolling"])
def test_a_production_service_gets_past_a_crashing_first_image(engine, tmp_path):
    command = [sys.executable, "-m", __name__, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def install_crashing_image(terminal):
    output = terminal.run(INSTALL, BROKEN)
    assert "Essential container in task exited; exit code 1" in output
    assert "simulated crash" not in output  # this isn't a terminal
    assert "simulated crash" in terminal.run(re.search("`(aws logs .*?)`", output)[1])


def cancel(account, terminal):
    output = terminal.run("quorumshift uninstall --yes --delete-service orders")
    assert output.count("/ecs/orders (AWS::Logs::LogGroup)") == 1
    assert not account.list_physical_ids()
    assert not account.list_tasks()
    for obstacle in terminal.run_for_json(INSTALL, REFUSED)["obstacles"]:  # the retained logs
        terminal.run("\n".join(obstacle["commands"]))


def main(engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    template = "rolling" if engine == "rolling" else "codedeploy"
    terminal.run(f"quorumshift init --server etcd --engine {template} --email on-call@example.com")
    terminal.edit_configuration(
        {"environment.name": "prod", "deployment.engine": engine, "service.secrets.KEY": "key"}
    )
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        account.program.push(account.world, "orders", "v1", "1", "exit")
        install_crashing_image(terminal)
        cancel(account, terminal)

        install_crashing_image(terminal)
        account.push_image("v2")
        terminal.edit_configuration({"service.image_tag": "v2"})
        assert "3 of 3 voters are locked" in terminal.run(INSTALL)
        assert list(account.list_tasks().values()) == [True] * 3  # each task is protected


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
