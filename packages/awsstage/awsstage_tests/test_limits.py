"""A limit counts only the time in which the machine could work."""

import itertools
import os

import pytest

from awsstage.core.limits import Limit, processor_share


@pytest.mark.parametrize(
    ("stall", "share", "ends_at"),
    [(0, 1, 2), (0, 0.25, 8), (60, 1, 61.5)],
    ids=["idle", "busy", "stalled"],
)
def test_two_seconds_last(stall, share, ends_at):
    now = 0
    limit = Limit(2, lambda: now, lambda: share)
    for poll in itertools.count():
        now = stall + poll / 8
        if limit.is_over():
            break
    assert now == ends_at


@pytest.mark.parametrize(("runnable", "share"), [(1, 1), (3, 1), (9, 0.25), (900, 0.1)])
def test_two_processors_are_shared_by_all_but_the_reader(runnable, share, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 5})
    (file := tmp_path / "loadavg").write_text(f"0.20 0.18 0.12 {runnable}/980 11206\n")
    assert processor_share(file) == share
