"""Recognises a server by its container. Teams build their own images, so a name is one sign."""

from __future__ import annotations

import functools
import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorumshift import registry
from quorumshift.adopt import presets
from quorumshift.config.schema import rooms
from quorumshift.doctor.service import mapped_ports
from quorumshift.domain.request.images import EcrRegistry, private_registry

_SIDECAR = re.compile(
    r"nginx|envoy|haproxy|traefik|caddy|httpd|proxy|fluent|firelens|log.?router|datadog|newrelic"
    r"|xray|otel|collector|cloudwatch|sidecar",
    re.I,
)
"""Words in a container's or image's name that mark the container as a sidecar."""
_COMMON_PORTS = frozenset({5432, 8080, 8081, 9000})
"""Too many servers use them."""
_SURE = 2
"""The weight of signs that needs no confirmation. One port weighs 1."""


@dataclass(frozen=True, slots=True)
class RunningContainer:
    """A container of the revision that serves.

    ``name``: the container's.
    ``port``: the port on which it gets the load balancer's requests; 0: it gets none.
    ``image``: its image.
    ``ports``: all ports that it maps.
    ``environment``: its plain variables.
    ``secrets``: variable → name, ARN, or ARN and key as ECS writes them.
    ``stop_seconds``: from SIGTERM to SIGKILL; 0: not set.
    ``optional``: the task goes on when it exits.
    ``command``: its entry point and its command.
    ``health_command``: that of its health check; empty: it has none.
    """

    name: str
    port: int
    image: str = ""
    ports: tuple[int, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)
    stop_seconds: int = 0
    optional: bool = False
    command: str = ""
    health_command: str = field(default="", repr=False)

    @property
    def registry(self) -> EcrRegistry | None:
        """The private ECR registry of the container's image; ``None`` if it is from elsewhere."""
        return private_registry(self.image.partition("/")[0])

    @property
    def image_name(self) -> str:
        """The last part of its image's name."""
        return re.split("[:@]", self.image.rpartition("/")[2])[0]

    @property
    def is_sidecar(self) -> bool:
        """Whether the container looks like a proxy, an agent or a job."""
        return self.optional or self.is_agent

    @property
    def is_agent(self) -> bool:
        """Whether it is named like a proxy or an agent, whose health is not the server's."""
        return bool(_SIDECAR.search(f"{self.name} {self.image.split('/')[-1]}"))


def container_of(found: Mapping[str, Any], port: int = 0) -> RunningContainer:
    """Parse a container definition. ``port``: where it gets the load balancer's requests."""
    return RunningContainer(
        name=str(found["name"]),
        port=port,
        image=str(found.get("image") or ""),
        ports=tuple(sorted(mapped_ports(found))),
        environment={one["name"]: one.get("value", "") for one in found.get("environment") or ()},
        secrets={one["name"]: one["valueFrom"] for one in found.get("secrets") or ()},
        stop_seconds=int(found.get("stopTimeout") or 0),
        optional=found.get("essential") is False,
        command=" ".join((*(found.get("entryPoint") or ()), *(found.get("command") or ()))),
        health_command=" ".join((found.get("healthCheck") or {}).get("command") or ()),
    )


class Recognised(NamedTuple):
    """``server``: a server kind or a preset; empty: none. ``weight``: of the signs for it."""

    server: str = ""
    weight: int = 0

    @property
    def is_sure(self) -> bool:
        """Whether more than one port speaks for it."""
        return self.weight >= _SURE


class _Signs(NamedTuple):
    server: str
    programs: tuple[str, ...]
    variables: tuple[str, ...]
    port: int | None
    peer_port: int | None

    def weight(self, one: RunningContainer) -> int:
        """A part of an image's name counts only beside a port: a client's has it too."""
        run = re.findall(r"(?:^|-c |[;&] )(?:exec )?(?:\S*/)?([\w-]+)(?:\.sh)?(?= |$)", one.command)
        ports = {self.port, self.peer_port} & {*one.ports}
        telling = ports - _COMMON_PORTS
        in_name = any(word in self.programs for word in re.split("[-_.]", one.image_name))
        has_variable = any(
            key.startswith(self.variables) for key in (*one.environment, *one.secrets)
        )
        return (
            6 * (one.image_name in self.programs)
            + 4 * any(program in self.programs for program in run)
            + 3 * has_variable
            + 2 * (in_name and bool(ports))
            + (len(ports) if self.port in telling or len(ports) > 1 else 0)
        )


def recognise(containers: Iterable[RunningContainer], *, declared: bool) -> Recognised:
    """Return the server that a task most likely runs. A sidecar counts only if no other container
    has a sign. ``declared``: the presets count too."""
    found = [
        (not one.is_sidecar, Recognised(signs.server, weight))
        for one in containers
        for signs in (*_of_kinds(), *(_of_presets() if declared else ()))
        if (weight := signs.weight(one))
    ]
    return max(found, key=lambda one: (one[0], one[1].weight), default=(0, Recognised()))[1]


@functools.cache
def _of_kinds() -> tuple[_Signs, ...]:
    def each() -> Iterator[_Signs]:
        for name, own in rooms("raft").items():
            kind, usual = registry.server_kind(name), own.defaults
            ports = (usual.get("raft.port"), usual.get("raft.peer_port"))
            if name not in presets.names():  # otherwise the preset lists the signs
                yield _Signs(name, kind.images, kind.variables, *ports)

    return tuple(each())


@functools.cache
def _of_presets() -> tuple[_Signs, ...]:
    def each() -> Iterator[_Signs]:
        for name in presets.names():
            raft = tomllib.loads(presets.text(name, name))["raft"]
            if name != presets.OTHER:
                yield _Signs(name, *presets.signs(name), raft["port"], raft["peer_port"])

    return tuple(each())
