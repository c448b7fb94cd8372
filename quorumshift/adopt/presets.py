"""Finds the presets: a file for each declared server, which ``init`` copies.

Its first line lists the last parts of the server's usual images' names. ``NAME`` stands for
``service.name``.
"""

from __future__ import annotations

import re
from pathlib import Path

from quorumshift import registry

UNTESTED = "NOT TESTED"
"""Begins a comment in a preset that has never run against its server."""
_FOLDER = Path(__file__).parents[2].joinpath(*registry.SERVERS[registry.ANY_SERVER].split("."))
_FILE = """\
# Guards a running cluster with one ECS service for each node.
# TO DO: name your services, network and container. `quorumshift init --from-service` reads them.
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

{preset}
[deployment]
engine = "rolling"
roll_back_others = true # a bad version is rolled back, whoever deployed it
"""


def names() -> tuple[str, ...]:
    """Return the names of all presets."""
    return tuple(sorted(file.stem for file in (_FOLDER / "presets").glob("*.toml")))


def of_image(image: str) -> str:
    """Return the preset for the last part of an image's name; empty: there is none."""
    return next((one for one in names() if image in _read(one)[0].split()[2:]), "")


def text(server: str, name: str) -> str:
    """Return a preset's tables, for the service ``name``."""
    return re.sub(r"\bNAME\b", name, _read(server)[2])


def whole_file(server: str, name: str) -> str:
    """Return a configuration around a preset, with examples for what is in the account."""
    return _FILE.format(name=name, server=server, preset=text(server, name))


def caveats(server: str) -> tuple[str, ...]:
    """Return what the operator must know of a preset."""
    untested = server in names() and UNTESTED in _read(server)[2]
    todo = f"raft.declared: the preset has never run against {server}; try `quorumshift raft check`"
    return (todo,) * untested


def _read(server: str) -> tuple[str, str, str]:
    return (_FOLDER / "presets" / f"{server}.toml").read_text(encoding="utf-8").partition("\n")
