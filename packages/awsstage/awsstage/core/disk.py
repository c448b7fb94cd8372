"""A disk without room is called that, and not what it makes of everything else."""

from __future__ import annotations

import errno
import shutil
from pathlib import Path

from awsstage.core.preflight import CannotStart

NEEDED = 512 << 20
"""Bytes that must be free before anything is started: a stage of nine nodes writes half."""
_FULL = 16 << 20


def check_room(folder: Path) -> None:
    """Raises ``CannotStart`` where ``folder`` has too little room for a stage."""
    free = shutil.disk_usage(folder).free
    if free < NEEDED:
        raise CannotStart(
            f"not enough disk space in {folder} ({free >> 20} MiB free, {NEEDED >> 20} MiB "
            "required). Free up space, or set TMPDIR to a directory on another disk"
        )


def no_room(error: BaseException, folder: Path) -> str:
    """Why ``error`` came about, where a full disk is behind it; else empty."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, OSError) and cause.errno in (errno.ENOSPC, errno.EDQUOT):
            break
        cause = cause.__cause__ or cause.__context__
    if cause is None and shutil.disk_usage(folder).free >= _FULL:
        return ""
    return f"no disk space left in {folder}. Free up space, then try again"
