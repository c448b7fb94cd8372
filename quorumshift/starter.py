"""Makes the files that ``quorumshift init --server`` writes: those in a server kind's folder
``starter``, and the launcher as one executable file."""

from __future__ import annotations

import io
import os
import re
import zipfile
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path

from quorumshift import registry
from quorumshift.adopt import presets
from quorumshift.adopt.team_tables import with_team_tables
from quorumshift.domain.errors import InvalidRequest

CONFIGURATION, DOCKERFILE, LAUNCHER = "quorumshift.toml", "Dockerfile", "launcher.pyz"
_SOURCES = Path(__file__).parents[1]
_MAIN = """\
import sys

from quorumshift.launcher.main import main

sys.exit(main({server!r}, {module!r}, sys.argv[1:]))
"""


def servers() -> tuple[str, ...]:
    """Return the names of the server kinds that have such files, and those of the presets."""
    built_in = (name for name in registry.SERVERS if _folder(name).is_dir())
    return tuple(dict.fromkeys((*built_in, *presets.names())))


def files(server: str, name: str, engine: str = "") -> dict[str, bytes]:
    """Return file name → content, for a service called ``name``. ``engine``: empty for the first
    that has a configuration. Raises ``InvalidRequest`` if the server kind has none for it."""
    if server not in registry.SERVERS:
        if engine and not registry.engine(engine).reader_class():
            raise InvalidRequest(f"{server} supports only rolling deployments; omit --engine")
        return {CONFIGURATION: with_team_tables(presets.whole_file(server, name)).encode()}
    folder, default = _folder(server), next(iter(registry.ENGINES))
    named = {one: CONFIGURATION if one == default else f"{one}.toml" for one in registry.ENGINES}
    known = {one: folder / file for one, file in named.items() if (folder / file).exists()}
    configuration = known.get(engine or next(iter(known)))
    if configuration is None:
        raise InvalidRequest(
            f"--server {server} has no template for --engine {engine} (available: "
            f"{' and '.join(known)}); omit --engine"
        )
    text = re.sub(r"\bNAME\b", name, configuration.read_text(encoding="utf-8"))
    others = (one for one in sorted(folder.iterdir()) if one.is_file() and one.suffix != ".toml")
    return {
        CONFIGURATION: with_team_tables(text).encode(),
        **{one.name: one.read_bytes() for one in others},
        **({LAUNCHER: launcher(server)} if registry.server_kind(server).launcher else {}),
    }


def _folder(server: str) -> Path:
    return _SOURCES.joinpath(*registry.SERVERS[server].split("."), "starter")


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
    sources |= _library("h11")
    packed = io.BytesIO()
    packed.write(b"#!/usr/bin/env python3\n")
    with zipfile.ZipFile(packed, "w") as archive:
        for path, source in sources.items():
            entry = zipfile.ZipInfo(path)
            entry.create_system = 3  # Unix, also if this is Windows
            archive.writestr(entry, source, zipfile.ZIP_DEFLATED)
    return packed.getvalue()


def _library(name: str) -> dict[str, bytes]:
    """The modules of an installed library of pure Python, and its licence."""
    return {
        f"{name}/{file.name}": Path(file.locate()).read_bytes()
        for file in sorted(metadata.files(name) or ())
        if file.match(f"{name}/*.py") or file.name.startswith("LICENSE")
    }


def refuse_existing(file: Path, advice: str) -> None:
    """Raise ``InvalidRequest`` if there is such a file."""
    if os.path.lexists(file):
        raise InvalidRequest(f"{file} already exists and was not overwritten; {advice}")


def create(contents: Mapping[Path, bytes]) -> None:
    """Write all files, or none. Raises ``InvalidRequest``."""
    for file in contents:
        refuse_existing(file, "move the file, or use an empty directory")
    written: list[Path] = []
    for file, content in contents.items():
        try:
            with file.open("xb") as opened:
                written.append(file)
                opened.write(content)
        except OSError as error:
            for each in written:
                each.unlink()
            raise InvalidRequest(f"cannot write {file}: {error.strerror}") from None
