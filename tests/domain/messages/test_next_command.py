"""The command to type first after a failure."""

from __future__ import annotations

import re
from pathlib import Path

from quorumshift.domain.messages.outcome import after_failure

GOLDEN = Path(__file__).parents[2] / "testdata" / "failures.txt"


def test_it_is_the_command_that_a_failed_deployment_names() -> None:
    text = GOLDEN.read_text(encoding="utf-8")
    rows = re.findall(r"^([\w.]+): .*\nnext: (.+)$", text, re.M)
    assert len(rows) > 20
    for error, line in rows:
        assert after_failure(error, "one", tasks_stopped=error == "TasksDoNotStart").line == line
