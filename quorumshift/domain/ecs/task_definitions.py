"""A task definition and its containers. The values of their variables must never be printed."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.arns import arn_suffix

type Json = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Container:
    """A container definition.

    ``ports``: every mapped container port in ascending order, with ranges expanded.
    ``stop_timeout``: the seconds between SIGTERM and SIGKILL, or ``None`` for ECS's default.
    ``secrets``: each secret variable's ``valueFrom``: a name, an ARN, or an ARN with a JSON key.
    ``optional``: the container isn't essential, so the task continues if it exits or is unhealthy.
    ``command``: the entry point followed by the command.
    ``health_command``: the health check's command, which is empty if there is no health check.
    """

    name: str = ""
    image: str = ""
    ports: tuple[int, ...] = ()
    stop_timeout: int | None = None
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    secrets: Mapping[str, str] = field(default_factory=dict)
    optional: bool = False
    command: str = field(default="", repr=False)
    health_command: str = field(default="", repr=False)
    log_driver: str = ""
    log_options: Mapping[str, str] = field(default_factory=dict, repr=False)
    described: Json = field(default_factory=dict, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Definition:
    """A task definition. The defaults stand for one that couldn't be read.

    ``architecture``: ``x86_64`` or ``arm64``, or empty if the task definition doesn't set it.
    ``cpu``, ``memory``: the task's size in CPU units and MiB, or 0 if it isn't set.
    """

    arn: str = ""
    containers: tuple[Container, ...] = ()
    network_mode: str = ""
    task_role: str = ""
    execution_role: str = ""
    family: str = ""
    architecture: str = ""
    cpu: int = 0
    memory: int = 0
    is_active: bool = False
    described: Json = field(default_factory=dict, repr=False, compare=False)

    @property
    def short_name(self) -> str:
        """The revision as ``family:revision``."""
        return arn_suffix(self.arn)

    @property
    def host_ports(self) -> dict[int, int]:
        """Each container port's host port, or 0 if that's dynamic. Empty with awsvpc."""
        is_bridged = self.network_mode == "bridge"
        return {
            port: (mapping.get("hostPort") or 0) if is_bridged else port
            for container in self.containers
            for mapping in container.described.get("portMappings") or ()
            if self.network_mode != "awsvpc" and (port := mapping.get("containerPort"))
        }

    def find_container(self, *names: str, ports: Iterable[int] = ()) -> Container | None:
        """Find the container that maps one of the ports, or else has one of the names. Both are
        tried in order."""
        matches = [
            *(each for port in ports for each in self.containers if port in each.ports),
            *(each for name in names for each in self.containers if each.name == name),
        ]
        return matches[0] if matches else None


def parse_definition(definition: Json) -> Definition:
    """Parse a registered revision, or the parameters for RegisterTaskDefinition."""
    return Definition(
        arn=definition.get("taskDefinitionArn", ""),
        containers=tuple(map(parse_container, definition["containerDefinitions"])),
        network_mode=definition.get("networkMode") or "bridge",
        task_role=definition.get("taskRoleArn", ""),
        execution_role=definition.get("executionRoleArn", ""),
        family=definition.get("family", ""),
        architecture=definition.get("runtimePlatform", {}).get("cpuArchitecture", "").lower(),
        cpu=parse_number(definition.get("cpu")),
        memory=parse_number(definition.get("memory")),
        is_active=definition.get("status", "ACTIVE") == "ACTIVE",
        described=definition,
    )


def parse_container(container: Json) -> Container:
    variables = container.get("environment") or ()
    logging = container.get("logConfiguration") or {}
    return Container(
        name=container.get("name", ""),
        image=container.get("image") or "",
        ports=_parse_ports(container.get("portMappings") or ()),
        stop_timeout=container.get("stopTimeout"),
        environment={variable.get("name", ""): variable.get("value", "") for variable in variables},
        secrets={secret["name"]: secret["valueFrom"] for secret in container.get("secrets") or ()},
        optional=container.get("essential") is False,
        command=" ".join((*(container.get("entryPoint") or ()), *(container.get("command") or ()))),
        health_command=" ".join((container.get("healthCheck") or {}).get("command") or ()),
        log_driver=logging.get("logDriver", ""),
        log_options=logging.get("options") or {},
        described=container,
    )


def parse_number(text: object) -> int:
    """Parse a number that AWS returns as text. Return 0 for anything else."""
    return int(str(text)) if str(text).isdecimal() else 0


def _parse_ports(mappings: Iterable[Json]) -> tuple[int, ...]:
    """Skip a malformed range, which can only come from a file that ECS is about to reject."""
    ports: set[int] = set()
    for mapping in mappings:
        text = str(mapping.get("containerPort") or mapping.get("containerPortRange"))
        if match := re.fullmatch(r"(\d{1,5})(?:-(\d{1,5}))?", text):
            ports.update(range(int(match[1]), int(match[2] or match[1]) + 1))
    return tuple(sorted(ports))
