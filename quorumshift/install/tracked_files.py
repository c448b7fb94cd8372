"""Reads from a Git repository what a clone would have once the local changes are pushed."""

import os
import stat
import subprocess
import tempfile
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumshift.domain.errors import InvalidRequest

FILE, EXECUTABLE, LINK, SUBMODULE = 0o100644, 0o100755, 0o120000, 0o160000
"""The modes that Git records."""
FOLDER = 0o040000
_LOCATION_VARIABLES = (
    "GIT_DIR",
    "GIT_COMMON_DIR",
    "GIT_WORK_TREE",
    "GIT_INDEX_FILE",
    "GIT_OBJECT_DIRECTORY",
)
"""Git sets these for a hook. They would redirect our commands to another repository."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A file, link or folder. A link's ``content`` is its target."""

    mode: int
    content: bytes = b""


@dataclass(frozen=True, slots=True)
class TrackedFile:
    """An entry of the index of the repository that contains ``folder``.

    ``name``: its path from that folder.
    ``filter``: its ``filter`` attribute, such as ``lfs`` or ``git-crypt``.
    ``is_hidden``: Git ignores the local copy, which a push therefore never includes.
    ``has_mode_on_disk``: ``core.fileMode`` is on.
    """

    folder: Path
    name: str
    mode: int
    blob: str
    filter: str
    is_hidden: bool
    has_mode_on_disk: bool

    def read(self, *, lfs: bool) -> Entry | None:
        """Return the file as it's on disk, or ``None`` if it was deleted. If the local copy isn't
        what Git would store, such as a decrypted secret, return the stored one instead."""
        if self.is_hidden:
            return self._read_stored()
        local = read_from_disk(self.folder, self.name)
        if local is None or local.mode == LINK:
            return local
        if self.filter and not (lfs and self.filter == "lfs"):
            return self._read_stored()
        return local if self.has_mode_on_disk else Entry(self.mode, local.content)

    def _read_stored(self) -> Entry:
        return Entry(self.mode, _run_git(self.folder, "cat-file", "blob", self.blob))


def list_tracked(folder: Path) -> list[TrackedFile]:
    """Return the committed and staged files in the folder. A submodule is a single entry."""
    listing = _split(_run_git(folder, "ls-files", "-z", "--stage", "-v"))
    details = {name: fields.split() for fields, name in (row.split("\t", 1) for row in listing)}
    names = os.fsencode("\0".join(details))
    attributes = _split(_run_git(folder, "check-attr", "-z", "--stdin", "filter", stdin=names))
    filters = dict(zip(attributes[::3], attributes[2::3], strict=True))
    file_mode = _run_git(folder, "config", "--type=bool", "--default=true", "core.fileMode")
    return [
        TrackedFile(
            folder,
            name,
            int(mode, 8),
            blob,
            filter="" if filters[name] in ("unspecified", "unset") else filters[name],
            is_hidden=status == "S" or status.islower(),  # skip-worktree or assume-unchanged
            has_mode_on_disk=file_mode.strip() == b"true",
        )
        for name, (status, mode, blob, _) in details.items()
    ]


def list_untracked(folder: Path) -> list[str]:
    """Return the files in the folder that Git neither tracks nor ignores."""
    return _split(_run_git(folder, "ls-files", "-z", "--others", "--exclude-standard"))


def read_from_disk(folder: Path, name: str) -> Entry | None:
    """Read a file or link, or return ``None`` if there is none. This never follows a link, even
    one that has replaced a parent folder. Raises ``InvalidRequest``."""
    path = folder / name
    try:
        if os.path.realpath(path.parent) != str(path.parent):
            return None
        if path.is_symlink():
            return Entry(LINK, os.fsencode(os.readlink(path)))
        if not path.is_file():
            return None
        return Entry(EXECUTABLE if path.stat().st_mode & stat.S_IXUSR else FILE, path.read_bytes())
    except OSError as error:
        raise InvalidRequest(f"cannot read {path} for the first image: {error.strerror}") from None


def read_head(root: Path) -> str:
    """Return HEAD's commit, or an empty string if nothing has been committed yet."""
    return _run_git(root, "rev-list", "--max-count=1", "--ignore-missing", "HEAD").decode().strip()


def build_git_folder(root: Path, commit: str, names: Collection[str]) -> Mapping[str, Entry]:
    """Return the entries of a new ``.git`` that has only this commit, because the real one holds
    history, stashes and credentials. It has the contents of only the files in ``names``, so that
    ``git rm --cached`` keeps a secret out even before it's committed."""
    objects = [commit, _run_git(root, "rev-parse", f"{commit}^{{tree}}").decode().strip()]
    for row in _split(_run_git(root, "ls-tree", "-z", "-r", "-t", commit)):
        fields, name = row.split("\t", 1)
        _, kind, object_id = fields.split()
        if kind == "tree" or (kind == "blob" and name in names):
            objects.append(object_id)
    pack = _run_git(root, "pack-objects", "--stdout", stdin="\n".join([*objects, ""]).encode())
    object_format = _run_git(root, "rev-parse", "--show-object-format").decode().strip()
    with tempfile.TemporaryDirectory() as temporary:
        copy = Path(temporary).resolve()
        _run_git(copy, "init", "--template=", f"--object-format={object_format}")
        _run_git(copy, "index-pack", "--stdin", stdin=pack)
        for name in ("HEAD", "shallow"):
            (copy / ".git" / name).write_bytes(f"{commit}\n".encode())
        _run_git(copy, "read-tree", "HEAD")
        return dict(_read_folder(copy))


def _read_folder(folder: Path) -> Iterator[tuple[str, Entry]]:
    for path in folder.rglob("*"):
        name = path.relative_to(folder).as_posix()
        yield name, read_from_disk(folder, name) or Entry(FOLDER)


def _split(output: bytes) -> list[str]:
    return os.fsdecode(output).split("\0")[:-1]


def _run_git(folder: Path, *arguments: str, stdin: bytes = b"") -> bytes:
    variables = {key: value for key, value in os.environ.items() if key not in _LOCATION_VARIABLES}
    command = ["git", "--no-replace-objects", *arguments]
    try:
        return subprocess.check_output(
            command, cwd=folder, env=variables, input=stdin, stderr=subprocess.PIPE
        )
    except OSError as error:
        reason = f"{error.strerror}. Install Git"
    except subprocess.CalledProcessError as error:
        reason = os.fsdecode(error.stderr).strip()
    raise InvalidRequest(f"cannot ask Git which files in {folder} to build: {reason}")
