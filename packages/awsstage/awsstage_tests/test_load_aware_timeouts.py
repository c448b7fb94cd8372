"""Tests load-aware timeouts, which count only the time in which the host had CPU available."""

import asyncio
import itertools
import math
import os
import signal
import subprocess

import pytest

from awsstage.core import limits
from awsstage.core.cpu_quota import cpu_quota
from awsstage.core.limits import LoadAwareTimeout, communicate, processor_share, within_limit


@pytest.mark.parametrize(
    ("stall", "share", "ends_at"),
    # A stall counts as only 0.5 s, which leaves 1.5 s after it.
    [(0, 1, 2), (0, 0.25, 8), (60, 1, 61.5)],
    ids=["idle", "busy", "stalled"],
)
def test_a_two_second_timeout_is_extended_by_cpu_contention_and_stalls(stall, share, ends_at):
    """``stall`` is the seconds before the first poll, and ``share`` is the available fraction of a
    CPU."""
    now = 0
    limit = LoadAwareTimeout(2, lambda: now, lambda: share)
    for poll in itertools.count():
        now = stall + poll / 8
        if limit.is_over():
            break
    assert now == ends_at


@pytest.mark.parametrize(("runnable", "share"), [(1, 1), (3, 1), (9, 0.25), (900, 0.1)])
def test_cpu_share_divides_the_processors_among_the_other_runnable_processes(
    runnable, share, tmp_path, monkeypatch
):
    """The count in loadavg includes the process that reads it. The share stays between 0.1 and
    1."""
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 5})  # two processors
    monkeypatch.setattr(limits, "cpu_quota", lambda: math.inf)
    (file := tmp_path / "loadavg").write_text(f"0.20 0.18 0.12 {runnable}/980 11206\n")
    assert processor_share(file) == share


def test_a_quota_lowers_the_share_on_a_machine_that_looks_idle(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "cpu_quota", lambda: 0.3)
    (file := tmp_path / "loadavg").write_text("0.00 0.00 0.00 1/980 11206\n")
    assert processor_share(file) == 0.3


@pytest.mark.parametrize(
    ("membership", "files", "cores"),
    [
        ("0::/", {"cpu.max": "30000 100000"}, 0.3),
        ("0::/a/b", {"a/cpu.max": "50000 100000", "a/b/cpu.max": "max 100000"}, 0.5),
        ("2:cpu,cpuacct:/hidden", {"cpu/cpu.cfs_quota_us": "3", "cpu/cpu.cfs_period_us": "2"}, 1.5),
        ("1:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "2"}, math.inf),
    ],
    ids=["v2", "v2 parent", "v1 container", "v1 unlimited"],
)
def test_the_quota_is_read_from_the_cgroup(membership, files, cores, tmp_path):
    for name, text in {**files, "membership": membership}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert cpu_quota(tmp_path / "membership", tmp_path) == cores


def test_a_planned_pause_between_polls_is_not_a_stall():
    # The clock advances 30 s with each poll, and a whole CPU is available.
    limit = LoadAwareTimeout(60, itertools.count(step=30).__next__, lambda: 1, interval=30)
    assert [limit.is_over(), limit.is_over()] == [False, True]


def test_a_process_is_killed_at_its_timeout():
    with subprocess.Popen(["sleep", "600"]) as process, pytest.raises(subprocess.TimeoutExpired):
        communicate(process, 0.001)
    assert process.returncode == -signal.SIGKILL


def test_a_coroutine_is_cancelled_at_its_timeout():
    async def hang():
        async with within_limit(0.001):
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        asyncio.run(hang())
