"""Tests upgrading each earlier release's stacks to the current code, under load.

The scenarios and most assertions are in upgrade.py (blue/green) and upgrade_guard.py (rolling).
"""

import subprocess
import sys

import pytest

from tests.releases.checkout import ROOT, check_out
from tests.releases.upgrade_guard import UPDATED

RELEASES = (
    "45e7a142",
    "6a49cf22",
    "10044edb",
    "fe861c22",
    "4d80d968",
    "c1fcd7d3",
    "e0f14709",
    "cb1d5c4a",
    "61c3c1e3",
    "805c5df9",
    "6f6c2b7f",
    "4acc0f46",
)
"""The commits of 0.1.0 to 0.12.0. The guard exists since 0.2.0, and its table since 0.4.0."""


def run_upgrade_script(script, release, folder):
    checkout = check_out(release, folder)
    command = [sys.executable, "-m", f"tests.releases.{script}", checkout, folder]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert process.returncode == 0, process.stdout + process.stderr[-8000:]
    return process.stderr


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_upgrade_from_the_last_release_loses_no_requests_writes_or_quorum(tmp_path):
    run_upgrade_script("upgrade", RELEASES[-1], tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("release", RELEASES[:-1])
def test_upgrade_from_an_older_release_loses_no_requests_writes_or_quorum(release, tmp_path):
    run_upgrade_script("upgrade", release, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("release", RELEASES[1:])
def test_a_guard_keeps_its_hold_through_the_upgrade(release, tmp_path):
    """Permission errors count only after the successful update. The script may first make an update
    fail, which revokes the permissions of new functions that are still running."""
    _, afterwards = run_upgrade_script("upgrade_guard", release, tmp_path).split(UPDATED)
    assert "not authorized" not in afterwards
