"""The command to type first after a failure."""

from __future__ import annotations

import re
from pathlib import Path

from quorumshift.domain.messages.next_command import after_failure

PAGE = Path(__file__).parents[3] / "docs" / "when-it-fails.md"


def test_it_is_the_command_that_the_page_names() -> None:
    text = PAGE.read_text(encoding="utf-8")
    rows = re.findall(r"^\|[^|]+\| `([\w.]+)` \|.*\| `(quorumshift .+)` \|$", text, re.M)
    assert len(rows) > 20
    for error, line in rows:
        assert after_failure(error, "one", tasks_stopped=error == "TasksDoNotStart").line == line
