"""An operator's first tasks run, but a setting keeps them from forming a cluster.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_install import INSTALL, REFUSED

BROKEN = 1


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.guard
def test_install_status_and_doctor_show_why_the_first_tasks_form_no_cluster(tmp_path):
    command = [sys.executable, "-m", __name__, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def main(folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd --engine rolling")
    terminal.edit_configuration(
        {"environment.name": "dev", "service.environment.ETCD_PEER_CERT_ALLOWED_CN": "nobody"}
    )
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        account.push_image("v1")
        output = terminal.run(INSTALL, BROKEN)
        status = terminal.run("quorumshift status")
        for text in (output, status, terminal.run("quorumshift doctor", REFUSED)):
            assert "To read the tasks' logs, run `quorumshift logs`" in text
        assert "certificate" in terminal.run("quorumshift logs")
        assert "next read the tasks' logs" in status

        start_over = re.search("`(quorumshift uninstall [^`]*)`", output)[1]
        terminal.run(f"{start_over} --yes")
        assert not account.list_physical_ids()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
