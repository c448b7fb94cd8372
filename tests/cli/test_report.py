"""``quorumshift report`` for people who may not read everything."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.commands import status as report
from quorumshift.domain.errors import Transient
from quorumshift.names import Names
from tests.adapters.aws.api import refusal


@pytest.mark.parametrize("error", [refusal("AccessDeniedException"), Transient("no reply")])
def test_what_cannot_be_read_of_the_logs_is_said_in_the_report(error: Exception) -> None:
    def task_logs(revision: str) -> Any:
        raise error

    service: Any = SimpleNamespace(names=Names("app"), task_logs=task_logs)
    (task,) = report._with_logs(
        service, [{"task": "t1", "revision": "app:2", "reason": "exit code 1"}]
    )
    assert task["reason"] == "exit code 1"
    assert task["log"].startswith("(could not read the task's log: ")
