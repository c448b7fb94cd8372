"""Extracts the source of an earlier release from the git history."""

from __future__ import annotations

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]


def check_out(commit: str, folder: Path) -> Path:
    """Extract the commit into a new subfolder of ``folder``, and return the subfolder."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True)
    assert archive.returncode == 0, (
        f"this test needs the commit {commit}; use a clone with its history, or run "
        f"`git fetch --unshallow`. git says: {archive.stderr.decode()}"
    )
    (checkout := folder / "release").mkdir()
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=checkout, check=True)
    return checkout
