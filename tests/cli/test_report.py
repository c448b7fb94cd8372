"""Tests ``quorumshift report`` when a task's log can't be read."""

from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.commands import history as report
from quorumshift.domain.errors import Transient
from quorumshift.names import Names
from quorumshift.report.read.timeline import Timeline
from tests.adapters.aws.api import make_client_error


@pytest.mark.parametrize(
    "error", [make_client_error("AccessDeniedException"), Transient("no reply")]
)
def test_the_report_notes_an_unreadable_task_log_and_keeps_the_stop_reason(
    error: Exception, monkeypatch
) -> None:
    monkeypatch.setattr(report, "is_operators_terminal", lambda: True)

    def task_logs(revision: str) -> Any:
        raise error

    live = SimpleNamespace(names=Names("app"), wiring=SimpleNamespace(task_logs=task_logs))
    service: Any = SimpleNamespace(live=live)
    (task,) = report._list_task_logs(
        service,
        SimpleNamespace(stopped=1),
        Timeline(),
        [{"task": "t1", "revision": "app:2", "reason": "exit code 1"}],
    )
    assert task["reason"] == "exit code 1"
    assert task["log"].startswith("(could not read the task's log: ")
