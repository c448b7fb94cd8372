"""The service in version 1 and all around it: what a deployment or a scenario begins with."""

from __future__ import annotations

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
    """``request``: what asks ``deploy`` for version 2. ``assembly``: the folder with the service's
    templates, after so many changes of its configuration."""

    world: World
    configuration: Configuration
    aws: EmbeddedAws
    ecs: EcsEngine
    observer: Observer
    request: Mapping[str, Any]
    assembly: Callable[[Mapping[str, Any]], Path]
