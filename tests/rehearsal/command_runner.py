"""Runs ``quorumshift rehearse`` in a subprocess, and checks its result and its cleanup."""

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

COMMAND = [sys.executable, "-m", "quorumshift.cli.main", "rehearse", "--output", "json"]
RESULT_SHAPE = {
    "outcome": str,
    "cause": str,
    "initiator": str,
    "versionServed": str,
    "requests": {"total": int, "failed": int, "p50Ms": float, "p99Ms": float},
    "writes": {"acknowledged": int, "lost": int},
    "quorum": {"lostSeconds": float},
    "leader": {"changes": int, "longestGapSeconds": float},
    "hooks": list,
    "states": list,
    "apiCalls": int,
    "busyPercent": int,
    "duration": {"seconds": float},
}

EXPECTED_OUTCOMES = {
    None: ("Deployed", ""),
    "lost-task": ("Deployed", ""),
    "handover-killed": ("Deployed", ""),
}
"""Maps a fault to the expected outcome and a word of the cause.

These are the faults for which only a full rehearsal shows how ECS, etcd and the simulated AWS
interact. ``make bench ARGS='--only faults'`` rehearses and checks every fault.
"""


def rehearse(*arguments: str) -> tuple[int, dict[str, Any]]:
    """Return the rehearsal's exit code and JSON result."""
    run = subprocess.run(
        [*COMMAND, "--rate", "20", *arguments],
        capture_output=True,
        text=True,
        check=False,
    )
    assert run.stdout, run.stderr[-4000:]
    assert "\x1b" not in run.stderr, "control codes in a log"
    return run.returncode, json.loads(run.stdout)


def matches_shape(value: Any, shape: Any) -> bool:
    if isinstance(shape, dict):
        return all(key in value and matches_shape(value[key], shape[key]) for key in shape)
    return isinstance(value, (int, float) if shape is float else shape)


def assert_expected_outcome_without_losses(
    fault: str | None, result: dict[str, Any], version: str = "2"
) -> None:
    """Assert the outcome expected for ``fault``, and that no request, write or quorum was lost."""
    outcome, word = EXPECTED_OUTCOMES[fault]
    assert result["outcome"] == outcome, result
    assert matches_shape(result, RESULT_SHAPE), result
    assert result["versionServed"] == version
    assert word in result["cause"]
    assert result["requests"]["failed"] == 0, result
    assert result["requests"]["total"] > 0
    assert result["writes"]["lost"] == 0
    assert result["writes"]["acknowledged"] > 0
    assert result["quorum"]["lostSeconds"] == 0
    assert "CreateDeployment" in result["states"]


def assert_no_processes_remain(folder: Path) -> None:
    """Wait up to a minute for all processes of the rehearsal in ``folder`` to exit."""
    deadline = time.monotonic() + 60
    while left := list(_processes_in(folder)):
        assert time.monotonic() < deadline, f"left behind: {left}"
        time.sleep(0.05)


def _open_files(pid: int) -> Iterator[str]:
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            yield os.readlink(link)


def _processes_in(folder: Path) -> Iterator[tuple[int, str]]:
    """Processes that were started with, or write to, this rehearsal's folder."""
    root = next(part for part in (folder, *folder.parents) if "rehearsal-" in part.name)
    for process in Path("/proc").iterdir():
        if process.name.isdecimal() and int(process.name) != os.getpid():
            with contextlib.suppress(OSError):
                command_line = (process / "cmdline").read_bytes().replace(b"\0", b" ").decode()
                files = list(_open_files(int(process.name)))
                if any(str(root) in text for text in (command_line, *files)):
                    yield int(process.name), command_line
