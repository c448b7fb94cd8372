"""Finds the presets: a file for each declared server, which ``init`` copies.

Its first line lists the signs by which ``recognition`` knows the server. ``NAME`` stands for
``service.name``. It may have a section for nodes with volumes, and one for nodes without.
"""

from __future__ import annotations

import re
from pathlib import Path

from quorumshift import registry

UNTESTED = "NOT TESTED"
"""Begins a comment in a preset that has never run against its server."""
OTHER = "other"
_SECTIONS = re.compile(
    r"# With volumes:\n(.*)# On disks that end with their tasks:\n(.*)# In both cases:\n", re.S
)
_FOLDER = Path(__file__).parents[2].joinpath(*registry.SERVERS[registry.ANY_SERVER].split("."))
_FILE = """\
# Guards a running cluster with one ECS service for each node.
# TO DO: fill in your services, network and container, or use `quorumshift init --from-service`.
format = 3

[service]
name = "{name}"
container = "{server}"
desired_count = 3

[cluster]
services = ["{name}-1", "{name}-2", "{name}-3"]

[adopt]
vpc = "vpc-00000000"
private_subnets = ["subnet-00000001", "subnet-00000002", "subnet-00000003"]
tasks_security_group = "sg-00000000"
cluster = true
service = true

[names]
cluster = "{name}"
family = "{name}-1"
by_region = true

{preset}
[deployment]
engine = "rolling"
roll_back_others = true # roll back a bad version even if another tool deployed it
"""


def names() -> tuple[str, ...]:
    """Return the names of all presets."""
    return tuple(sorted(file.stem for file in (_FOLDER / "presets").glob("*.toml")))


def signs(server: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of a server's images and programs, and how its own variables begin."""
    images, variables = (part.partition(":")[2].split() for part in _read(server)[0].split(";"))
    return tuple(images), tuple(variables)


def text(server: str, name: str, *, empty_disks: bool = False) -> str:
    """Return a preset's tables, for the service ``name``."""
    chosen = _SECTIONS.sub(lambda found: found[1 + empty_disks], _read(server)[2])
    return re.sub(r"\bNAME\b", name, chosen)


def for_unknown(name: str, port: int, peer_port: int, ready: str) -> str:
    """Return the preset ``other`` with these ports and this line, as far as they are known."""
    found = text(OTHER, name)
    if port:
        found = found.replace("port = 8080 #", f"port = {port} #")
        found = found.replace("peer_port = 8081 #", f"peer_port = {peer_port} #")
    return found.replace('ready = "/ready"', ready, 1) if ready else found


def whole_file(server: str, name: str) -> str:
    """Return a configuration around a preset, with examples for what is in the account."""
    return _FILE.format(name=name, server=server, preset=text(server, name))


def caveats(server: str) -> tuple[str, ...]:
    """Return what the operator must know of a preset."""
    if server not in names() or UNTESTED not in (preset := _read(server)[2]):
        return ()
    how = "with `quorumshift raft check` and in staging" if "\nready =" in preset else "in staging"
    return (
        f"raft.declared: the {server} preset is experimental, and has not been tested against a "
        f"real server. Try it {how} first",
    )


def _read(server: str) -> tuple[str, str, str]:
    return (_FOLDER / "presets" / f"{server}.toml").read_text(encoding="utf-8").partition("\n")
