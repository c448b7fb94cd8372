"""Hostile texts from every source cannot harm anybody through any output."""

from __future__ import annotations

import ast
import contextlib
import io
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from rich.text import Text

from awsstage.core.world import EventLog
from quorumshift.cli import service
from quorumshift.cli.commands.deploy import ask_yes_no
from quorumshift.cli.errors import ExitCode, report_exit, report_unexpected_error
from quorumshift.cli.main import main
from quorumshift.cli.output import print_result
from quorumshift.doctor import report as doctor
from quorumshift.doctor.checks import Check as Finding
from quorumshift.doctor.checks import CheckState, Group
from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import Notification, build_unreconciled_notice
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.messages.slack import build_slack_payload
from quorumshift.domain.request.preview import Change, Preview
from quorumshift.report import pages as history
from quorumshift.report import pages as preview
from quorumshift.report import pages as status
from quorumshift.report import record as records
from quorumshift.report.github import JobLog, format_job_summary
from quorumshift.report.nodes import build_node_rows
from quorumshift.report.terminal import live_display
from quorumshift.report.timeline import Timeline
from quorumshift.report.watch_screen import Picture, build_scene
from quorumshift_rehearsal.views.live import Kept, Log
from tests.domain.strategies import fleet
from tests.domain.unsafe_text import unsafe
from tests.report.recorded import NAMES, Told, replayed

ROOT = Path(__file__).parents[2]
HOSTILE = (
    "\x1b]0;x\x07\x1b[2J\x9b31m\x7f\u202ehidden\u2066\ud800\r\n::add-mask::x\n##[error]y\u2028"
)
SAFE = (
    "escape_control_characters",
    "one_line",
    "as_json",
    "escape_and_colour",
    "wrap_for_terminal",
)
"""What a print may be given: the value of one of these, which all escape."""


# Every place that writes


def written() -> Iterator[tuple[str, ast.Call]]:
    """Each call in the product by which text leaves, with its file and line."""
    for folder in ("quorumshift", "tasks"):
        for path in sorted((ROOT / folder).rglob("*.py")):
            name = str(path.relative_to(ROOT))
            if name.startswith("packages/rehearsal/quorumshift_rehearsal/"):
                continue
            for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
                if isinstance(node, ast.Call) and _leaves(node, name):
                    yield f"{name}:{node.lineno}", node


def _leaves(call: ast.Call, name: str) -> bool:
    """Whether this is a print or a write in the code of the commands and reports."""
    if isinstance(call.func, ast.Name):
        return call.func.id == "print"
    told = name.startswith(("quorumshift/cli/", "quorumshift/report/"))
    return told and isinstance(call.func, ast.Attribute) and call.func.attr in ("write", "print")


@pytest.mark.extended
def test_every_output_goes_through_one_safe_function() -> None:
    found = list(written())
    assert len(found) > 15, "the search itself has gone wrong"
    for place, call in found:
        given = call.args[0]
        if isinstance(given, ast.Constant):
            continue  # our own words
        if place.startswith("quorumshift/report/terminal.py"):
            assert ast.unparse(given) == "Shown(picture())", place
            continue
        if place.startswith("quorumshift/cli/live_page.py"):
            continue  # for a browser: tests/report/web/test_page.py
        if place.startswith("quorumshift/cli/nested.py"):
            continue  # it passes on what another command has printed, and so has escaped
        if place.startswith("quorumshift/cli/entry.py"):
            assert isinstance(call.args[-1], ast.Constant), place
            continue
        assert isinstance(given, ast.Call), place
        assert ast.unparse(given.func) in SAFE, f"{place}: print page(…), one_line(…) or as_json(…)"


# Every output


def told(name: str) -> Told:
    """A recorded execution whose texts were all replaced by hostile ones."""
    found = replayed(name)
    found.timeline.document = spoilt(dict(found.timeline.document))
    news = [replace(one, text=f"{one.text}{HOSTILE}") for one in found.timeline.entries]
    found.timeline.entries[:] = news
    return found


WORDS = ("message", "reason", "reasons", "cause", "error", "image", "initiator", "description")


def spoilt(value: Any, word: bool = False) -> Any:
    if isinstance(value, dict):
        return {key: spoilt(one, word or key in WORDS) for key, one in value.items()}
    if isinstance(value, list):
        return [spoilt(one, word) for one in value]
    return f"{value}{HOSTILE}" if word and isinstance(value, str) else value


def record_of(told: Told) -> dict[str, Any]:
    """As the commands make it, with a hostile cause and request."""
    request = {"image": HOSTILE, "initiator": HOSTILE, "description": HOSTILE}
    execution = replace(told.execution, cause=f"it failed{HOSTILE}", request=request)
    return records.build_execution_record(execution, told.timeline.position, 2.0)


def plain(capsys: pytest.CaptureFixture[str], lines: bool = True) -> str:
    """What was printed, which must be safe; ``lines``: newlines are the page's own."""
    spoken = capsys.readouterr()
    text = spoken.out + spoken.err
    assert text
    assert set(unsafe(text)) <= {"\n"}
    assert not any(line.lstrip().startswith("::add-mask") for line in text.splitlines()) or lines
    return text


@pytest.mark.parametrize("name", NAMES)
def test_an_execution_as_page_table_and_json(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    record = record_of(told(name))
    print_result(records.format_record(record))
    print_result(history.format_history_page([record, record]))
    rows = plain(capsys).splitlines()[-3:]
    assert rows[0].startswith("started")
    assert rows[1] == rows[2], "a word of one row makes no other row"
    service.put("json", record, str)
    assert json.loads(plain(capsys)) == record, "JSON tells what was said"


@pytest.mark.parametrize("name", NAMES)
def test_a_line_of_news_is_one_line(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    news = told(name).timeline.entries
    for one in news:
        service.tell(records.format_entry(one))
    assert len(plain(capsys).splitlines()) == len(news)


@pytest.mark.parametrize("name", NAMES)
def test_a_jobs_log_and_its_summary(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    found, stream = told(name), io.StringIO()
    log = JobLog(stream)
    log.show(found.timeline.entries, HOSTILE)
    log.write_line(HOSTILE)
    log.error(HOSTILE, HOSTILE)
    log.notice(HOSTILE, HOSTILE)
    text = stream.getvalue()
    assert set(unsafe(text)) <= {"\n"}
    lines = (line.lstrip() for line in text.splitlines())
    commands = {line.split("::")[1].split(" ")[0] for line in lines if line.startswith("::")}
    assert commands <= {"group", "endgroup", "error", "notice"}
    page = format_job_summary(record_of(found), found.timeline)
    assert set(unsafe(page)) <= {"\n"}
    assert not any(line.startswith("::") for line in page.splitlines())


@pytest.mark.parametrize("name", NAMES)
def test_a_picture_on_a_terminal(name: str) -> None:
    found = told(name)
    stream = io.StringIO()
    stream.isatty = lambda: True
    execution = replace(found.execution, cause=f"[/]{HOSTILE}", request={"image": f"[b]{HOSTILE}"})
    drawn = (
        Picture(build_scene(execution, Timeline(), 1.0), 2.0),
        Picture(build_scene(execution, found.timeline, 1.0), 2.0),
    )
    for picture in (*drawn, Text(HOSTILE)):
        with live_display(stream, lambda picture=picture: picture, screen=True):
            pass
    shown = stream.getvalue()
    for bad in ("\x1b]", "\x07", "\x9b", "\x7f", "\u202e", "\u2066", "\ud800"):
        assert bad not in shown, repr(bad)
    assert "\\x1b]0;x" in shown


def test_what_a_verb_finds(capsys: pytest.CaptureFixture[str]) -> None:
    print_result(
        status.format_verdict(
            replace(assess_health(fleet(3, 0), Policy()), reasons=(HOSTILE,)), HOSTILE
        )
    )
    found: dict[str, Any] = {
        "service": "app",
        "serving": {"taskDefinition": HOSTILE, "image": HOSTILE, "users": HOSTILE},
        "deployment": None,
        "execution": None,
        "last": record_of(told("stopped")),
        "cluster": {"reasons": [HOSTILE]},
        "tasks": HOSTILE,
        "trouble": HOSTILE,
    }
    first, *rest = fleet(3, 0).nodes
    seen = replace(fleet(3, 0), nodes=(replace(first, zone=HOSTILE, address=HOSTILE), *rest))
    print_result(status.format_status_page(found, build_node_rows(seen, Policy(), deploying=False)))
    print_result(status.format_status_page({**found, "cluster": None}))
    groups = [Group("Raft", (Finding("health", CheckState.FAIL, HOSTILE, HOSTILE),))]
    print_result(doctor.as_text(groups))
    service.put("json", doctor.as_json(groups), str)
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
    service.tell(preview.format_preview_page(seen))
    plain(capsys)


def test_an_error_a_question_and_bad_usage_are_one_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    report_exit("watch", HOSTILE, ExitCode.BROKEN)
    report_unexpected_error("watch", ValueError(HOSTILE))
    with contextlib.suppress(SystemExit):
        main(["watch", "--no-such-option", f"--{HOSTILE}"])
    assert len(plain(capsys).splitlines()) == 3
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    assert not ask_yes_no(f"deploy {HOSTILE}? ")
    assert "\n" not in plain(capsys)


class Rehearsed:
    """Only what the log of a rehearsal reads."""

    load = players = None

    def __init__(self) -> None:
        self.world = self
        self.events = EventLog()


@pytest.mark.parametrize("view", [Log, Kept])
def test_a_rehearsals_events(view: Any) -> None:
    rehearsed, stream = Rehearsed(), io.StringIO()
    shown = view(rehearsed, stream)
    rehearsed.events.say("alarm", f"it rang{HOSTILE}")
    rehearsed.events.say("notification", f"app: {HOSTILE}", message=HOSTILE)
    shown.close()
    assert set(unsafe(stream.getvalue())) <= {"\n"}
    assert stream.getvalue().count("it rang") == 1


def test_messages_to_people() -> None:
    for one in (notice(), build_unreconciled_notice("app", HOSTILE)):
        assert unsafe(one.subject) == []
        assert set(unsafe(one.message)) <= {"\n"}
    alarm = {"AlarmName": HOSTILE, "NewStateReason": HOSTILE, "AlarmDescription": HOSTILE}
    for subject, message in ((HOSTILE, HOSTILE), ("", json.dumps(alarm))):
        text = json.dumps(build_slack_payload(subject, message), ensure_ascii=False)
        assert unsafe(text) == []


def notice() -> Notification:
    cause = json.dumps({"errorMessage": f"image: no such image{HOSTILE}"})
    state = {
        "execution": {"id": "arn:e:one"},
        "failure": {"Error": "InvalidRequest", "Cause": cause},
    }
    outcome = Messages("app").failed(DeployState.read(state), f"as before{HOSTILE}", True)
    return outcome.notification
