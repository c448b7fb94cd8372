"""Lists the server kinds and the engines by name, and says what a configuration needs of them.

Each has its own package, which is imported only on demand. So a function loads the kind and the
engine of its service, and no other. Code outside ``config`` uses ``quorumshift/registry.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.config.keys import ConfigExtension
from quorumshift.domain.errors import InvalidConfiguration

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.domain.cluster.policy import Capabilities

GUARD = "quorumshift_guard"
"""The package with the ``rolling`` engine and the servers that only it supports. A blue/green
service's Lambda functions and its copy of the GitHub action don't include it."""
SERVERS = {
    "etcd": "quorumshift.servers.etcd",
    "http": "quorumshift.servers.http",
    "nats": "quorumshift_guard.servers.nats",
    "snaketron": "quorumshift.servers.snaketron",
    "zookeeper": "quorumshift_guard.servers.zookeeper",
    "vault": "quorumshift_guard.servers.vault",
    "consul": "quorumshift_guard.servers.consul",
    "nomad": "quorumshift_guard.servers.nomad",
    "kafka": "quorumshift_guard.servers.kafka",
    "declared": "quorumshift_guard.servers.declared",
}
"""``raft.dialect`` → the package that defines ``KIND``. The first is the default."""
OWN_RAFT = "http"
"""The kind for a Raft that is built into a team's service: the default of ``raft check``."""
ANY_SERVER = "declared"
"""The kind for a server that is described, and has the folder ``presets``."""
ENGINES = {
    "codedeploy": "quorumshift.engines.codedeploy",
    "ecs": "quorumshift.engines.ecs",
    "rolling": "quorumshift_guard.engine",
}
"""``deployment.engine`` → the package that defines ``ENGINE``. The first is the default."""


class GuardNotIncluded(InvalidConfiguration):
    """Something needs the guard, but this copy of the code was built for a blue/green service."""


class KindRules(Protocol):
    """The part of ``servers.base.ServerKind`` on which a configuration depends."""

    name: str
    own_keys: ConfigExtension
    full_capabilities: Capabilities
    counts_votes: bool
    is_own_code: bool

    def more_peer_ports(self, configuration: Configuration) -> tuple[int, ...]: ...

    def snapshot_port(self, configuration: Configuration) -> int: ...

    def is_called(self, configuration: Configuration) -> bool: ...


def kind_rules(name: str) -> KindRules:
    """Return the server kind of that name. Raises ``InvalidConfiguration``."""
    return kind_package(name).KIND


def engine_keys(name: str) -> ConfigExtension:
    """Return the keys and rules of the engine of that name. Raises ``InvalidConfiguration``."""
    if not is_included(_path("engine", name, ENGINES)):
        return ConfigExtension()
    return engine_package(name).ENGINE.own_keys


def kind_keys(name: str) -> ConfigExtension:
    """Return the keys and rules of the server kind of that name. Raises ``InvalidConfiguration``.

    Without the guard, its servers and its engine have none. A stack's update check can then still
    read an earlier configuration that names them, and refuse the change.
    """
    if not is_included(_path("server type", name, SERVERS)):
        return ConfigExtension()
    return kind_rules(name).own_keys


@cache
def has_guard() -> bool:
    """Whether this copy of the code includes the guard."""
    return find_spec(GUARD) is not None


def is_included(package: str) -> bool:
    """Whether this copy of the code includes the package of a server kind or an engine."""
    return not package.startswith(GUARD) or has_guard()


def guard_module(name: str) -> Any:
    """Import a module of the guard's package. Raises ``GuardNotIncluded``."""
    return _import(f"{GUARD}.{name}")


def kind_package(name: str) -> Any:
    """Import a server kind's package. Raises ``InvalidConfiguration``."""
    return _import(_path("server type", name, SERVERS))


def engine_package(name: str, module: str = "") -> Any:
    """Import an engine's package, or a module of it. Raises ``InvalidConfiguration``."""
    return _import(f"{_path('engine', name, ENGINES)}.{module}".rstrip("."))


def _import(module: str) -> Any:
    if not is_included(module):
        raise GuardNotIncluded(
            'this requires the "rolling" engine, but this copy of quorumshift was built for a '
            "blue/green service. If the service has a guard, run `quorumshift install` to update "
            "the copy"
        )
    return import_module(module)


def _path(what: str, name: str, known: Mapping[str, str]) -> str:
    if name not in known:
        raise InvalidConfiguration(
            f"unknown {what} {name!r} (valid values: {', '.join(known)}). Fix it in "
            "quorumshift.toml and redeploy the stack"
        )
    return known[name]
