"""Finds a team's Dockerfile, and takes the service's port from it."""

import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path

from quorumshift.config.folders import find_root
from quorumshift.domain.text import and_list
from quorumshift.files import BadFile, read_text

_ESCAPE_DIRECTIVE = re.compile(r"(?:#[ \t]*\w+[ \t]*=.*\n)*#[ \t]*escape[ \t]*=[ \t]*`", re.I)
_HERE_DOCUMENT = re.compile(r"""\d*<<-?["']?([A-Za-z_][\w.-]*)""")
_WORD = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?-([^${}]*))?\})")


def find_context(folder: Path) -> Path:
    """Return the nearest folder of the repository that has a Dockerfile, or else ``folder``."""
    root = find_root(folder)
    folders = (path for path in (folder, *folder.parents) if path.is_relative_to(root))
    return next((path for path in folders if (path / "Dockerfile").exists()), folder)


def list_exposed(text: str) -> list[str]:
    """Return the TCP ports that the last stage exposes, including those of a stage it extends. A
    range, or a variable whose value is unknown, is returned as it's written."""
    stages: dict[str, tuple[list[str], dict[str, str]]] = {}
    ports: list[str] = []
    variables: dict[str, str] = {}
    global_arguments = variables
    for instruction, written in _read_instructions(text):
        scope = global_arguments if instruction == "FROM" else variables
        words = [_expand(word, scope) for word in written if not word.startswith("--")]
        if instruction == "FROM" and words:
            base_ports, base_variables = stages.get(words[0].lower(), ([], {}))
            ports, variables = stages[words[-1].lower()] = [*base_ports], {**base_variables}
        elif instruction == "EXPOSE":
            exposed = re.sub(r"(?i)/tcp|\S+/(udp|sctp)", "", " ".join(words))
            ports += exposed.split()
        elif instruction == "ENV" and words and "=" not in words[0]:
            variables[words[0]] = " ".join(words[1:])
        elif instruction in ("ARG", "ENV"):
            for name, _, value in (word.partition("=") for word in words):
                if instruction == "ENV":
                    variables[name] = value
                elif value := value or global_arguments.get(name, ""):
                    variables.setdefault(name, value)  # ENV overrides ARG
    return list(dict.fromkeys(ports))


def _read_instructions(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each instruction and its words, without comments and here-documents."""
    escape = "`" if _ESCAPE_DIRECTIVE.match(text) else "\\"
    code = re.sub(r"(?m)^[ \t]*(#.*)?\n", "", f"{text}\n")
    lines = iter(re.sub(rf"{re.escape(escape)}[ \t]*\n", "", code).split("\n"))
    for line in lines:
        instruction, *words = _WORD.findall(line) or [""]
        yield instruction.upper(), words
        for marker in filter(None, map(_HERE_DOCUMENT.match, words)):
            next((line for line in lines if line.strip() == marker[1]), None)


def _expand(word: str, variables: Mapping[str, str]) -> str:
    def look_up(match: re.Match[str]) -> str:
        return variables.get(match[1] or match[2]) or match[3] or match[0]

    return _VARIABLE.sub(look_up, re.sub("[\"']", "", word))


def fit_port(draft: str, dockerfile: Path) -> tuple[str, list[str]]:
    """Return the draft with the Dockerfile's port as ``service.port``, and any to-dos.

    Clients can reach that port, so a Raft port moves if it's the only one that is exposed.
    """
    try:
        words = list_exposed(read_text(dockerfile, comment="#"))
    except BadFile as error:
        return draft, [
            f"add a Dockerfile, or set build.dockerfile and build.context ({error})",
            "set service.port to the port that serves clients",
        ]
    exposed = [int(word) for word in words if re.fullmatch(r"[1-9]\d{0,4}", word, re.ASCII)]
    exposed = [port for port in exposed if port < 65536]
    tables = tomllib.loads(draft)
    default = tables["service"]["port"]
    raft_ports = {key: value for key, value in tables["raft"].items() if key.endswith("port")}
    candidates = [port for port in exposed if port not in raft_ports.values()] or exposed
    port = default if default in candidates or not candidates else candidates[0]
    to_dos = []
    if len(candidates) != 1 or len(exposed) < len(words) or port in raft_ports.values():
        to_dos.append(
            f"check that service.port ({port}) is the port that serves clients, because the "
            f"Dockerfile exposes {and_list(words) if words else 'no TCP port'}"
        )
    if keys := [f"raft.{key}" for key, value in raft_ports.items() if value == port]:
        free = next(number for number in range(port + 1, 65536) if number not in exposed)
        draft = draft.replace(f"port = {port} ", f"port = {free} ")
        to_dos.append(f"clients use port {port}, so serve {' and '.join(keys)} on port {free}")
    return draft.replace(f"\nport = {default} ", f"\nport = {port} "), to_dos
