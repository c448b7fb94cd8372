"""Lists the server kinds and the engines by name, and says what a configuration needs of them.

Each has its own package, which is imported only on demand. So a function loads the kind and the
engine of its service, and no other. Code outside ``config`` uses ``quorumshift/registry.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.domain.errors import InvalidConfiguration

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.keys import ConfigExtension
    from quorumshift.domain.cluster.policy import Capabilities

SERVERS = {
    "etcd": "quorumshift.servers.etcd",
    "http": "quorumshift.servers.http",
    "nats": "quorumshift.servers.nats",
    "snaketron": "quorumshift.servers.snaketron",
    "zookeeper": "quorumshift.servers.zookeeper",
    "vault": "quorumshift.servers.vault",
    "consul": "quorumshift.servers.consul",
    "nomad": "quorumshift.servers.nomad",
    "kafka": "quorumshift.servers.kafka",
    "declared": "quorumshift.servers.declared",
}
"""``raft.dialect`` → the package that defines ``KIND``. The first is the default."""
OWN_RAFT = "http"
"""The kind for a Raft that is built into a team's service: the default of ``raft check``."""
ANY_SERVER = "declared"
"""The kind for a server that is described, and has the folder ``presets``."""
ENGINES = {
    "codedeploy": "quorumshift.engines.codedeploy",
    "ecs": "quorumshift.engines.ecs",
    "rolling": "quorumshift.engines.rolling",
}
"""``deployment.engine`` → the package that defines ``ENGINE``. The first is the default."""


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
    return engine_package(name).ENGINE.own_keys


def kind_package(name: str) -> Any:
    """Import a server kind's package. Raises ``InvalidConfiguration``."""
    return import_module(_path("server type", name, SERVERS))


def engine_package(name: str, module: str = "") -> Any:
    """Import an engine's package, or a module of it. Raises ``InvalidConfiguration``."""
    return import_module(f"{_path('engine', name, ENGINES)}.{module}".rstrip("."))


def _path(what: str, name: str, known: Mapping[str, str]) -> str:
    if name not in known:
        raise InvalidConfiguration(
            f"unknown {what} {name!r} (valid values: {', '.join(known)}). Fix it in "
            "quorumshift.toml and redeploy the stack"
        )
    return known[name]
