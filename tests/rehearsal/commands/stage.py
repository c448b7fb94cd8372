"""Keeps a rehearsal running (the *stage*), so that test steps can run CLI commands against it."""

import contextlib
import io
import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import botocore.session
import pytest

from awsstage.core.quick import remembering
from awsstage.core.world import REGION
from awsstage.testing.service import until
from quorumshift.cli.main import main
from quorumshift_rehearsal.samples import ETCD, ROOT
from tests.rehearsal.command_runner import assert_no_processes_remain
from tests.rehearsal.commands.live_page_driver import watch_rehearsal_in_browser
from tests.rehearsal.quick_config import write_quick_config
from tests.report.schema_validation import parse_validated_json

REHEARSE_AND_KEEP = ("rehearse", "--keep", "--rate", "20", "--output", "json")
"""The stage: a rehearsal that has deployed version 2 and stays up."""
UP_SECONDS = 720.0
"""With two engines it deploys twice first, which takes over 200 s of processor time."""
PROFILE = "[profile stage]\nregion = {region}\naws_access_key_id = a\naws_secret_access_key = b\n"


@dataclass
class Stage:
    """A running rehearsal, as a step sees it.

    ``described``: the configuration file.
    ``result``: the rehearsal's JSON result.
    ``folder``: a directory for the step's files.
    ``used``: each command run so far, with its option names.
    """

    described: Path
    endpoint: str
    result: dict[str, Any]
    folder: Path
    monkeypatch: pytest.MonkeyPatch
    capsys: pytest.CaptureFixture[str]
    used: list[str] = field(default_factory=list)

    def run(self, code: int, verb: str, *arguments: str) -> tuple[str, str]:
        """Run ``quorumshift VERB``, assert that it exits with ``code``, and return stdout and
        stderr."""
        named = verb == "list" or {"--config", "--name", "--guard"} & {*arguments}
        config = () if named else ("--config", str(self.described))
        command = [verb, *config, *arguments]
        self.note(command)
        try:
            exit_code = main(command)
        except SystemExit as exit:
            exit_code = int(str(exit.code))
        output = self.capsys.readouterr()
        assert exit_code == code, (command, output.out, output.err)
        return output.out, output.err

    def json(self, code: int, verb: str, *arguments: str) -> Any:
        """Like :meth:`run`, but return the JSON output after checking it against its schema."""
        return parse_validated_json(verb, self.run(code, verb, *arguments, "--output", "json")[0])

    def note(self, command: list[str]) -> None:
        """Record the command and its option names in ``used``."""
        options = (word.partition("=")[0] for word in command[1:] if word.startswith("-"))
        self.used.append(" ".join((command[0], *options)))

    @contextlib.contextmanager
    def on_a_terminal(self, answer: str) -> Iterator[None]:
        """Simulate an interactive terminal on which the user types ``answer``."""
        terminal = io.StringIO(answer)
        with self.monkeypatch.context() as patched:
            patched.setattr(terminal, "isatty", lambda: True, raising=False)
            patched.setattr("sys.stdin", terminal)
            patched.setattr(sys.stderr, "isatty", lambda: True, raising=False)
            yield

    def client(self, service: str) -> Any:
        session = botocore.session.get_session()
        return session.create_client(service, region_name=REGION, endpoint_url=self.endpoint)


@contextlib.contextmanager
def start_stage(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    *options: str,
) -> Iterator[Stage]:
    """Run ``quorumshift rehearse --keep`` with these options, and stop it on exit."""
    # Each command makes a session of its own, which would read the models of AWS's services anew.
    monkeypatch.setattr("botocore.loaders.JSONFileLoader.load_file", remembering({}))
    log_file, result, file = (
        tmp_path / "told.log",
        tmp_path / "result",
        write_quick_config(ETCD, tmp_path),
    )
    command = [sys.executable, "-X", "faulthandler", "-m", "quorumshift.cli.main"]
    command += [*REHEARSE_AND_KEEP, *options, "--config", str(file)]
    with (
        log_file.open("w") as err,
        result.open("w") as out,
        subprocess.Popen(command, stdout=out, stderr=err, cwd=ROOT) as process,
    ):
        try:
            if "--web" in options:
                watch_rehearsal_in_browser(log_file)
            until(
                lambda: "  logs: " in log_file.read_text() or process.poll() is not None, UP_SECONDS
            )
            variables = dict(re.findall(r"(AWS_\w+)=(\S+)", log_file.read_text()))
            assert "AWS_ENDPOINT_URL" in variables, log_file.read_text()[-4000:]
            for name, value in variables.items():
                monkeypatch.setenv(name, value)
            profiles = tmp_path / "profiles"
            profiles.write_text(PROFILE.format(region=REGION))
            monkeypatch.setenv("AWS_CONFIG_FILE", str(profiles))
            monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 0.2)
            monkeypatch.setattr("quorumshift.cli.commands.replace.PAUSE_SECONDS", 0.5)
            endpoint, ended = variables["AWS_ENDPOINT_URL"], json.loads(result.read_text())
            (config_file,) = re.findall(r"quorumshift status --config (\S+)", log_file.read_text())
            stage = Stage(Path(config_file), endpoint, ended, tmp_path, monkeypatch, capsys)
            yield stage
        finally:
            process.send_signal(signal.SIGTERM)  # SIGINT may be ignored, as in a background job
            try:
                code = process.wait(30)
            except subprocess.TimeoutExpired:
                process.send_signal(signal.SIGABRT)  # its log gets the stack of each thread
                raise
    assert code == 0, "it was told to end after its result"
    assert_no_processes_remain(Path(stage.result["logs"]))


@dataclass(frozen=True)
class Step:
    """Part of a long session against one stage. ``uses``: command lines without values, such as
    ``"stop --wait"``; the step fails unless it calls each verb with each of those options.
    ``needs``: earlier steps whose deployments it reads."""

    run: Callable[[Stage], None]
    uses: tuple[str, ...] = ()
    needs: tuple[Callable[[Stage], None], ...] = ()
    marks: tuple[pytest.MarkDecorator, ...] = ()


def make_step_params(steps: Sequence[Step]) -> list[Any]:
    """One test for each step, with the name of its function."""
    return [pytest.param(step, id=step.run.__name__, marks=step.marks) for step in steps]


def find_unused_options(lines: Iterable[str], used: Iterable[str]) -> set[str]:
    """Each verb, and each verb with one option, that is in ``lines`` and not in ``used``."""

    def pairs(lines: Iterable[str]) -> Iterator[str]:
        for verb, *options in map(str.split, lines):
            yield verb
            yield from (f"{verb} {option}" for option in options)

    return set(pairs(lines)) - set(pairs(used))


class SharedStage:
    """One stage for all steps of a module, because a stage takes a minute to come up.

    A step may change the stage in ways that only later steps tolerate. So a step gets a new stage
    if a later one has run already, or if the one before it failed.
    """

    def __init__(
        self, steps: Sequence[Step], folders: pytest.TempPathFactory, *options: str
    ) -> None:
        """``options``: of ``quorumshift rehearse``."""
        self._order = [step.run for step in steps]
        self._folders = folders
        self._options = options
        self._open = contextlib.ExitStack()
        self._stage: Stage | None = None
        self._done: list[Callable[[Stage], None]] = []

    def run(self, step: Step, folder: Path, capsys: pytest.CaptureFixture[str]) -> Stage:
        """Run the step, after those that it needs; return the stage as the step saw it."""
        missing = [needed for needed in step.needs if needed not in self._done]
        first = (*missing, step.run)[0]
        if self._done and self._order.index(first) <= self._order.index(self._done[-1]):
            self.close()
            missing = list(step.needs)
        try:
            shared = self._stage = self._stage or self._start(capsys)
            for run in (*missing, step.run):
                with pytest.MonkeyPatch.context() as patch:
                    stage = replace(
                        shared, folder=folder, monkeypatch=patch, capsys=capsys, used=[]
                    )
                    run(stage)
                self._done.append(run)
        except BaseException:
            self.close()
            raise
        assert find_unused_options(step.uses, stage.used) == set()
        return stage

    def close(self) -> None:
        """End the stage, if one is up; fails if it leaves a process behind."""
        self._stage, self._done = None, []
        self._open.close()

    def _start(self, capsys: pytest.CaptureFixture[str]) -> Stage:
        patch = self._open.enter_context(pytest.MonkeyPatch.context())
        folder = self._folders.mktemp("stage")
        return self._open.enter_context(start_stage(folder, patch, capsys, *self._options))
