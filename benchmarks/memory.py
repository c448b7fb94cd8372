"""Reads how much memory a process has used."""

import re
from pathlib import Path


def read_peak_memory_bytes(pid: int) -> int:
    """Return the process's peak resident memory."""
    (kibibytes,) = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kibibytes) * 1024
