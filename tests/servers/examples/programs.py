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


def run_cargo(*arguments):
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TOOLS / "cargo")}
    subprocess.run(["cargo", *arguments], cwd=OPENRAFT, env=environment, check=True)


def run_go(*arguments, folder=HASHICORP):
    environment = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(["go", *arguments], cwd=folder, env=environment, check=True)


@functools.cache
def build_openraft():
    run_cargo("build", "--locked")
    return str(TOOLS / "cargo" / "debug" / "kv")


@functools.cache
def build_hashicorp():
    if prebuilt := os.environ.get("QUORUMSHIFT_TEST_HASHICORP"):  # by `make hashicorps`
        return prebuilt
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
