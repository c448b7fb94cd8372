"""Tests how the test runner schedules jobs (pytest processes) and counts their outcomes.

A job reserves a number of cores, except for a ``BACKGROUND`` job, which runs at low priority.
``next_job`` takes the waiting jobs, the running jobs, the total cores and the free cores.
"""

import math
import subprocess
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.config.files import ROOT
from tests.etcd_releases import read_pinned_version
from tests.parts.machine import free_seconds, next_job
from tests.parts.running import OUTPUT, run
from tests.parts.table import BACKGROUND, Case, Job

pytestmark = pytest.mark.extended


def make_job(cores, *names):
    return Job(
        "part", cores, tuple(Case(f"package/test_it.py::{name}", frozenset()) for name in names)
    )


@given(st.lists(st.sampled_from([BACKGROUND, 0.3, 0.65, 1, 2])), st.integers(1, 4), st.randoms())
def test_every_job_eventually_starts_and_cores_are_never_overbooked(shares, cores, random):
    waiting, running = [make_job(share, number) for number, share in enumerate(shares)], []
    while waiting:
        while started := next_job(waiting, running, cores, random.uniform(0, cores)):
            waiting.remove(started)
            running.append(started)
        assert running
        assert math.fsum(min(one.cores, cores) for one in running) <= cores
        assert sum(one.cores == BACKGROUND for one in running) <= cores
        running.remove(random.choice(running))


def test_small_job_does_not_overtake_a_job_waiting_for_all_cores():
    assert (
        next_job([make_job(2, "large"), make_job(0.3, "small")], [make_job(0.3, "running")], 2, 2)
        is None
    )


@pytest.mark.parametrize(
    ("running", "free", "starts"),
    [([0.3], 0.5, True), ([0.3], 0.4, False), ([BACKGROUND], 0, True)],
    ids=["room", "slow or busy", "alone"],
)
def test_a_job_starts_beside_another_only_if_its_share_is_free(running, free, starts):
    found = next_job(
        [make_job(0.5, "next")], [make_job(share, "running") for share in running], 2, free
    )
    assert bool(found) is starts


def test_low_priority_cpu_time_counts_as_free():
    """In this ``/proc/stat``, nice (100), idle (20) and iowait (3) add up to 123 ticks."""
    stat = "cpu  9000 100 7000 20 3 50 60 70 0 0\ncpu0 4500 50 3500 10 1 25 30 35 0 0\n"
    assert free_seconds(stat, 100) == 1.23


TESTS = """
import os, pathlib, tempfile, pytest

def test_passes(): pass
def test_fails(): pathlib.Path(tempfile.mkdtemp(), "node.log").write_text("last words"); 1 / 0
def test_lacks_a_server(): pytest.skip("nats-server is missing")
@pytest.mark.may_skip
def test_may_skip(): pytest.skip("it did not arise")
@pytest.mark.xfail(strict=True)
def test_known(): 1 / 0
@pytest.mark.xfail(strict=True)
def test_mended(): pass
def test_ends_its_process(): os._exit(0)
def test_fails_afterwards(request): request.addfinalizer(lambda: 1 / 0)
def test_unblocks_the_installer(): pathlib.Path("started").touch()
def test_has_its_program(): assert pathlib.Path("installed").exists()
def test_gives_way(): assert os.nice(0) >= 12
def test_has_built_etcd(): assert "/built/etcd-" in os.get_exec_path()[0]
"""


@pytest.fixture
def result_of(tmp_path, monkeypatch):
    """Return a function that runs the named tests from ``TESTS`` as one job.

    Like awsstage's tests, they're in a package that has its own pytest settings.
    """
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "test_it.py").write_text(TESTS)
    for folder in (tmp_path, tmp_path / "package"):
        (folder / "pyproject.toml").write_text("[tool.pytest.ini_options]\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_PLUGINS", "pytest_timeout")

    def run_one(cores, *names, part="unit"):
        (result,) = run([replace(make_job(cores, *names), part=part)], 1, tmp_path / "logs")
        return result

    return run_one


def test_job_runs_only_its_own_tests_and_reports_skip_reasons(result_of):
    result = result_of(BACKGROUND, "test_gives_way", "test_may_skip", "test_known")
    assert (result.outcomes, result.logs) == ({"passed": 1, "skipped": 1, "xfailed": 1}, None)
    assert "it did not arise" in result.skips[0]


@pytest.mark.parametrize(
    "name", ["lacks_a_server", "mended", "ends_its_process", "fails_afterwards", "is_not_there"]
)
def test_runner_counts_a_test_without_a_clean_pass_as_failed(result_of, name):
    """The cases are an unexpected skip, an xfail that passes, an early process exit, a teardown
    error, and a test that doesn't exist."""
    result = result_of(1, "test_passes", f"test_{name}")
    assert result.outcomes == {"passed": 1, "failed": 1}
    assert result.logs


def test_a_failure_keeps_the_logs_of_its_servers(result_of):
    logs = result_of(1, "test_fails").logs
    assert "ZeroDivisionError" in (logs / OUTPUT).read_text()
    assert [one.read_text() for one in logs.rglob("node.log")] == ["last words"]


@pytest.mark.parametrize(("part", "outcome"), [("etcd", "passed"), ("unit", "failed")])
def test_only_a_part_that_needs_etcd_gets_the_pinned_one(
    result_of, tmp_path, monkeypatch, part, outcome
):
    (tmp_path / "built" / f"etcd-{read_pinned_version()}" / "bin").mkdir(parents=True)
    monkeypatch.setenv("QUORUMSHIFT_TEST_SERVERS", str(tmp_path / "built"))
    assert result_of(1, "test_has_built_etcd", part=part).outcomes == {outcome: 1}


@pytest.mark.usefixtures("result_of")
def test_only_a_background_job_starts_before_the_programs_are_installed(tmp_path):
    jobs = [
        make_job(1, "test_has_its_program"),
        make_job(BACKGROUND, "test_unblocks_the_installer"),
    ]
    install = ["sh", "-c", "until [ -e started ]; do sleep 0.1; done; touch installed"]
    results = run([replace(job, part="unit") for job in jobs], 1, tmp_path / "logs", install)
    assert [result.outcomes for result in results] == [{"passed": 1}] * 2


@pytest.mark.usefixtures("result_of")
def test_a_failed_installation_ends_the_run(tmp_path):
    with pytest.raises(subprocess.CalledProcessError):
        list(run([make_job(1, "test_passes")], 1, tmp_path / "logs", ["false"]))
