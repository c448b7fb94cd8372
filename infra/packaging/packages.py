"""The zip that all Lambda functions share. Each loads only the modules that it imports.

The same sources always give the same bytes: names are sorted, times and modes are fixed. Nothing is
compressed, because compressors differ between machines.
"""

import zipfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumshift import bundle
from quorumshift.files import read_certificates

DATABASE_CA = "database-ca.pem"
"""The name of the database's certificates in the zip."""
_EPOCH = (1980, 1, 1, 0, 0, 0)  # the earliest time that a zip file can store
_REGULAR_FILE = 0o100644 << 16  # a zip keeps the Unix mode in the upper 16 bits
_UNIX = 3


@dataclass(frozen=True, slots=True)
class Artifacts:
    """The files that functions and state machines are deployed from.

    ``code``: the functions' zip.
    ``workflows``: the folder with the rendered state machines.
    ``libraries``: the zip of the layer, or ``None`` if the service needs none.
    ``cryptography``: the zip of the layer that creates certificates, if the service needs it.
    """

    code: Path
    workflows: Path
    libraries: Path | None = None
    cryptography: Path | None = None


def write_code_zip(root: Path, target: Path, certificates: str = "") -> Path:
    """Write the functions' zip to the file ``target``, and return that path.

    ``certificates`` is the path of the database's CA certificates, if the zip must include them.
    """
    files: dict[str, Path | bytes] = {**bundle.list_lambda_sources(root)}
    if certificates:
        files[DATABASE_CA] = read_certificates(Path(certificates)).encode()
    return write_zip(target, files)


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
    """Write all files under ``folder`` to a zip, as :func:`write_zip` does."""
    files: Iterable[Path] = (file for file in folder.rglob("*") if file.is_file())
    files_by_name = {file.relative_to(folder).as_posix(): file for file in files}
    return write_zip(target, files_by_name, compression)
