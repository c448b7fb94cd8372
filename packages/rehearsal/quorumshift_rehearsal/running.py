"""The starting point of a rehearsed deployment or scenario."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.server import EmbeddedAws
from quorumshift.config import Configuration
from quorumshift_rehearsal.observer import Observer


@dataclass(frozen=True, slots=True)
class RunningService:
    """A service that is running its old version, and the simulation around it.

    ``request``: the input for the ``deploy`` state machine that deploys the new version.
    ``assembly``: takes extra configuration overrides, and returns the folder of the synthesized
    templates.
    """

    world: World
    configuration: Configuration
    aws: EmbeddedAws
    ecs: EcsEngine
    observer: Observer
    request: Mapping[str, Any]
    assembly: Callable[[Mapping[str, Any]], Path]
