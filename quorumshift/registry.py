"""Finds a server kind, an engine or a module of the guard by its name.

``quorumshift/config/choices.py`` lists them.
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
    guard_module,
    has_guard,
    is_included,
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
    "guard_module",
    "has_guard",
    "list_engines",
    "list_servers",
    "server_kind",
]


def list_servers() -> list[str]:
    """List the server kinds that this copy of the code includes."""
    return [name for name, package in SERVERS.items() if is_included(package)]


def list_engines() -> list[str]:
    """List the engines that this copy of the code includes."""
    return [name for name, package in ENGINES.items() if is_included(package)]


def server_kind(name: str) -> ServerKind:
    """Return the server kind of that name. Raises ``InvalidConfiguration``."""
    return kind_package(name).KIND


def engine(name: str) -> Engine:
    """Return the engine of that name. Raises ``InvalidConfiguration``."""
    return engine_package(name).ENGINE


def engine_of_controller(controller: str) -> str:
    """Return the name of the engine for a deployment controller other than ECS; empty: none."""
    return next((name for name in list_engines() if engine(name).controller == controller), "")
