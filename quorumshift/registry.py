"""Finds a server kind or an engine by its name. ``quorumshift/config/choices.py`` lists them.

Code outside its package asks the object; it never compares the name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.config.choices import (
    ANY_SERVER,
    ENGINES,
    OWN_RAFT,
    SERVERS,
    engine_package,
    kind_package,
)

if TYPE_CHECKING:
    from quorumshift.engines.base import Engine
    from quorumshift.servers.base import ServerKind

__all__ = [
    "ANY_SERVER",
    "ENGINES",
    "OWN_RAFT",
    "SERVERS",
    "engine",
    "engine_of_controller",
    "engine_package",
    "server_kind",
]


def server_kind(name: str) -> ServerKind:
    """Return the server kind of that name. Raises ``InvalidConfiguration``."""
    return kind_package(name).KIND


def engine(name: str) -> Engine:
    """Return the engine of that name. Raises ``InvalidConfiguration``."""
    return engine_package(name).ENGINE


def engine_of_controller(controller: str) -> str:
    """Return the name of the engine for a deployment controller other than ECS; empty: none."""
    return next((name for name in ENGINES if engine(name).controller == controller), "")
