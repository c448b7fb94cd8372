"""The Lambda layer: third-party libraries that the functions of some services need.

The libraries in ``libraries.txt`` are installed for Lambda's Python and processor, on any machine,
and checked against their hashes. Nothing is compiled, and the same list gives the same files.
``libraries.txt`` is exported from ``uv.lock``, because our wheel doesn't contain the lock file.

etcd's JSON gateway needs no library. h2, protobuf and pg8000 are much smaller than grpcio or
psycopg.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path

from quorumshift.config import Configuration
from quorumshift.registry import list_servers, server_kind

REQUIREMENTS_FILE = Path(__file__).with_name("libraries.txt")
"""The ``functions`` dependency group, as ``uv export`` writes it."""
CERTIFICATES_FILE = Path(__file__).with_name("certificates.txt")
"""The ``certificates`` group, for the one function that creates a certificate authority."""
PYTHON = "3.14"
"""The Lambda runtime's version, which is the newest that the CDK offers."""
PLATFORMS = {"arm64": "aarch64-manylinux2014", "x86_64": "x86_64-manylinux2014"}
"""Lambda's name of the processor → the platform in the names of wheels."""
INSTALL_TIMEOUT_SECONDS = 300
# Files that no function needs: caches, types, sources of compiled modules, tests.
_EXCLUDED_NAMES = {"__pycache__", ".lock", "_testcapi"}
_EXCLUDED_SUFFIXES = {".pyi", ".typed", ".pyx", ".pxd", ".c", ".h", ".proto"}
_METADATA = "METADATA"
_FILE_MODE = 0o644


class CannotBuild(Exception):
    """The libraries could not be installed. The message says what to do."""


def needs_libraries(configuration: Configuration) -> bool:
    """Whether the functions of the service need libraries that are not in Lambda's runtime."""
    kind = server_kind(configuration.raft.dialect)
    # Behind a gRPC load balancer, the hooks need a gRPC client to test the green tasks.
    return configuration.load_balancer.grpc or kind.needs_libraries(configuration)


def find_unused(configuration: Configuration) -> tuple[str, ...]:
    """Return the libraries that are packaged only for other servers."""
    other_servers = (
        server_kind(name) for name in list_servers() if name != configuration.raft.dialect
    )
    return tuple(library for kind in other_servers for library in kind.own_libraries)


def build_layer(
    root: Path,
    target: Path,
    architecture: str = "arm64",
    without: Collection[str] = (),
    requirements: Path = REQUIREMENTS_FILE,
) -> Path:
    """Install the layer's libraries into the folder ``target``, which must not exist, and return
    it.

    uv is looked for under the project's ``root``. ``architecture`` is a key of ``PLATFORMS``, and
    ``without`` names the libraries in ``requirements`` to leave out.

    Needs the package registry for anything that isn't in uv's cache. Raises :class:`CannotBuild`.
    """
    uv = find_uv(root)
    with tempfile.TemporaryDirectory(prefix="quorumshift-libraries-") as folder:
        work_folder = Path(folder)
        install_folder = work_folder / "installed"
        install = ("pip", "install", "--target", str(install_folder), "--link-mode", "copy")
        platform_options = (
            "--python-version",
            PYTHON,
            "--python-platform",
            PLATFORMS[architecture],
        )
        pinning_options = ("--only-binary", ":all:", "--no-deps", "--require-hashes")
        if without:
            requirements = _copy_without(requirements, work_folder / requirements.name, without)
        # Name the interpreter, because the PATH may not have a Python.
        inputs = ("--python", sys.executable, "--requirements", str(requirements))
        run_command(uv, *install, *platform_options, *pinning_options, *inputs, folder=work_folder)
        for file in _list_needed_files(install_folder):
            destination = target / "python" / file
            destination.parent.mkdir(parents=True, exist_ok=True)
            destination.write_bytes(_read_trimmed_content(install_folder / file))
            destination.chmod(_FILE_MODE)
    return target


def _copy_without(requirements: Path, file: Path, without: Collection[str]) -> Path:
    """Copy ``requirements`` to ``file``, except for the libraries in ``without``. An entry starts
    at an unindented line, and includes the hashes below it."""
    entries = re.split(r"(?m)^(?=\S)", requirements.read_text(encoding="utf-8"))
    needed_entries = (entry for entry in entries if entry.partition("==")[0] not in without)
    file.write_text("".join(needed_entries), encoding="utf-8")
    return file


def _list_needed_files(install_folder: Path) -> Iterator[Path]:
    for file in sorted(install_folder.rglob("*")):
        relative_path = file.relative_to(install_folder)
        if file.is_file() and not _is_excluded(relative_path):
            yield relative_path


def _read_trimmed_content(file: Path) -> bytes:
    """Return a file's content, cutting package metadata at its first empty line. The part above
    holds the version, which some libraries read at run time."""
    content = file.read_bytes()
    return content.partition(b"\n\n")[0] + b"\n" if file.name == _METADATA else content


def _is_excluded(path: Path) -> bool:
    """Whether the functions can run without this file. ``path`` is relative to the install
    folder."""
    top_folder = path.parts[0]
    stem = path.name.partition(".")[0]
    return (
        top_folder == "bin"  # the libraries' command-line scripts
        or (top_folder.endswith(".dist-info") and path.name != _METADATA)
        or path.suffix in _EXCLUDED_SUFFIXES
        or bool(_EXCLUDED_NAMES & {*path.parts, stem})
    )


def find_uv(root: Path) -> str:
    """Find uv in ``.tools`` (from ``scripts/setup.sh``), next to Python (from the ``dev``
    dependency group), or on the PATH."""
    name = "uv.exe" if sys.platform == "win32" else "uv"
    candidates = (root / ".tools" / name, Path(sys.executable).with_name(name))
    uv = next((str(path) for path in candidates if path.exists()), None) or shutil.which("uv")
    if uv is None:
        raise CannotBuild(
            "cannot install the Lambda functions' libraries because uv was not found. Run `make "
            "synth`, which downloads uv, or use --libraries to pass a folder that contains the "
            "libraries"
        )
    return uv


def run_command(*command: str, folder: Path) -> None:
    try:
        process = subprocess.run(
            command,
            cwd=folder,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=INSTALL_TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise CannotBuild(
            f"`{' '.join(command[:3])}` timed out after {INSTALL_TIMEOUT_SECONDS} s. "
            "Check that the package "
            "registry is reachable, or use --libraries to pass a folder of preinstalled libraries"
        ) from None
    if process.returncode:
        raise CannotBuild(
            f"`{' '.join(command[:3])}` exited with status {process.returncode}: "
            f"{(process.stderr or process.stdout).strip()}"
        )
