"""The Lambda layer: third-party libraries that the functions of some services need.

The libraries in ``libraries.txt`` are installed for Lambda's Python and processor, on any machine,
and checked against their hashes. Nothing is compiled, and the same list gives the same files.
``libraries.txt`` follows ``uv.lock``, because a wheel does not contain the lock.

etcd's JSON gateway needs no library. h2, protobuf and pg8000 are much smaller than grpcio or
psycopg.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path

from quorumshift.config import Configuration
from quorumshift.registry import SERVERS, server_kind

WANTED = Path(__file__).with_name("libraries.txt")
"""The dependency group ``functions``, as ``uv export`` writes it."""
PYTHON = "3.12"
PLATFORMS = {"arm64": "aarch64-manylinux2014", "x86_64": "x86_64-manylinux2014"}
"""Lambda's name of the processor → the platform in the names of wheels."""
SECONDS = 300
# Files that no function needs: caches, types, sources of compiled modules, tests.
_LEFT_OUT = {"__pycache__", ".lock", "_testcapi"}
_SUFFIXES = {".pyi", ".typed", ".pyx", ".pxd", ".c", ".h", ".proto"}
_METADATA = "METADATA"
_MODE = 0o644


class CannotBuild(Exception):
    """The libraries could not be installed. The message says what to do."""


def needs_libraries(configuration: Configuration) -> bool:
    """Whether the functions of the service need libraries that are not in Lambda's runtime."""
    kind = server_kind(configuration.raft.dialect)
    return configuration.load_balancer.grpc or kind.needs_libraries(configuration)


def find_unused(configuration: Configuration) -> tuple[str, ...]:
    """Return the libraries that are packaged only for other servers."""
    others = (server_kind(name) for name in SERVERS if name != configuration.raft.dialect)
    return tuple(library for kind in others for library in kind.own_libraries)


def build(
    root: Path, target: Path, architecture: str = "arm64", without: Collection[str] = ()
) -> Path:
    """Install the libraries of :data:`WANTED` into ``target``, which must not exist, and return it.

    ``root``: a folder that may contain uv. ``architecture``: one of ``PLATFORMS``. ``without``:
    the libraries to leave out.

    Needs uv, and the package registry if something is not in uv's cache. Raises
    :class:`CannotBuild`.
    """
    uv = _uv(root)
    with tempfile.TemporaryDirectory(prefix="quorumshift-libraries-") as folder:
        work = Path(folder)
        installed = work / "installed"
        install = ("pip", "install", "--target", str(installed), "--link-mode", "copy")
        lambdas = ("--python-version", PYTHON, "--python-platform", PLATFORMS[architecture])
        exactly = ("--only-binary", ":all:", "--no-deps", "--require-hashes")
        wanted = _write_requirements(work / WANTED.name, without) if without else WANTED
        given = ("--python", sys.executable, "--requirements", str(wanted))  # PATH may have none
        _run(uv, *install, *lambdas, *exactly, *given, folder=work)
        for file in _kept(installed):
            copy = target / "python" / file
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(_content(installed / file))
            copy.chmod(_MODE)
    return target


def _write_requirements(file: Path, without: Collection[str]) -> Path:
    entries = re.split(r"(?m)^(?=\S)", WANTED.read_text(encoding="utf-8"))
    kept = (entry for entry in entries if entry.partition("==")[0] not in without)
    file.write_text("".join(kept), encoding="utf-8")
    return file


def _kept(installed: Path) -> Iterator[Path]:
    for file in sorted(installed.rglob("*")):
        name = file.relative_to(installed)
        if file.is_file() and not _left_out(name):
            yield name


def _content(file: Path) -> bytes:
    """Return a file's content, cutting package metadata at its first empty line. The part above
    holds the version, which some libraries read at run time."""
    content = file.read_bytes()
    return content.partition(b"\n\n")[0] + b"\n" if file.name == _METADATA else content


def _left_out(name: Path) -> bool:
    top, stem = name.parts[0], name.name.partition(".")[0]
    return (
        top == "bin"
        or (top.endswith(".dist-info") and name.name != _METADATA)
        or name.suffix in _SUFFIXES
        or bool(_LEFT_OUT & {*name.parts, stem})
    )


def _uv(root: Path) -> str:
    """Find uv: ``scripts/setup.sh`` puts it into ``.tools``, the group ``dev`` beside Python."""
    name = "uv.exe" if sys.platform == "win32" else "uv"
    places = (root / ".tools" / name, Path(sys.executable).with_name(name))
    found = next((str(place) for place in places if place.exists()), None) or shutil.which("uv")
    if found is None:
        raise CannotBuild(
            "cannot install the Lambda functions' libraries because uv was not found. Run `make "
            "synth`, which downloads uv, or use --libraries to pass a folder that contains the "
            "libraries"
        )
    return found


def _run(*command: str, folder: Path) -> None:
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise CannotBuild(
            f"`{' '.join(command[:3])}` timed out after {SECONDS} s. Check that the package "
            "registry is reachable, or use --libraries to pass a folder of preinstalled libraries"
        ) from None
    if done.returncode:
        raise CannotBuild(
            f"`{' '.join(command[:3])}` exited with status {done.returncode}: {done.stderr.strip()}"
        )
