"""Runs a scenario from test_playground.py in a subprocess."""

import subprocess
import sys

from tests.docs.blocks import ROOT


def run_scenario_in_subprocess(scenario, folder, *program):
    """Assert that the scenario passes. A process can host only one ``Stage``, so each needs its
    own."""
    command = [sys.executable, "-m", "tests.selftest.test_playground", scenario, folder, *program]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0
