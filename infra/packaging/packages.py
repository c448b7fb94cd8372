"""The zip that all Lambda functions share. Each loads only the modules that it imports.

The same sources and the same Python always give the same bytes: names are sorted, and times and
modes are fixed.
"""

import functools
import hashlib
import io
import zipfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumshift import bundle
from quorumshift.files import read_certificates

from .bytecode import compile_modules

DATABASE_CA = "database-ca.pem"
"""The name of the database's certificates in the zip."""
_EPOCH = (1980, 1, 1, 0, 0, 0)  # the earliest time that a zip file can store
_REGULAR_FILE = 0o100644 << 16  # a zip keeps the Unix mode in the upper 16 bits
_UNIX = 3


@dataclass(frozen=True, slots=True)
class CodeZip:
    """The functions' zip, and the hash of its source files.

    The templates name the zip by ``source_hash``. Bytecode and compression differ between Python
    installations, which must not make a colleague's ``install`` update every function.
    """

    file: Path
    source_hash: str


@dataclass(frozen=True, slots=True)
class Artifacts:
    """The files that functions and state machines are deployed from.

    ``workflows``: the folder with the pipeline's rendered state machines.
    ``libraries``: the zip of the layer, or ``None`` if the service needs none.
    ``cryptography``: the zip of the layer that creates certificates, if the service needs it.
    """

    code: CodeZip
    workflows: Path
    libraries: Path | None = None
    cryptography: Path | None = None


def write_code_zip(
    root: Path, target: Path, certificates: str = "", *, with_guard: bool
) -> CodeZip:
    """Write the functions' zip to the file ``target``.

    ``certificates`` is the path of the database's CA certificates, if the zip must include them.
    """
    sources = bundle.list_lambda_sources(root, with_guard=with_guard)
    files = {name: file.read_bytes() for name, file in sources.items()}
    if certificates:
        files[DATABASE_CA] = read_certificates(Path(certificates)).encode()
    contents = tuple(sorted(files.items()))
    target.write_bytes(_compile_and_zip(root, contents))
    return CodeZip(target, hashlib.sha256(repr(contents).encode()).hexdigest())


@functools.lru_cache(maxsize=4)  # an app with several services compiles once
def _compile_and_zip(root: Path, contents: tuple[tuple[str, bytes], ...]) -> bytes:
    files = dict(contents)
    return _zip(files | compile_modules(root, files))


def zip_folder(folder: Path, target: Path) -> Path:
    """Write all files under ``folder`` to the zip file ``target``, and return that path."""
    files = (file for file in folder.rglob("*") if file.is_file())
    contents = {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}
    target.write_bytes(_zip(contents))
    return target


def _zip(files: Mapping[str, bytes]) -> bytes:
    """Return a zip of ``files``, which maps names in the zip to their content."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name in sorted(files):
            entry = zipfile.ZipInfo(name, _EPOCH)
            entry.create_system, entry.external_attr = _UNIX, _REGULAR_FILE
            archive.writestr(entry, files[name], zipfile.ZIP_DEFLATED)
    return buffer.getvalue()
