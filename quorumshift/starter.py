"""Makes the files that ``quorumshift init --server`` writes: those in a server kind's folder
``starter``, and the launcher as one executable file."""

from __future__ import annotations

import io
import os
import zipfile
from collections.abc import Mapping
from pathlib import Path

from quorumshift import registry
from quorumshift.domain.errors import InvalidRequest

CONFIGURATION, DOCKERFILE, LAUNCHER = "quorumshift.toml", "Dockerfile", "launcher.pyz"
_SOURCES = Path(__file__).parents[1]
_MAIN = """\
import sys

from quorumshift.launcher.main import main

sys.exit(main({server!r}, {module!r}, sys.argv[1:]))
"""


def servers() -> tuple[str, ...]:
    """Return the names of the server kinds that have a launcher."""
    return tuple(name for name in registry.SERVERS if registry.server_kind(name).launcher)


def files(server: str, name: str, engine: str = "") -> dict[str, bytes]:
    """Return file name → content, for a service called ``name``. ``engine``: empty for the default
    one. Raises ``InvalidRequest`` if the server kind has no configuration for it."""
    folder = _SOURCES.joinpath(*registry.SERVERS[server].split("."), "starter")
    known = {next(iter(registry.ENGINES)): folder / CONFIGURATION}
    known |= {one: file for one in registry.ENGINES if (file := folder / f"{one}.toml").exists()}
    configuration = known.get(engine) if engine else folder / CONFIGURATION
    if configuration is None:
        raise InvalidRequest(
            f"--server {server} has no file for --engine {engine}, only for {' and '.join(known)}; "
            "leave --engine out, and set deployment.engine in the file"
        )
    return {
        CONFIGURATION: configuration.read_bytes().replace(b"NAME", name.encode()),
        DOCKERFILE: (folder / DOCKERFILE).read_bytes(),
        LAUNCHER: launcher(server),
    }


def launcher(server: str) -> bytes:
    """Return a server's launcher as a zip application (PEP 441). The same sources give the same
    bytes."""
    module = registry.server_kind(server).launcher
    own = Path(*module.split(".")).parent
    sources = {"__main__.py": _MAIN.format(server=server, module=module).encode()}
    # The packages above it stay empty: the server kind's own would import quorumshift.
    sources |= {f"{package.as_posix()}/__init__.py": b"" for package in own.parents[:-1]}
    for folder in (Path("quorumshift", "launcher"), own):
        for file in sorted((_SOURCES / folder).glob("*.py")):
            sources[(folder / file.name).as_posix()] = file.read_bytes()
    packed = io.BytesIO()
    packed.write(b"#!/usr/bin/env python3\n")
    with zipfile.ZipFile(packed, "w") as archive:
        for path, source in sources.items():
            entry = zipfile.ZipInfo(path)
            entry.create_system = 3  # Unix, also if this is Windows
            archive.writestr(entry, source, zipfile.ZIP_DEFLATED)
    return packed.getvalue()


def refuse_existing(file: Path, advice: str) -> None:
    """Raise ``InvalidRequest`` if there is such a file."""
    if os.path.lexists(file):
        raise InvalidRequest(f"{file} exists and is not overwritten; {advice}")


def create(contents: Mapping[Path, bytes]) -> None:
    """Write all files, or none. Raises ``InvalidRequest``."""
    for file in contents:
        refuse_existing(file, "move it away, or use an empty folder")
    written: list[Path] = []
    for file, content in contents.items():
        try:
            with file.open("xb") as opened:
                written.append(file)
                opened.write(content)
        except OSError as error:
            for each in written:
                each.unlink()
            raise InvalidRequest(f"{file} cannot be written: {error.strerror}") from None
