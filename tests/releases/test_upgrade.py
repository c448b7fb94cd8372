"""An earlier release's stacks are updated to today's, under load."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.releases.checkout import ROOT, check_out
from tests.releases.upgrade_guard import UPDATED

RELEASES = ("45e7a142", "6a49cf22", "10044edb", "fe861c22", "4d80d968", "c1fcd7d3")
"""0.1.0 to 0.6.0. The guard came with 0.2.0, and its table with 0.4.0."""


def upgrade(script, release, folder):
    checkout = check_out(release, folder)
    line = [sys.executable, "-m", f"tests.releases.{script}", checkout, folder]
    ran = subprocess.run(line, cwd=ROOT, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr[-8000:]
    return ran.stderr


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_an_upgrade_under_load_then_a_deployment_and_a_rollback(release, tmp_path):
    upgrade("upgrade", release, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("release", RELEASES[1:])
def test_a_guard_keeps_its_hold_through_the_upgrade(release, tmp_path):
    """The update that fails before takes the grants from the new functions that still run."""
    _, afterwards = upgrade("upgrade_guard", release, tmp_path).split(UPDATED)
    assert "not authorized" not in afterwards
