"""Reads the simulator's list of running tasks. Only measurements use the list, never the tasks."""

import json
from pathlib import Path


def read_instances(path: Path) -> dict[str, str]:
    """Return each running task's image digest by address, or nothing if the file doesn't exist yet.
    ``path`` is one service's file, or the simulator's folder for all services."""
    if path.is_dir():
        files = path.glob("instances*.json")
        return {
            address: digest for file in files for address, digest in read_instances(file).items()
        }
    try:
        instances = json.loads(path.read_bytes())["instances"]
    except FileNotFoundError:
        return {}
    return {instance["address"]: instance.get("digest", "") for instance in instances}
