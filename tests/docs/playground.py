"""Makes the simulated services look like the playground's, for the manual's examples.

The simulation has one family, which begins at ``sample:11``, and no zones. In the playground each
service has its own family and zone. ECS's answers are translated, so the output stays the real one.
The guard and its ECS cluster get the names that ``init`` writes there.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from tests.crash.rolling.world import RollingWorld
from tests.engines.rolling import terminal
from tests.sample import DEFINITION

GUARD, CLUSTER = "node", "main"
_ZONES = {"node-1": "us-east-1a", "node-2": "us-east-1b", "node-3": "us-east-1c"}
_REVISIONS_BEFORE = 10
_NAME_A_SERVICE = ("group", "serviceName", "serviceArn", "service", "taskDefinition")


@contextlib.contextmanager
def playground(shape: str, folder: Path, faults: str = "") -> Iterator[terminal.Terminal]:
    """A guarded cluster at rest, as ``terminal`` gives it."""
    with like_the_playground(), terminal.terminal(shape, folder, faults) as at:
        yield at


@contextlib.contextmanager
def like_the_playground() -> Iterator[None]:
    """Rename the simulated clusters that are created in this block."""
    make_settings = RollingWorld._make_settings
    simulated = RollingWorld._call
    stored = RollingWorld._installed

    def call(world: RollingWorld, api: str, operation: str, request: Any) -> Any:
        send = partial(simulated, world, api, operation)
        if operation == "invoke":
            request = {**request, "FunctionName": request["FunctionName"].replace(GUARD, "sample")}
        return _call_ecs(send, {**request}) if api == "ecs" else send(request)

    def installed(world: RollingWorld) -> Any:
        state = stored(world)
        good = {
            service: replace(version, revision=_translated(version.revision, service))
            for service, version in state.good.items()
        }
        return replace(state, good=good)

    def settings(world: RollingWorld, engine: str) -> Any:
        return replace(make_settings(world, engine), dashboard=GUARD)

    with (
        mock.patch.multiple(
            RollingWorld, _call=call, _installed=installed, _make_settings=settings
        ),
        mock.patch.multiple(
            terminal,
            _CONFIGURATION=terminal._CONFIGURATION.replace("sample", GUARD),
            _PER_NODE=terminal._PER_NODE.replace("[names]", f'[names]\ncluster = "{CLUSTER}"'),
        ),
    ):
        yield


def _call_ecs(send: Callable[[Any], Any], request: dict[str, Any]) -> Any:
    service = _service_of(request)
    if own := re.search(r"node-\d:(\d+)$", request.get("taskDefinition", "")):
        request["taskDefinition"] = f"{DEFINITION}{int(own[1]) + _REVISIONS_BEFORE}"
    return _translated(send(request), service)


def _service_of(fields: dict[str, Any]) -> str:
    named = re.search(r"node-\d", str([fields.get(key) for key in _NAME_A_SERVICE]))
    return named[0] if named else ""


def _translated(value: Any, service: str) -> Any:
    if isinstance(value, list):
        return [_translated(item, service) for item in value]
    if isinstance(value, dict):
        service = _service_of(value) or service
        zone = {"availabilityZone": _ZONES[service]} if "group" in value else {}
        return {key: _translated(item, service) for key, item in value.items()} | zone
    if service and isinstance(value, str) and value.startswith(DEFINITION):
        revision = int(value.removeprefix(DEFINITION)) - _REVISIONS_BEFORE
        return f"{DEFINITION.removesuffix('sample:')}{service}:{revision}"
    return value
