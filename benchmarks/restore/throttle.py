"""Limits a child process to the CPU time that Lambda gives a function."""

import os
import signal
import subprocess
import time
from pathlib import Path

from quorumshift.domain.snapshots.memory import ONE_VCPU_MEGABYTES

_PERIOD_SECONDS = 0.02


def wait_throttled(process: subprocess.Popen[bytes], memory: int) -> None:
    """Wait for the process to exit, and pause it whenever it has used more CPU time than a function
    with ``memory`` megabytes gets. As with a cgroup's quota, idle time can't be saved for later."""
    share = memory / ONE_VCPU_MEGABYTES
    excess = used = 0.0
    checked = time.monotonic()
    while process.poll() is None:
        now, total = time.monotonic(), _read_cpu_seconds(process.pid)
        excess = max(0.0, excess + total - used - share * (now - checked))
        used, checked = total, now
        process.send_signal(signal.SIGSTOP if excess else signal.SIGCONT)
        time.sleep(_PERIOD_SECONDS)


def _read_cpu_seconds(pid: int) -> float:
    """Return a process's user and system time; see proc_pid_stat(5)."""
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
