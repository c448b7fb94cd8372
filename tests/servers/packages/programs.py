"""Builds the test servers, with today's packages or with those of 0.12.0."""

import contextlib
import fcntl
import functools
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from quorumshift.adopt.vendoring import vendor
from tests.releases.checkout import check_out
from tests.servers.examples.programs import HASHICORP, OPENRAFT, TOOLS, run_cargo, run_go

RELEASE_0_12_0 = "4acc0f469"
_HERE = Path(__file__).parent
_RUST_DEPENDENCIES = 'http-body-util = "0.1"\nhyper = "1"\nhyper-util = "0.1"\n'


@functools.cache
def build_server(language: str) -> str:
    """Build the server with the copy that ``raft vendor`` writes, as a team would."""
    with _lock_folder(f"suite-{language}") as folder:
        vendor(folder / f"{folder.name}-package", language)
        return _BUILDERS[language](folder, {"go": HASHICORP, "rust": OPENRAFT}[language])


@functools.cache
def build_old_server(language: str) -> str:
    with _lock_folder(f"suite-{language}-0-12") as folder:
        example = folder / "example"
        if not example.exists():
            with tempfile.TemporaryDirectory() as temporary:
                examples = check_out(RELEASE_0_12_0, Path(temporary)) / "examples" / "http"
                name = {"go": HASHICORP, "rust": OPENRAFT}[language].name
                package = folder / f"{folder.name}-package" / "quorumshift"
                shutil.move(examples / name / "quorumshift", package)
                shutil.move(examples / name, example)
        return _BUILDERS[language](folder, example)


@functools.cache
def build_porcupine() -> str:
    with _lock_folder("suite-porcupine") as folder:
        run_go("build", "-buildvcs=false", "-o", folder / "check", folder=_HERE / "porcupine")
        return str(folder / "check")


@contextlib.contextmanager
def _lock_folder(name: str) -> Iterator[Path]:
    """Several test processes may build at once. The folder stays, so that they build only once."""
    (TOOLS / name).mkdir(parents=True, exist_ok=True)
    with (TOOLS / name / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield TOOLS / name


def _build_go(folder: Path, example: Path) -> str:
    module = folder / f"{folder.name}-package"
    for file in (example / "go.mod", example / "go.sum", *(_HERE / "go").iterdir()):
        shutil.copy(file, module)
    run_go("build", "-buildvcs=false", "-o", folder / "server", folder=module)
    return str(folder / "server")


def _build_rust(folder: Path, example: Path) -> str:
    """Cargo identifies a crate by its name and its relative path, so each build has its own."""
    manifest = (
        (example / "Cargo.toml")
        .read_text()
        .replace('"kv"', f'"{folder.name}"')
        .replace('path = "quorumshift"', f'path = "{folder.name}-package/quorumshift"')
        .replace('rpds = "1"\n', _RUST_DEPENDENCIES)
    )
    (folder / "Cargo.toml").write_text(manifest)
    shutil.copy(example / "Cargo.lock", folder)
    shutil.copytree(_HERE / "rust", folder / "src", dirs_exist_ok=True)
    run_cargo("build", "--quiet", folder=folder)
    return str(TOOLS / "cargo" / "debug" / folder.name)


_BUILDERS = {"go": _build_go, "rust": _build_rust}
