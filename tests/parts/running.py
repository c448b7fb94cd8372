"""Runs jobs as processes of pytest, and keeps the logs of those that fail."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.parts.machine import free_seconds, next_job
from tests.parts.plugin import OUTCOMES, WANTED
from tests.parts.table import BACKGROUND, Case, Job

PYTEST = (
    *(sys.executable, "-m", "pytest", "-p", "tests.parts.plugin", "-p", "no:cacheprovider"),
    "--config-file=pyproject.toml",  # or a package's own gives its tests other ids
)
OUTPUT = "pytest.log"
_IN_BACKGROUND = ("nice", "-n", "12", *PYTEST, "--timeout=3600")
"""It gets a fifteenth of a core that another process wants, so it may take much longer."""
_POLL_SECONDS = 0.1
_MEASURED_SECONDS = 2.0


def collect() -> list[Case]:
    """Return all tests. Exits with pytest's output if a file cannot be collected."""
    with tempfile.NamedTemporaryFile() as file:
        command = [*PYTEST, "--collect-only", "-qq", "--suite=all", f"--list-to={file.name}"]
        ran = subprocess.run(command, capture_output=True, text=True)
        if ran.returncode:
            sys.exit(ran.stdout + ran.stderr)
        return [Case(name, frozenset(marks)) for name, marks in json.load(file)]


@dataclass(frozen=True)
class Result:
    """How a job has ended. A test that never ran has failed."""

    job: Job
    outcomes: Counter[str]
    skips: tuple[str, ...]
    began: float
    ended: float
    processor_seconds: float
    logs: Path | None
    """Where they are kept; ``None``: the job has passed."""


class _Process:
    """A job that runs. All its temporary files are in one folder, also those of its rehearsals."""

    def __init__(self, job: Job) -> None:
        self.job, self._began = job, time.monotonic()
        self._folder = Path(tempfile.mkdtemp(prefix="qs-"))  # the path of a socket must be short
        self._folder.chmod(0o755)  # PostgreSQL and OpenSearch refuse to run as root
        (self._folder / WANTED).write_text(json.dumps([case.id for case in job.cases]))
        (self._folder / OUTCOMES).touch()
        program = _IN_BACKGROUND if job.cores == BACKGROUND else PYTEST
        files = dict.fromkeys(case.file for case in job.cases)
        with (self._folder / OUTPUT).open("w") as output:
            self.child = subprocess.Popen(
                [*program, "-rfE", f"--job={self._folder}", *files],
                env={**os.environ, "TMPDIR": str(self._folder)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def result(self, status: int, processor_seconds: float, logs: Path) -> Result:
        code = self.child.returncode = os.waitstatus_to_exitcode(status)
        lines = [json.loads(one) for one in (self._folder / OUTCOMES).read_text().splitlines()]
        last = {name: outcome for name, outcome, _ in lines}  # a teardown may fail after a pass
        outcomes = Counter(last.get(case.id, "failed") for case in self.job.cases)
        skips = tuple(f"{name}: {why}" for name, outcome, why in lines if outcome == "skipped")
        kept = None
        if code or outcomes["failed"]:
            with (self._folder / OUTPUT).open("a") as output:
                ran = f"{len(last)} of {len(self.job.cases)} tests"
                print(f"\npytest ended with {code}, after {ran}", file=output)
            kept = self._keep_logs(logs)
        times = (self._began, time.monotonic(), processor_seconds)
        return Result(self.job, outcomes, skips, *times, kept)

    def _keep_logs(self, logs: Path) -> Path:
        name = re.sub(r"\W+", "-", self.job.name.rpartition("/")[2])[:60]
        kept = logs / self.job.part / f"{name}-{self.child.pid}"
        for file in filter(Path.is_file, self._folder.rglob("*.log")):
            copy = kept / file.relative_to(self._folder)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        return kept

    def close(self) -> None:
        """End it if it still runs, and remove its files."""
        self.child.terminate()
        self.child.wait()
        shutil.rmtree(self._folder, ignore_errors=True)


class _Meter:
    """Measures how many cores are free. ``free`` is that of the last whole period."""

    def __init__(self) -> None:
        self.free = 0.0
        self._since, self._before = self._read()

    def poll(self) -> None:
        now, seconds = self._read()
        if now - self._since >= _MEASURED_SECONDS:
            self.free = (seconds - self._before) / (now - self._since)
            self._since, self._before = now, seconds

    @staticmethod
    def _read() -> tuple[float, float]:
        stat = Path("/proc/stat").read_text(encoding="ascii")
        return time.monotonic(), free_seconds(stat, os.sysconf("SC_CLK_TCK"))


def run(jobs: Sequence[Job], cores: int, logs: Path) -> Iterator[Result]:
    """Run each job once, and yield its result when it ends."""
    waiting, running, meter = list(jobs), dict[int, _Process](), _Meter()
    try:
        while waiting or running:
            meter.poll()
            if job := next_job(waiting, [one.job for one in running.values()], cores, meter.free):
                waiting.remove(job)
                meter.free -= job.cores
                process = _Process(job)
                running[process.child.pid] = process
            pid, status, used = os.wait3(os.WNOHANG)
            if process := running.get(pid):
                yield process.result(status, used.ru_utime + used.ru_stime, logs)
                running.pop(pid).close()
            else:
                time.sleep(_POLL_SECONDS)
    finally:
        for process in running.values():
            process.close()
