"""TODO"""

import subprocess
import sys

from tests.docs.blocks import ROOT


def play_apart(scenario, folder, *program):
    """Play a scenario in a process of its own, because a process can have only one stage."""
    command = [sys.executable, "-m", "tests.selftest.test_playground", scenario, folder, *program]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0
