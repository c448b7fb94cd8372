"""Builds the test servers, with today's packages or with those of 0.12.0."""

import functools
import shutil
import tempfile
from pathlib import Path

from quorumshift.adopt.vendoring import vendor
from tests.releases.checkout import check_out
from tests.servers.examples.programs import (
    HASHICORP,
    OPENRAFT,
    build_rust,
    build_with_rust_package,
    lock_folder,
    read_sources,
    run_go,
)

RELEASE_0_12_0 = "4acc0f469"
_HERE = Path(__file__).parent


@functools.cache
def build_server(language: str) -> str:
    """Build the server with the copy that ``raft vendor`` writes, as a team would."""
    if language == "rust":
        return build_rust("suite", read_sources(_HERE / "rust"))
    with lock_folder("go-suite") as module:
        vendor(module, language)
        return _build_go(module, HASHICORP)


@functools.cache
def build_old_server(language: str) -> str:
    with lock_folder(f"{language}-suite-0-12") as folder:
        example = _check_out_old_example(HASHICORP if language == "go" else OPENRAFT, folder)
        if language == "rust":
            sources = read_sources(_HERE / "rust")
            return build_with_rust_package(
                folder, "suite-0-12", sources, example=example, package=example.name
            )
        shutil.copytree(example / "quorumshift", folder / "quorumshift", dirs_exist_ok=True)
        return _build_go(folder, example)


@functools.cache
def build_old_hashicorp() -> str:
    with lock_folder("go-example-0-12") as folder:
        example = _check_out_old_example(HASHICORP, folder)
        run_go("build", "-buildvcs=false", "-o", folder / "node", folder=example)
        return str(folder / "node")


@functools.cache
def build_porcupine() -> str:
    with lock_folder("porcupine") as folder:
        run_go("build", "-buildvcs=false", "-o", folder / "check", folder=_HERE / "porcupine")
        return str(folder / "check")


def _check_out_old_example(example: Path, folder: Path) -> Path:
    old = folder / example.name
    if not old.exists():
        with tempfile.TemporaryDirectory(dir=folder) as temporary:
            release = check_out(RELEASE_0_12_0, Path(temporary))
            (release / "examples" / "http" / example.name).rename(old)
    return old


def _build_go(module: Path, example: Path) -> str:
    for file in (example / "go.mod", example / "go.sum", *(_HERE / "go").iterdir()):
        shutil.copy(file, module)
    run_go("build", "-buildvcs=false", "-o", module / "server", folder=module)
    return str(module / "server")
