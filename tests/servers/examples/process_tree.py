"""Signals and measures a node's processes: its supervisor, and the server that is its child."""

import contextlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import psutil

_TIMEOUT_SECONDS = 60


class ProcessTree:
    """A process that we started, and its descendants."""

    def __init__(self, root: subprocess.Popen[bytes]) -> None:
        self.root = root

    def members(self) -> list[psutil.Process]:
        """Return the processes that haven't ended, starting with the root."""
        if self.root.poll() is not None:
            return []
        root = psutil.Process(self.root.pid)
        return [one for one in (root, *root.children(recursive=True)) if not has_ended(one)]

    def freeze(self) -> list[psutil.Process]:
        """Suspend the processes and return them. The root stops first, so that it can't start a
        server that we would miss."""
        _signal_and_wait(self.members()[:1], signal.SIGSTOP, _has_stopped)
        members = self.members()
        _signal_and_wait(members, signal.SIGSTOP, _has_stopped)
        return members

    def thaw(self) -> None:
        _signal_and_wait(self.members(), signal.SIGCONT, lambda _: True)

    def kill(self) -> None:
        kill_together(self.freeze())
        self.root.wait()

    def limit(self, resource: int, value: int) -> None:
        """Set a resource limit, which later servers inherit from the supervisor."""
        for process in self.members():
            process.rlimit(resource, (value, value))

    def read_memory(self, field: str) -> int:
        """Return the sum in bytes of a field of ``/proc/PID/status``, such as ``RssAnon``."""
        kibibytes = 0
        for process in self.members():
            with contextlib.suppress(OSError):
                for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                    if line.startswith(f"{field}:"):
                        kibibytes += int(line.split()[1])
        return kibibytes * 1024


def kill_together(processes: Iterable[psutil.Process]) -> None:
    """Send SIGKILL to all the processes, and then wait until their ports are closed."""
    _signal_and_wait(list(processes), signal.SIGKILL, has_ended)


def has_ended(process: psutil.Process) -> bool:
    return _read_thread_states(process) <= {"Z", "X"}


def _has_stopped(process: psutil.Process) -> bool:
    return _read_thread_states(process) <= {"T", "Z", "X"}


def _read_thread_states(process: psutil.Process) -> set[str]:
    """A signal reaches a process's threads one by one, so the main thread's state isn't enough."""
    states = set()
    with contextlib.suppress(OSError):
        for thread in Path(f"/proc/{process.pid}/task").iterdir():
            with contextlib.suppress(OSError):
                states.add((thread / "stat").read_text().rpartition(")")[2].split()[0])
    return states


def _signal_and_wait(
    processes: list[psutil.Process], number: int, done: Callable[[psutil.Process], bool]
) -> None:
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.send_signal(number)
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not all(map(done, processes)):
        assert time.monotonic() < deadline, f"signal {number} had no effect on {processes}"
        time.sleep(0.002)
