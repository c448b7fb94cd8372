"""Finds a team's Dockerfile, and takes the service's port from it."""

import re
import string
import tomllib
from pathlib import Path

from quorumshift.config.folders import find_root
from quorumshift.files import BadFile, read_text

_INSTRUCTION = re.compile(r"^[ \t]*(FROM|EXPOSE|ARG|ENV)[ \t]+(.*)", re.I | re.M)


def find_context(folder: Path) -> Path:
    """Return the nearest folder of the repository that has a Dockerfile, or else ``folder``."""
    root = find_root(folder)
    folders = (path for path in (folder, *folder.parents) if path.is_relative_to(root))
    return next((path for path in folders if (path / "Dockerfile").exists()), folder)


def list_exposed_ports(text: str) -> list[int]:
    """Return the TCP ports that the last stage exposes, including those of a stage it extends."""
    stages: dict[str, list[int]] = {}
    variables: dict[str, str] = {}
    ports: list[int] = []
    for instruction, arguments in _INSTRUCTION.findall(re.sub(r"\\\s*\n", " ", text)):
        words = [word for word in re.findall(r"""[^\s"']+""", arguments) if word[:2] != "--"]
        if instruction.upper() == "FROM" and words:
            ports = stages[words[-1].lower()] = [*stages.get(words[0].lower(), ())]
        elif instruction.upper() == "EXPOSE":
            expanded = string.Template(" ".join(words)).safe_substitute(variables).lower()
            ports += map(int, re.findall(r"(?<!\S)([1-9]\d{0,4})(?:/tcp)?(?!\S)", expanded))
        else:
            variables |= dict(re.findall(r"""(\w+)[= ]["']?(\d+)\b""", arguments))
    return list(dict.fromkeys(ports))


def fit_port(draft: str, dockerfile: Path) -> tuple[str, list[str]]:
    """Return the draft with the Dockerfile's port as ``service.port``, and any to-dos.

    Clients can reach that port, so a Raft port moves if it's the only one that is exposed.
    """
    try:
        exposed = list_exposed_ports(read_text(dockerfile))
    except BadFile as error:
        return draft, [f"add a Dockerfile, or set build.dockerfile and build.context ({error})"]
    tables = tomllib.loads(draft)
    default = tables["service"]["port"]
    raft_ports = {key: value for key, value in tables["raft"].items() if key.endswith("port")}
    candidates = [port for port in exposed if port not in raft_ports.values()] or exposed
    if not candidates or default in candidates:
        return draft, []
    port, to_dos = candidates[0], []
    if len(candidates) > 1:
        to_dos.append(f"check that service.port ({port}) is the exposed port that serves clients")
    if keys := [f"raft.{key}" for key, value in raft_ports.items() if value == port]:
        free = next(number for number in range(port + 1, 65536) if number not in exposed)
        draft = draft.replace(f"port = {port} ", f"port = {free} ")
        to_dos.append(f"clients use port {port}, so serve {' and '.join(keys)} on port {free}")
    return draft.replace(f"\nport = {default} ", f"\nport = {port} "), to_dos
