"""Selects and packs the local files from which ``install`` builds a service's first image."""

import glob
import io
import os
import posixpath
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorumshift.config.deployment import Build
from quorumshift.config.folders import find_root
from quorumshift.domain.errors import InvalidRequest
from quorumshift.files import BadFile, read_text


def list_build_files(root: Path, build: Build) -> list[str]:
    """Return the paths from ``root`` of the Dockerfile, and of the context's files that neither Git
    nor Docker ignores. Raises ``InvalidRequest``."""
    context, dockerfile = posixpath.normpath(build.context), posixpath.normpath(build.dockerfile)
    if not (root / context).is_dir():
        raise InvalidRequest(f"build.context: the folder {root / context} doesn't exist")
    # Docker prefers an ignore file that is named after the Dockerfile.
    candidates = (f"{dockerfile}.dockerignore", posixpath.normpath(f"{context}/.dockerignore"))
    ignore_files = [path for path in candidates if (root / path).is_file()][:1]
    rules = [rule for path in ignore_files for rule in _read_docker_rules(root / path)]
    files = (
        posixpath.normpath(f"{context}/{path}")
        for path in _list_git_files(root / context, submodules=build.submodules)
        if not next((ignores for pattern, ignores in reversed(rules) if pattern.match(path)), False)
    )
    return sorted({dockerfile, *ignore_files, *files})


def _read_docker_rules(file: Path) -> Iterator[tuple[re.Pattern[str], bool]]:
    """Yield each pattern of a ``.dockerignore``, and whether it ignores the paths that it matches.
    A pattern also covers a folder's contents (Docker's documentation, "Build context")."""
    try:
        lines = read_text(file).splitlines()
    except BadFile as error:
        raise InvalidRequest(str(error)) from None
    for line in (line.strip() for line in lines if not line.startswith("#")):
        if pattern := line.removeprefix("!").strip():
            pattern = posixpath.normpath(pattern).lstrip("/").replace("[^", "[!")
            expressions = (
                glob.translate(pattern + suffix, recursive=True, include_hidden=True, seps="/")
                for suffix in ("", "/**")
            )
            yield re.compile("|".join(expressions)), not line.startswith("!")


def _list_git_files(folder: Path, *, submodules: bool) -> Iterator[str]:
    """Yield the files in the folder that Git tracks or would add."""
    listing = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    with tempfile.TemporaryDirectory() as empty_repository:
        if not (find_root(folder) / ".git").exists():  # the .gitignore files still apply
            _run_git(folder, "init", "--bare", empty_repository)
            listing = [f"--git-dir={empty_repository}", "--work-tree=.", *listing]
        paths = _run_git(folder, *listing).split("\0")[:-1]
    for path in paths:
        if (folder / path).is_symlink() or (folder / path).is_file():
            yield path
        elif submodules and (folder / path / ".git").exists():
            inner = _list_git_files(folder / path, submodules=True)
            yield from (posixpath.join(path, name) for name in inner)


def _run_git(folder: Path, *arguments: str) -> str:
    try:
        result = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=True)
    except OSError as error:
        reason = f"{error.strerror}. Install Git"
    except subprocess.CalledProcessError as error:
        reason = os.fsdecode(error.stderr).strip()
    else:
        return os.fsdecode(result.stdout)
    raise InvalidRequest(f"cannot ask Git which files in {folder} to build: {reason}")


def pack_files(root: Path, paths: Sequence[str]) -> bytes:
    """Return a tar.gz archive whose files have the modes of a fresh clone, whatever the local umask
    is. Unlike a zip, it keeps its symbolic links in CodeBuild. Raises ``InvalidRequest``."""

    def as_cloned(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        mode = 0o755 if entry.mode & 0o100 else 0o644
        return entry.replace(mode=mode, uid=0, gid=0, uname="", gname="", deep=False)

    buffer = io.BytesIO()
    try:
        with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as archive:
            for path in paths:
                archive.add(root / path, path, filter=as_cloned)
    except OSError as error:
        raise InvalidRequest(
            f"cannot read {error.filename} for the first image: {error.strerror}. If the image "
            "doesn't need it, add it to .dockerignore"
        ) from None
    return buffer.getvalue()
