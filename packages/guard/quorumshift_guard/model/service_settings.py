"""Reads a service's *setup*: the settings in an ECS service revision besides the task definition.

UpdateService keeps any setting that a call omits, so a rollback must pass each one that has changed
(ECS API Reference, "ServiceRevision"). A setup is represented as a JSON string.
"""

import json
from collections.abc import Collection, Mapping
from typing import Any

from quorumshift_guard.model.versions import fingerprint

_DEPLOYMENT_SETTINGS: Mapping[str, Any] = {
    "networkConfiguration": None,
    "platformVersion": None,
    "capacityProviderStrategy": [],
    "serviceConnectConfiguration": {"enabled": False},
    "volumeConfigurations": [],
    "vpcLatticeConfigurations": [],
}
_SERVICE_SETTINGS: Mapping[str, Any] = {"loadBalancers": [], "serviceRegistries": []}
_RESET_VALUES = {**_DEPLOYMENT_SETTINGS, **_SERVICE_SETTINGS}
"""Each UpdateService parameter → the value that clears it, or ``None`` if it can't be cleared."""


def extract_setup(service: Mapping[str, Any], primary: Mapping[str, Any]) -> str:
    """Return the setup of a service's primary deployment as canonical JSON, without unset
    values."""
    settings = {
        key: (service if key in _SERVICE_SETTINGS else primary).get(key) for key in _RESET_VALUES
    }
    in_use = {
        key: value for key, value in settings.items() if value and value != _RESET_VALUES[key]
    }
    return json.dumps(_sort_recursively(in_use), separators=(",", ":"))


def hash_settings(setup: str) -> str:
    """Return a comma-separated hash of each setting. The subnets count as a setting of their own.

    The order is stored, so add new settings at the end. Names are left out to save space, because
    an execution's data holds several versions of every service.
    """
    settings = json.loads(setup)
    network = settings.get("networkConfiguration", {}).get("awsvpcConfiguration", {})
    values = [network.pop("subnets", None), *map(settings.get, _RESET_VALUES)]
    return ",".join(fingerprint(json.dumps(value))[:8] if value else "" for value in values)


def build_update_parameters(current: str, wanted: str) -> dict[str, Any]:
    """Return the UpdateService parameters that change the ``current`` setup to the ``wanted``
    one."""
    old, new = ({**_RESET_VALUES, **json.loads(setup)} for setup in (current, wanted))
    return {key: new[key] for key in _RESET_VALUES if new[key] not in (old[key], None)}


def list_retry_omissions(
    names: Collection[str], *, reverts_revision: bool
) -> list[tuple[str, ...]]:
    """Return which of a rollback's parameters to leave out in each retry, fewest first.

    ECS rejects the whole call for a single setting, such as a deleted security group, or a volume
    whose role the guard may not pass. No retry is made that would revert nothing at all, so
    every setting is omitted only if the call also ``reverts_revision`` (changes the revision).
    """
    settings = tuple(name for name in _RESET_VALUES if name in names)
    fallbacks = dict.fromkeys([*((name,) for name in settings), settings])
    if not (settings and reverts_revision):
        del fallbacks[settings]
    return list(fallbacks)


def _sort_recursively(value: Any) -> Any:
    """Sort all keys and lists, because ECS returns them in no fixed order."""
    if isinstance(value, Mapping):
        return {key: _sort_recursively(value[key]) for key in sorted(value)}
    return sorted(map(_sort_recursively, value), key=str) if isinstance(value, list) else value
