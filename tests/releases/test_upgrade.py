"""The last release's stacks are updated to today's, under load (see upgrade.py)."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.releases.record import ROOT

LAST_RELEASE = "45e7a142"


@pytest.mark.slow
def test_an_upgrade_under_load_then_a_deployment_and_a_rollback(tmp_path):
    packed = subprocess.run(["git", "archive", LAST_RELEASE], cwd=ROOT, capture_output=True)
    assert packed.returncode == 0, (
        f"this test needs the commit {LAST_RELEASE}; use a clone with its history, or run "
        f"`git fetch --unshallow`. git says: {packed.stderr.decode()}"
    )
    (checkout := tmp_path / "release").mkdir()
    subprocess.run(["tar", "-x"], input=packed.stdout, cwd=checkout, check=True)
    line = [sys.executable, "-m", "tests.releases.upgrade", checkout, tmp_path]
    ran = subprocess.run(line, cwd=ROOT, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr[-8000:]
