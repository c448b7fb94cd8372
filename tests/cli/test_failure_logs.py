"""Tests that a failed deployment leads to its tasks' logs, and that only a person sees them."""

import io
import json
import re
import shlex

import pytest

from quorumshift.cli.main import build_parser
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.failure import suggest_logs
from tests.cli.simulated import on_call as scenarios
from tests.cli.simulated.on_call import faults, shell
from tests.cli.simulated.shell import BLUE_GREEN, GUARDED
from tests.cli.task_output import TaskOutput
from tests.crash.aws import ALARM

__all__ = ["faults", "shell"]
pytestmark = pytest.mark.extended
SECRET = "panic: cannot log in with hunter2"
ROLLED_BACK = 3


def start_release(shell):
    """Deploy until the first new task runs, and return that task after it has logged ``SECRET``."""
    output, old = TaskOutput(shell.world), scenarios.all_tasks(shell)
    shell.run(0, "deploy --image v2 --execution-name release --no-wait")

    def list_new():
        return [task for task in scenarios.all_tasks(shell) if task not in old]

    shell.until(lambda: any(task.healthy for task in list_new()))
    output.write(list_new()[0], SECRET)
    return output, list_new()[0]


def use_terminal(monkeypatch):
    class Terminal(io.StringIO):
        def isatty(self):
            return True

    monkeypatch.delenv("CI", raising=False)
    monkeypatch.setattr("tests.cli.simulated.shell.io", type("io", (), {"StringIO": Terminal}))


def read_report(shell, options=""):
    file = shell.folder / "report.html"
    shell.run(0, f"report -o {file} {options}")
    return json.loads(re.search(r'id="data"[^>]*>(.*?)</script>', file.read_text(), re.S)[1])


@pytest.mark.parametrize("layout", [*BLUE_GREEN, *GUARDED])
def test_after_an_alarm_the_email_and_the_report_lead_to_the_new_tasks_lines(shell, monkeypatch):
    output, task = start_release(shell)
    shell.wait(60)
    shell.world.aws.alarms.add(ALARM)
    shell.until(lambda: any("rolling back" in title for _, title, _ in shell.world.aws.messages))
    shell.wait(5)
    output.write(task, "shutting down")
    shell.until_ended()

    emails = [text for _, title, text in shell.world.aws.messages if "AlarmRang" in title]
    assert len(emails) == 2
    for email in emails:
        assert SECRET not in email
        command = re.search(r"^  quorumshift (logs .*?)  ", email, re.M)[1]
        assert re.search(r"--(name sample|guard shop) --region us-east-1", command)
    # This terminal always passes --config, which excludes --name.
    lines = shell.run(0, re.sub(r" --(name|guard) \w+", "", command))
    assert SECRET in lines
    assert "sample:11" not in lines

    assert SECRET not in json.dumps(read_report(shell))
    use_terminal(monkeypatch)
    logs = "\n".join(task["log"] for task in read_report(shell)["tasks"])
    assert SECRET in logs
    assert "sample:11" not in logs
    assert "shutting down" not in logs
    assert SECRET not in json.dumps(read_report(shell, "--share"))


@pytest.mark.parametrize("layout", GUARDED)
def test_watch_prints_a_crashed_tasks_last_lines_only_for_a_person(shell, monkeypatch):
    monkeypatch.delenv("CI", raising=False)
    monkeypatch.setattr("quorumshift.cli.commands.watch.supports_live_display", lambda _: False)
    _, task = start_release(shell)
    shell.until(lambda: task in scenarios.voter_tasks(shell))
    shell.wait(30)
    shell.world.service.end(task, "Essential container in task exited")
    shell.until_ended()

    piped = shell.run(ROLLED_BACK, "watch")
    assert SECRET not in piped
    assert "next quorumshift logs --execution release" in piped

    use_terminal(monkeypatch)
    assert f"ends with: | starting on sample:12 | {SECRET}" in shell.run(ROLLED_BACK, "watch")
    assert SECRET not in shell.run(ROLLED_BACK, "watch --output json")
    monkeypatch.setenv("CI", "true")
    assert SECRET not in shell.run(ROLLED_BACK, "watch")


@pytest.mark.parametrize("name", ["release-1", "-x", "it's(1)"])
def test_the_suggested_command_takes_any_execution_name(name):
    (command,) = suggest_logs("AlarmRang", name, DeployState())
    assert build_parser("logs").parse_args(shlex.split(command.line)[1:]).execution == name


def test_logs_are_not_suggested_if_a_person_stopped_the_deployment():
    assert suggest_logs("StoppedByRequest", "release-1", DeployState()) == ()
