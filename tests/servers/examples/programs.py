"""Compiles the examples. ``scripts/servers.sh`` installs the compilers and the libraries."""

import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from quorumshift_rehearsal.samples import ROOT

OPENRAFT = ROOT / "examples" / "http" / "openraft"
HASHICORP = ROOT / "examples" / "http" / "hashicorp"
GO_SERVICES = Path(__file__).with_name("go")
TOOLS = ROOT / ".tools"
"""Build output stays out of ``examples/``, because the wheel includes that whole folder."""


def run_cargo(*arguments, folder=OPENRAFT):
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TOOLS / "cargo")}
    subprocess.run(["cargo", *arguments], cwd=folder, env=environment, check=True)


def run_go(*arguments, folder=HASHICORP):
    environment = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(["go", *arguments], cwd=folder, env=environment, check=True)


@functools.cache
def build_openraft():
    run_cargo("build", "--locked")
    return str(TOOLS / "cargo" / "debug" / "kv")


def build_rust_variant(name, example=OPENRAFT, main=None):
    """Build a copy of an example, optionally with another ``main.rs``. Cargo identifies a crate by
    its name and its relative path, so both change, or the copies would replace each other."""
    folder = TOOLS / name
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(example, folder, ignore=shutil.ignore_patterns("target"))
    (folder / "quorumshift").rename(folder / f"{name}-package")
    manifest = (folder / "Cargo.toml").read_text().replace('"kv"', f'"{name}"')
    (folder / "Cargo.toml").write_text(manifest.replace('"quorumshift"', f'"{name}-package"'))
    if main:
        shutil.copy2(main, folder / "src" / "main.rs")
    run_cargo("build", folder=folder)
    return str(TOOLS / "cargo" / "debug" / name)


@functools.cache
def build_faulty_openraft():
    return build_rust_variant("kv-faulty", main=Path(__file__).with_name("openraft_faulty.rs"))


@functools.cache
def build_hashicorp():
    program = str(TOOLS / "hashicorp-node")
    run_go("build", "-buildvcs=false", "-o", program)
    return program


@functools.cache
def build_go_service(name, *, extends_example=False):
    """Build a service in ``GO_SERVICES`` with a copy of the Go example's package, and optionally
    of its store and API."""
    program = str(TOOLS / f"hashicorp-{name}")
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(GO_SERVICES / name, folder, dirs_exist_ok=True)
        shutil.copytree(HASHICORP / "quorumshift", Path(folder, "quorumshift"))
        for file in ("go.mod", "go.sum", *(("store.go", "api.go") if extends_example else ())):
            shutil.copy(HASHICORP / file, folder)
        run_go("build", "-buildvcs=false", "-o", program, folder=folder)
    return program
