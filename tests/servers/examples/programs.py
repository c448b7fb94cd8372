"""Compiles the examples and their variants. ``scripts/servers.sh`` installs the compilers.

Every program stays in ``TOOLS``, so that all test processes share one build of it.
"""

import contextlib
import fcntl
import functools
import json
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from quorumshift.adopt.vendoring import vendor
from quorumshift_rehearsal.samples import ROOT

OPENRAFT = ROOT / "examples" / "http" / "openraft"
HASHICORP = ROOT / "examples" / "http" / "hashicorp"
GO_SERVICES = Path(__file__).with_name("go")
RUST_SERVICES = Path(__file__).with_name("rust")
TOOLS = ROOT / ".tools"
"""Build output stays out of ``examples/``, because the wheel includes that whole folder."""
_MORE_CRATES = 'http-body-util = "0.1"\nhyper = "1"\nhyper-util = "0.1"\nserde_json = "1"\n'


def run_cargo(*arguments, folder=OPENRAFT):
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TOOLS / "cargo")}
    subprocess.run(["cargo", *arguments], cwd=folder, env=environment, check=True)


def run_go(*arguments, folder=HASHICORP):
    environment = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(["go", *arguments], cwd=folder, env=environment, check=True)


@functools.cache
def build_openraft() -> str:
    run_cargo("build", "--locked")
    return str(TOOLS / "cargo" / "debug" / "kv")


@functools.cache
def build_hashicorp() -> str:
    return build_go("example", read_sources(HASHICORP))


@functools.cache
def build_rust_service(name: str, *, extends_example: bool = False) -> str:
    """Build a service in ``RUST_SERVICES``, optionally with the example's store."""
    inherited = read_sources(OPENRAFT / "src") if extends_example else {}
    return build_rust(name, inherited | read_sources(RUST_SERVICES / name))


@functools.cache
def build_go_service(name: str, *, extends_example: bool = False) -> str:
    """Build a service in ``GO_SERVICES``, optionally with the example's store and API."""
    inherited = read_sources(HASHICORP) if extends_example else {}
    return build_go(name, inherited | read_sources(GO_SERVICES / name))


def read_sources(folder: Path) -> dict[str, str]:
    """Return the text of the Go or Rust files that are directly in a folder, by name."""
    return {one.name: one.read_text() for one in folder.iterdir() if one.suffix in (".go", ".rs")}


def build_go(name: str, sources: Mapping[str, str]) -> str:
    """Build the Go example with these files instead of its own. A path that starts with
    ``quorumshift/`` replaces a file of the package. Go compiles only what differs."""
    with lock_folder(f"go-{name}") as folder:
        _write_changed(folder, sources)
        deleted = dict.fromkeys(map(str, HASHICORP.glob("*.go")), "")
        replaced = {str(HASHICORP / path): str(folder / path) for path in sources}
        (folder / "overlay.json").write_text(json.dumps({"Replace": deleted | replaced}))
        options = "-buildvcs=false", "-ldflags=-w", f"-overlay={folder / 'overlay.json'}"
        run_go("build", *options, "-o", folder / "node")
        return str(folder / "node")


def build_rust(name: str, sources: Mapping[str, str]) -> str:
    """Build a program with the copy of the package that ``raft vendor`` writes. All such programs
    are in one project, so that the copy is compiled once."""
    with lock_folder("rust") as project:
        vendor(project / "vendor", "rust")
        return build_with_rust_package(project, name, sources, example=OPENRAFT, package="vendor")


def build_with_rust_package(
    project: Path, name: str, sources: Mapping[str, str], *, example: Path, package: str
) -> str:
    """Build a program with an example's libraries, and the crate in the subfolder ``package``.

    Cargo identifies a crate by its name and its relative path, so each project needs its own.
    """
    manifest = (
        (example / "Cargo.toml")
        .read_text()
        .replace('"kv"', f'"{project.name}"')
        .replace('path = "quorumshift"', f'path = "{package}/quorumshift"')
        .replace("[dependencies]\n", f"[dependencies]\n{_MORE_CRATES}")
    )
    _write_changed(project, {"Cargo.toml": manifest})
    _write_changed(project / "src" / "bin" / name, sources)
    shutil.copy(example / "Cargo.lock", project)
    run_cargo("build", "--quiet", "--bin", name, folder=project)
    return str(TOOLS / "cargo" / "debug" / name)


@contextlib.contextmanager
def lock_folder(name: str) -> Iterator[Path]:
    """Yield a program's folder, in which no other test process builds meanwhile."""
    folder = TOOLS / "programs" / name
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder


def _write_changed(folder: Path, files: Mapping[str, str]) -> None:
    """Cargo rebuilds a file that has a new modification time, even if its text is the same."""
    for path, text in files.items():
        file = folder / path
        if not file.exists() or file.read_text() != text:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
