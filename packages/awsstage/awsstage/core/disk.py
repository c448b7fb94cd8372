"""Detects a full disk, so that it's reported instead of the confusing failures that it causes."""

import errno
import shutil
from pathlib import Path

from awsstage.core.preflight import CannotStart

MIN_FREE_BYTES = 512 << 20
"""The space required to start. A simulation with nine nodes writes half as much."""
_FULL_BELOW_BYTES = 16 << 20


def check_disk_space(folder: Path) -> None:
    """Raise ``CannotStart`` if ``folder`` has too little free space for a simulation."""
    free = shutil.disk_usage(folder).free
    if free < MIN_FREE_BYTES:
        raise CannotStart(
            f"not enough disk space in {folder} ({free >> 20} MiB free, {MIN_FREE_BYTES >> 20} MiB "
            "required). Free up space, or set TMPDIR to a directory on another disk"
        )


def explain_full_disk(error: BaseException, folder: Path) -> str:
    """Return a message if ``error`` was caused by a full disk, or if the disk is nearly full now.
    Otherwise, return an empty string."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, OSError) and cause.errno in (errno.ENOSPC, errno.EDQUOT):
            break
        cause = cause.__cause__ or cause.__context__
    if cause is None and shutil.disk_usage(folder).free >= _FULL_BELOW_BYTES:
        return ""
    return f"no disk space left in {folder}. Free up space, then try again"
