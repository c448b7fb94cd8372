"""The packages for Lambda: one for each function, with its handler and the modules that it imports.

The same sources always give the same bytes: names are sorted, times and modes are fixed. Nothing is
compressed, because compressors differ between machines, and the largest package has only half a
megabyte.
"""

from __future__ import annotations

import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from infra.packaging.imports import Closure, closure, locate
from quorumshift.config.certificates import read_certificates
from quorumshift.function_specs import PACKAGES
from quorumshift.names import kebab, module

DATABASE_CA = "database-ca.pem"
"""The name of the database's certificates in a package."""
RUNTIME = frozenset({"botocore"})
"""The third-party libraries that Lambda's Python runtime contains."""
_REGISTRY = "registry"
"""The part of the wiring that talks to the database."""
_EPOCH = (1980, 1, 1, 0, 0, 0)  # the earliest time that a zip file can store
_REGULAR_FILE = 0o100644 << 16
_UNIX = 3


def package(root: Path, target: Path, certificates: str = "") -> dict[str, Path]:
    """Write the package of every function to the folder ``target``. Returns function → zip file.

    ``certificates``: the file that functions need to connect to the database.
    """
    target.mkdir(parents=True, exist_ok=True)
    written = {}
    pem = read_certificates(Path(certificates)).encode() if certificates else b""
    for state in PACKAGES:
        needed = closure(root, module(state))
        files: dict[str, Path | bytes] = {
            file.as_posix(): locate(root, file) for file in needed.files
        }
        if certificates and _REGISTRY in needed.wired:
            files[DATABASE_CA] = pem
        written[state] = target / f"{kebab(state)}.zip"
        write_zip(written[state], files)
    return written


def needs(root: Path) -> dict[str, Closure]:
    """Function → what it imports."""
    return {state: closure(root, module(state)) for state in PACKAGES}


def needs_layer(closure: Closure) -> bool:
    """Whether a function imports a library that is neither in Lambda's runtime nor ours."""
    return bool(closure.libraries - RUNTIME)


def write_zip(
    target: Path, files: Mapping[str, Path | bytes], compression: int = zipfile.ZIP_STORED
) -> Path:
    """Write ``files`` (name in the zip → file or content). Equal contents give equal bytes."""
    with zipfile.ZipFile(target, "w") as archive:
        for name in sorted(files):
            entry = zipfile.ZipInfo(name, _EPOCH)
            entry.create_system, entry.external_attr = _UNIX, _REGULAR_FILE
            entry.compress_type = compression
            source = files[name]
            content = source if isinstance(source, bytes) else source.read_bytes()
            archive.writestr(entry, content, compresslevel=9)
    return target


def zip_folder(folder: Path, target: Path, compression: int = zipfile.ZIP_DEFLATED) -> Path:
    """The same for all files under ``folder``."""
    found: Iterable[Path] = (file for file in folder.rglob("*") if file.is_file())
    names = {file.relative_to(folder).as_posix(): file for file in found}
    return write_zip(target, names, compression)
