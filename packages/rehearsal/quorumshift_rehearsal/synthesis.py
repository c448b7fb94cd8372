"""The cloud assembly that a rehearsal is provisioned from, synthesized once per content.

Synthesis takes seconds; everything it depends on is hashed in milliseconds. An assembly is kept
under its hash, so that the second rehearsal of the same sources starts at once.
"""

from __future__ import annotations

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
from quorumshift import bundle
from quorumshift.config import load
from quorumshift.domain.errors import QuorumshiftError

Described = tuple[Path, Mapping[str, Any]]
"""A configuration's file, and what is changed in it."""
ROOT = bundle.root()
KEPT = 16
IN_USE_SECONDS = 7200
"""A process that has asked for an assembly may read it for so long."""
DEADLINE_SECONDS = 300
_UNFINISHED = "synth-"
_APP = ("cdk.json", "infra/**/*.py", "workflows/golden/*.json")


def assembly(
    config_path: Path,
    overrides: Mapping[str, Any],
    say: Callable[[str], None],
    meanwhile: Callable[[], None] = lambda: None,
) -> Path:
    """Return the folder of the cloud assembly for this configuration, from the cache if it can.

    ``overrides``: as for :func:`quorumshift.config.load`. ``say`` is told when it takes a while.
    ``meanwhile`` is called in this thread each time the CDK app runs, so not on a cache hit.
    Raises ``InvalidConfiguration`` for the file, ``QuorumshiftError`` when the CDK app fails.
    """
    (found,) = assemblies([(config_path, overrides)], say, meanwhile)
    return found


def assemblies(
    described: Sequence[Described],
    say: Callable[[str], None],
    meanwhile: Callable[[], None] = lambda: None,
) -> list[Path]:
    """As :func:`assembly`, of several configurations. One process synthesizes all that are missing,
    because the CDK takes longer to import than to synthesize."""
    for config_path, overrides in described:
        load(config_path, overrides)
    cache = cache_folder() / "assemblies"
    cache.mkdir(parents=True, exist_ok=True)
    while True:
        folders = [cache / content_key(*each) for each in described]
        wanted = dict(zip(folders, described, strict=True))
        if all(_touch(folder) for folder in wanted):
            return folders
        with ExitStack() as locks:
            for folder in sorted(wanted):  # in one order for everybody: no two wait for each other
                locks.enter_context(_alone(folder.with_suffix(".lock"), say))
            missing = {folder: each for folder, each in wanted.items() if not folder.exists()}
            if missing:
                say("synthesizing the infrastructure (cached until the source changes)")
                _synthesize(missing, cache, meanwhile)
        _prune(cache, wanted)


def content_key(config_path: Path, overrides: Mapping[str, Any]) -> str:
    """A hash of all that an assembly depends on."""
    digest = hashlib.sha256()
    for part in (
        importlib.metadata.version("aws-cdk-lib"),
        json.dumps(dict(overrides), sort_keys=True),
    ):
        _add(digest, part.encode())
    _add(digest, config_path.read_bytes())
    if certificates := load(config_path, overrides).database.certificates:
        _add(digest, Path(certificates).read_bytes())
    for name, file in sorted(_sources().items()):
        _add(digest, name.encode())
        _add(digest, file.read_bytes())
    return digest.hexdigest()[:32]


def cache_folder() -> Path:
    """``$XDG_CACHE_HOME/quorumshift`` or ``~/.cache/quorumshift``; where neither can be written,
    ``.cache`` of this checkout."""
    named = os.environ.get("XDG_CACHE_HOME")
    for base in (named, os.path.expanduser("~/.cache")):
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


def _sources() -> dict[str, Path]:
    """The files that an assembly is made from, by their names below :data:`ROOT` or beside the
    product."""
    app = {file.relative_to(ROOT).as_posix(): file for one in _APP for file in ROOT.glob(one)}
    shipped = bundle.list_lambda_sources(ROOT)
    reading = shipped["quorumshift/config/settings.py"].with_name("reading.py")  # not for Lambda
    return app | shipped | {"quorumshift/config/reading.py": reading}


def _add(digest: Any, part: bytes) -> None:
    digest.update(len(part).to_bytes(8, "big"))  # so that no two lists of parts look the same
    digest.update(part)


@contextmanager
def _alone(lock: Path, say: Callable[[str], None]) -> Iterator[None]:
    """Hold ``lock``; the kernel gives it back however the process ends."""
    with lock.open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("another rehearsal is synthesizing the same infrastructure; waiting for it")
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _synthesize(
    missing: Mapping[Path, Described], cache: Path, meanwhile: Callable[[], None]
) -> None:
    """Run the CDK app in a process of its own and move its results into place, each in one step.

    Does not move one when the sources changed meanwhile: it may be neither of before nor after.
    """
    with tempfile.TemporaryDirectory(prefix=_UNFINISHED, dir=cache) as folder:
        work = Path(folder)
        log = work / "log"
        libraries = str(_libraries(work / "libraries"))
        calls = [
            [
                *("--config", str(config_path.resolve())),
                *("--output", str(work / wanted.name)),
                *("--overrides", json.dumps(dict(overrides))),
                *("--libraries", libraries),
            ]
            for wanted, (config_path, overrides) in missing.items()
        ]
        spawner = Spawner()
        try:
            child = spawner.python(
                __name__, json.dumps(calls), env=_environment(), log=log, cwd=ROOT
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
            said = log.read_text(errors="replace").strip().splitlines()
            raise QuorumshiftError(
                f"the CDK app exited with code {status}; run `make synth` to debug it. Last "
                "output:\n  " + "\n  ".join(said[-8:])
            )
        for wanted, each in missing.items():
            if wanted.name == content_key(*each):
                (work / wanted.name).rename(wanted)


def _libraries(folder: Path) -> Path:
    """What stands for the layer: here functions import the libraries of others from the
    environment that the rehearsal itself runs in, and nothing has to be downloaded for it."""
    readme = folder / "python" / "README"
    readme.parent.mkdir(parents=True)
    readme.write_text(
        "In a rehearsal, the Lambda functions import their libraries from the local Python "
        "environment.\n"
    )
    return folder


def _environment() -> dict[str, str]:
    """This process's variables, without AWS's: the assembly must not depend on an account."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("AWS_", "CDK_", "QUORUMSHIFT_"))
    }
    environment["PYTHONPATH"] = str(ROOT)
    # The CDK's validation of the templates that it has written takes a third of the time. `make
    # synth` validates them; here CloudFormation refuses what is wrong.
    environment["CDK_VALIDATION"] = "false"
    environment["CDK_DISABLE_STACK_TRACE"] = "1"  # where each resource was made: nobody reads it
    environment["JSII_RUNTIME_PACKAGE_CACHE_ROOT"] = str(cache_folder() / "jsii")
    return environment


def _touch(folder: Path) -> bool:
    """Mark an assembly as used now. ``False``: it is not there."""
    try:
        os.utime(folder)
    except FileNotFoundError:
        return False
    return True


def _prune(cache: Path, wanted: Container[Path]) -> None:
    """Keep the assemblies used last and those that may be in use, and nothing that a killed
    synthesis left. Others may tidy up at the same time."""
    now = time.time()
    used = {entry: seconds for entry in cache.iterdir() if (seconds := _last_use(entry))}
    unfinished = {entry for entry in used if entry.name.startswith(_UNFINISHED)}
    newest_first = sorted(used.keys() - unfinished, key=used.__getitem__, reverse=True)
    for old in newest_first[KEPT:]:
        if old not in wanted and _last_use(old) < now - IN_USE_SECONDS:
            shutil.rmtree(old, ignore_errors=True)
            old.with_suffix(".lock").unlink(missing_ok=True)
    for left in unfinished:
        if used[left] < now - IN_USE_SECONDS:
            shutil.rmtree(left, ignore_errors=True)


def _last_use(entry: Path) -> float:
    """When a folder was used last, as a Unix time; 0 if it is a file or was deleted meanwhile."""
    try:
        found = entry.stat()
    except FileNotFoundError:
        return 0
    return found.st_mtime if stat.S_ISDIR(found.st_mode) else 0


def _child() -> None:
    die_with_parent()
    gc.disable()  # the CDK's objects live until the process exits
    # Python's path begins with the parent's PYTHONPATH, hence with this checkout's infra/.
    from infra.app import main

    for arguments in json.loads(sys.argv[1]):
        main(arguments)
    gc.freeze()  # skips the collection at exit too


if __name__ == "__main__":
    _child()
