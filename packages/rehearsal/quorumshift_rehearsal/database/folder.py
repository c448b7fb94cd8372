"""Creates the folder for a rehearsal's PostgreSQL, and chooses the user that the server runs as.

The folder can't be inside the rehearsal's private one, because root runs PostgreSQL as ``nobody``.
Each rehearsal holds a file lock in the folder. The kernel releases the lock if the rehearsal is
killed, which lets a later rehearsal recognize and remove the folder.
"""

import fcntl
import os
import pwd
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from quorumshift.domain.errors import QuorumshiftError

PREFIX = "quorumshift-database-"
_NOBODY = "nobody"
_NOBODY_ID = 65534
_FALLBACK_DIRS = ("/tmp", "/var/tmp", "/dev/shm")


@dataclass(frozen=True, slots=True)
class Owner:
    """The user that the server runs as. The IDs are ``None`` for the current user."""

    uid: int | None = None
    gid: int | None = None

    def give(self, path: Path) -> None:
        """Make this user the owner of ``path``."""
        if self.uid is not None and self.gid is not None:
            os.chown(path, self.uid, self.gid)


@dataclass(frozen=True, slots=True)
class Folder:
    """The files of one PostgreSQL server.

    ``path``: the top folder, which other users may at most traverse.
    ``data``: the data directory inside it, which only the server's user can access.
    ``installation``: binaries that the server's user can read.
    ``lock``: the lock file, held for as long as the rehearsal runs.
    """

    path: Path
    data: Path
    installation: Path
    lock: IO[str]


def choose_server_owner() -> Owner:
    """Return ``nobody`` if we are root and may switch users, or else the current user."""
    if os.geteuid() != 0:
        return Owner()
    try:
        entry = pwd.getpwnam(_NOBODY)
        nobody = Owner(entry.pw_uid, entry.pw_gid)
    except KeyError:
        nobody = Owner(_NOBODY_ID, _NOBODY_ID)
    try:
        subprocess.run(["/bin/sh", "-c", ":"], user=nobody.uid, group=nobody.gid, extra_groups=[])
    except OSError:
        return Owner()
    return nobody


def create_folder(owner: Owner, installation: Path) -> Folder:
    """Create and lock a folder for the server, after removing any abandoned ones.

    Raises ``QuorumshiftError`` if ``owner`` can't use any temporary directory.
    """
    base = _choose_temp_dir(owner)
    with _hold_cleanup_lock():
        remove_abandoned_folders(base)
        path = Path(tempfile.mkdtemp(prefix=PREFIX, dir=base))
        lock = (path / "lock").open("w")
        fcntl.flock(lock, fcntl.LOCK_EX)
    data = path / "data"
    data.mkdir(mode=0o700)
    owner.give(data)
    if owner.uid is not None:
        path.chmod(0o711)
        installation = _copy_installation(installation, path)
    return Folder(path, data, installation, lock)


def remove_folder(folder: Folder) -> None:
    """Delete the folder, and release its lock."""
    shutil.rmtree(folder.path, ignore_errors=True)
    folder.lock.close()


def remove_abandoned_folders(base: Path) -> None:
    """Delete the current user's database folders that no running rehearsal has locked."""
    for folder in base.glob(f"{PREFIX}*"):
        try:
            if folder.lstat().st_uid != os.getuid():
                continue
            with (folder / "lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except FileNotFoundError:
            pass  # killed before it made its lock
        except OSError:
            continue  # its rehearsal is still running
        shutil.rmtree(folder, ignore_errors=True)


def _choose_temp_dir(owner: Owner) -> Path:
    """Return a temporary directory in which the server's user can run programs."""
    default = Path(tempfile.gettempdir())
    if owner.uid is None:
        return default
    for base in (default, *map(Path, _FALLBACK_DIRS)):
        if base.is_dir() and _can_others_execute_in(base.resolve()):
            return base
    raise QuorumshiftError(
        f"PostgreSQL has to run as a non-root user, but that user can't execute files in {default} "
        f"or {', '.join(_FALLBACK_DIRS)}; run the rehearsal as a non-root user"
    )


def _can_others_execute_in(folder: Path) -> bool:
    is_traversable = all(path.stat().st_mode & 0o001 for path in (folder, *folder.parents))
    return is_traversable and not os.statvfs(folder).f_flag & os.ST_NOEXEC


def _copy_installation(installation: Path, destination: Path) -> Path:
    """Copy the files that the server needs, make them readable by all, and return the copy's path.

    The wheel's layout is kept, because the programs find their files by relative paths. Copying is
    faster than checking whether another user can read the wheel, which may be in root's home.
    """
    site, package = installation.parents[1], installation.parent.name
    copy = destination / package / installation.name
    (copy / "bin").mkdir(parents=True)
    for program in ("postgres", "initdb"):
        shutil.copy(installation / "bin" / program, copy / "bin")
    (copy / "lib").mkdir()
    for part in ("lib/postgresql", "share/postgresql"):
        shutil.copytree(installation / part, copy / part, ignore=shutil.ignore_patterns("pgxs"))
    libraries = site / f"{package}.libs"
    (destination / libraries.name).mkdir()
    for library in libraries.glob("libpq-*"):
        shutil.copy(library, destination / libraries.name)
    for folder, folders, files in os.walk(copy.parent):
        for name in (*folders, *files):
            path = Path(folder) / name
            path.chmod(0o755 if path.is_dir() or os.access(path, os.X_OK) else 0o644)
    return copy


@contextmanager
def _hold_cleanup_lock() -> Iterator[None]:
    """Stop other processes from removing a new folder as abandoned before it has been locked."""
    user_folder = Path(tempfile.gettempdir()) / f"quorumshift-{os.getuid()}"
    user_folder.mkdir(mode=0o700, exist_ok=True)
    with (user_folder / "database.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
