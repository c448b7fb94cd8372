"""Tests that the strict mypy configuration catches a planted mistake."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
TRANSITIONS_FILE = "packages/guard/quorumshift_guard/decisions/change/transitions.py"


@pytest.mark.slow
def test_mypy_rejects_an_unknown_field_in_a_guard_state_transition(tmp_path):
    planted = tmp_path / "transitions.py"
    planted.write_text(
        (ROOT / TRANSITIONS_FILE).read_text().replace("(record, status=", "(record, no_such_field=")
    )
    command = [sys.executable, "-m", "mypy", "--config-file", "scripts/mypy.toml", TRANSITIONS_FILE]
    command += ["--cache-dir", tmp_path, "--shadow-file", TRANSITIONS_FILE, planted]
    checked = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert checked.returncode == 1
    assert 'Unexpected keyword argument "no_such_field"' in checked.stdout
