"""Lets the CDK start when its package cache isn't private.

jsii, the CDK's bridge to Node, crashes if another user could modify the cache. That includes a
group-writable ``~/.cache``, and a container in which ``/home`` belongs to an unmapped user.
"""

import os
import stat
import sys
from pathlib import Path


def disable_cache_unless_private() -> None:
    """Turn off jsii's package cache if another user could modify its folder or a parent folder.

    Call this before ``aws_cdk`` is imported. Without the cache, jsii unpacks the CDK into a
    temporary folder on each run. The user's own cache settings take precedence.
    """
    if sys.platform != "linux" or os.environ.get("JSII_RUNTIME_PACKAGE_CACHE_ROOT"):
        return
    cache = Path(os.path.expanduser("~/.cache/aws/jsii/package-cache")).resolve()
    folders = filter(os.path.exists, (cache, *cache.parents))
    if not all(_is_private(folder.stat()) for folder in folders):
        os.environ.setdefault("JSII_RUNTIME_PACKAGE_CACHE", "disabled")


def _is_private(folder: os.stat_result) -> bool:
    """Whether root or the current user owns a folder, and nobody else can replace its entries. A
    sticky folder, such as ``/tmp``, counts even though others can write to it."""
    is_shared = folder.st_mode & (stat.S_IWGRP | stat.S_IWOTH) and not folder.st_mode & stat.S_ISVTX
    current_user = Path("/proc/self").stat().st_uid
    return folder.st_uid in (0, current_user) and not is_shared
