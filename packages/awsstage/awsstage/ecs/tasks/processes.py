"""Kills all of a task's processes when the task ends, as a container runtime would.

A task's *mark* is an environment entry (``NAME=value``) that identifies its processes. This file
also runs as the reaper's script, so it imports only the standard library.
"""

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

MIN_STOP_REAL_SECONDS = 2.0
"""The minimum time between SIGTERM and SIGKILL. A graceful shutdown takes real time."""


def terminate(process: subprocess.Popen[bytes], has_timed_out: Callable[[], bool]) -> None:
    """Send SIGTERM, then SIGKILL once ``has_timed_out()``, and wait for the process to exit."""
    process.terminate()
    while process.poll() is None and not has_timed_out():
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(0.05)
    process.kill()
    process.wait()


def kill_task_processes(mark: str, session: int = 0) -> None:
    """Send SIGKILL to every process that has ``mark`` in its environment or is in ``session``.

    Orphans can't be found through their parent. A process may also have replaced its environment or
    started a new session, so either match is enough.
    """
    handled = {os.getpid()}
    while pids := list_task_processes(mark, session) - handled:
        handled |= pids  # one of them may fork before the signal comes, hence the loop
        for pid in pids:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)


def list_task_processes(mark: str, session: int = 0) -> set[int]:
    """Return every process that has ``mark`` in its environment or is in ``session``."""
    return {pid for pid in _list_pids() if _belongs_to_task(pid, mark, session)}


def list_leaf_processes(pid: int) -> list[int]:
    """Return the descendants of ``pid`` that have no children, or ``[pid]`` if it has none."""
    children: dict[int, list[int]] = {}
    for child_pid in _list_pids():
        with contextlib.suppress(OSError):  # it has ended
            # After the program's name come its state and its parent (proc_pid_stat(5)).
            parent = Path(f"/proc/{child_pid}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(child_pid)

    def leaves(root: int) -> list[int]:
        return [leaf for child in children.get(root, ()) for leaf in leaves(child)] or [root]

    return leaves(pid)


def _list_pids() -> set[int]:
    return {int(name) for name in os.listdir("/proc") if name.isdigit()}


def _belongs_to_task(pid: int, mark: str, session: int) -> bool:
    try:
        if session and os.getsid(pid) == session:
            return True
        return mark.encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:  # it has ended, or is another user's
        return False


class Reaper:
    """A helper process that kills the tasks' processes when the simulator exits, even by SIGKILL.
    It detects the exit when its standard input closes."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()

    def watch(self, mark: str, session: int = 0) -> None:
        """Register a task's processes by mark and session ID, starting the reaper if necessary."""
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
        """Unregister a task that has ended, because its session ID may be reused."""
        self._send(mark)

    def close(self) -> None:
        """Kill the processes that are still registered, and wait for the reaper to exit."""
        with self._lock:
            if self._process is not None:
                self._process.communicate()
                self._process = None

    def _send(self, line: str) -> None:
        with self._lock, contextlib.suppress(BrokenPipeError):  # tasks run without a reaper too
            if self._process is not None and self._process.stdin is not None:
                self._process.stdin.write(f"{line}\n".encode())


def _reap() -> None:
    """Read standard input until it closes, then kill the registered tasks' processes. The line
    ``MARK SESSION`` registers a task, and ``MARK`` unregisters it."""
    watched: dict[str, int] = {}
    for line in sys.stdin:
        mark, _, session = line.strip().partition(" ")
        if session:
            watched[mark] = int(session)
        else:
            watched.pop(mark, None)
    for task in watched.items():
        kill_task_processes(*task)


def to_container_exit_code(returncode: int) -> int:
    """Convert a subprocess's return code. A container killed by signal N exits with 128 + N."""
    return 128 - returncode if returncode < 0 else returncode


if __name__ == "__main__":
    _reap()
