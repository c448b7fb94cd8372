"""Runs a whole rehearsal through the command."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

RATE = 200
"""Requests a second, on every machine."""


def rehearse(*arguments: str) -> dict[str, Any]:
    """Run ``quorumshift rehearse`` and return its result. Raises ``RuntimeError`` if it broke."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse", "--output", "json"]
    command += ["--rate", str(RATE)]  # unless the arguments have one
    ran = subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=600)
    if not ran.stdout.strip():
        raise RuntimeError(f"exit code {ran.returncode}:\n{ran.stderr[-3000:]}")
    return json.loads(ran.stdout)
