"""Extracts the *safeguards* from a configuration, or from a Lambda function's settings.

Safeguards are the settings that protect a deployment, such as checks, approvals and freezes.
Comparing them reveals any that a file has but the deployed stacks lack.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import fields, replace
from typing import TYPE_CHECKING

from quorumshift.config.checks import OwnCheck
from quorumshift.config.keys import get_key_fields
from quorumshift.config.settings import Settings
from quorumshift.domain.request.safeguards import NOT_COMPARED, Safeguards
from quorumshift.domain.serialization import to_json

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration


def safeguards_of_settings(settings: Settings) -> Safeguards:
    """Return the deployed safeguards, except for the alarms, which the settings don't list."""
    return Safeguards(
        steps={step.name: _hash_check(step) for step in settings.checks if step.is_pre_deploy},
        checks={
            check.name: _hash_check(check) for check in settings.checks if not check.is_pre_deploy
        },
        approve=settings.approve,
        irreversible=settings.irreversible,
        freeze=tuple(filter(None, settings.freezes.split("; "))),
        bake=bool(settings.bake_minutes),  # keeps blue running after the handover
        trial=bool(settings.trial_requests),  # the load test of the green tasks
        snapshots=bool(settings.snapshots),
        checksums=settings.requires_checksums,
        tolerance=settings.policy.tolerance,
        minimum_voters=settings.policy.minimum_voters,
        environment=settings.environment_name,
    )


def safeguards_of_configuration(configuration: Configuration) -> Safeguards:
    """Return the safeguards that stacks with this configuration would have."""
    # Settings that are built without a stack have no snapshot bucket, so ``snapshots`` is set here.
    return replace(
        safeguards_of_settings(Settings.unprovisioned(configuration)),
        alarms=configuration.alarms.own,
        snapshots=bool(configuration.raft.snapshot_days),
    )


def hash_task_settings(configuration: Configuration) -> dict[str, str]:
    """Hash each key that reaches the task definition, or each of its entries. As with checks,
    defaults are left out. So is the image tag, because a commit brings its own image."""
    values: dict[str, object] = {}
    for table in fields(configuration):
        section = getattr(configuration, table.name)
        for name, key in ({} if isinstance(section, tuple) else get_key_fields(section)).items():
            value, path = getattr(section, name), f"{table.name}.{name}"
            if key.metadata["in_task"] and isinstance(value, Mapping):
                values |= {f"{path}.{entry}": value[entry] for entry in value}
            elif key.metadata["in_task"] and value != key.default and name != "image_tag":
                values[path] = value
    return {
        path: NOT_COMPARED if "{Token[" in str(value) else _hash(value)
        for path, value in values.items()
    }


def _hash_check(check: OwnCheck) -> str:
    """Hash a check's definition without its timeout. Defaults are left out too, so that the GitHub
    action and stacks from different releases still agree after a key is added."""
    # Using the check's own timeout as the default drops it from ``values``.
    defaults = to_json(OwnCheck(name="", seconds=check.seconds))
    return _hash({key: value for key, value in to_json(check).items() if value != defaults[key]})


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:12]
