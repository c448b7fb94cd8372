"""Runs a program with its own copies of files in /etc, and with its volumes, without root.

    python private_etc.py FD FOLDER [SOURCE TARGET ...] -- PROGRAM [ARGUMENT ...]

Each file of FOLDER is mounted over its namesake, and each SOURCE over its TARGET, in a user and
mount namespace that only the program and its children are in (user_namespaces(7)). If the kernel
refuses, a program without volumes runs all the same. Each failure is a line ``mount ERRNO`` or
``exec ERRNO`` on the descriptor FD, which closes when the program starts. A script: it imports only
the standard library.
"""

import ctypes
import os
import signal
import sys

_CLONE_NEWNS = 0x00020000
_CLONE_NEWUSER = 0x10000000
_MS_BIND = 0x1000


def _checked(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "refused")


def _mount(folder: str, volumes: list[str]) -> None:
    libc, user, group = ctypes.CDLL(None, use_errno=True), os.geteuid(), os.getegid()
    _checked(libc.unshare(_CLONE_NEWUSER | _CLONE_NEWNS))
    maps = {"setgroups": "deny", "uid_map": f"{user} {user} 1", "gid_map": f"{group} {group} 1"}
    for name, text in maps.items():
        if os.path.exists(f"/proc/self/{name}"):
            with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
                file.write(text)
    names = sorted(os.listdir(folder)) if os.path.exists(folder) else []
    files = [(f"{folder}/{one}", f"/etc/{one}") for one in names if os.path.exists(f"/etc/{one}")]
    for pair in (*files, *zip(volumes[::2], volumes[1::2], strict=True)):
        _checked(libc.mount(*map(os.fsencode, pair), None, ctypes.c_ulong(_MS_BIND), None))


def main(report: int, folder: str, volumes: list[str], command: list[str]) -> None:
    """Mount, and become the program."""
    os.set_inheritable(report, False)
    try:
        _mount(folder, volumes)
    except OSError as error:
        os.write(report, f"mount {error.errno}\n".encode())
        if volumes:  # it would write to the machine's own folders
            return
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        os.write(report, f"exec {error.errno}\n".encode())


if __name__ == "__main__":
    end = sys.argv.index("--")
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:end], sys.argv[end + 1 :])
