"""``quorumshift watch``: what it shows, and when."""

from __future__ import annotations

import io
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.commands import watch
from quorumshift.domain.errors import Transient
from quorumshift.report.timeline import Timeline
from tests.report.recorded import replayed
from tests.report.web.histories import deployment


def test_a_view_that_could_not_ask_aws_is_shown_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """The page asks for the handover's steps. The last look counts too."""
    monkeypatch.setattr(watch, "PAUSE_SECONDS", 0.0)
    execution, events, _ = deployment()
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
    service: Any = SimpleNamespace(executions=executions)
    assert watch._poll_execution(service, execution, Timeline(), view) == execution
    assert answers == []
    assert complaints == ["no reply (retrying; the deployment continues)"]


def test_the_terminal_shows_an_event_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """And not when the picture is drawn the next time, a quarter of a second later."""

    class Terminal(io.StringIO):
        encoding = "utf-8"

        def isatty(self) -> bool:
            return True

    terminal, told = Terminal(), replayed("deployed", "VerifyRaft")
    monkeypatch.setenv("TERM", "xterm-256color")
    monkeypatch.setattr("sys.stderr", terminal)
    with watch._open_terminal_view(told.execution, "text", from_now=False) as view:
        assert "VerifyRaft" not in terminal.getvalue()
        view.show(told.execution, told.timeline, [])
        assert "VerifyRaft" in terminal.getvalue()
