"""A rehearsal on an overloaded machine takes longer, but doesn't time out or print a traceback."""

import functools
import io
import itertools
import threading
from types import SimpleNamespace

import pytest

from awsstage.core import limits
from awsstage.core.processes import Spawner
from awsstage.core.world import EventLog
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed
from quorumshift_rehearsal.views.live import LogView

CHILD = """
import sys
print('{"snapshot": 1}', flush=True)
sys.stdin.readline()
print('{"result": 2}', flush=True)
"""
INSTANT = 1e-6
"""A timeout that no child process can meet by the wall clock."""


@pytest.fixture
def bare_world(tmp_path):
    world = SimpleNamespace(directory=tmp_path, processes=Spawner(), events=EventLog())
    yield world
    world.processes.close()


@pytest.fixture
def reporter(bare_world, tmp_path, monkeypatch):
    (tmp_path / "child.py").write_text(CHILD)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    child = Reporter(bare_world, "child", (), int, int)
    child.start()
    return child


def test_child_process_does_not_time_out_while_starved_of_cpu(reporter, monkeypatch):
    monkeypatch.setattr(
        limits, "LoadAwareTimeout", functools.partial(limits.LoadAwareTimeout, share=lambda: 0)
    )
    monkeypatch.setattr(limits, "POLL_SECONDS", INSTANT)
    assert reporter.wait_for(lambda _: True, "a report", INSTANT) == 1
    assert reporter.finish(INSTANT) == 2


def test_a_child_that_has_a_cpu_still_times_out(reporter):
    with pytest.raises(ReporterFailed, match="for a second report"):
        reporter.wait_for(lambda report: report == 2, "a second report", INSTANT)


def test_live_view_neither_raises_nor_prints_if_the_load_generator_has_died(
    bare_world, monkeypatch
):
    load = Load(bare_world, "http://127.0.0.1:1", 1, unknown_option=True)
    with pytest.raises(ReporterFailed, match="exited with code 2"):
        load.start()
    monkeypatch.setattr(threading.Thread, "start", lambda _: None)
    output = io.StringIO()
    view = LogView(SimpleNamespace(world=bare_world, load=load, players=None), output)
    refreshes = itertools.count()
    monkeypatch.setattr(view._closed, "wait", lambda _: next(refreshes) > 0)
    view._figures()  # the loop that prints the load's statistics, which runs once here
    assert output.getvalue() == ""
