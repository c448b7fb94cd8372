"""Reads a container's secrets when its task starts, with the execution role's current policies."""

import json
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.permissions import DENIED
from awsstage.core.world import ACCOUNT, World
from awsstage.ecs.tasks.record import TaskRecord
from awsstage.iam.simulator import role_allows

_ACTION = "secretsmanager:GetSecretValue"
_ARN_PARTS = 7


class CannotResolve(Exception):
    """A secret could not be read; the message names it, never its value."""


def read_secrets(world: World, task: TaskRecord, container: Mapping[str, Any]) -> dict[str, str]:
    """Return a container's secret variables. Raises :class:`CannotResolve`."""
    return {
        entry["name"]: _read_secret(world, task, entry["valueFrom"])
        for entry in container.get("secrets", [])
    }


def _read_secret(world: World, task: TaskRecord, value_from: str) -> str:
    """Return a secret's value. ``value_from`` is a complete or partial Secrets Manager ARN,
    optionally followed by ``:json-key:version-stage:version-id``. Each of those may be empty."""
    parts = value_from.split(":")
    if parts[:3] != ["arn", "aws", "secretsmanager"] or len(parts) < _ARN_PARTS:
        raise CannotResolve(
            f"{value_from}: the simulator supports only Secrets Manager secrets, referenced by ARN"
        )
    arn = ":".join(parts[:_ARN_PARTS])
    key, stage, version = [*parts[_ARN_PARTS:], "", "", ""][:3]
    request = {"SecretId": arn}
    if stage:
        request["VersionStage"] = stage
    if version:
        request["VersionId"] = version
    try:
        secret = world.client("secretsmanager").get_secret_value(**request)
    except ClientError as error:
        code = error.response["Error"]["Code"]
        raise CannotResolve(f"secret {arn} could not be read ({code})") from error
    # IAM compares the policy with the complete ARN, even if the request has a partial one.
    _check_access(task, secret["ARN"])
    text = str(secret["SecretString"])
    if not key:
        return text
    try:
        return str(json.loads(text)[key])
    except ValueError, KeyError, TypeError:
        raise CannotResolve(f"secret {arn} is not JSON with the key {key!r}") from None


def _check_access(task: TaskRecord, arn: str) -> None:
    """Raise :class:`CannotResolve` unless the task's execution role may read the secret."""
    role = task.task_definition.get("executionRoleArn")
    if not role:
        raise CannotResolve(f"the task definition has no executionRoleArn to read {arn} with")
    if not role_allows(role, _ACTION, arn):
        user = f"arn:aws:sts::{ACCOUNT}:assumed-role/{role.rpartition('/')[2]}/{task.id}"
        raise CannotResolve(
            f"{DENIED}: User: {user} is not authorized to perform: {_ACTION} on resource: {arn}"
        )
