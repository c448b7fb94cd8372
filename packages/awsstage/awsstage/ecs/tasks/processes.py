"""The process tree of a task: its end is the end of everything in it, as in a container.

Run as a script, this is the reaper's process; so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

LEAST_STOP_TIMEOUT = 2.0
"""Real seconds between SIGTERM and SIGKILL: draining is real."""


def terminate(process: subprocess.Popen[bytes], is_late: Callable[[], bool]) -> None:
    """SIGTERM, then SIGKILL when it ``is_late()``; returns when the process has ended."""
    process.terminate()
    while process.poll() is None and not is_late():
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(0.05)
    process.kill()
    process.wait()


def kill_rest(mark: str, session: int = 0) -> None:
    """SIGKILL every process that has ``mark`` (``NAME=value``) in its environment, or is in the
    session with this id.

    Children of a dead process have lost their parent. One may have a new environment, and another
    a new session; what is left still tells whose it is.
    """
    seen = {os.getpid()}
    while found := {pid for pid in _pids() - seen if _belongs(pid, mark, session)}:
        seen |= found  # one of them may fork before the signal comes, hence the loop
        for pid in found:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)


def innermost(pid: int) -> list[int]:
    """The processes of the tree below ``pid`` that have no children; itself, if it has none."""
    children: dict[int, list[int]] = {}
    for one in _pids():
        with contextlib.suppress(OSError):  # it has ended
            # After the program's name come its state and its parent (proc_pid_stat(5)).
            parent = Path(f"/proc/{one}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(one)

    def leaves(at: int) -> list[int]:
        return [leaf for child in children.get(at, ()) for leaf in leaves(child)] or [at]

    return leaves(pid)


def _pids() -> set[int]:
    return {int(name) for name in os.listdir("/proc") if name.isdigit()}


def _belongs(pid: int, mark: str, session: int) -> bool:
    try:
        if session and os.getsid(pid) == session:
            return True
        return mark.encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:  # it has ended, or is another user's
        return False


class Reaper:
    """A process that kills what is left of the tasks when the stage's process ends, also by
    SIGKILL. It notices that as the end of its standard input."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()

    def watch(self, mark: str, session: int = 0) -> None:
        """Add a task's processes, named as for :func:`kill_rest`."""
        with self._lock:
            self._process = self._process or subprocess.Popen(
                [sys.executable, "-I", "-S", __file__],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                bufsize=0,
                start_new_session=True,
            )
        self._send(f"{mark} {session}")

    def forget(self, mark: str) -> None:
        """Remove a task that has ended: its session's id may be used again."""
        self._send(mark)

    def close(self) -> None:
        """Kill all that is still watched, and end the reaper."""
        with self._lock:
            if self._process is not None:
                self._process.communicate()
                self._process = None

    def _send(self, line: str) -> None:
        with self._lock, contextlib.suppress(BrokenPipeError):  # tasks run without a reaper too
            if self._process is not None and self._process.stdin is not None:
                self._process.stdin.write(f"{line}\n".encode())


def _reap() -> None:
    watched: dict[str, int] = {}
    for line in sys.stdin:
        mark, _, session = line.strip().partition(" ")
        if session:
            watched[mark] = int(session)
        else:
            watched.pop(mark, None)
    for task in watched.items():
        kill_rest(*task)


def exit_code(returncode: int) -> int:
    """As a container reports it: 128 + the signal's number when one ended the process."""
    return 128 - returncode if returncode < 0 else returncode


if __name__ == "__main__":
    _reap()
