"""Extracts the source of an earlier release from the git history."""

import re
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
    _port_to_python_3_14(checkout)
    return checkout


def _port_to_python_3_14(checkout: Path) -> None:
    """A dataclass with slots can no longer have a property whose getter isn't a function, which
    0.4.0 to 0.10.0 have."""
    for file in checkout.glob("quorumshift/config/configuration.py"):
        getter = r'property\(attrgetter\("([\w.]+)"\)\)'
        file.write_text(re.sub(getter, r"property(lambda self: self.\1)", file.read_text()))
