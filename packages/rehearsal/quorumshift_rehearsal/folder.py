"""Manages the temporary folder that holds a rehearsal's logs, sockets and task disks.

A rehearsal that produces a result keeps its folder for the logs, and one that is killed leaves
everything behind. The kernel releases the folder's file lock in both cases. The next rehearsal then
deletes the large contents, and keeps the logs.
"""

import fcntl
import os
import shutil
import tempfile
from pathlib import Path
from typing import IO

from awsstage.core.disk import check_disk_space

PREFIX = "quorumshift-rehearsal-"
RELOCATED = "relocated"
"""The subfolder for the copy of etcd that runs without user namespaces."""


def create_locked_folder() -> tuple[Path, IO[str]]:
    """Clean up after earlier rehearsals, and return a new folder with its lock file. The lock lasts
    as long as the file is open.

    Raises ``CannotStart`` if there isn't enough disk space.
    """
    clean_up_old_folders(Path(tempfile.gettempdir()))
    check_disk_space(Path(tempfile.gettempdir()))
    folder = Path(tempfile.mkdtemp(prefix=PREFIX))
    lock = (folder / "lock").open("w")
    fcntl.flock(lock, fcntl.LOCK_EX)
    return folder, lock


def clean_up_old_folders(base: Path) -> None:
    """Delete the task disks, Lambda code and etcd copies of this user's finished rehearsals."""
    for folder in base.glob(f"{PREFIX}*"):
        large_folders = [path for path in folder.glob("tasks/*") if path.is_dir()]
        large_folders += folder.glob("lambda/code-*")
        large_folders += folder.glob(RELOCATED)
        if not large_folders or folder.stat().st_uid != os.getuid():
            continue
        try:
            with (folder / "lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            continue  # still running, or not a rehearsal's folder
        for subfolder in large_folders:
            shutil.rmtree(subfolder, ignore_errors=True)
