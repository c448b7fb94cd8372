"""Identifies the server that a container runs.

Teams build their own images, so the image name is only one *sign*, alongside the command, the
environment variables and the ports. Each sign has a weight, and the server with the highest total
wins.
"""

import functools
import re
import tomllib
from collections.abc import Iterable
from typing import NamedTuple

from quorumshift import registry
from quorumshift.adopt import presets
from quorumshift.domain.ecs.task_definitions import Container

_SIDECAR_WORDS = re.compile(
    r"nginx|envoy|haproxy|traefik|caddy|httpd|proxy|fluent|firelens|log.?router|datadog|newrelic"
    r"|xray|otel|collector|cloudwatch|sidecar",
    re.I,
)
"""Words in a container's or image's name that mark the container as a sidecar."""
_COMMON_PORTS = frozenset({5432, 8080, 8081, 9000})
"""Ports that too many servers use to identify one."""
_MIN_SURE_WEIGHT = 2
"""The total weight from which the operator needn't confirm the server. A single port weighs 1."""


def is_sidecar(container: Container) -> bool:
    """Whether the container looks like a proxy, an agent or a job."""
    return container.optional or is_agent(container)


def is_agent(container: Container) -> bool:
    """Whether the container or its image is named like a proxy or an agent, whose health says
    nothing about the server."""
    return bool(_SIDECAR_WORDS.search(f"{container.name} {container.image.split('/')[-1]}"))


class ServerMatch(NamedTuple):
    """The best-matching server kind or preset, and the total weight of its signs. ``server`` is
    empty if nothing matched."""

    server: str = ""
    weight: int = 0

    @property
    def is_sure(self) -> bool:
        """Whether the evidence is stronger than a single matching port."""
        return self.weight >= _MIN_SURE_WEIGHT


class _ServerSigns(NamedTuple):
    """What identifies one server: its image and program names, its variable prefixes and its
    default ports."""

    server: str
    programs: tuple[str, ...]
    variables: tuple[str, ...]
    port: int | None
    peer_port: int | None

    def weigh(self, container: Container) -> int:
        """Return the total weight of this server's signs in a container, or 0 if there are none.

        A partial match of the image name counts only together with a port, because a client's image
        may contain the server's name too.
        """
        # The first word of each shell command, without its directory or ".sh".
        executables = re.findall(
            r"(?:^|-c |[;&] )(?:exec )?(?:\S*/)?([\w-]+)(?:\.sh)?(?= |$)", container.command
        )
        ports = {self.port, self.peer_port} & {*container.ports}
        distinctive_ports = ports - _COMMON_PORTS
        # The image's name without its registry, path, tag or digest.
        image_name = re.split("[:@]", container.image.rpartition("/")[2])[0]
        is_in_image_name = any(word in self.programs for word in re.split("[-_.]", image_name))
        has_variable = any(
            key.startswith(self.variables) for key in (*container.environment, *container.secrets)
        )
        signs = (
            (6, image_name in self.programs),
            (4, any(program in self.programs for program in executables)),
            (3, has_variable),
            (2, is_in_image_name and bool(ports)),
            # A port counts on its own only if it's a distinctive client port.
            (len(ports), self.port in distinctive_ports or len(ports) > 1),
        )
        return sum(weight for weight, is_present in signs if is_present)


def recognise_server(containers: Iterable[Container], *, include_presets: bool) -> ServerMatch:
    """Return the server that a task most likely runs. A sidecar counts only if no other container
    matches any server."""
    matches = [
        (is_sidecar(container), ServerMatch(signs.server, weight))
        for container in containers
        for signs in (*_list_built_in_signs(), *(_list_preset_signs() if include_presets else ()))
        if (weight := signs.weigh(container))
    ]
    main_matches = [match for in_sidecar, match in matches if not in_sidecar]
    candidates = main_matches or [match for _, match in matches]
    return max(candidates, key=lambda match: match.weight, default=ServerMatch())


@functools.cache
def _list_built_in_signs() -> tuple[_ServerSigns, ...]:
    """Return the signs of each built-in server kind that has no preset."""
    signs = []
    for name in registry.list_servers():
        kind = registry.server_kind(name)
        defaults = kind.own_keys.defaults
        ports = (defaults.get("raft.port"), defaults.get("raft.peer_port"))
        if name not in presets.list_names():  # otherwise the preset lists the signs
            signs.append(_ServerSigns(name, kind.images, kind.variables, *ports))
    return tuple(signs)


@functools.cache
def _list_preset_signs() -> tuple[_ServerSigns, ...]:
    """Return the signs of each preset except the generic one."""
    signs = []
    for name in presets.list_names():
        raft = tomllib.loads(presets.render_tables(server=name, name=name))["raft"]
        if name != presets.OTHER:
            signs.append(
                _ServerSigns(name, *presets.read_signs(name), raft["port"], raft["peer_port"])
            )
    return tuple(signs)
