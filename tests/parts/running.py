"""Runs each job in a pytest process, and keeps the logs of the jobs that fail."""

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

from tests.etcd_releases import build_path
from tests.parts.machine import free_seconds, next_job
from tests.parts.plugin import OUTCOMES, WANTED
from tests.parts.table import BACKGROUND, CURRENT_ETCD, PARTS, Case, Job

PYTEST = (
    *(sys.executable, "-m", "pytest", "-p", "tests.parts.plugin", "-p", "no:cacheprovider"),
    "--config-file=pyproject.toml",  # a package's own config would change its test IDs
)
OUTPUT = "pytest.log"
_BACKGROUND_PYTEST = ("nice", "-n", "12", *PYTEST, "--timeout=3600")
"""A background job gets only a fifteenth of a contended core, so it needs a longer timeout."""
_POLL_SECONDS = 0.1
_SAMPLE_SECONDS = 2.0


def collect() -> list[Case]:
    """Return all tests. Exits with pytest's output if a file cannot be collected."""
    with tempfile.NamedTemporaryFile() as file:
        command = [*PYTEST, "--collect-only", "-qq", "--suite=all", f"--list-to={file.name}"]
        process = subprocess.run(command, capture_output=True, text=True)
        if process.returncode:
            sys.exit(process.stdout + process.stderr)
        return [Case(name, frozenset(marks)) for name, marks in json.load(file)]


@dataclass(frozen=True)
class Result:
    """A finished job's outcome. A test that never ran counts as failed."""

    job: Job
    outcomes: Counter[str]
    skips: tuple[str, ...]
    began: float
    ended: float
    processor_seconds: float
    logs: Path | None
    """The folder with a failed job's logs, or ``None`` if the job passed."""


class _Process:
    """A running job. All of its temporary files, including its rehearsals', are in one folder."""

    def __init__(self, job: Job) -> None:
        self.job, self._began = job, time.monotonic()
        self._folder = Path(tempfile.mkdtemp(prefix="qs-"))  # the path of a socket must be short
        self._folder.chmod(0o755)  # PostgreSQL and OpenSearch refuse to run as root
        (self._folder / WANTED).write_text(json.dumps([case.id for case in job.cases]))
        (self._folder / OUTCOMES).touch()
        program = _BACKGROUND_PYTEST if job.cores == BACKGROUND else PYTEST
        files = dict.fromkeys(case.file for case in job.cases)
        environment = {**os.environ, "TMPDIR": str(self._folder)}
        if CURRENT_ETCD in PARTS[job.part]:
            environment["PATH"] = build_path()
        with (self._folder / OUTPUT).open("w") as output:
            self.child = subprocess.Popen(
                [*program, "-rfE", f"--job={self._folder}", *files],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def result(self, status: int, processor_seconds: float, logs: Path) -> Result:
        code = self.child.returncode = os.waitstatus_to_exitcode(status)
        lines = [json.loads(line) for line in (self._folder / OUTCOMES).read_text().splitlines()]
        last_outcomes = {
            name: outcome for name, outcome, _ in lines
        }  # a teardown may fail after a pass
        outcomes = Counter(last_outcomes.get(case.id, "failed") for case in self.job.cases)
        skips = tuple(
            f"{name}: {reason}" for name, outcome, reason in lines if outcome == "skipped"
        )
        log_folder = None
        if code or outcomes["failed"]:
            with (self._folder / OUTPUT).open("a") as output:
                progress = f"{len(last_outcomes)} of {len(self.job.cases)} tests"
                print(f"\npytest ended with {code}, after {progress}", file=output)
            log_folder = self._keep_logs(logs)
        times = (self._began, time.monotonic(), processor_seconds)
        return Result(self.job, outcomes, skips, *times, log_folder)

    def _keep_logs(self, logs: Path) -> Path:
        name = re.sub(r"\W+", "-", self.job.name.rpartition("/")[2])[:60]
        log_folder = logs / self.job.part / f"{name}-{self.child.pid}"
        for file in filter(Path.is_file, self._folder.rglob("*.log")):
            copy = log_folder / file.relative_to(self._folder)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        return log_folder

    def close(self) -> None:
        """Stop the process if it's still running, and remove its files."""
        self.child.terminate()
        self.child.wait()
        shutil.rmtree(self._folder, ignore_errors=True)


class _Meter:
    """Measures how many cores are free. ``free`` is the average over the last sampling period."""

    def __init__(self) -> None:
        self.free = 0.0
        self._since, self._before = self._read()

    def poll(self) -> None:
        now, seconds = self._read()
        if now - self._since >= _SAMPLE_SECONDS:
            self.free = (seconds - self._before) / (now - self._since)
            self._since, self._before = now, seconds

    @staticmethod
    def _read() -> tuple[float, float]:
        stat = Path("/proc/stat").read_text(encoding="ascii")
        return time.monotonic(), free_seconds(stat, os.sysconf("SC_CLK_TCK"))


def run(
    jobs: Sequence[Job], cores: int, logs: Path, install: Sequence[str] = ()
) -> Iterator[Result]:
    """Run each job once, and yield its result when it ends.

    ``install`` is the command that installs the jobs' programs. Only background jobs that need none
    start before it has finished. Raises ``CalledProcessError`` if it fails.
    """
    waiting, running, meter = list(jobs), dict[int, _Process](), _Meter()
    installer = subprocess.Popen(install) if install else None
    try:
        while waiting or running or installer:
            meter.poll()
            ready = [job for job in waiting if not installer or _may_run_while_installing(job)]
            if job := next_job(
                ready, [active.job for active in running.values()], cores, meter.free
            ):
                waiting.remove(job)
                meter.free -= job.cores
                process = _Process(job)
                running[process.child.pid] = process
            pid, status, usage = os.wait3(os.WNOHANG)
            if process := running.get(pid):
                yield process.result(status, usage.ru_utime + usage.ru_stime, logs)
                running.pop(pid).close()
            elif installer and pid == installer.pid:
                code = installer.returncode = os.waitstatus_to_exitcode(status)
                installer = None
                if code:
                    raise subprocess.CalledProcessError(code, install)
            else:
                time.sleep(_POLL_SECONDS)
    finally:
        if installer:
            installer.terminate()
        for process in running.values():
            process.close()


def _may_run_while_installing(job: Job) -> bool:
    return job.cores == BACKGROUND and not PARTS[job.part]
