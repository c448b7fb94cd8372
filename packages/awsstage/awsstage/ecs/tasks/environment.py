"""The environment a task's process gets: the container's own, its secrets, and Fargate's."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Protocol

import botocore.exceptions

from awsstage.cloudmap.hosts import resolver_variables
from awsstage.cloudmap.registry import CloudMap
from awsstage.core.world import REGION, World
from awsstage.ecr import images
from awsstage.ecs.tasks.agent import Agent
from awsstage.ecs.tasks.processes import Reaper
from awsstage.ecs.tasks.record import TaskRecord

_PASSED_ON = ("PATH", "HOME", "VIRTUAL_ENV")
_INTERPRETER = ("PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX")
"""What the stage's own Python needs to run a module as it runs the stage."""
_SECRET_ARN_PARTS = 7


class CannotResolve(Exception):
    """A secret could not be read; the message names it, never its value."""


class Host(Protocol):
    """What all tasks share; see ``EcsEngine``."""

    stage_variables: bool
    least_start_seconds: float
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
        **{
            entry["name"]: secret(world, entry["valueFrom"])
            for entry in container.get("secrets", [])
        },
        **host.agent.admit(task),
    }
    variables |= resolver_variables(host.cloud_map.hosts, variables.get("PYTHONPATH", ""))
    if host.stage_variables:
        variables |= {
            "AWSSTAGE_TASK_ADDRESS": task.own_address,
            "AWSSTAGE_TASK_ARN": task.arn,
            "AWSSTAGE_TASK_DIRECTORY": str(disk),
            "AWSSTAGE_INSTANCES": str(instances),
            "AWSSTAGE_FOUNDERS": str(task.initial_count),
        }
    return variables


def secret(world: World, value_from: str) -> str:
    """The value that ``valueFrom`` of a task definition stands for: a Secrets Manager ARN, whole or
    without the characters that end it, optionally followed by
    ``:json-key:version-stage:version-id`` (each may be empty)."""
    parts = value_from.split(":")
    if parts[:3] != ["arn", "aws", "secretsmanager"] or len(parts) < _SECRET_ARN_PARTS:
        raise CannotResolve(
            f"{value_from}: the simulator supports only Secrets Manager secrets, referenced by ARN"
        )
    arn = ":".join(parts[:_SECRET_ARN_PARTS])
    key, stage, version = [*parts[_SECRET_ARN_PARTS:], "", "", ""][:3]
    which: dict[str, Any] = {"SecretId": arn}
    if stage:
        which["VersionStage"] = stage
    if version:
        which["VersionId"] = version
    try:
        text = str(world.client("secretsmanager").get_secret_value(**which)["SecretString"])
    except botocore.exceptions.ClientError as error:
        code = error.response["Error"]["Code"]
        raise CannotResolve(f"secret {arn} could not be read ({code})") from error
    if not key:
        return text
    try:
        return str(json.loads(text)[key])
    except (ValueError, KeyError, TypeError):
        raise CannotResolve(f"secret {arn} is not JSON with the key {key!r}") from None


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
