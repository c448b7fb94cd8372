"""Runs a test in its own user, network, mount and PID namespaces.

There it can route packets, mount folders and publish DNS names, without root and without affecting
the machine. The kernel ends all of the test's processes when the test ends.
"""

import importlib
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from quorumshift_rehearsal.samples import ROOT
from tests.servers.packages.programs import build_porcupine, build_server

_NAME = "tasks.test"
_UNSHARE = "unshare --map-root-user --net --mount-proc --pid --kill-child"
_ORIGINALS: dict[str, Callable[[str, Path], None]] = {}


def in_namespaces(test: Callable[[str, Path], None]) -> Callable[[str, Path], None]:
    """Decorate a test that takes the server's program and a temporary folder."""
    _ORIGINALS[test.__name__] = test

    def run_test(language: str, tmp_path: Path) -> None:
        build_porcupine()  # nothing can be downloaded in there
        arguments = (test.__module__, test.__name__, build_server(language), str(tmp_path))
        code = f"from {__name__} import enter; enter{arguments}"
        subprocess.run([*_UNSHARE.split(), sys.executable, "-c", code], cwd=ROOT, check=True)

    return run_test


def enter(module: str, test: str, program: str, folder: str) -> None:
    hosts = Path(folder, "hosts")
    hosts.touch()
    run(f"mount --bind {hosts} /etc/hosts", "mount -t tmpfs none /run", "ip link set lo up")
    publish_name(())
    importlib.import_module(module)
    _ORIGINALS[test](program, Path(folder))


def run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True)


def publish_name(addresses: Iterable[str]) -> str:
    """Make a name list these addresses, as Cloud Map does, and return it."""
    lines = ["127.0.0.1 localhost", *(f"{address} {_NAME}" for address in addresses)]
    Path("/etc/hosts").write_text("".join(f"{line}\n" for line in lines))
    return _NAME
