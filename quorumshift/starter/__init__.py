"""The files that ``quorumshift init --server`` writes: those of a server's folder here, and the
launcher as one executable file."""

from __future__ import annotations

import io
import os
import zipfile
from collections.abc import Mapping
from pathlib import Path

from quorumshift.domain.errors import InvalidRequest

SERVERS = ("etcd",)
CONFIGURATION, DOCKERFILE, LAUNCHER = "quorumshift.toml", "Dockerfile", "launcher.pyz"
_HERE = Path(__file__).parent
_MAIN = """\
import sys

from quorumshift.launcher.__main__ import main

sys.exit(main(sys.argv[1:]))
"""


def files(server: str, name: str) -> dict[str, bytes]:
    """File name → content, for a service called ``name``."""
    folder = _HERE / server
    return {
        CONFIGURATION: (folder / CONFIGURATION).read_bytes().replace(b"NAME", name.encode()),
        DOCKERFILE: (folder / DOCKERFILE).read_bytes(),
        LAUNCHER: launcher(),
    }


def launcher() -> bytes:
    """The launcher as a zip application (PEP 441). The same sources give the same bytes."""
    sources = {"__main__.py": _MAIN.encode(), "quorumshift/__init__.py": b""}
    for file in sorted((_HERE.parent / "launcher").rglob("*.py")):
        sources[file.relative_to(_HERE.parents[1]).as_posix()] = file.read_bytes()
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
