"""A hotfix gets through the guard during an outage, with real etcd and the AWS CLI.

``serial_hotfix.py`` has the assertions. In ``after-forced-deployment``, someone has already tried
to restart the failed nodes, so the guard is following a deployment that can't finish.
"""

import subprocess
import sys

import pytest

from tests.config.files import ROOT


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("variant", ["first-attempt", "after-forced-deployment"])
def test_a_serial_script_restores_the_quorum_without_losing_a_write(variant):
    """Two of three nodes are down. The script updates one service at a time, starting with the
    healthy node."""
    command = [sys.executable, "-m", "guard_tests.rehearsal.rolling.serial_hotfix", variant]
    result = subprocess.run(command, cwd=ROOT, stderr=subprocess.PIPE, text=True)
    print(result.stderr)
    assert result.returncode == 0, result.stderr[-6000:]
    assert " ERROR " not in result.stderr  # such as a call that IAM denied
