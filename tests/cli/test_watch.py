"""Tests when ``quorumshift watch`` updates its display."""

import io
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.commands import watch
from quorumshift.domain.errors import Transient
from quorumshift.report.read.timeline import Timeline
from tests.report.recorded import replay_recording
from tests.report.web.histories import simulate_histories


def test_watch_retries_the_final_display_update_after_a_transient_aws_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An update can fail because the web view fetches the handover's steps from AWS. It must be
    retried even though the execution has ended."""
    monkeypatch.setattr(watch, "PAUSE_SECONDS", 0.0)
    execution, events, _ = simulate_histories()
    executions = SimpleNamespace(
        describe=lambda arn: execution,
        history=lambda arn, after: [event for event in events if event.number > after],
    )
    answers: list[Any] = [Transient("no reply"), None]
    complaints: list[str] = []

    def show(*_: Any) -> None:
        if answer := answers.pop(0):
            raise answer

    view: Any = SimpleNamespace(show=show, complain=complaints.append)
    service: Any = SimpleNamespace(wiring=SimpleNamespace(executions=executions))
    assert watch._poll_execution(service, execution, Timeline(), [view]) == execution
    assert answers == []  # show() was called twice
    assert complaints == ["no reply (retrying; the deployment continues)"]


def test_the_terminal_shows_an_event_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The view doesn't wait a quarter of a second for its next redraw. The test replays a recorded
    execution up to its VerifyRaft state."""

    class Terminal(io.StringIO):
        encoding = "utf-8"

        def isatty(self) -> bool:
            return True

    terminal, recording = Terminal(), replay_recording("deployed", "VerifyRaft")
    monkeypatch.setenv("TERM", "xterm-256color")
    monkeypatch.setattr("sys.stderr", terminal)
    with watch._open_terminal_view(recording.execution, "text", from_now=False) as view:
        assert "VerifyRaft" not in terminal.getvalue()
        view.show(recording.timeline.read_scene(recording.execution, 0), [])
        assert "VerifyRaft" in terminal.getvalue()
