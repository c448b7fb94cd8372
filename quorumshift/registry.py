"""The server kinds and the engines, by the names that a configuration gives them.

Each has its own package, which is imported only on demand. So a function loads the kind and the
engine of its service, and no other. Code outside that package asks the object; it never compares
the name.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any

from quorumshift.domain.errors import InvalidConfiguration

if TYPE_CHECKING:
    from quorumshift.engines.base import Engine
    from quorumshift.servers.base import ServerKind

SERVERS = {
    "etcd": "quorumshift.servers.etcd",
    "http": "quorumshift.servers.http",
    "nats": "quorumshift.servers.nats",
    "snaketron": "quorumshift.servers.snaketron",
    "zookeeper": "quorumshift.servers.zookeeper",
    "vault": "quorumshift.servers.vault",
    "consul": "quorumshift.servers.consul",
    "nomad": "quorumshift.servers.nomad",
}
"""``raft.dialect`` → the package that defines ``KIND``. The first is the default."""
OWN_RAFT = "http"
"""The kind for a Raft that is built into a team's service: the default of ``raft check``."""
ENGINES = {
    "codedeploy": "quorumshift.engines.codedeploy",
    "ecs": "quorumshift.engines.ecs",
    "rolling": "quorumshift.engines.rolling",
}
"""``deployment.engine`` → the package that defines ``ENGINE``. The first is the default."""


def server_kind(name: str) -> ServerKind:
    """Return the server kind of that name. Raises ``InvalidConfiguration``."""
    return _room("server kind", name, SERVERS).KIND


def engine(name: str) -> Engine:
    """Return the engine of that name. Raises ``InvalidConfiguration``."""
    return _room("engine", name, ENGINES).ENGINE


def _room(what: str, name: str, known: Mapping[str, str]) -> Any:
    if name not in known:
        raise InvalidConfiguration(
            f"{what} {name!r} is not known; allowed: {', '.join(known)}. "
            "Correct it in quorumshift.toml and deploy the stack"
        )
    return import_module(known[name])
