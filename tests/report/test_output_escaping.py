"""Tests that every output escapes control characters in untrusted text.

``HOSTILE`` is planted in each input. Newlines are the only control characters that may remain.
"""

import ast
import contextlib
import io
import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from rich.text import Text

from awsstage.core.world import EventLog
from quorumshift.cli.errors import ExitCode, report_exit, report_unexpected_error
from quorumshift.cli.main import main
from quorumshift.cli.output import print_result, put, tell
from quorumshift.cli.prompts import ask_yes_no
from quorumshift.doctor import report as doctor
from quorumshift.doctor.checks import Check as Finding
from quorumshift.doctor.checks import CheckState, Group
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import Notification, build_unreconciled_notice
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.messages.slack import build_slack_payload
from quorumshift.domain.request.preview import Change, Preview
from quorumshift.domain.serialization import to_json
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.status import Serving, Verification
from quorumshift.report.read.nodes import build_node_rows
from quorumshift.report.read.record import read_record
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render import history, preview, status
from quorumshift.report.render import record as records
from quorumshift.report.render.github import JobLog, format_job_summary
from quorumshift.report.render.watch import Picture
from quorumshift.report.terminal import live_display
from quorumshift_rehearsal.views.live import KeepRunningView, LogView
from tests.domain.strategies import fleet
from tests.domain.unsafe_text import find_unsafe_characters
from tests.report.recorded import RECORDING_NAMES, Replay, replay_recording
from tests.report.sample_status import HEALTHY, RECORD, with_health
from tests.source_files import ROOT, list_product_modules

HOSTILE = (
    "\x1b]0;x\x07\x1b[2J\x9b31m\x7f\u202ehidden\u2066\ud800\r\n::add-mask::x\n##[error]y\u2028"
)
"""Terminal escapes, bidirectional overrides, a lone surrogate and GitHub workflow commands."""
ESCAPING_FUNCTIONS = (
    "escape_control_characters",
    "one_line",
    "as_json",
    "escape_and_colour",
    "wrap_for_terminal",
)
"""The product may print only literals and the results of these functions."""


# Every place that writes


def find_output_calls() -> Iterator[tuple[str, ast.Call]]:
    """Yield the location and the AST node of each call in the product that outputs text."""
    for module, path in list_product_modules("quorumshift", "quorumshift_guard", "tasks").items():
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and _is_output_call(node, module):
                yield f"{path.relative_to(ROOT)}:{node.lineno}", node


def _is_output_call(call: ast.Call, module: str) -> bool:
    """Return whether this calls ``print``, or a write method in the CLI or report code."""
    if isinstance(call.func, ast.Name):
        return call.func.id == "print"
    is_cli_or_report = module.split(".")[1:2] in (["cli"], ["report"])
    return (
        is_cli_or_report
        and isinstance(call.func, ast.Attribute)
        and call.func.attr in ("write", "print")
    )


@pytest.mark.extended
def test_every_print_call_uses_an_escaping_function() -> None:
    found = list(find_output_calls())
    assert len(found) > 15, "the search itself has gone wrong"
    for place, call in found:
        argument = call.args[0]
        if isinstance(argument, ast.Constant):
            continue  # a literal contains no untrusted text
        if place.startswith("quorumshift/report/terminal.py"):
            assert ast.unparse(argument) == "EscapedRenderable(picture())", place
            continue
        if place.startswith("quorumshift/cli/live_page.py"):
            continue  # for a browser: tests/report/web/test_page.py
        if place.startswith("quorumshift/cli/nested.py"):
            continue  # it passes on what another command has printed, and so has escaped
        if place.startswith("quorumshift/cli/entry.py"):
            assert isinstance(call.args[-1], ast.Constant), place
            continue
        assert isinstance(argument, ast.Call), place
        assert ast.unparse(argument.func) in ESCAPING_FUNCTIONS, (
            f"{place}: print page(…), one_line(…) or as_json(…)"
        )


# Every output


def replay_with_hostile_text(name: str) -> Replay:
    """Replay a recorded execution, with ``HOSTILE`` appended to all of its free text."""
    replay = replay_recording(name)
    replay.timeline.set_data(append_hostile_text(dict(replay.timeline.position.document)))
    entries = [replace(entry, text=f"{entry.text}{HOSTILE}") for entry in replay.timeline.entries]
    replay.timeline.entries[:] = entries
    return replay


FREE_TEXT_KEYS = (
    "message",
    "reason",
    "reasons",
    "cause",
    "error",
    "image",
    "initiator",
    "description",
)


def append_hostile_text(value: Any, is_free_text: bool = False) -> Any:
    if isinstance(value, dict):
        return {
            key: append_hostile_text(item, is_free_text or key in FREE_TEXT_KEYS)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [append_hostile_text(item, is_free_text) for item in value]
    return f"{value}{HOSTILE}" if is_free_text and isinstance(value, str) else value


def build_hostile_record(replay: Replay) -> ExecutionRecord:
    """Build the execution record as the CLI does, with a hostile cause and request."""
    request = {"image": HOSTILE, "initiator": HOSTILE, "description": HOSTILE}
    execution = replace(replay.execution, cause=f"it failed{HOSTILE}", request=request)
    return read_record(execution, replay.timeline.position, 2.0)


def read_safe_output(capsys: pytest.CaptureFixture[str]) -> str:
    """Return the captured output, and assert that its only control characters are newlines."""
    captured = capsys.readouterr()
    text = captured.out + captured.err
    assert text
    assert set(find_unsafe_characters(text)) <= {"\n"}
    return text


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_execution_summary_history_table_and_json_escape_hostile_text(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    record = build_hostile_record(replay_with_hostile_text(name))
    print_result(records.format_record(record))
    print_result(history.format_history_page([record, record]))
    header, *rows = read_safe_output(capsys).splitlines()[-5:]  # each row has its description
    assert header.startswith("started")
    assert rows[:2] == rows[2:], "a word of one row makes no other row"
    put("json", record, str)
    assert json.loads(read_safe_output(capsys)) == to_json(record), "JSON tells what was said"


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_timeline_entry_with_hostile_text_prints_as_a_single_line(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    news = replay_with_hostile_text(name).timeline.entries
    for one in news:
        tell(records.format_entry(one))
    assert len(read_safe_output(capsys).splitlines()) == len(news)


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_hostile_text_cannot_inject_commands_into_the_github_log_or_job_summary(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    found, stream = replay_with_hostile_text(name), io.StringIO()
    log = JobLog(stream)
    log.show(found.timeline.entries, HOSTILE)
    log.write_line(HOSTILE)
    log.error(HOSTILE, HOSTILE)
    log.notice(HOSTILE, HOSTILE)
    text = stream.getvalue()
    assert set(find_unsafe_characters(text)) <= {"\n"}
    lines = (line.lstrip() for line in text.splitlines())
    commands = {line.split("::")[1].split(" ")[0] for line in lines if line.startswith("::")}
    assert commands <= {"group", "endgroup", "error", "notice"}
    scene = found.timeline.read_scene(found.execution, 2.0)
    page = format_job_summary(replace(scene, record=build_hostile_record(found)))
    assert set(find_unsafe_characters(page)) <= {"\n"}
    assert not any(line.startswith("::") for line in page.splitlines())


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_watch_screen_escapes_hostile_text(name: str) -> None:
    found = replay_with_hostile_text(name)
    stream = io.StringIO()
    stream.isatty = lambda: True
    execution = replace(found.execution, cause=f"[/]{HOSTILE}", request={"image": f"[b]{HOSTILE}"})
    drawn = (
        Picture(Timeline().read_scene(execution, 1.0), 2.0),
        Picture(found.timeline.read_scene(execution, 1.0), 2.0),
    )
    for picture in (*drawn, Text(HOSTILE)):
        with live_display(stream, lambda picture=picture: picture, screen=True):
            pass
    shown = stream.getvalue()
    for bad in ("\x1b]", "\x07", "\x9b", "\x7f", "\u202e", "\u2066", "\ud800"):
        assert bad not in shown, repr(bad)
    assert "\\x1b]0;x" in shown


def test_verify_status_doctor_and_preview_output_escape_hostile_text(
    capsys: pytest.CaptureFixture[str],
) -> None:
    verdict = replace(HEALTHY.verdict, reasons=(HOSTILE,))
    print_result(status.format_verification(Verification(verdict, HOSTILE), {}))
    found = replace(
        with_health(verdict=verdict, tasks=HOSTILE, error=HOSTILE),
        serving=Serving(HOSTILE, HOSTILE, HOSTILE, (HOSTILE,)),
        last=replace(RECORD, execution=HOSTILE, cause=HOSTILE),
    )
    first, *rest = fleet(3, 0).nodes
    seen = replace(fleet(3, 0), nodes=(replace(first, zone=HOSTILE, address=HOSTILE), *rest))
    nodes = build_node_rows(seen, Policy(), deploying=False)
    print_result(status.format_status_page(with_health(found, nodes=nodes)))
    print_result(status.format_status_page(with_health(found, verdict=None)))
    groups = [Group("Raft", (Finding("health", CheckState.FAIL, HOSTILE, HOSTILE),))]
    print_result(doctor.as_text(groups))
    put("json", doctor.as_json(groups), str)
    change = (Change("app.image", HOSTILE, HOSTILE),)
    seen = Preview(
        before=HOSTILE,
        after=HOSTILE,
        image=HOSTILE,
        changes=change,
        config=HOSTILE,
        steps=(TrafficStep(0, 100),),
        termination_minutes=5,
        handover=HOSTILE,
        refusals=(HOSTILE,),
        notes=(HOSTILE,),
    )
    tell(preview.format_preview_page(seen))
    read_safe_output(capsys)


def test_errors_prompts_and_usage_messages_with_hostile_text_stay_on_one_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    report_exit("watch", HOSTILE, ExitCode.BROKEN)
    report_unexpected_error("watch", ValueError(HOSTILE))
    with contextlib.suppress(SystemExit):
        main(["watch", "--no-such-option", f"--{HOSTILE}"])
    assert len(read_safe_output(capsys).splitlines()) == 3  # one for each error above
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    assert not ask_yes_no(f"deploy {HOSTILE}? ")
    assert "\n" not in read_safe_output(capsys)


class FakeRehearsal:
    """Has only the attributes that a rehearsal's log view reads."""

    load = players = None

    def __init__(self) -> None:
        self.world = self
        self.events = EventLog()


@pytest.mark.parametrize("view", [LogView, KeepRunningView])
def test_rehearsal_logs_escape_hostile_text(view: Any) -> None:
    rehearsed, stream = FakeRehearsal(), io.StringIO()
    shown = view(rehearsed, stream)
    rehearsed.events.say("alarm", f"it rang{HOSTILE}")
    rehearsed.events.say("notification", f"app: {HOSTILE}", message=HOSTILE)
    shown.close()
    assert set(find_unsafe_characters(stream.getvalue())) <= {"\n"}
    assert stream.getvalue().count("it rang") == 1


def test_notifications_and_slack_messages_escape_hostile_text() -> None:
    for one in (build_hostile_notification(), build_unreconciled_notice("app", HOSTILE)):
        assert find_unsafe_characters(one.subject) == []
        assert set(find_unsafe_characters(one.message)) <= {"\n"}
    alarm = {"AlarmName": HOSTILE, "NewStateReason": HOSTILE, "AlarmDescription": HOSTILE}
    for subject, message in ((HOSTILE, HOSTILE), ("", json.dumps(alarm))):
        text = json.dumps(build_slack_payload(subject, message), ensure_ascii=False)
        assert find_unsafe_characters(text) == []


def build_hostile_notification() -> Notification:
    cause = json.dumps({"errorMessage": f"image: no such image{HOSTILE}"})
    state = {
        "execution": {"id": "arn:e:one"},
        "failure": {"Error": "InvalidRequest", "Cause": cause},
    }
    outcome = Messages("app").failed(DeployState.read(state), f"as before{HOSTILE}", True)
    return outcome.notification
