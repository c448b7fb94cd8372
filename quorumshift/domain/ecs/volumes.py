"""Tells which volumes of a task definition outlive the task."""

from collections.abc import Mapping
from typing import Any

Json = Mapping[str, Any]

SHARED_STORAGE = {
    "efsVolumeConfiguration",
    "s3filesVolumeConfiguration",
    "fsxWindowsFileServerVolumeConfiguration",
}
"""The volumes that outlive both task and instance. ECS deletes the EBS volume of a service's task
with the task (Amazon ECS Developer Guide, "Use Amazon EBS volumes with Amazon ECS")."""


def keeps_data(definition: Json) -> bool:
    """Whether a container writes to a volume that outlives the task."""
    containers = definition.get("containerDefinitions") or ()
    return any(find_writable_volumes(definition, container) for container in containers)


def find_writable_volumes(definition: Json, container: Json) -> dict[str, str]:
    """Return the name of the container's first writable volume of each lifetime: ``"instance"``
    if it outlives the EC2 instance, and ``"task"`` if it outlives only the task."""
    mounts = container.get("mountPoints") or ()
    written = {mount.get("sourceVolume") for mount in mounts if not mount.get("readOnly")}
    volumes: dict[str, str] = {}
    for volume in definition.get("volumes") or ():
        if volume["name"] in written and (lifetime := classify_persistence(volume)):
            volumes.setdefault(lifetime, volume["name"])
    return volumes


def classify_persistence(volume: Json) -> str:
    """Return ``instance`` if a volume outlives its EC2 instance, ``task`` if it outlives only the
    task, or an empty string if it's ephemeral."""
    docker = volume.get("dockerVolumeConfiguration") or {}
    shared = docker.get("scope") == "shared"
    if volume.keys() & SHARED_STORAGE or (shared and docker.get("driver", "local") != "local"):
        return "instance"
    return "task" if shared or (volume.get("host") or {}).get("sourcePath") else ""
