"""Reads a service's *setup*: what ECS's service revision holds beside the task definition.

UpdateService keeps whatever a call leaves out. So a rollback must name each part that has changed
(ECS API Reference, "ServiceRevision").
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Any

from quorumshift.guard.model.versions import fingerprint

_OF_DEPLOYMENT: Mapping[str, Any] = {
    "networkConfiguration": None,
    "platformVersion": None,
    "capacityProviderStrategy": [],
    "serviceConnectConfiguration": {"enabled": False},
    "volumeConfigurations": [],
    "vpcLatticeConfigurations": [],
}
_OF_SERVICE: Mapping[str, Any] = {"loadBalancers": [], "serviceRegistries": []}
_REMOVED = {**_OF_DEPLOYMENT, **_OF_SERVICE}
"""A parameter of UpdateService → the value that removes it; ``None``: there is none."""


def read(service: Mapping[str, Any], primary: Mapping[str, Any]) -> str:
    """Return the setup of a service's primary deployment, as JSON."""
    parts = {key: (service if key in _OF_SERVICE else primary).get(key) for key in _REMOVED}
    given = {key: value for key, value in parts.items() if value and value != _REMOVED[key]}
    return json.dumps(_ordered(given), separators=(",", ":"))


def hashes(setup: str) -> str:
    """Return a comma-separated hash of each setting. The subnets count as a setting of their own.

    The order is stored, so add new settings at the end. Names are left out to save space, because
    an execution's data holds several versions of every service.
    """
    settings = json.loads(setup)
    network = settings.get("networkConfiguration", {}).get("awsvpcConfiguration", {})
    values = [network.pop("subnets", None), *map(settings.get, _REMOVED)]
    return ",".join(fingerprint(json.dumps(value))[:8] if value else "" for value in values)


def parameters(now: str, wanted: str) -> dict[str, Any]:
    """Return the parameters of UpdateService that turn one setup into the other."""
    old, new = ({**_REMOVED, **json.loads(setup)} for setup in (now, wanted))
    return {key: new[key] for key in _REMOVED if new[key] not in (old[key], None)}


def omissions(names: Collection[str], *, restores_revision: bool) -> list[tuple[str, ...]]:
    """Return which of a rollback's parameters to leave out in each retry, fewest first.

    ECS rejects the whole call for a single setting, such as a deleted security group, or a volume
    whose role the guard may not pass. No retry is made that would restore nothing at all.
    """
    settings = tuple(name for name in _REMOVED if name in names)
    fallbacks = dict.fromkeys([*((name,) for name in settings), settings])
    if not (settings and restores_revision):
        del fallbacks[settings]
    return list(fallbacks)


def _ordered(value: Any) -> Any:
    """Sort all keys and lists, because ECS keeps no order."""
    if isinstance(value, Mapping):
        return {key: _ordered(value[key]) for key in sorted(value)}
    return sorted(map(_ordered, value), key=str) if isinstance(value, list) else value
