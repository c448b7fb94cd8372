"""The environment a task's process gets: the container's own, its secrets, and Fargate's."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Protocol

from awsstage.cloudmap.hosts import build_resolver_variables
from awsstage.cloudmap.registry import CloudMap
from awsstage.core.world import REGION, World
from awsstage.ecr import images
from awsstage.ecs.tasks.agent import Agent
from awsstage.ecs.tasks.processes import Reaper
from awsstage.ecs.tasks.record import TaskRecord
from awsstage.ecs.tasks.secrets import read_secrets

_PASSED_ON = ("PATH", "HOME", "VIRTUAL_ENV")
_INTERPRETER = ("PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX")
"""What the stage's own Python needs to run a module as it runs the stage."""


class Host(Protocol):
    """What all tasks share; see ``EcsEngine``."""

    stage_variables: bool
    least_start_seconds: float
    checks_localhost: bool
    agent: Agent
    cloud_map: CloudMap
    reaper: Reaper


def environment(
    world: World,
    host: Host,
    task: TaskRecord,
    image: images.Image,
    disk: Path,
    instances: Path,
    sidecar: Mapping[str, Any] | None = None,
) -> dict[str, str]:
    """The whole environment of a task's process.

    Raises :class:`CannotResolve`.
    """
    container = sidecar or task.container
    variables = {
        **_inherited(image, disk, host.stage_variables),
        **_aws(world),
        **image.environment,
        **{entry["name"]: entry["value"] for entry in container.get("environment", [])},
        **read_secrets(world, task, container),
        **host.agent.admit(task),
    }
    variables |= build_resolver_variables(host.cloud_map.hosts, variables.get("PYTHONPATH", ""))
    if host.stage_variables:
        variables |= {
            "AWSSTAGE_TASK_ADDRESS": task.own_address,
            "AWSSTAGE_TASK_ARN": task.arn,
            "AWSSTAGE_TASK_DIRECTORY": str(disk),
            "AWSSTAGE_INSTANCES": str(instances),
            "AWSSTAGE_FOUNDERS": str(task.initial_count),
        }
    return variables


def _aws(world: World) -> dict[str, str]:
    """Fargate's variables, and those that keep an SDK on the stage and off the user's profiles."""
    return {
        "AWS_REGION": REGION,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_EXECUTION_ENV": "AWS_ECS_FARGATE",
        "AWS_ENDPOINT_URL": world.endpoint,
        "AWS_DISABLE_HOST_PREFIX_INJECTION": "true",  # DiscoverInstances would ask data-127.…
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }


def _inherited(image: images.Image, disk: Path, stage_variables: bool) -> dict[str, str]:
    """What a task gets of the stage's own environment."""
    variables = {"PATH": os.environ.get("PATH", os.defpath), "HOME": str(disk)}
    if image.entrypoint:
        return variables
    names = _INTERPRETER
    if stage_variables:
        names = (*_PASSED_ON, *(name for name in os.environ if name.startswith("PYTHON")))
    passed = {name: os.environ[name] for name in names if name in os.environ}
    paths = os.pathsep.join(filter(None, sys.path))  # what this process finds, its tasks find
    return {**variables, **passed, "PYTHONPATH": paths, "PYTHONUNBUFFERED": "1"}
