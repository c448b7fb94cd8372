"""Makes the simulated services look like the playground's, for the manual's examples.

The simulation has no zones and one task definition family, which starts at ``sample:11``. In the
playground, each service has its own family and zone. This module translates ECS's responses, so the
CLI's output needs no editing. The guard and its ECS cluster get the names that ``init`` writes in
the playground.
"""

import contextlib
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from guard_tests.crash.world import RollingWorld
from guard_tests.simulations import terminal
from tests.docs.playground_names import CLUSTER, GUARD
from tests.sample import DEFINITION

_ZONES = {"node-1": "us-east-1a", "node-2": "us-east-1b", "node-3": "us-east-1c"}
_REVISION_OFFSET = 10
_KEYS_WITH_SERVICE_NAME = ("group", "serviceName", "serviceArn", "service", "taskDefinition")


@contextlib.contextmanager
def playground(shape: str, folder: Path, faults: str = "") -> Iterator[terminal.GuardTerminal]:
    """Yield a ``Terminal`` for an idle guarded cluster that has the playground's names."""
    with use_playground_names(), terminal.terminal(shape, folder, faults) as cli:
        cli.install_stack()
        yield cli


@contextlib.contextmanager
def use_playground_names() -> Iterator[None]:
    """Rename the simulated clusters that are created in this block."""
    make_settings = RollingWorld._make_settings
    original_call = RollingWorld._call
    original_installed = RollingWorld._installed

    def call(world: RollingWorld, api: str, operation: str, request: Any) -> Any:
        send = partial(original_call, world, api, operation)
        if operation == "invoke":
            request = {**request, "FunctionName": request["FunctionName"].replace(GUARD, "sample")}
        return _call_ecs(send, {**request}) if api == "ecs" else send(request)

    def installed(world: RollingWorld) -> Any:
        state = original_installed(world)
        good = {
            service: replace(version, revision=_translate_response(version.revision, service))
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
    service = _find_service_name(request)
    if revision_match := re.search(r"node-\d:(\d+)$", request.get("taskDefinition", "")):
        request["taskDefinition"] = f"{DEFINITION}{int(revision_match[1]) + _REVISION_OFFSET}"
    return _translate_response(send(request), service)


def _find_service_name(fields: dict[str, Any]) -> str:
    match = re.search(r"node-\d", str([fields.get(key) for key in _KEYS_WITH_SERVICE_NAME]))
    return match[0] if match else ""


def _translate_response(value: Any, service: str) -> Any:
    if isinstance(value, list):
        return [_translate_response(item, service) for item in value]
    if isinstance(value, dict):
        service = _find_service_name(value) or service
        zone = {"availabilityZone": _ZONES[service]} if "group" in value else {}
        return {key: _translate_response(item, service) for key, item in value.items()} | zone
    if service and isinstance(value, str) and value.startswith(DEFINITION):
        revision = int(value.removeprefix(DEFINITION)) - _REVISION_OFFSET
        return f"{DEFINITION.removesuffix('sample:')}{service}:{revision}"
    return value
