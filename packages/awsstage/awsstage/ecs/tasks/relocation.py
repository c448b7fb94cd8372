"""Gives a task its volumes and Cloud Map names on a machine without user namespaces.

Normally :mod:`private_etc` mounts the volumes and a private ``/etc/hosts`` for each task. Docker
and Ubuntu 24.04 forbid that by default. There we leave the files where they are, and change the
paths that the program uses:

- A volume's mount path is replaced by its backing folder in the program's arguments and
  environment variables.
- A Go program is usually linked statically, and has no setting for the location of the hosts file.
  An image can run a copy in which that path is rewritten, much as conda relocates binaries.

Only the task's process sees the changed paths. Task definitions, addresses, DNS names and all API
responses are the same as with mounts.
"""

import functools
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from awsstage.cloudmap import private_etc
from awsstage.core.preflight import CannotStart

ETC = ".etc"
"""A link to the stage's resolver files, in each task's working directory. The name is exactly as
long as ``/etc``, so rewriting it doesn't shift anything in a binary."""
GO_RESOLVER = {"GODEBUG": "netdns=go"}
"""Stops a dynamically linked Go program from using libc's resolver (pkg.go.dev/net)."""
_RESOLVER_FILES = ("hosts", "nsswitch.conf", "resolv.conf")


@functools.cache
def can_mount() -> bool:
    """Return whether this machine lets tasks mount folders, by trying a real mount. Creating a
    namespace isn't proof, because AppArmor allows that much on Ubuntu."""
    with tempfile.TemporaryDirectory() as empty:
        script = [sys.executable, "-I", "-S", private_etc.__file__]
        # Mount the empty folder on itself, run an empty program, and report failures on stdout (1).
        arguments = ["1", empty, empty, empty, "--", sys.executable, "-ISc", ""]
        failures = subprocess.check_output([*script, *arguments])
    return not failures


def relocate_paths(text: str, volumes: Mapping[str, Path]) -> str:
    """Replace each mount path in an argument or a variable's value by the volume's folder."""
    if not volumes:
        return text
    folders = {path.rstrip("/"): str(folder) for path, folder in volumes.items()}
    longest_first = "|".join(map(re.escape, sorted(folders, key=len, reverse=True)))
    whole_path = rf"(?<![\w./-])({longest_first})(?![\w.-])"
    return re.sub(whole_path, lambda match: folders[match[0]], text)


def find_unreferenced_mounts(volumes: Mapping[str, Path], texts: Iterable[str]) -> list[str]:
    """Return the mount paths that appear in none of ``texts``. The program probably has them built
    in, and would write to this machine's own folder instead of the volume."""
    text = "\n".join(texts)
    return [path for path in volumes if relocate_paths(text, {path: volumes[path]}) == text]


def relocate_go_program(source: Path, target: Path) -> None:
    """Copy a Go program so that it reads its resolver files from :data:`ETC`. Run the copy with
    :data:`GO_RESOLVER`. Raises ``CannotStart`` for any other file, such as a wrapper script."""
    binary = source.read_bytes()
    for name in _RESOLVER_FILES:
        path = f"/etc/{name}".encode()
        if path not in binary:
            raise CannotStart(
                f"{source} is not a Go binary, so it cannot resolve Cloud Map names without user "
                "namespaces; put the real binary first on the PATH, or enable user namespaces"
            )
        binary = binary.replace(path, f"{ETC}/{name}".encode())
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(binary)
    target.chmod(0o755)
