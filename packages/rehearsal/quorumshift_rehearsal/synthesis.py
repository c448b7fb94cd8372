"""Synthesizes and caches the CDK cloud assemblies that rehearsals create their stacks from.

Synthesis takes seconds, but hashing its inputs takes milliseconds. Each assembly is cached under
that hash, so a second rehearsal of the same sources starts immediately.
"""

import fcntl
import gc
import hashlib
import importlib.metadata
import json
import os
import shutil
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from awsstage.core.limits import communicate
from awsstage.core.processes import Spawner, die_with_parent
from quorumshift import bundle, registry
from quorumshift.config import load
from quorumshift.config.choices import GUARD
from quorumshift.config.inheritance import read_config_file
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.install.rendered_workflows import refuse_stale_workflows

ConfigInput = tuple[Path, Mapping[str, Any]]
"""A configuration file and its overrides."""
ROOT = bundle.root()
CACHED_ASSEMBLIES = 16
IN_USE_SECONDS = 7200
"""How long a process may keep reading an assembly after requesting it."""
DEADLINE_SECONDS = 300
_WORK_FOLDER_PREFIX = "synth-"
_APP_FOLDERS = ("infra", "tasks", "workflows")
_SOURCE_SUFFIXES = (".py", ".json", ".toml")


def get_assembly(
    config_path: Path,
    overrides: Mapping[str, Any],
    say: Callable[[str], None],
    meanwhile: Callable[[], None] = lambda: None,
) -> Path:
    """Return the folder of the cloud assembly for this configuration, synthesizing it unless it's
    cached.

    ``overrides`` are passed to :func:`quorumshift.config.load`, and ``say`` gets progress messages.
    ``meanwhile`` is called in this thread each time the CDK app runs, so not on a cache hit. Raises
    ``InvalidConfiguration``, or ``QuorumshiftError`` if the CDK app fails.
    """
    (folder,) = get_assemblies([(config_path, overrides)], say, meanwhile)
    return folder


def get_assemblies(
    inputs: Sequence[ConfigInput],
    say: Callable[[str], None],
    meanwhile: Callable[[], None] = lambda: None,
) -> list[Path]:
    """Return the assembly folders for several configurations, like :func:`get_assembly`.

    One process synthesizes all that are missing, because importing the CDK takes longer than a
    synthesis. If the sources change meanwhile, the loop tries again.
    """
    for config_path, overrides in inputs:
        load(config_path, overrides)
    # A cached assembly would hide an edit.
    refuse_stale_workflows(ROOT / "workflows" / "golden", ROOT)
    if registry.has_guard():
        refuse_stale_workflows(registry.guard_module("workflows").GOLDEN, ROOT)
    cache = cache_folder() / "assemblies"
    cache.mkdir(parents=True, exist_ok=True)
    while True:
        folders = [cache / content_key(*config_input) for config_input in inputs]
        inputs_by_folder = dict(zip(folders, inputs, strict=True))
        if all(_touch(folder) for folder in inputs_by_folder):
            return folders
        with ExitStack() as locks:
            for folder in sorted(inputs_by_folder):  # a fixed order prevents deadlocks
                locks.enter_context(_exclusive_lock(folder.with_suffix(".lock"), say))
            missing = {
                folder: config_input
                for folder, config_input in inputs_by_folder.items()
                if not folder.exists()
            }
            if missing:
                say("synthesizing the infrastructure (cached until the source changes)")
                _synthesize(missing, cache, meanwhile)
        _prune(cache, inputs_by_folder)


def content_key(config_path: Path, overrides: Mapping[str, Any]) -> str:
    """Return an assembly's cache key, which is a hash of all its inputs."""
    digest = hashlib.sha256()
    for part in (
        importlib.metadata.version("aws-cdk-lib"),
        json.dumps(dict(overrides), sort_keys=True),
    ):
        _hash_part(digest, part.encode())
    for text in read_config_file(config_path).texts.values():
        _hash_part(digest, text.encode())
    if certificates := load(config_path, overrides).database.certificates:
        _hash_part(digest, Path(certificates).read_bytes())
    for name, file in sorted(_list_source_files().items()):
        _hash_part(digest, name.encode())
        _hash_part(digest, file.read_bytes())
    return digest.hexdigest()[:32]


def cache_folder() -> Path:
    """Return ``$XDG_CACHE_HOME/quorumshift`` or ``~/.cache/quorumshift``. If neither is writable,
    return this checkout's ``.cache``."""
    xdg_cache = os.environ.get("XDG_CACHE_HOME")
    for base in (xdg_cache, os.path.expanduser("~/.cache")):
        if not base:
            continue
        folder = Path(base) / "quorumshift"
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError:
            continue
        if os.access(folder, os.W_OK):
            return folder
    return ROOT / ".cache"


def _list_source_files() -> dict[str, Path]:
    """Return every file that the CDK app might read, by relative name. It imports modules from all
    over quorumshift, so this lists whole packages."""
    package = bundle.list_lambda_sources(ROOT, with_guard=False)["quorumshift/__init__.py"].parent
    folders = (package, bundle.find_module_path(GUARD), *(ROOT / name for name in _APP_FOLDERS))
    return {file.name: file for file in ROOT.glob("cdk.json")} | {
        file.relative_to(folder.parent).as_posix(): file
        for folder in folders
        for file in folder.rglob("*")
        if file.suffix in _SOURCE_SUFFIXES
    }


def _hash_part(digest: Any, part: bytes) -> None:
    digest.update(len(part).to_bytes(8, "big"))  # so that no two lists of parts look the same
    digest.update(part)


@contextmanager
def _exclusive_lock(lock: Path, say: Callable[[str], None]) -> Iterator[None]:
    """Hold a file lock, waiting for it if needed. The kernel releases it even if the process is
    killed."""
    with lock.open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("another rehearsal is synthesizing the same infrastructure; waiting for it")
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _synthesize(
    missing: Mapping[Path, ConfigInput], cache: Path, meanwhile: Callable[[], None]
) -> None:
    """Run the CDK app in a child process, and move each assembly into the cache atomically.

    An assembly is discarded if its sources changed meanwhile, because it could mix the old and new
    sources.
    """
    with tempfile.TemporaryDirectory(prefix=_WORK_FOLDER_PREFIX, dir=cache) as folder:
        work = Path(folder)
        log = work / "log"
        libraries = str(_create_placeholder_layer(work / "libraries"))
        calls = [
            [
                *("--config", str(config_path.resolve())),
                *("--output", str(work / target.name)),
                *("--overrides", json.dumps(dict(overrides))),
                *("--libraries", libraries),
            ]
            for target, (config_path, overrides) in missing.items()
        ]
        spawner = Spawner()
        try:
            child = spawner.python(
                __name__, json.dumps(calls), env=_build_cdk_environment(), log=log, cwd=ROOT
            )
            meanwhile()
            communicate(child, DEADLINE_SECONDS)
        except subprocess.TimeoutExpired:
            raise QuorumshiftError(
                f"the CDK app timed out after {DEADLINE_SECONDS} s; run `make synth` to debug it"
            ) from None
        finally:
            spawner.close()
        if status := child.returncode:
            log_lines = log.read_text(errors="replace").strip().splitlines()
            raise QuorumshiftError(
                f"the CDK app exited with code {status}; run `make synth` to debug it. Last "
                "output:\n  " + "\n  ".join(log_lines[-8:])
            )
        for target, config_input in missing.items():
            if target.name == content_key(*config_input):
                (work / target.name).rename(target)


def _create_placeholder_layer(folder: Path) -> Path:
    """Create a placeholder for the Lambda layer, so that nothing has to be downloaded. In a
    rehearsal, the functions import third-party libraries from the local environment."""
    readme = folder / "python" / "cryptography" / "README"
    readme.parent.mkdir(parents=True)
    readme.write_text(
        "In a rehearsal, the Lambda functions import their libraries from the local Python "
        "environment.\n"
    )
    return folder


def _build_cdk_environment() -> dict[str, str]:
    """Return the CDK app's environment. It inherits no AWS, CDK or quorumshift variables, because
    the assembly must not depend on an account."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("AWS_", "CDK_", "QUORUMSHIFT_"))
    }
    environment["PYTHONPATH"] = str(ROOT)
    environment["JSII_RUNTIME_PACKAGE_CACHE_ROOT"] = str(cache_folder() / "jsii")
    return environment


def _touch(folder: Path) -> bool:
    """Mark an assembly as just used, and return whether it exists."""
    try:
        os.utime(folder)
    except FileNotFoundError:
        return False
    return True


def _prune(cache: Path, wanted: Container[Path]) -> None:
    """Delete old assemblies, and the work folders of killed syntheses. Keep the ``wanted``
    assemblies, the most recently used ones, and anything that may still be in use. Other processes
    may prune at the same time."""
    now = time.time()
    last_used = {entry: seconds for entry in cache.iterdir() if (seconds := _last_use(entry))}
    unfinished = {entry for entry in last_used if entry.name.startswith(_WORK_FOLDER_PREFIX)}
    newest_first = sorted(last_used.keys() - unfinished, key=last_used.__getitem__, reverse=True)
    for old in newest_first[CACHED_ASSEMBLIES:]:
        if old not in wanted and _last_use(old) < now - IN_USE_SECONDS:
            shutil.rmtree(old, ignore_errors=True)
            old.with_suffix(".lock").unlink(missing_ok=True)
    for work_folder in unfinished:
        if last_used[work_folder] < now - IN_USE_SECONDS:
            shutil.rmtree(work_folder, ignore_errors=True)


def _last_use(entry: Path) -> float:
    """Return when a folder was last used, as a Unix time, or 0 if it's a file or has been
    deleted."""
    try:
        status = entry.stat()
    except FileNotFoundError:
        return 0
    return status.st_mtime if stat.S_ISDIR(status.st_mode) else 0


def _run_cdk_app() -> None:
    """In the child process, run the CDK app once for each argument list in the JSON of
    ``sys.argv[1]``."""
    die_with_parent()
    gc.disable()  # the CDK's objects live until the process exits
    # Python's path begins with the parent's PYTHONPATH, hence with this checkout's infra/.
    from infra.app import main

    for arguments in json.loads(sys.argv[1]):
        main(arguments)
    gc.freeze()  # skips the collection at exit too


if __name__ == "__main__":
    _run_cdk_app()
