"""The stage's list of running tasks. Those who measure read it; no task does."""

from __future__ import annotations

import json
from pathlib import Path


def read_instances(path: Path) -> dict[str, str]:
    """Address → image digest of each running task; none before the file exists. ``path``: the
    file of one service, or the stage's folder for all services."""
    if path.is_dir():
        files = path.glob("instances*.json")
        return {at: digest for file in files for at, digest in read_instances(file).items()}
    try:
        listed = json.loads(path.read_bytes())["instances"]
    except FileNotFoundError:
        return {}
    return {each["address"]: each.get("digest", "") for each in listed}
