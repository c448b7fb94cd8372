"""An operator removes the rolling etcd starter by following ``uninstall``'s refusals.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_install import INSTALL, REFUSED, remove_obstacles


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.guard
def test_uninstall_never_strands_the_rolling_starter(tmp_path):
    command = [sys.executable, "-m", __name__, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def main(folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd --engine rolling")
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        account.push_image("v1")
        assert "No one would be alerted" in terminal.run(INSTALL, REFUSED)
        output = terminal.run(f"{INSTALL} --skip-check subscriptions")
        assert re.search(r"Attach the security group sg-\w+ to each client", output)
        assert "etcdctl put greeting hello" in output
        assert "set notifications.email" in terminal.run_for_json("quorumshift status")["next"]

        output = terminal.run("quorumshift uninstall --yes", REFUSED)
        assert list(account.list_tasks().values()) == [True] * 3  # each task is protected
        delete = re.search("`(quorumshift uninstall --delete-service orders)`", output)[1]
        remove_obstacles(terminal, f"{delete} --yes")
        with account.expect_no_notification():
            result = terminal.run_for_json(f"{delete} --yes")
        assert not account.list_tasks()
        assert not account.list_physical_ids()
        bucket, _, key = result["snapshot"].removeprefix("s3://").partition("/")
        assert account.world.client("s3").head_object(Bucket=bucket, Key=key)["ContentLength"] > 0


if __name__ == "__main__":
    main(Path(sys.argv[1]))
