"""Runs a program with its own copies of files in /etc, and with its volumes, without root.

    python private_etc.py FD FOLDER [SOURCE TARGET ...] -- PROGRAM [ARGUMENT ...]

Each file in FOLDER is mounted over the file of the same name in /etc, and each SOURCE over its
TARGET. Only the program and its children see these mounts (user_namespaces(7)). If the kernel
refuses, a program without volumes still runs. Each failure is reported as a ``mount ERRNO`` or
``exec ERRNO`` line on file descriptor FD, which closes when the program starts. This file runs as a
script, so it imports only the standard library.
"""

import ctypes
import os
import signal
import sys

_CLONE_NEWNS = 0x00020000
_CLONE_NEWUSER = 0x10000000
_MS_BIND = 0x1000


def _check_libc_result(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "refused")


def _mount_privately(folder: str, volumes: list[str]) -> None:
    """Enter new user and mount namespaces, then bind-mount the files in ``folder`` and the volumes.
    ``volumes`` alternates between source and target paths."""
    libc = ctypes.CDLL(None, use_errno=True)
    user = os.geteuid()
    group = os.getegid()
    _check_libc_result(libc.unshare(_CLONE_NEWUSER | _CLONE_NEWNS))
    id_maps = {"setgroups": "deny", "uid_map": f"{user} {user} 1", "gid_map": f"{group} {group} 1"}
    for name, text in id_maps.items():
        if os.path.exists(f"/proc/self/{name}"):
            with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
                file.write(text)
    names = sorted(os.listdir(folder)) if os.path.exists(folder) else []
    files = [
        (f"{folder}/{name}", f"/etc/{name}") for name in names if os.path.exists(f"/etc/{name}")
    ]
    for source_and_target in (*files, *zip(volumes[::2], volumes[1::2], strict=True)):
        _check_libc_result(
            libc.mount(*map(os.fsencode, source_and_target), None, ctypes.c_ulong(_MS_BIND), None)
        )


def main(error_fd: int, folder: str, volumes: list[str], command: list[str]) -> None:
    """Set up the mounts, then replace this process with ``command``."""
    os.set_inheritable(error_fd, False)
    try:
        _mount_privately(folder, volumes)
    except OSError as error:
        os.write(error_fd, f"mount {error.errno}\n".encode())
        if volumes:  # without them, the program would write to the machine's own folders
            return
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        os.write(error_fd, f"exec {error.errno}\n".encode())


if __name__ == "__main__":
    end = sys.argv.index("--")
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:end], sys.argv[end + 1 :])
