"""Runs the rehearsal's PostgreSQL for a root user who can't switch to another user.

That happens in a container whose capabilities have been dropped. PostgreSQL refuses to start with
user ID 0 and has no option to allow it, so we preload a small library that reports another ID, as
fakeroot does. The server keeps exactly the permissions of the rehearsal that started it.
"""

import shutil
import subprocess
from pathlib import Path

from awsstage.core.preflight import CannotStart

_SOURCE = """
#include <fcntl.h>
#include <sys/stat.h>

#define NOBODY 65534

uid_t getuid(void) { return NOBODY; }
uid_t geteuid(void) { return NOBODY; }

/* PostgreSQL also checks that it owns its data directory. The pinned wheel was built
   against an old glibc, where stat() has this name. */
int __xstat(int version, const char *path, struct stat *info) {
    int result = fstatat(AT_FDCWD, path, info, 0);
    if (result == 0 && info->st_uid == 0)
        info->st_uid = NOBODY;
    return result;
}
"""


def build_library(folder: Path) -> Path:
    """Compile the library for ``LD_PRELOAD`` into ``folder``. Raises ``CannotStart``."""
    library, problem = folder / "fake_user.so", "no C compiler was found"
    if compiler := shutil.which("cc"):
        command = [compiler, "-shared", "-fPIC", "-o", str(library), "-x", "c", "-"]
        result = subprocess.run(command, input=_SOURCE, capture_output=True, text=True)
        if result.returncode == 0:
            return library
        problem = f"{compiler} failed: {result.stderr.strip()}"
    raise CannotStart(
        "PostgreSQL can't run as root, and this process isn't allowed to switch users. The "
        f"workaround needs to be compiled, but {problem}. Run the rehearsal as a non-root user, "
        "install gcc and the C headers, or use --service etcd, which needs no database"
    )
